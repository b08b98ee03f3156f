//! Commands that wait until nothing is under way in a user's sessions.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::sync::Barrier;
use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::process::rig::stage::{Stage, lone, order};
use homing_kit::imap_backend::LAST;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;
use homing_kit::tier::Tier;

fn homes(stage: &Stage, name: &str) -> Vec<String> {
    let (status, said) = order(
        &stage.homing.site,
        &["user", "sessions", "--local", name, "--json"],
    );
    assert_eq!(status, 0, "{said}");
    let sessions: Vec<Value> = serde_json::from_str(&said).unwrap();
    let home = |it: &Value| it["backend"].as_str().unwrap().to_owned();
    sessions.iter().map(home).collect()
}

/// Gives a command, with which somebody's command is under way; it is finished while the command waits.
fn gracefully(
    stage: &Stage,
    words: &[&str],
    busy: &mut Client,
    meanwhile: impl FnOnce(),
) -> String {
    let read = || stage.homing.log().matches("HOMING-GENTLY").count();
    let before = read();
    busy.send_raw(b"b NO");
    thread::scope(|scope| {
        let waiting = scope.spawn(|| order(&stage.homing.site, words));
        wait_until("the director has read the order", || read() > before);
        meanwhile();
        assert!(!waiting.is_finished(), "{words:?}: a command is under way");
        assert_eq!(busy.say("OP"), "b OK done NOOP");
        let (status, said) = waiting.join().unwrap();
        assert_eq!(status, 0, "{said}");
        said
    })
}

#[test]
fn a_user_moves_with_all_sessions_when_the_last_command_is_over() {
    let stage = Stage::start(lone);
    let (mut quiet, mut busy) = (
        Client::log_in(stage.imap, "ann"),
        Client::log_in(stage.imap, "ann"),
    );
    let old = homes(&stage, "ann")[0].clone();
    let mut status = stage.homing.site.admin_command(&["status", "--json"]);
    let backends: Vec<Value> = serde_json::from_slice(&status.output().unwrap().stdout).unwrap();
    let mut others = backends.iter().map(|it| it["address"].as_str().unwrap());
    let target = others.find(|it| old != *it).unwrap();
    let words = ["user", "move", "--within", "5 min", "ann", target];
    let mut later = None;
    let said = gracefully(&stage, &words, &mut busy, || {
        later = Some(Client::log_in(stage.imap, "ann"));
        assert_eq!(homes(&stage, "ann"), [&old, &old, &old].map(String::clone));
    });
    assert!(
        said.contains("2 sessions ended"),
        "of those at the beginning: {said}"
    );
    for reader in [&mut quiet, &mut busy, &mut later.unwrap()] {
        assert_eq!(reader.line(), "");
    }
    let _again = Client::log_in(stage.imap, "ann");
    assert_eq!(homes(&stage, "ann"), [target]);
}

#[test]
fn a_kick_and_a_flush_wait_too() {
    let stage = Stage::start(lone);
    let (mut ann, mut ben) = (
        Client::log_in(stage.imap, "ann"),
        Client::log_in(stage.imap, "ben"),
    );
    let words = ["user", "kick", "--within", "5 min", "ann", "--verbose"];
    let said = gracefully(&stage, &words, &mut ann, || {});
    assert!(said.contains("1 session ended"), "{said}");
    assert_eq!(
        (ann.line(), ben.ask("c NOOP")),
        (String::new(), "c OK done NOOP".to_owned())
    );
    let home = homes(&stage, "ben")[0].clone();
    assert_eq!(order(&stage.homing.site, &["update", &home, "0"]).0, 0);
    gracefully(
        &stage,
        &["backend", "rebalance", "--within", "5 min", &home],
        &mut ben,
        || {},
    );
    assert_eq!(ben.line(), "");
    let _again = Client::log_in(stage.imap, "ben");
    assert_ne!(homes(&stage, "ben"), [home]);
}

#[test]
fn a_kick_waits_for_the_mailbox_that_the_name_means() {
    let stage = Stage::start(|site| lone(site).set("auth_default_domain", "\"example.org\""));
    let mut ann = Client::log_in(stage.imap, "ann@example.org");
    gracefully(
        &stage,
        &["user", "kick", "--within", "5 min", "Ann"],
        &mut ann,
        || {},
    );
    assert_eq!(ann.line(), "");
}

#[test]
fn a_command_that_never_ends_is_cut_when_the_time_is_over() {
    let stage = Stage::start(lone);
    let mut ann = Client::log_in(stage.imap, "ann");
    ann.send_raw(b"b NO");
    let (status, said) = order(
        &stage.homing.site,
        &["user", "kick", "--within", "3", "ann"],
    );
    assert_eq!(status, 0, "{said}");
    assert_eq!(ann.line(), "");
}

#[test]
fn other_sessions_go_on_while_a_search_does_not_end() {
    let stage = Stage::start(lone);
    let [mut searching, mut other] = [(); 2].map(|()| Client::log_in(stage.imap, "ann"));
    assert!(
        searching
            .say("b SEARCH TEXT x")
            .starts_with("* OK Searched 50%")
    );
    let words = ["user", "kick", "--within", "5 min", "ann"];
    thread::scope(|scope| {
        let waiting = scope.spawn(|| order(&stage.homing.site, &words));
        wait_until("the director has read the order", || {
            stage.homing.log().contains("HOMING-GENTLY")
        });
        assert_eq!(other.ask("c NOOP"), "c OK done NOOP");
        assert!(!waiting.is_finished());
        drop(searching);
        assert_eq!(waiting.join().unwrap().0, 0);
    });
    assert_eq!(other.line(), "");
}

/// Begins each command with the end of the one before, until the session ends. Returns how many were answered.
fn chatter(to: SocketAddr, has_begun: &Barrier) -> usize {
    let mut client = Client::log_in(to, "ann");
    client.send_raw(b"b NOOP\r\nb CHA");
    assert_eq!(client.line(), "b OK done NOOP");
    has_begun.wait();
    let is_answered = |_: &usize| {
        thread::sleep(Duration::from_millis(20));
        client.send_raw(b"TTER\r\nb CHA");
        !client.is_cut_off()
    };
    let answered = (0..1000).take_while(is_answered).count();
    assert!(answered < 1000, "no quiet moment was made");
    answered
}

#[test]
fn sessions_that_are_never_quiet_end_with_every_command_answered_or_unsent() {
    let tier = Tier::builder().proxies(2).imap_backends(2).start();
    let [first, second] = [0, 1].map(|proxy| tier.imap(proxy));
    let (mut silent, mut answered) = (tier.log_in(0, "ann"), 0);
    for (words, places) in [
        (
            &["user", "kick", "--within", "12 s", "ann"][..],
            &[first, second, second][..],
        ),
        (&["leave", "--gentle", "8 s"], &[first]),
    ] {
        let has_begun = &Barrier::new(places.len() + 1);
        thread::scope(|scope| {
            let begin = |&to| scope.spawn(move || chatter(to, has_begun));
            let clients: Vec<_> = places.iter().map(begin).collect();
            has_begun.wait();
            tier.answer(0, words);
            answered += clients
                .into_iter()
                .map(|it| it.join().unwrap())
                .sum::<usize>();
        });
        assert_eq!(silent.line(), "");
        // A backend counts a cut command too.
        let read = tier.backends.iter().map(|it| it.count_read("b CHA"));
        assert_eq!(read.sum::<usize>(), answered, "{words:?}");
    }
}

/// The client speaks while it reads: what nobody reads would have the kernel throw away the rest.
#[test]
fn a_slow_reader_gets_all_that_a_backend_has_said_before_it_closed() {
    let stage = Stage::start(lone);
    let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
    socket.set_recv_buffer_size(32 << 10).unwrap();
    socket.connect(&stage.imap.into()).unwrap();
    let mut socket = TcpStream::from(socket);
    let (mut ann, _) = Client::over(socket.try_clone().unwrap());
    assert!(ann.ask("a LOGIN ann secret").starts_with("a OK"));
    ann.send_raw(b"b LAST\r\n");
    let (mut buffer, mut got) = (vec![0; 64 << 10], 0);
    loop {
        let count = socket.read(&mut buffer).expect("no reset");
        if count == 0 {
            break;
        }
        got += count;
        // The end of the other side may be there already.
        let _ = socket.write_all(b"c NOOP\r\n");
        thread::sleep(Duration::from_millis(5));
    }
    assert!(got >= LAST, "{got} of {LAST}");
}

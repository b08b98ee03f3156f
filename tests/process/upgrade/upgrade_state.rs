//! What an upgrade carries over in addition to sessions.

use std::net::TcpStream;
use std::process::Output;
use std::thread::JoinHandle;

use serde_json::Value;

use crate::process::rig::stage::{Ground, begin_order, http, lone, open_to_all, order};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Site, wait_until};

fn prepare(backends: usize) -> (Site, Ground) {
    let offer = format!("{OFFER} AUTH=XOAUTH2 QRESYNC");
    let mut ground = Ground::new(backends, |at, address| Backend::start(address, &offer, at));
    let site = lone(std::mem::replace(&mut ground.site, Site::new()));
    open_to_all(&site);
    (site.set("log_level", "\"info\""), ground)
}

fn give(site: &Site, words: &[&str]) -> String {
    let (status, said) = order(site, words);
    assert_eq!(status, 0, "{words:?}: {said}");
    said
}

fn first_row(site: &Site, words: &[&str]) -> Value {
    let said = give(site, &[words, &["--json"]].concat());
    serde_json::from_str::<Value>(&said).expect(&said)[0].take()
}

/// A session in the middle of a command.
fn busy(ground: &Ground, name: &str) -> Client {
    let mut client = Client::log_in(ground.imap, name);
    client.send_raw(b"b NO");
    client
}

/// Gives graceful commands, and upgrades while they wait. Each thread returns the output of its command.
fn upgrade_under(line: &mut Line, commands: &[&[&str]]) -> Vec<JoinHandle<Output>> {
    let waiting = commands.iter().map(|words| begin_order(&line.site, words));
    let waiting = waiting.collect();
    wait_until("the commands are given", || {
        line.log().matches("HOMING-GENTLY").count() >= commands.len()
    });
    line.succeed();
    waiting
}

#[test]
fn a_suspension_and_a_resume_that_cannot_be_saved_outlast_upgrades() {
    let (site, ground) = prepare(1);
    let state = site.path("var/state");
    let mut line = Line::start(site.set("state_path", &format!("{state:?}")));
    let logs_in = |user: &str| {
        let (mut client, _) = Client::connect(ground.imap);
        client
            .ask(&format!("a LOGIN {user} secret"))
            .starts_with("a OK")
    };
    give(&line.site, &["user", "suspend", "ben"]);
    // The file is written under this name first, so each write fails now.
    std::fs::create_dir(state.with_extension("records.new")).unwrap();
    // Both are in force, although the commands cannot report that they are on disk.
    order(&line.site, &["user", "suspend", "ann", "--timeout", "1"]);
    order(&line.site, &["user", "resume", "ben"]);
    assert_eq!(["ann", "ben"].map(logs_in), [false, true]);
    for _ in 0..2 {
        line.succeed();
        assert_eq!(["ann", "ben"].map(logs_in), [false, true]);
    }
    let saved = std::fs::read_to_string(state.with_extension("records")).unwrap();
    assert!(
        saved.contains("\tben\t") && !saved.contains("\tann\t"),
        "{saved}"
    );
}

#[test]
fn a_proxy_that_has_left_stays_out_until_it_joins() {
    let (site, ground) = prepare(1);
    let mut line = Line::start(site.set("shutdown_timeout", "\"1 hour\""));
    let mut stuck = busy(&ground, "ann");
    give(&line.site, &["leave", "--gentle", "3"]);
    for _ in 0..2 {
        line.succeed();
        assert!(TcpStream::connect(ground.imap).is_err());
        assert!(http(&line.site, "/metrics").contains("homing_mail_accepts 0"));
    }
    assert_eq!(stuck.line(), "", "the time of `leave` is over");
    give(&line.site, &["proxy", "resume"]);
    drop(Client::log_in(ground.imap, "ann"));
    line.succeed();
    drop(Client::log_in(ground.imap, "ann"));
}

#[test]
fn graceful_commands_go_on_in_the_new_process() {
    let (site, ground) = prepare(4);
    let mut line = Line::start(site.set("shutdown_timeout", "\"1 hour\""));
    // At one backend the flush might take Ben before his move does.
    for (name, host) in [("ben", 11), ("cleo", 12)] {
        let backend = ground.network.address(host).to_string();
        give(&line.site, &["move", name, &backend]);
    }
    let sessions = ["ann", "ben", "cleo"].map(|name| busy(&ground, name));
    let mut stuck = busy(&ground, "dan");
    let home = |line: &Line, name| {
        let session = first_row(&line.site, &["user", "sessions", "--local", name]);
        session["backend"].as_str().expect("a session").to_owned()
    };
    let homes = ["ben", "cleo"].map(|name| home(&line, name));
    let mut backends = (11..15).map(|host| ground.network.address(host).to_string());
    let (target, flushed) = (backends.find(|it| !homes.contains(it)).unwrap(), &homes[1]);
    give(&line.site, &["update", flushed, "0"]);
    let commands: [&[&str]; 4] = [
        &["user", "kick", "--within", "1 hour", "ann"],
        &["user", "move", "--within", "1 hour", "ben", &target],
        &["backend", "rebalance", "--within", "1 hour", flushed],
        &["user", "kick", "--within", "4", "dan"],
    ];
    let waiting = upgrade_under(&mut line, &commands);
    let mut later = Client::log_in(ground.imap, "ann");
    assert_eq!(later.ask("b NOOP"), "b OK done NOOP");
    for mut session in sessions {
        assert_eq!(session.say("OP"), "b OK done NOOP", "nothing is cut");
    }
    assert_eq!(later.line(), "", "kicked by the new process");
    assert_eq!(stuck.line(), "", "its time is over");
    for command in [
        "kick of ann",
        &format!("to {target}"),
        &format!("flush of {flushed}"),
    ] {
        wait_until(command, || line.log().contains(&format!("{command}: done")));
    }
    for command in waiting {
        let output = command.join().unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    let _again = ["ben", "cleo"].map(|name| Client::log_in(ground.imap, name));
    assert_eq!(home(&line, "ben"), target);
    assert_ne!(home(&line, "cleo"), *flushed);
}

#[cfg(feature = "interop")]
mod interop {
    use std::net::TcpListener;
    use std::time::Duration;

    use std::net::Ipv4Addr;

    use super::*;
    use crate::interop::tls::tickets::Tickets;
    use crate::process::brute_force::bans::is_turned_away;
    use crate::process::limits::silent_clients::connect_from;
    use homing_kit::standalone::clock;

    const BANNED: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 5);

    const OFFICE: Ipv4Addr = Ipv4Addr::new(127, 0, 0, 6);

    #[test]
    fn bans_penalties_keys_and_capabilities_outlast_upgrades() {
        let (site, ground) = prepare(1);
        let (mut line, imap) = (Line::start(site), ground.imap);
        let certificate = || Client::connect(imap).0.start_tls("imap.example").1;
        let capabilities = || Client::connect(imap).0.say("a CAPABILITY");
        let send = |login: &str| {
            let (mut client, _) = Client::over(connect_from(OFFICE, imap));
            client.send_raw(format!("n NOOP\r\na LOGIN {login}\r\n").as_bytes());
            assert!(client.line().starts_with("n OK"));
            client
        };
        let (before, tickets) = ((certificate(), capabilities()), Tickets::get(imap));
        assert!(before.1.contains("AUTH=XOAUTH2"), "{}", before.1);
        give(
            &line.site,
            &["ban", "127.0.0.4/31", "--for", "1 hour", "--why", "guesses"],
        );
        let mut ban = first_row(&line.site, &["ban"]);
        assert!(send("ben secret").line().starts_with("a OK"));
        drop(send("ann guess1"));
        wait_until("the first guess is refused", || {
            line.log().contains("Login failed")
        });
        // Twice: what was taken over can be taken over.
        line.upgrade();
        line.upgrade();

        assert!(is_turned_away(BANNED, imap));
        let mut transferred = first_row(&line.site, &["ban"]);
        let [was, is] =
            [&mut ban, &mut transferred].map(|it| it["seconds_left"].take().as_u64().unwrap());
        assert!(
            ban == transferred && is > 3000 && is <= was + 2,
            "{is} s: {transferred}"
        );
        assert_eq!(tickets.resumed_at(imap), 2);

        let begin = clock::now();
        let (mut second, third) = (send("ann guess2"), send("ann guess3"));
        assert!(send("ben secret").line().starts_with("a OK"));
        assert!(
            !ground.backends[0].has_read("guess3"),
            "a known user waits behind no guess"
        );
        assert!(second.line().starts_with("a NO"));
        assert!(
            begin.elapsed() >= Duration::from_secs(4),
            "the delay of a second guess"
        );
        drop((second, third));

        // The next process gets no answer to its probes.
        let _silent = TcpListener::bind((ground.network.address(11), 10144)).unwrap();
        line.site.change("imap_backend_port", "10144");
        line.site.write();
        line.succeed();
        assert!((certificate(), capabilities()) == before);
        assert!(!line.log().contains("cannot take over"));
    }
}

//! A session that a move or a kick has ended delivers nothing more. An ordinary close delivers everything.

use std::net::Shutdown;
use std::thread::{self, sleep};
use std::time::Duration;

use serde_json::{Value, json};

use super::backends::State;
use super::client::Client;
use super::rig::{BACKENDS, Rig, Spec, next_backend, pop3};
use crate::interop::chaos::network::address;
use homing_kit::clock::wait_until;
use homing_kit::e2e::PATIENCE;

#[test]
fn a_session_that_an_operator_has_ended_delivers_nothing() {
    let rig = Rig::start(Spec::LONE);
    let (old, new) = (BACKENDS[0], next_backend(BACKENDS[0]));
    let names = ["moved", "kicked", "flushed", "gone"];
    let mut sessions = Vec::from(names.map(|name| rig.log_in_at(0, old, name)));
    rig.cut(0, &[old]);
    for (client, login) in &mut sessions {
        client.send_append(100).unwrap();
        rig.wait_unacknowledged(0, login);
    }
    // Its client has left, but its APPEND still waits for the backend.
    let (_, gone) = sessions.pop().unwrap();
    let commands = [
        format!("move {} {}", sessions[0].1.user, address(new)),
        format!("kick {}", sessions[1].1.user),
        format!("flush {}", address(old)),
    ];
    rig.command(0, &format!("down {}", address(old)));
    for ((client, login), command) in sessions.iter_mut().zip(commands) {
        // Nothing shows that the processes have ended, so nobody moves yet.
        let said = rig.try_command(0, &command);
        assert_eq!(said.is_ok, command.starts_with("kick"), "{said:?}");
        client.expect_end(PATIENCE);
        wait_until("the socket is gone", PATIENCE, || {
            rig.queues(0, login).is_none()
        });
    }
    rig.command(0, &format!("backend health overrule {}", address(old)));
    rig.command(0, &format!("flush {}", address(old)));
    let logins: Vec<_> = sessions.into_iter().map(|it| it.1).chain([gone]).collect();
    for login in &logins {
        assert_ne!(rig.log_in(0, &login.user).1.backend, old);
    }
    rig.heal();
    for login in &logins {
        assert_eq!(rig.wait_closed(login), [""; 0], "{}", login.user);
    }
}

#[test]
fn a_login_under_way_does_not_reach_the_old_backend_after_a_move() {
    let rig = Rig::start(Spec::LONE);
    // The proxy looks at waiting logins once a second. The moves end at different moments of that second.
    for (user, delay) in [("ann", 0), ("bob", 300), ("eve", 600)] {
        let old = rig.log_in(0, user).1.backend;
        let new = next_backend(old);
        let mut waiting = rig.begin_login(0, user, old);
        sleep(Duration::from_millis(delay));
        rig.command(0, &format!("move {user} {}", address(new)));
        let _working = rig.log_in(0, user);
        rig.backend(old).set(State::Serving);
        waiting.answer().unwrap();
        assert_eq!(rig.judge.backends(user), [old, new, new], "{user}");
    }
}

#[test]
fn a_command_returns_when_the_sockets_are_gone_and_names_who_has_not_confirmed() {
    let rig = Rig::start(Spec::RING);
    let command = |words: &str| {
        let said = rig.command(0, &format!("--json {words}"));
        let document: Value = serde_json::from_str(&said.stdout).unwrap();
        let first = document.get(0).unwrap_or(&document);
        (first["unconfirmed_directors"].clone(), said.stderr)
    };
    let (_ann, login) = rig.log_in(2, "ann");
    let (old, new) = (address(login.backend), address(next_backend(login.backend)));
    // A short pause only delays the confirmation.
    rig.pause(2);
    thread::scope(|scope| {
        let moving = scope.spawn(|| command(&format!("move ann {new}")));
        sleep(Duration::from_secs(2));
        assert!(!moving.is_finished(), "{:?}", moving.join());
        rig.resume(2);
        assert_eq!(moving.join().unwrap().0, json!([]));
    });
    assert_eq!(rig.queues(2, &login), None);
    assert_eq!(address(rig.log_in(2, "ann").1.backend), new);
    rig.cut(2, &[0, 1]);
    rig.close_ring_at(0);
    let missing = format!("{}:9090", address(2));
    for words in [
        format!("move ann {old}"),
        "kick ann".to_owned(),
        format!("flush {new}"),
        format!("backend drain {new} --now --rate 100 --wait"),
    ] {
        let (unconfirmed, stderr) = command(&words);
        assert_eq!(unconfirmed, json!([missing]), "{words}");
        assert!(stderr.contains(&missing), "{words}: {stderr}");
    }
}

#[test]
fn an_ordinary_close_delivers_everything_behind_a_black_hole() {
    let rig = Rig::start(Spec::LONE);
    let [mut closed, mut half, mut reset] = ["closed", "half", "reset"].map(|it| rig.log_in(0, it));
    let mut pop = Client::connect(pop3(0)).unwrap();
    pop.line().unwrap();
    for command in ["USER pop", "PASS secret"] {
        pop.send_line(command).unwrap();
        assert!(pop.line().unwrap().starts_with("+OK"));
    }
    let pop_login = rig.judge.logins("pop").remove(0);
    rig.cut(0, &BACKENDS);
    pop.send_line("DELE 1\r\nQUIT").unwrap();
    drop(pop);
    for (client, login) in [&mut closed, &mut half, &mut reset] {
        client.send_append(5000).unwrap();
        rig.wait_unacknowledged(0, login);
    }
    drop(closed.0);
    half.0.stream().shutdown(Shutdown::Write).unwrap();
    reset.0.reset();
    // Longer than the proxy's pauses between two looks at a session.
    sleep(Duration::from_secs(7));
    rig.heal();
    assert_eq!(half.0.answer().unwrap(), "5000");
    assert_eq!(rig.wait_closed(&pop_login), ["DELE", "QUIT"]);
    for login in [closed.1, half.1, reset.1] {
        assert_eq!(rig.wait_closed(&login), ["APPEND"], "{}", login.user);
    }
}

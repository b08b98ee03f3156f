//! An upgrade in a ring: the new process inherits what the old one knew of the others, and commands complete.

use std::process::Output;
use std::thread::JoinHandle;

use serde_json::Value;

use crate::process::rig::lmtp_backend::{
    Fault, LmtpBackend, codes, connect, deliver, hang, home, lmtp_ring,
};
use crate::process::rig::stage::begin_order;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::wait_until;
use homing_kit::tier::Tier;

fn start(proxies: usize, backends: usize, fencing: bool) -> Tier<LmtpBackend, Line> {
    lmtp_ring(proxies, backends)
        .set("log_level", "\"info\"")
        .set("director_fencing", &fencing.to_string())
        .set("director_user_kick_delay", "\"0 s\"")
        .set("move_timeout", "\"60 s\"")
        .set_path("state_path", "state")
        .start_upgradable()
}

/// What a command has printed, once it has succeeded.
fn result(command: JoinHandle<Output>) -> String {
    wait_until("the command has ended", || command.is_finished());
    let output = command.join().unwrap();
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn the_last_proxy_of_two_serves_on_through_an_upgrade() {
    let mut tier = start(2, 2, false);
    assert!(deliver(&mut connect(&tier), "ann", b"hello\r\n").starts_with("250 "));
    tier.proxies.truncate(1);
    let last = &mut tier.proxies[0];
    wait_until("it serves alone", || {
        last.said(" synced=").contains("synced=true alone=true")
    });
    last.upgrade();
    for user in ["ann", "ben"] {
        let reply = deliver(&mut connect(&tier), user, b"hello\r\n");
        assert!(reply.starts_with("250 "), "{user}: {reply}");
    }
    assert_eq!(home(&tier, "ann").saved("ann").len(), 2);
    let log = tier.proxies[0].log();
    assert!(!log.contains("logins wait for it"), "{log}");
}

/// Each command waits for a delivery. Then every proxy is upgraded: the one with the commands, the one with the
/// deliveries, and a third one.
fn commands_complete(fencing: bool) {
    let mut tier = start(3, 4, fencing);
    let homes = [("cleo", 0), ("ann", 0), ("ben", 0), ("dan", 1), ("eve", 2)];
    // The first user is suspended, and the others move.
    let moving = &homes[1..];
    for (user, backend) in homes {
        tier.answer(1, &["move", user, &tier.backend(backend)]);
    }
    tier.answer(1, &["update", &tier.backend(1), "0"]);
    let hanging: Vec<Client> = homes.iter().map(|(user, _)| hang(&tier, user)).collect();
    let target = tier.backend(3);
    tier.answer(
        1,
        &[
            "backend",
            "drain",
            &tier.backend(2),
            "--now",
            "--rate",
            "100",
        ],
    );
    let site = &tier.proxies[1].site;
    let moves = [
        begin_order(site, &["move", "ann", &target, "--json"]),
        begin_order(
            site,
            &[
                "user", "move", "ben", &target, "--json", "--within", "1 hour",
            ],
        ),
    ];
    let suspension = begin_order(site, &["user", "suspend", "cleo"]);
    let flush = begin_order(site, &["flush", &tier.backend(1)]);
    wait_until("the commands are given", || {
        let log = tier.proxies[1].log();
        let is_given = |word: &&str| log.contains(word);
        log.matches("USER-MOVE").count() >= homes.len() + 2
            && ["HOST-RESET-USERS", "uspen"].iter().all(is_given)
    });
    for number in [1, 2, 0, 1] {
        tier.proxies[number].succeed();
        tier.wait_for_ring();
    }

    for &(user, backend) in moving {
        assert_eq!(tier.backend_of(1, user), Some(backend), "{user}");
    }
    for backend in &tier.backends {
        backend.set(Fault::None);
    }
    for mut delivery in hanging {
        assert_eq!(codes(&mut delivery, 1), ["250"]);
    }
    for command in moves {
        let moved: Value = serde_json::from_str(&result(command)).unwrap();
        assert_eq!(moved["state"], "done", "{moved}");
        assert_eq!(moved["sessions_survived"], 0, "{moved}");
    }
    result(suspension);
    result(flush);
    wait_until("the drain has moved Eve", || {
        tier.backend_of(1, "eve") != Some(2)
    });
    for &(user, old) in moving {
        assert!(deliver(&mut connect(&tier), user, b"hello\r\n").starts_with("250 "));
        assert_eq!(tier.backends[old].saved(user).len(), 1, "{user}");
        assert!(!tier.backends[old].was_reset());
    }
    assert_eq!(tier.backends[3].saved("ann").len(), 1);
}

#[test]
fn commands_that_wait_for_deliveries_outlast_upgrades() {
    commands_complete(false);
}

#[test]
fn commands_that_wait_for_deliveries_outlast_upgrades_with_fencing() {
    commands_complete(true);
}

//! An upgrade in a ring: the new process inherits what the old one knew of the others, and commands complete.

use std::process::Output;
use std::thread::JoinHandle;

use serde_json::Value;

use crate::process::rig::client::Client;
use crate::process::rig::lmtp_backend::{Fault, Tier, codes, deliver};
use crate::process::rig::stage::{begin_order, open_to_all, order, ring_member};
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{Site, wait_until};

/// Starts a ring of proxies in front of the tier's backends. The first one has the LMTP listener.
fn start(tier: &Tier, count: usize, fencing: bool) -> Vec<Line> {
    let begin = |number| {
        let port = tier.backends[0].address.port();
        let mut site = ring_member(&tier.network, number, count)
            .set("log_level", "\"info\"")
            .set("director_fencing", &fencing.to_string())
            .set("director_user_kick_delay", "\"0 s\"")
            .set("move_timeout", "\"60 s\"")
            .set("lmtp_backend_port", &port.to_string());
        open_to_all(&site);
        let state = format!("{:?}", site.path("state"));
        let last = ip(tier, tier.backends.len() - 1);
        site.change(
            "director_mail_servers",
            &format!("\"{}-{last}\"", ip(tier, 0)),
        );
        if number == 0 {
            let lmtp = tier.lmtp;
            site = site.append(&format!(
                "[[listener]]\ntype = \"lmtp\"\naddress = \"{lmtp}\"\nallow = \"127.0.0.1\"\n"
            ));
        }
        let site = site.set("state_path", &state);
        let command = site.command();
        Line::begin(site, command)
    };
    let proxies: Vec<Line> = (0..count).map(begin).collect();
    for proxy in &proxies {
        proxy.hear("READY=1");
    }
    wait_synced(&proxies);
    proxies
}

fn wait_synced(proxies: &[Line]) {
    wait_until("the ring is whole", || {
        let is_synced = |proxy: &Line| proxy.said(" synced=").contains("synced=true alone=false");
        proxies.iter().all(is_synced)
    });
}

fn ip(tier: &Tier, backend: usize) -> String {
    tier.backends[backend].address.ip().to_string()
}

fn give(site: &Site, words: &[&str]) -> String {
    let (status, said) = order(site, words);
    assert_eq!(status, 0, "{words:?}: {said}");
    said
}

fn place(site: &Site, user: &str) -> Value {
    let said = give(site, &["status", user, "--json"]);
    serde_json::from_str::<Value>(&said).expect(&said)[0]["current"].take()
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
    let (tier, _) = Tier::new(2);
    let mut proxies = start(&tier, 2, false);
    assert!(deliver(&mut tier.connect(), "ann", b"hello\r\n").starts_with("250 "));
    proxies.truncate(1);
    let last = &mut proxies[0];
    wait_until("it serves alone", || {
        last.said(" synced=").contains("synced=true alone=true")
    });
    last.upgrade();
    for user in ["ann", "ben"] {
        let reply = deliver(&mut tier.connect(), user, b"hello\r\n");
        assert!(reply.starts_with("250 "), "{user}: {reply}");
    }
    assert_eq!(tier.home("ann").saved("ann").len(), 2);
    let log = last.log();
    assert!(!log.contains("logins wait for it"), "{log}");
}

/// Each command waits for a delivery. Then every proxy is upgraded: the one with the commands, the one with the
/// deliveries, and a third one.
fn commands_complete(fencing: bool) {
    let (tier, _) = Tier::new(4);
    let mut proxies = start(&tier, 3, fencing);
    let homes = [("cleo", 0), ("ann", 0), ("ben", 0), ("dan", 1), ("eve", 2)];
    // The first user is suspended, and the others move.
    let moving = &homes[1..];
    let site = &proxies[1].site;
    for (user, backend) in homes {
        give(site, &["move", user, &ip(&tier, backend)]);
    }
    give(site, &["update", &ip(&tier, 1), "0"]);
    let hanging: Vec<Client> = homes.iter().map(|(user, _)| tier.hang(user)).collect();
    let target = ip(&tier, 3);
    give(site, &["drain", &ip(&tier, 2), "--rate", "100"]);
    let moves = [
        begin_order(site, &["move", "ann", &target, "--json"]),
        begin_order(
            site,
            &["move", "ben", &target, "--json", "--gentle", "1 hour"],
        ),
    ];
    let suspension = begin_order(site, &["suspend", "cleo"]);
    let flush = begin_order(site, &["flush", &ip(&tier, 1)]);
    wait_until("the commands are given", || {
        let log = proxies[1].log();
        let is_given = |word: &&str| log.contains(word);
        log.matches("USER-MOVE").count() >= homes.len() + 2
            && ["HOST-RESET-USERS", "uspen"].iter().all(is_given)
    });
    for number in [1, 2, 0, 1] {
        proxies[number].succeed();
        wait_synced(&proxies);
    }

    let site = &proxies[1].site;
    for &(user, backend) in moving {
        assert_eq!(place(site, user), ip(&tier, backend), "{user}");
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
        place(site, "eve") != ip(&tier, 2)
    });
    for &(user, old) in moving {
        assert!(deliver(&mut tier.connect(), user, b"hello\r\n").starts_with("250 "));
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

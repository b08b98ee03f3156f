//! Planned moves wait for deliveries. The command goes to one proxy, and the delivery runs at another.

use std::io::{BufRead, BufReader, Write};
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{Receiver, channel};

use serde_json::Value;

use crate::process::rig::lmtp_backend::{
    Fault, LmtpBackend, codes, connect, deliver, hang, lmtp_ring, send,
};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{SOON, wait_until};
use homing_kit::tier::Tier;

/// The proxy with the LMTP listener.
const DELIVERING: usize = 0;
/// The proxy that gets the commands.
const ASKED: usize = 1;

/// Three proxies with these settings. Ann lives on backend 0.
fn start(settings: &[(&str, &str)]) -> Tier<LmtpBackend, Line> {
    let mut builder = lmtp_ring(3, 2).set("director_user_kick_delay", "\"0 s\"");
    for (key, value) in settings {
        builder = builder.set(key, value);
    }
    let tier = builder.start_upgradable();
    // With fencing that takes a lease. The second command is refused until the first move is over.
    for _ in 0..2 {
        wait_until("Ann is moved", || {
            tier.run(ASKED, &["move", "ann", &tier.backend(0)]).0 == 0
        });
    }
    tier
}

/// Moves Ann to backend 1 as doveadm does, and returns once that move waits. Its reply comes later.
fn begin_move(tier: &Tier<LmtpBackend, Line>, other: &str) -> Receiver<String> {
    let (sender, replies) = channel();
    let socket = tier.proxies[ASKED].site.path("admin");
    // The second move takes the place of the first, which shows that this one was waiting.
    for sender in [sender.clone(), sender] {
        let mut admin = UnixStream::connect(&socket).unwrap();
        let lines = format!(
            "VERSION\tdirector-doveadm\t1\t0\nUSER-MOVE\tann\t{}\n",
            tier.backend(1)
        );
        admin.write_all(lines.as_bytes()).unwrap();
        std::thread::spawn(move || {
            let reply = BufReader::new(admin).lines().nth(1);
            sender.send(reply.unwrap().unwrap())
        });
    }
    let first = replies.recv_timeout(SOON).unwrap();
    assert!(first.starts_with("another "), "{first}");
    // The other user moves at once, and behind the question for Ann.
    tier.answer(ASKED, &["move", other, &tier.backend(1)]);
    replies
}

/// Backend 0 answers the delivery that hangs there, on a connection that nobody has reset.
fn finish(tier: &Tier<LmtpBackend, Line>, mut hanging: Client) {
    tier.backends[0].set(Fault::None);
    assert_eq!(codes(&mut hanging, 1), ["250"]);
    assert!(!tier.backends[0].was_reset());
}

fn copies(tier: &Tier<LmtpBackend, Line>) -> [usize; 2] {
    [0, 1].map(|it| tier.backends[it].saved("ann").len())
}

#[test]
fn a_move_waits_for_a_delivery_and_the_next_one_for_the_move() {
    let tier = start(&[("director_fencing", "true")]);
    let hanging = hang(&tier, "ann");
    tier.answer(ASKED, &["kick", "ann"]);
    let reply = begin_move(&tier, "ben");
    let mut next = connect(&tier);
    assert!(next.say("MAIL FROM:<>").starts_with("250 "));
    next.send_raw(b"RCPT TO:<ann>\r\n");
    assert!(deliver(&mut connect(&tier), "ben", b"hello\r\n").starts_with("250 "));
    assert_eq!(tier.backend_of(ASKED, "ann"), Some(0));
    finish(&tier, hanging);
    assert_eq!(reply.recv_timeout(SOON).unwrap(), "OK");
    assert_eq!(codes(&mut next, 1), ["250"]);
    send(&mut next, b"hello\r\n");
    assert_eq!(codes(&mut next, 1), ["250"]);
    assert_eq!(copies(&tier), [1, 1]);
}

#[test]
fn a_move_fails_when_its_time_is_over_and_a_drain_tries_again() {
    let tier = start(&[("move_timeout", "\"5 s\"")]);
    let hanging = hang(&tier, "ann");
    tier.answer(
        ASKED,
        &[
            "backend",
            "drain",
            &tier.backend(0),
            "--now",
            "--rate",
            "100",
        ],
    );
    let (status, output, error) = tier.run(ASKED, &["move", "ann", &tier.backend(1), "--json"]);
    let said = format!("{output}{error}");
    let json: Value = serde_json::from_str(&output).expect(&said);
    assert!(
        status == 75 && json["state"] == "refused",
        "{status}: {said}"
    );
    let proxy = format!(" at proxy {}:", tier.proxy_ip(DELIVERING));
    for part in [
        "user ann was not moved: `lmtp` has run",
        &proxy,
        "repeat the command",
    ] {
        let reply = json["reply"].as_str().unwrap();
        assert!(error.contains(part) && reply.contains(part), "{said}");
    }
    wait_until("the log has the failed try", || {
        tier.proxies[ASKED]
            .log()
            .contains("the drain tries again later")
    });
    assert_eq!(tier.backend_of(ASKED, "ann"), Some(0));
    finish(&tier, hanging);
    wait_until("the drain has moved Ann", || {
        tier.backend_of(ASKED, "ann") == Some(1)
    });
    assert!(deliver(&mut connect(&tier), "ann", b"hello\r\n").starts_with("250 "));
    assert_eq!(copies(&tier), [1, 1]);
}

#[test]
fn a_failover_ends_a_delivery_and_waits_for_evidence() {
    let tier = start(&[]);
    let mut hanging = hang(&tier, "ann");
    tier.answer(ASKED, &["down", &tier.backend(0)]);
    let (status, _, errors) = tier.run(ASKED, &["flush", &tier.backend(0)]);
    assert!(status == 75 && errors.contains("overrule"), "{errors}");
    assert_eq!(codes(&mut hanging, 1), ["451"]);
    assert_eq!(tier.backend_of(ASKED, "ann"), Some(0));
    tier.backends[0].set(Fault::None);
    wait_until("the backend has closed the connection", || {
        tier.run(ASKED, &["flush", &tier.backend(0)]).0 == 0
    });
    assert!(deliver(&mut hanging, "ann", b"hello\r\n").starts_with("250 "));
    assert_eq!(copies(&tier), [1, 1]);
}

#[test]
fn a_move_waits_for_a_delivery_in_the_process_before_an_upgrade() {
    let mut tier = start(&[]);
    let hanging = hang(&tier, "ann");
    let reply = begin_move(&tier, "ben");
    tier.proxies[DELIVERING].succeed();
    // The first move has outlasted the upgrade, and the new process answers for the old one.
    let again = begin_move(&tier, "eve");
    assert!(reply.recv_timeout(SOON).unwrap().starts_with("another "));
    assert_eq!(tier.backend_of(ASKED, "ann"), Some(0));
    finish(&tier, hanging);
    assert_eq!(again.recv_timeout(SOON).unwrap(), "OK");
    assert!(deliver(&mut connect(&tier), "ann", b"hello\r\n").starts_with("250 "));
    assert_eq!(copies(&tier), [1, 1]);
}

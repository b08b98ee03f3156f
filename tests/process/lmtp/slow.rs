//! Deliveries that take long: at a slow backend, at a hung one, in an upgrade and in a stop.

use std::time::Duration;

use homing_kit::e2e::wait_gone;
use nix::sys::signal::Signal;

use crate::process::rig::lmtp_backend::{
    Fault, LmtpBackend, codes, connect, deliver, envelope, hang, home, lmtp_tier, send, wait_metric,
};
use crate::process::rig::stage::{give, metric, order};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;
use homing_kit::tier::{IMAP_PORT, Tier};

/// Deliveries that a stalled backend may have unanswered.
const STALLED_LIMIT: usize = 10;
const DEFERRED: &str = "homing_lmtp_backend_busy_total";
const DUPLICATES: &str = "homing_lmtp_possible_duplicates_total";

/// Has ann's backend owe its answers for so long that it counts as stalled.
fn stall(tier: &Tier<LmtpBackend>) -> Vec<Client> {
    let clients = (0..STALLED_LIMIT).map(|_| hang(tier, "ann")).collect();
    std::thread::sleep(Duration::from_millis(1100));
    clients
}

/// A client that waits for the answer to its RCPT.
fn ask_for(tier: &Tier<LmtpBackend>, recipient: &str) -> Client {
    let mut client = connect(tier);
    assert!(client.say("MAIL FROM:<>").starts_with("250 "));
    client.send_raw(format!("RCPT TO:<{recipient}>\r\n").as_bytes());
    client
}

#[test]
fn a_burst_at_a_slow_backend_is_not_deferred() {
    let tier = lmtp_tier(1).start();
    let proxy = &tier.proxies[0];
    let mut first = stall(&tier);
    let mut burst = Vec::from_iter((0..20).map(|_| ask_for(&tier, "ben")));
    wait_until("all have a slot", || {
        assert_eq!(metric(&proxy.site, DEFERRED) as u64, 0);
        metric(&proxy.site, "homing_lmtp_backend_connections") as usize == STALLED_LIMIT + 20
    });
    tier.backends[0].set(Fault::None);
    for client in &mut first {
        assert_eq!(codes(client, 1), ["250"]);
    }
    for client in &mut burst {
        assert_eq!(codes(client, 1), ["250"]);
        send(client, b"hello\r\n");
        assert_eq!(codes(client, 1), ["250"]);
    }
    assert_eq!(tier.backends[0].saved("ben").len(), 20);
}

/// The test waits 20 s, until the backend counts as hung.
#[test]
fn a_hung_backend_keeps_few_deliveries_and_delays_no_other_backend() {
    let tier = lmtp_tier(2).start();
    let proxy = &tier.proxies[0];
    let [hung, healthy] = [0, 1].map(|number| &tier.backends[number]);
    for (user, backend) in [("ann", hung), ("cem", hung), ("ben", healthy)] {
        give(proxy, &["move", user, &backend.address.ip().to_string()]);
    }
    let mut unanswered = stall(&tier);
    let mut waiting = ask_for(&tier, "cem");
    assert!(deliver(&mut connect(&tier), "ben", b"hello\r\n").starts_with("250 "));
    let answer = waiting.line();
    assert!(answer.starts_with("451 4.4.0 <cem> Proxy failed (backend busy"));
    assert_eq!(
        envelope(&mut connect(&tier), &["cem", "ben"]),
        ["451", "250"]
    );
    assert!(!hung.has_read("RCPT TO:<cem>"));
    wait_metric(&proxy.site, DEFERRED, 2);
    proxy.wait_said("the backend has stopped completing deliveries");

    hung.set(Fault::None);
    for client in &mut unanswered {
        assert_eq!(codes(client, 1), ["250"]);
    }
    assert!(deliver(&mut connect(&tier), "cem", b"hello\r\n").starts_with("250 "));
    assert_eq!(metric(&proxy.site, DUPLICATES) as u64, 0);
}

#[test]
fn a_failover_ends_the_wait_for_a_stalled_backend() {
    let tier = lmtp_tier(2).start();
    let proxy = &tier.proxies[0];
    let _unanswered = stall(&tier);
    let mut waiting = ask_for(&tier, "ann");
    wait_until("it has a slot", || {
        metric(&proxy.site, "homing_lmtp_backend_connections") as usize > STALLED_LIMIT
    });
    let stalled = home(&tier, "ann").address.ip().to_string();
    give(proxy, &["down", &stalled]);
    let (status, said) = order(&proxy.site, &["flush", &stalled]);
    assert!(status == 75 && said.contains("1 user stays"), "{said}");
    let answer = waiting.line();
    assert!(answer.starts_with("451 4.4.0 <ann> Proxy failed (aborted"));
    wait_metric(&proxy.site, DUPLICATES, STALLED_LIMIT as u64);
}

#[test]
fn a_delivery_outlasts_shutdown_timeout_in_two_upgrades() {
    let mut tier = lmtp_tier(1)
        .set("shutdown_timeout", "\"1 s\"")
        .set("health_act", "false")
        .listener("imap", IMAP_PORT, "")
        .start_upgradable();
    let mut slow = hang(&tier, "ann");
    let mut old_processes = Vec::new();
    for _ in 0..2 {
        // The end of shutdown_timeout still ends a login, and a delivery without a message.
        let (mut login, _) = Client::connect(tier.imap(0));
        let mut unfinished = connect(&tier);
        assert_eq!(envelope(&mut unfinished, &["ben"]), ["250"]);
        old_processes.push(tier.proxies[0].succeed());
        assert!(unfinished.line().starts_with("421 4.3.2 ") && unfinished.is_cut_off());
        assert!(login.is_cut_off());
    }
    // A process that has ended with its last own client would be gone by now.
    std::thread::sleep(Duration::from_secs(1));
    tier.backends[0].set(Fault::None);
    assert_eq!(codes(&mut slow, 2), ["250", "421"]);
    drop(slow);
    for old in old_processes {
        tier.proxies[0].wait_end(old);
    }
    assert_eq!(tier.backends[0].saved("ann").len(), 1);
}

#[test]
fn the_next_process_counts_the_duplicates_of_a_stop() {
    let mut tier = lmtp_tier(1)
        .set_path("state_path", "state")
        .set("shutdown_timeout", "\"1 s\"")
        .start();
    let mut slow = [hang(&tier, "ann"), hang(&tier, "ben")];
    let proxy = &mut tier.proxies[0];
    proxy.signal(Signal::SIGTERM);
    for client in &mut slow {
        assert_eq!(codes(client, 2), ["451", "421"]);
    }
    drop(slow);
    proxy.wait_said("Message may be saved, and may come twice: the process is shutting down");
    proxy.wait_said("possible duplicates while this process was ending: 2");
    wait_gone(proxy.pid());
    proxy.start_again();
    wait_metric(&proxy.site, DUPLICATES, 2);
    assert!(!proxy.site.path("state.duplicates").exists());
}

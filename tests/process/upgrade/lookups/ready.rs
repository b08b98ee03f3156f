//! What READY=1 means to systemd, and to anyone who waits for it: logins are answered.

use std::thread::sleep;
use std::time::Duration;

use nix::sys::signal::Signal;

use crate::process::upgrade::lookups::ring::site;
use homing_kit::networks::Network;
use homing_kit::standalone::line::Line;
use homing_kit::standalone::{EchoAuth, Heartbeat, Peer, clock, wait_until};

/// No neighbour is given up so soon.
const A_WHILE: Duration = Duration::from_millis(500);
/// A lookup that has to wait is tried again at once when the ring is complete.
const AT_ONCE: Duration = Duration::from_secs(1);

/// Two directors; the first stands still when the second has started, as one does that has much to do.
fn joins_one_that_hangs(network: &Network) -> (Line, Line) {
    let begin = |host| {
        let site = site(network, host, 2);
        let command = site.command();
        let line = Line::begin(site, command);
        wait_until("it serves", || line.log().contains("ready: "));
        line
    };
    let first = begin(1);
    first.signal(Signal::SIGSTOP);
    let second = begin(2);
    sleep(A_WHILE);
    assert!(!second.is_ready(), "a login would wait:\n{}", second.log());
    (first, second)
}

#[test]
fn a_member_of_a_ring_that_is_ready_answers_a_login_at_once() {
    let network = Network::claim();
    let heartbeat = Heartbeat::start();
    let (first, second) = joins_one_that_hangs(&network);
    let _auth = EchoAuth::spawn(&second.site.path("auth-login"), false);
    let mut client = Peer::login(&second.login());
    first.signal(Signal::SIGCONT);
    second.hear("READY=1");
    let begin = clock::now();
    client.send("AUTH\t7\tPLAIN\tsay=user=ann|proxy\n");
    let reply = client.line();
    heartbeat.in_time("the first login", begin.elapsed(), AT_ONCE);
    assert!(reply.starts_with("OK\t7\tuser=ann\tproxy\t"), "{reply}");
    drop(client);
    second.stop();
    first.stop();
}

#[test]
fn a_ring_that_does_not_come_together_fails_no_start() {
    let network = Network::claim();
    let (first, second) = joins_one_that_hangs(&network);
    second.hear("READY=1");
    second.stop();
    first.signal(Signal::SIGCONT);
    first.stop();
}

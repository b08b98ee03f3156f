//! What the probes of idle sessions cost in a network outage, and that hung sessions do not use up their budget.

use std::net::{SocketAddr, SocketAddrV4, TcpStream};
use std::process::Command;
use std::thread::sleep;
use std::time::Duration;

use homing_kit::e2e::{PATIENCE, wait_until};
use homing_kit::imap_backend::Backend;
use homing_kit::standalone::client::Client;
use homing_kit::tier::Tier;
use socket2::{Domain, Socket, Type};

use super::own_network::{cut, enter};
use super::rig::Checker;

const CHECKED_PORT: u16 = 1993;
const SECOND: Duration = Duration::from_secs(1);

/// One proxy with eight idle sessions at its only backend. Until [`fill_listen_queue`] its check is refused.
fn with_idle_sessions() -> (Tier<Backend>, Vec<Client>) {
    let check = format!(
        "[[health_check]]\nname = \"imap\"\nprotocol = \"imap\"\nport = {CHECKED_PORT}\n\
         interval = \"1 s\"\ntimeout = \"1 s\"\nfall = 2\n"
    );
    let tier = Tier::builder().imap_backends(1).append(&check).start();
    let sessions = (0..8)
        .map(|number| tier.log_in(0, &format!("user{number}")))
        .collect();
    (tier, sessions)
}

/// Connections of the check time out, as at a backend that has been full for long, until the result is dropped.
fn fill_listen_queue(tier: &Tier<Backend>) -> (Socket, Option<TcpStream>) {
    let address = SocketAddr::from((tier.backend_ip(0), CHECKED_PORT));
    let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    listener.bind(&address.into()).unwrap();
    listener.listen(0).unwrap();
    // The check may have taken the only place.
    (listener, TcpStream::connect_timeout(&address, SECOND).ok())
}

/// The local address of each connection to the backend, and its unacknowledged bytes.
fn connections(tier: &Tier<Backend>) -> Vec<(SocketAddrV4, u32)> {
    let listed = Command::new("ss")
        .args(["-Htn", "state", "established", "dst", &tier.backend(0)])
        .output();
    let listed = String::from_utf8(listed.expect("ss of iproute2").stdout).unwrap();
    let rows = listed
        .lines()
        .map(|line| Vec::from_iter(line.split_whitespace()));
    rows.map(|row| (row[2].parse().unwrap(), row[1].parse().unwrap()))
        .collect()
}

#[test]
fn a_network_outage_puts_two_sessions_at_risk() {
    if !enter() {
        return;
    }
    let (tier, _sessions) = with_idle_sessions();
    let (source, _) = connections(&tier)[0];
    cut(tier.backend_ip(0), *source.ip(), true);
    let at_risk = || {
        connections(&tier)
            .iter()
            .filter(|(_, unacknowledged)| *unacknowledged > 0)
            .count()
    };
    wait_until("sessions are probed", PATIENCE, || at_risk() >= 2);
    // Four more rounds of probes.
    sleep(2 * SECOND);
    assert_eq!(at_risk(), 2);
}

#[test]
fn two_hung_sessions_do_not_speak_for_a_full_backend() {
    let (tier, _sessions) = with_idle_sessions();
    tier.backends[0].hang_at_status(2);
    let _queue = fill_listen_queue(&tier);
    wait_until("the backend counts as full", PATIENCE, || {
        tier.proxies[0].health(tier.backend_ip(0), "imap").decision == "not-accepting"
    });
    wait_until("the probes go on", PATIENCE, || {
        tier.backends[0].count_read(" STATUS ") > 4
    });
}

/// Dovecot may have hibernated a session in IDLE, and closes it if a command finds no free process.
#[test]
fn sessions_in_idle_are_spared_while_others_can_be_probed() {
    let (tier, _sessions) = with_idle_sessions();
    let mut phones = Vec::from_iter((0..8).map(|number| tier.log_in(0, &format!("phone{number}"))));
    for phone in &mut phones {
        phone.send(b"i IDLE\r\n");
        assert!(phone.line().starts_with('+'));
    }
    let _queue = fill_listen_queue(&tier);
    wait_until("each candidate has had its turn", PATIENCE, || {
        tier.backends[0].count_read(" STATUS ") >= 8
    });
    assert_eq!(tier.backends[0].count_read("DONE"), 0);
}

//! Users with many sessions.

use std::net::Ipv4Addr;

use crate::process::limits::silent_clients::connect_from;
use crate::process::rig::stage::{Stage, lone, lone_site};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;

#[test]
fn a_user_has_a_limit_of_sessions_from_each_address() {
    let stage = Stage::start(|site| {
        lone(site)
            .set("mail_max_userip_connections", "2")
            .set("mail_unlimited_networks", "\"127.0.8.3\"")
    });
    let log_in = |last: u8, user: &str| {
        let from = Ipv4Addr::new(127, 0, 8, last);
        let (mut reader, _) = Client::over(connect_from(from, stage.imap));
        let answer = reader.ask(&format!("a LOGIN {user} secret"));
        (reader, answer)
    };
    let mut readers = Vec::new();
    for (last, user) in [(1, "ann"), (1, "ANN"), (1, "bob"), (2, "ann")] {
        let (reader, answer) = log_in(last, user);
        assert!(answer.starts_with("a OK"), "{answer}");
        readers.push(reader);
    }
    let (mut refused, answer) = log_in(1, "ann");
    assert!(
        answer.starts_with("a NO [LIMIT] Maximum number"),
        "{answer}"
    );
    let metric = "homing_mail_refusals_total{protocol=\"imap\",reason=\"limit\"}";
    stage.wait_metrics(metric, &[format!("{metric} 1.0")]);
    for _ in 0..3 {
        readers.push(log_in(3, "ann").0);
    }
    assert!(refused.ask("b LOGIN bob secret").starts_with("b OK"));
    // One that ends makes room, once its backend has closed it too.
    drop(readers.remove(0));
    wait_until("room", || log_in(1, "ann").1.starts_with("a OK"));
}

#[test]
fn logins_that_have_failed_keep_nobody_waiting() {
    let network = Network::claim();
    let site = lone_site(&network).set("imap_backend_port", "10143");
    let proxy = site.set("mail_backend_wait", "0").start();
    let imap = (network.address(1), 1143).into();
    let log_in = |_| {
        let (mut reader, _) = Client::connect(imap);
        reader.send_raw(b"a LOGIN ann secret\r\n");
        reader
    };
    let mut readers: Vec<Client> = (0..25).map(log_in).collect();
    for reader in &mut readers {
        let answer = reader.line();
        assert!(answer.starts_with("a NO [UNAVAILABLE]"), "{answer}");
    }
    let _backend = Backend::start((network.address(11), 10143).into(), OFFER, 0);
    let answer = readers[0].ask("b LOGIN ann secret");
    assert!(answer.starts_with("b OK"), "{answer}");
    assert!(!proxy.log().contains("looping"));
}

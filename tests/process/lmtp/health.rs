//! The default health checks that only alert: those of LMTP and submission.

use std::sync::Arc;

use crate::process::lmtp::volume::serve;
use crate::process::rig::services::{SUBMISSION, Service};
use crate::process::rig::stage::{Stage, give, lone, order};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::networks::Network;
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;

/// The test waits for three probes, which are ten seconds apart.
#[test]
fn a_failing_lmtp_or_submission_port_raises_an_alert_and_moves_nobody() {
    let backend = |number, address: std::net::SocketAddr| {
        if number > 0 {
            serve((address.ip(), 10_024).into(), false, &Arc::default());
            Service::start(SUBMISSION, (address.ip(), 10_587).into());
        }
        Backend::start(address, OFFER, number)
    };
    let front = Network::claim();
    let stage = Stage::with_backends(3, backend, |site| {
        let listener = format!(
            "[[listener]]\ntype = \"lmtp\"\npath = {:?}\n",
            site.path("lmtp")
        );
        lone(site)
            .set("lmtp_backend_port", "10024")
            .append(&listener)
            .set("submission_backend_port", "10587")
            .listen("submission", (front.address(1), 1587).into(), "")
    });
    let failing = stage.network.address(11).to_string();
    give(&stage.homing, &["move", "ann", &failing]);
    let mut ann = Client::log_in(stage.imap, "ann");
    let metric = |name: &str, more: &str| {
        stage.metrics(&format!(
            "homing_backend_{name}{{backend=\"{failing}\",tag=\"\"{more}}}"
        ))
    };
    let is_zero = |lines: Vec<String>| matches!(&lines[..], [line] if line.ends_with(" 0.0"));
    for check in ["lmtp-10024", "submission-10587"] {
        // HomingBackendFailsCheck fires on it.
        wait_until("the check fails", || {
            is_zero(metric("check_up", &format!(",check=\"{check}\"")))
        });
        stage
            .homing
            .wait_said(&format!("backend {failing} fails check {check}"));
        let (_, status) = order(&stage.homing.site, &["status"]);
        assert!(
            status.contains(&format!("is in service, but fails check {check}")),
            "{status}"
        );
    }
    assert!(is_zero(metric("votes_failed", "")));
    assert!(is_zero(metric("down_by_health", "")));
    assert_eq!(ann.ask("b NOOP"), "b OK done NOOP");
    assert_eq!(stage.home("ann"), 0);
}

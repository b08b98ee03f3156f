//! The default health check of the backends' LMTP port.

use std::sync::Arc;

use crate::process::lmtp::volume::serve;
use crate::process::rig::stage::{Stage, give, lone, order};
use homing_kit::imap_backend::{Backend, OFFER};
use homing_kit::standalone::client::Client;
use homing_kit::standalone::wait_until;

/// The test waits for three probes, which are ten seconds apart.
#[test]
fn a_failing_lmtp_port_raises_an_alert_and_moves_nobody() {
    let backend = |number, address: std::net::SocketAddr| {
        if number > 0 {
            serve((address.ip(), 10_024).into(), false, &Arc::default());
        }
        Backend::start(address, OFFER, number)
    };
    let stage = Stage::with_backends(3, backend, |site| {
        let listener = format!(
            "[[listener]]\ntype = \"lmtp\"\npath = {:?}\n",
            site.path("lmtp")
        );
        lone(site)
            .set("lmtp_backend_port", "10024")
            .append(&listener)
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
    // HomingBackendFailsCheck fires on it.
    wait_until("the check fails", || {
        is_zero(metric("check_up", ",check=\"lmtp-10024\""))
    });
    assert!(is_zero(metric("votes_failed", "")));
    assert!(is_zero(metric("down_by_health", "")));
    stage
        .homing
        .wait_said(&format!("backend {failing} fails check lmtp-10024"));
    let (_, status) = order(&stage.homing.site, &["status"]);
    assert!(status.contains("lmtp-10024"), "{status}");
    assert_eq!(ann.ask("b NOOP"), "b OK done NOOP");
    assert_eq!(stage.home("ann"), 0);
}

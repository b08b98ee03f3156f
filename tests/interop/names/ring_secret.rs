//! Comments in `director_ring_secret_file`.

use std::fs;

use homing_kit::standalone::wait_until;

use crate::interop::names::pods::{Cluster, Pod, SECRET, wait_for_ring, zone};

const HEADER: &str = "# This file is managed by Puppet. DO NOT EDIT.\n";
const OTHER_SECRET: &str = "c41e88b05a7d4f2b9e6031d7a5c8f429\n";

/// Stops a proxy, and keeps its network until the other one has noticed. After a kill the network may be gone before
/// the connections are closed, and the other proxy counts itself in the ring until a timeout.
fn leave_alone(leaving: Pod, staying: &Pod) {
    leaving.line.stop();
    wait_until("a proxy without a ring", || !staying.is_in_ring());
}

#[test]
fn a_rolling_restart_keeps_the_ring_and_the_comment_admits_nobody() {
    let mut tier = Cluster::new(&[1, 2]);
    tier.dns.serve(&zone(&[(1, 11), (2, 12)]));
    let write = |text: String| fs::write(tier.path("secret"), text).unwrap();
    let first = tier.start(1, 11);

    write(format!("{SECRET}{HEADER}"));
    let second = tier.start(2, 12);
    wait_for_ring(&[&first, &second]);
    drop(first);
    write(format!("{HEADER}{SECRET}"));
    let first = tier.start(1, 11);
    wait_for_ring(&[&first, &second]);

    leave_alone(second, &first);
    // The second stranger has the comment as its secret.
    for stranger in [format!("{HEADER}{OTHER_SECRET}"), HEADER.to_owned()] {
        write(stranger);
        let stranger = tier.start(2, 12);
        stranger.wait_log("director_ring_secret_file");
        assert!(!stranger.is_in_ring() && !first.is_in_ring());
    }
}

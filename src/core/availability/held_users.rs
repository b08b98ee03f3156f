//! Users who cannot leave a backend, since their processes there may still run.

use crate::evidence::HeldUsers;
use crate::findings::{self, Statement};
use homing_wire::words::counted;

pub(super) fn objection((held, is_down): &(HeldUsers, bool)) -> Statement {
    let users = match held.count {
        0 => "new users".to_owned(),
        count => counted(count, "user"),
    };
    if *is_down {
        findings::failover_held(held.backend, users, held.explanation())
    } else {
        findings::drain_held(held.backend, users, held.explanation())
    }
}

pub(super) fn of_hash_ring(held: &HeldUsers) -> Statement {
    findings::hash_ring_held(held.backend, held.explanation())
}

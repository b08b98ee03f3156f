//! Users who cannot leave a backend, since their processes there may still run.

use crate::evidence::HeldUsers;
use crate::findings::{self, Statement};
use homing_wire::words::counted;

pub(super) fn objection((held, is_down): &(HeldUsers, bool)) -> Statement {
    let users = counted(held.count, "user");
    if *is_down {
        findings::failover_held(held.backend, users, held.explanation())
    } else {
        findings::drain_held(held.backend, users, held.explanation())
    }
}

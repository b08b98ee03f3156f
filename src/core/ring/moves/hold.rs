//! What one held move waits for.

use crate::Mono;
use crate::ring::leases::Countdown;

/// The user's logins wait with the move.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hold {
    /// Serial of the first roll call that was sent behind the move.
    pub first_roll_call: u64,
    /// When this proxy learnt of the move.
    pub begun: Mono,
    /// The move ends then in any case. With fencing it never does.
    pub until: Option<Mono>,
    pub countdown: Countdown,
}

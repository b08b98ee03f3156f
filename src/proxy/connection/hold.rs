//! Makes a quiet moment in a session that is to end: new commands wait while the open ones finish.

use homing_core::Mono;
use homing_mail::Secret;
use homing_net::clock::nanos;

use super::{Conn, SessionContext, Stage, since};

/// How long new commands wait if the hold is not extended, as after `homing join`.
const HOLD: u64 = 3 * Mono::SECOND;
/// While this many bytes are held, no more are read. Up to here a client's close is still seen.
const MAX_HELD: usize = 4 * 1024;

impl Conn {
    /// Holds new commands for [`HOLD`] from now. Another call extends that.
    pub fn hold_commands(&mut self, context: &mut SessionContext<'_>) {
        if let (Stage::Relay(relay), false) = (&mut self.stage, self.has_finished) {
            relay.scanner.hold(since(context.now.after(HOLD)));
        }
    }

    /// When held commands go on. `None`: there is no hold.
    pub(super) fn held_until(&self) -> Option<Mono> {
        match &self.stage {
            Stage::Relay(relay) => relay.scanner.held_until().map(|it| Mono(nanos(it))),
            _ => None,
        }
    }

    pub(super) fn may_hold_more(&self) -> bool {
        !matches!(&self.stage, Stage::Relay(relay) if relay.scanner.held_bytes() >= MAX_HELD)
    }

    /// Ends a hold whose time is over, or whose client has finished: no half-close may overtake a command.
    pub(super) fn release_if_due(&mut self, context: &mut SessionContext<'_>) {
        let is_due = |until| self.has_finished || context.now >= until;
        if self.held_until().is_some_and(is_due)
            && let Stage::Relay(relay) = &mut self.stage
        {
            let held = Secret::new(relay.scanner.release());
            self.pass_plain(held, context);
        }
    }
}

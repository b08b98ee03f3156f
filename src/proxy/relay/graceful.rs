//! When a session may end that is to end gracefully.
//!
//! One action of a user takes several commands, and often two sessions: a mail is sent, and then its copy is filed. So a
//! gap between two commands is no end of an action. Only silence at all of the user's sessions is.

use std::ops::ControlFlow::{self, Continue};
use std::time::Duration;

use homing_core::ring::GracePeriod;
use homing_mail::Secret;

use super::graceful_step::GracefulStep;
use super::session::{Relay, RelayEnd};
use crate::sockets::lingering::untaken;
use crate::thread::context::SessionContext;

/// How long new commands wait if the hold is not extended, as after `homing proxy resume`.
const HOLD: Duration = Duration::from_secs(3);

impl Relay {
    /// A graceful kick has arrived: the session stays where it is until it ends, though its user has moved. Returns the
    /// time that it has for that.
    pub fn begin_graceful_end(&mut self, context: &SessionContext<'_>) -> GracePeriod {
        self.ends_gracefully = true;
        let user = self.entered.live().about.hash;
        context.link.registry.kick_grace(user, context.now)
    }

    /// Makes a quiet moment: new commands wait for [`HOLD`] while the open ones finish. Another call extends that.
    pub fn hold_commands(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<RelayEnd> {
        if !self.client.has_finished() {
            self.scanner.hold(context.time() + HOLD);
        }
        Continue(())
    }

    /// Ends a hold whose time is over, or whose client has finished: no half-close may overtake a command.
    pub(super) fn release_commands_if_due(
        &mut self,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        let is_due = |until| self.client.has_finished() || context.time() >= until;
        if !self.scanner.held_until().is_some_and(is_due) {
            return Continue(());
        }
        let held = Secret::new(self.scanner.release());
        self.pass_plain(held, context)
    }

    /// Whether the session is quiet as the ring judges it, and the backend has all commands. `is_graceful`: there is time
    /// to be sure. Bytes for the client delay the end only while it takes them: it still gets them after the close.
    fn is_quiet(&self, is_graceful: bool, context: &SessionContext<'_>) -> bool {
        let needs_pause = is_graceful || untaken(&self.client.stream, context.io) > 0;
        self.entered.live().is_quiet(context.now, needs_pause)
            && untaken(&self.backend, context.io) == 0
    }

    /// Decides the next step within `grace`. The caller asks again in each tick.
    pub fn graceful_step(&self, grace: &GracePeriod, context: &SessionContext<'_>) -> GracefulStep {
        let now = context.now;
        if grace.is_nearly_over(now) {
            return match grace.is_over(now) || self.is_quiet(false, context) {
                true => GracefulStep::End,
                false => GracefulStep::Hold,
            };
        }
        let live = self.entered.live();
        if !live.is_idling() {
            let registry = &context.link.registry;
            let user = registry.sessions.naming().mailbox_key(live).in_ring();
            if !live.is_quiet(now, true) || !registry.sessions.is_silent(user, now) {
                return GracefulStep::GoOn;
            }
            // After an upgrade this process has left the ring.
            if context.placement.is_local() && !registry.is_silent_elsewhere(user, now) {
                return GracefulStep::AwaitRing;
            }
        }
        match self.is_quiet(true, context) {
            true => GracefulStep::End,
            false => GracefulStep::GoOn,
        }
    }
}

//! When a session may end that is to end gracefully.
//!
//! One action of a user takes several commands, and often two sessions: a mail is sent, and then its copy is filed. So a
//! gap between two commands is no end of an action. Only silence at all of the user's sessions is.

use homing_core::ring::GracePeriod;

use super::{Conn, SessionContext, Stage};

/// What a session needs next on its way to a graceful end.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum GracefulStep {
    /// It ends now.
    End,
    /// The time is nearly over: its new commands are held, and it ends with its open ones.
    Hold,
    /// It ends when the other proxies have found its user silent too.
    AwaitRing,
    /// It goes on undisturbed. So does a connection that is no session.
    GoOn,
}

impl Conn {
    /// The time for a session whose graceful kick arrives now. `None`: it is no session.
    pub fn kick_grace(&self, context: &SessionContext<'_>) -> Option<GracePeriod> {
        let Stage::Relay(relay) = &self.stage else {
            return None;
        };
        let user = relay.entered.live().about.hash;
        Some(context.link.registry.kick_grace(user, context.now))
    }

    /// Decides the next step within `grace`. The caller asks again in each tick.
    pub fn graceful_step(&self, grace: &GracePeriod, context: &SessionContext<'_>) -> GracefulStep {
        let Stage::Relay(relay) = &self.stage else {
            return GracefulStep::GoOn;
        };
        let now = context.now;
        if grace.is_nearly_over(now) {
            return match grace.is_over(now) || self.is_quiet(context.io, now, false) {
                true => GracefulStep::End,
                false => GracefulStep::Hold,
            };
        }
        let live = relay.entered.live();
        if !live.is_idling() {
            let registry = &context.link.registry;
            let user = live.about.hash;
            if !live.is_quiet(now, true) || !registry.sessions.is_silent(user, now) {
                return GracefulStep::GoOn;
            }
            // After an upgrade this process has left the ring.
            if context.knows_homes && !registry.inquiries.is_silent_elsewhere(user, now) {
                return GracefulStep::AwaitRing;
            }
        }
        match self.is_quiet(context.io, now, true) {
            true => GracefulStep::End,
            false => GracefulStep::GoOn,
        }
    }
}

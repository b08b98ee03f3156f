//! Where the time of a login goes: connect, TLS, greeting and login.

use super::{Client, SessionLog};
use crate::clock;
use crate::plan::Security;

/// A part of one attempt to log in. Each begins where the previous one has ended.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LoginPhase {
    Connect,
    /// The handshake, and the STARTTLS command before it.
    Tls,
    Greeting,
    Login,
}

impl LoginPhase {
    /// The names in results, in the order of the variants.
    pub(super) const NAMES: [&str; 4] = ["connect", "TLS", "greeting", "login"];

    fn next(self, security: Security) -> Option<Self> {
        match (self, security) {
            (Self::Connect, Security::Tls) | (Self::Greeting, Security::StartTls) => {
                Some(Self::Tls)
            }
            (Self::Connect, _) | (Self::Tls, Security::Tls) => Some(Self::Greeting),
            (Self::Tls | Self::Greeting, _) => Some(Self::Login),
            (Self::Login, _) => None,
        }
    }
}

impl Client {
    /// Begins the next phase, if the client is in `phase`.
    pub(super) fn complete(&mut self, phase: LoginPhase, security: Security, log: &mut SessionLog) {
        if self.phase == Some(phase) {
            self.end_phase(log, clock::now());
            self.phase = phase.next(security);
        }
    }

    /// Records the running phase. One that fails counts too, or a stall would vanish from its percentiles.
    pub(super) fn end_phase(&mut self, log: &mut SessionLog, now: u64) {
        if let Some(phase) = self.phase.take() {
            log.phase(phase, now.saturating_sub(self.phase_began));
            self.phase_began = now;
        }
    }
}

//! Failures that any client can cause. They must not make operators believe that the tier has a fault.

use super::{BackendFailureKind, Session, Stage};
use crate::sasl::Proof;

/// Bytes of name and password that every backend accepts. Dovecot hangs up on about 6,000.
const USUAL_CREDENTIALS: usize = 4096;

impl Session {
    /// Whether the client's own input may have caused the failure that ends its login now. A timeout has left its stage
    /// before, and always counts as the backend's.
    pub(super) fn is_failure_provokable(&self, kind: BackendFailureKind) -> bool {
        matches!(
            kind,
            BackendFailureKind::Connection | BackendFailureKind::Other
        ) && matches!(self.stage, Stage::Checking | Stage::LoggingIn)
            && self.has_unusual_input()
    }

    /// Whether the client's own input may have caused the wait that its login is in. Backends and auth services delay
    /// the answer to a wrong password.
    pub(super) fn is_wait_provokable(&self) -> bool {
        let awaits_check = self.policy.is_checked && self.grant().is_none();
        matches!(self.stage, Stage::LoggingIn) || awaits_check || self.has_unusual_input()
    }

    /// Whether the client may have made this login take long: by slow answers to challenges, or by a wrong password
    /// before it, after which Dovecot delays the right one too.
    pub fn is_delay_provokable(&self) -> bool {
        self.failures > 0 || self.has_unusual_input()
    }

    /// Whether a server may hang up on what the client has sent: oversized credentials, or its answers to challenges.
    fn has_unusual_input(&self) -> bool {
        let Some(credentials) = self.credentials() else {
            return false;
        };
        let proof = match &credentials.proof {
            Proof::Password(bytes)
            | Proof::Token(_, bytes)
            | Proof::First(_, bytes)
            | Proof::Message(Some(bytes)) => bytes.len(),
            Proof::Message(None) => 0,
        };
        // The auth service may leave the check of the password to the backend.
        let passed_on = self
            .grant()
            .map_or(0, |grant| grant.credentials.password().len());
        let size = credentials.user.len() + credentials.mailbox.len() + proof + passed_on;
        self.is_spent() || size > USUAL_CREDENTIALS
    }
}

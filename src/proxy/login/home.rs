//! The search for the home of a login's user.

use homing_mail::session::Session;

use super::route::is_fixed;
use crate::config::Service;
use crate::placement::home_gate::{HomeGate, Wanted};

/// The gate of a connection's latest login.
#[derive(Default)]
pub(super) struct LoginHome {
    gate: HomeGate,
    /// For which of [`Session::attempts`] it is.
    attempt: u32,
}

impl LoginHome {
    /// The gate for the present login of `session`. The next one may have come in the same packet as the last.
    pub fn gate(&mut self, session: &Session) -> &mut HomeGate {
        if self.attempt != session.attempts() {
            self.attempt = session.attempts();
            self.gate = HomeGate::default();
        }
        &mut self.gate
    }

    /// Whether the present login of `session` waits for the map or the ring.
    pub fn is_pending(&self, session: &Session) -> bool {
        self.gate.is_pending() && self.attempt == session.attempts()
    }
}

/// Whose home the login needs.
pub(super) fn wanted<'a>(session: &'a Session, service: &Service) -> Wanted<'a> {
    Wanted {
        mailbox: session.mailbox(),
        tag: session.given_tag(),
        is_fixed: is_fixed(session, service),
    }
}

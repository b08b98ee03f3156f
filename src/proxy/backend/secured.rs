//! What a login reports of its TLS with a backend. No decision depends on it.

use homing_mail::Protocol;
use homing_wire::identity::BackendService;

/// The server of a backend that a login has reached.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServerRole;

impl ServerRole {
    pub fn of(_: Protocol) -> ServerRole {
        ServerRole
    }
}

/// Takes the reports.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Secured;

impl Secured {
    pub fn note(self, _: BackendService, _: ServerRole) {}
}

//! What a backend's connection carries from one transaction to the next.

use crate::backend_dialogue::Capabilities;
use crate::origin::Origin;
use crate::outbound::Word;

/// Ends a connection between two transactions.
pub const QUIT: &[u8] = b"QUIT\r\n";

/// Which optional fields a client's XCLIENT has. Dovecot keeps a field that a later XCLIENT omits, so only clients with
/// equal fields share a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientFields {
    has_name: bool,
    has_port: bool,
}

impl ClientFields {
    pub(super) fn of(origin: &Origin) -> ClientFields {
        ClientFields {
            has_name: !origin.hello.xclient_name().is_empty(),
            has_port: origin.client.port() != 0,
        }
    }
}

/// The LMTP state of a connection between two transactions. The shell keeps it with the socket.
#[derive(Debug, PartialEq, Eq)]
pub struct IdleSession {
    pub(super) capabilities: Capabilities,
    pub(super) fields: ClientFields,
    /// The name in the last client's LHLO.
    pub(super) client_name: Word,
}

impl IdleSession {
    /// Whether a client with these fields overwrites all that the backend knows of the previous client.
    pub fn suits(&self, fields: ClientFields) -> bool {
        self.fields == fields
    }

    /// Whether the backend has this client's name already, and needs neither HELO in XCLIENT nor LHLO behind it.
    /// Dovecot and Homing keep both names across an XCLIENT, and only they offer XRCPTFORWARD.
    pub(super) fn knows_name(&self, origin: &Origin) -> bool {
        self.client_name == origin.hello.client && self.capabilities.has("XRCPTFORWARD")
    }
}

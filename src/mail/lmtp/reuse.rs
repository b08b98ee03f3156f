//! What a backend's connection carries from one transaction to the next.

use std::net::Ipv4Addr;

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
    /// `None`: Dovecot might ignore the client's name as malformed, and keep that of the previous client.
    pub(super) fn of(origin: &Origin) -> Option<ClientFields> {
        let name = &*origin.hello.client;
        let fields = ClientFields {
            has_name: !name.is_empty(),
            has_port: origin.client.port() != 0,
        };
        (name.is_empty() || is_well_formed(name)).then_some(fields)
    }
}

fn is_well_formed(name: &str) -> bool {
    let is_label = |label: &str| {
        label.starts_with(|first: char| first.is_ascii_alphanumeric())
            && !label.contains([':', '[', ']'])
    };
    match name
        .strip_prefix('[')
        .and_then(|rest| rest.strip_suffix(']'))
    {
        Some(literal) => literal.parse::<Ipv4Addr>().is_ok(),
        None => name.split('.').all(is_label),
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

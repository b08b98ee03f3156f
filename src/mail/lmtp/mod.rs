//! LMTP (RFC 2033): the recipients of one message on any number of backends, each with its own answer.
//!
//! | module | what it is about |
//! |---|---|
//! | `server` | the client's commands |
//! | `command` | their syntax |
//! | `replies` | their answers, in order |
//! | `body` | dots and line ends of a message |
//! | `transaction` | one message and its recipients |
//! | `backend` | one connection to a backend |
//! | `received` | the header that the proxy adds |
//! | `probe` | whether a backend has SMTPUTF8 |

mod backend;
mod body;
mod command;
mod probe;
mod received;
mod replies;
mod server;
#[cfg(test)]
mod tests;
mod transaction;

use std::time::Duration;

use crate::backend_dialogue::{BackendSyntax, CapabilitySource};

pub use probe::Utf8Probe;
pub use server::Lmtp;

/// For a client that finds no room. It tries again later, or at another proxy.
pub const FULL: &str = "421 4.3.2 Service not available. Try again later.\r\n";

pub(crate) static SYNTAX: BackendSyntax = BackendSyntax {
    name: "lmtp",
    port: 24,
    tls_port: None,
    capabilities: CapabilitySource::Hello("LHLO"),
    ..crate::submission::SYNTAX
};

/// What the settings and the backends decide for all clients of a listener.
#[derive(Clone, Debug)]
pub struct Policy {
    /// Our own name.
    pub host: String,
    /// `lmtp_max_message_size`.
    pub max_size: u64,
    /// `lmtp_max_recipients`.
    pub max_recipients: usize,
    /// `lmtp_backend_timeout`.
    pub backend_timeout: Duration,
    /// `lmtp_add_received_header`.
    pub adds_received: bool,
    /// `recipient_delimiter`.
    pub detail_delimiters: String,
    /// No backend is known to lack SMTPUTF8.
    pub offers_utf8: bool,
}

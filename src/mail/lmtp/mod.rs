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
//! | `reuse` | what such a connection carries to the next transaction |
//! | `verdict` | what a backend has made of a recipient |
//! | `timeout` | how long a backend may take |
//! | `overdue` | backends that may still write after their timeout |
//! | `received` | the header that the proxy adds |
//! | `probe` | whether a backend has SMTPUTF8 |

mod backend;
mod body;
mod command;
mod overdue;
mod probe;
mod received;
mod replies;
mod reuse;
mod server;
#[cfg(test)]
mod tests;
mod timeout;
mod transaction;
mod verdict;

use crate::backend_dialogue::{BackendSyntax, CapabilitySource};

pub use probe::Utf8Probe;
pub use reuse::{ClientFields, IdleSession, QUIT};
pub use server::Lmtp;
pub use timeout::BackendTimeout;

/// The reply for a client that finds no room. It tries again later, or at another proxy.
pub const FULL: &str = "421 4.3.2 Service not available. Try again later.\r\n";

const XCLIENT: &str =
    "XCLIENT ADDR PORT PROTO HELO SESSION CLIENT-TRANSPORT TTL TIMEOUT DESTADDR DESTPORT DESTNAME";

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
    /// `login_greeting`.
    pub greeting: String,
    /// `lmtp_max_message_size`.
    pub max_size: u64,
    /// `lmtp_max_recipients`.
    pub max_recipients: usize,
    /// `lmtp_backend_timeout`.
    pub backend_timeout: BackendTimeout,
    /// `lmtp_add_received_header`.
    pub adds_received: bool,
    /// `lmtp_backend_idle_connections` is not 0.
    pub reuses_connections: bool,
    /// `recipient_delimiter`.
    pub detail_delimiters: String,
    /// A backend has SMTPUTF8, or none has answered yet.
    pub offers_utf8: bool,
}

impl Policy {
    /// The answer to LHLO, without its last line end.
    fn offer(&self, has_tls: bool, is_trusted: bool) -> String {
        let size = format!("SIZE {}", self.max_size);
        let mut lines: Vec<&str> = vec![
            &self.host,
            "8BITMIME",
            "CHUNKING",
            "ENHANCEDSTATUSCODES",
            "PIPELINING",
            &size,
        ];
        lines.extend(self.offers_utf8.then_some("SMTPUTF8"));
        lines.extend((!has_tls).then_some("STARTTLS"));
        lines.extend([XCLIENT, "XRCPTFORWARD"].into_iter().filter(|_| is_trusted));
        let last = lines.pop().unwrap_or_default();
        format!("250-{}\r\n250 {last}", lines.join("\r\n250-"))
    }
}

//! The audit trail: who has given which command.
//!
//! The log, ring lines and upgrade frames carry these values as text. That text is released: log filters and older
//! proxies read it. A process decodes it once, where it arrives.
//!
//! | module | what it is about |
//! |---|---|
//! | `client` | who has sent a command |
//! | `command` | the command, and its words in the log |
//! | `invocation` | the command as it was typed |

mod client;
mod command;
mod invocation;

use std::fmt;

pub use client::{Account, AdminClient, Endpoint};
pub use command::{LoggedCommand, logged_argument};
pub use invocation::{InvalidInvocation, Invocation};

/// A change that an operator has asked for. Displays as `pid 7 uid 0 (root): HOST-DOWN 10.2.0.11`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuditEntry {
    /// Who has asked.
    pub client: AdminClient,
    /// What was asked for. The proxy may have rejected it.
    pub command: LoggedCommand,
    /// The command line of which `command` is a step. `None`: the client has reported none.
    pub invocation: Option<Invocation>,
}

impl AuditEntry {
    /// The text of an ORDERED line, which has ids where the log has names.
    pub fn encode(&self) -> String {
        format!("{}: {}", self.client, self.command.encode())
    }

    /// Reads the text of an ORDERED line. A client or a command of a later release keeps its text.
    pub fn decode(text: &str) -> AuditEntry {
        let (client, words) = text.split_once(": ").unwrap_or(("", text));
        AuditEntry {
            client: AdminClient::decode(client),
            command: LoggedCommand::decode(words),
            invocation: None,
        }
    }
}

impl fmt::Display for AuditEntry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.client, self.command)
    }
}

#[cfg(test)]
mod tests;

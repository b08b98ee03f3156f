//! What can be wrong with a line. [`AdminError`] blames the client, [`Unexpected`] the proxy.

use thiserror::Error;

use crate::line::shown;

/// Why a line was refused. The connection is closed without a reply, as tools expect. The client's
/// words are cut short and escaped for the log.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum AdminError {
    /// The first line is not the handshake.
    #[error("not the director-doveadm protocol, or another version of it: {0}")]
    WrongProtocol(String),
    /// A line without a byte.
    #[error("empty line")]
    Empty,
    /// The line is not a known command.
    #[error("unknown command {0}")]
    Unknown(String),
    /// An argument is missing.
    #[error("{command}: {argument} is missing")]
    Missing {
        /// The command.
        command: &'static str,
        /// The argument's name.
        argument: &'static str,
    },
    /// An argument is not what it should be.
    #[error("{command}: {argument} is {value}")]
    BadArgument {
        /// The command.
        command: &'static str,
        /// The argument's name.
        argument: &'static str,
        /// The argument's value.
        value: String,
    },
}

/// A line of a proxy that is not what the command's answer should be. The proxy is at fault, or
/// it is none. Its words are cut short and escaped.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("invalid {what} from the proxy: {line}")]
pub struct Unexpected {
    /// What the line should have been.
    pub what: &'static str,
    /// The line.
    pub line: String,
}

impl Unexpected {
    /// Shortens and escapes the line, so that it is safe to print.
    pub fn new(what: &'static str, line: &[u8]) -> Unexpected {
        let line = shown(line);
        Unexpected { what, line }
    }
}

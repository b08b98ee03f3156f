//! Follows a client's commands after its login, and keeps those from the backend that would change whose session it is.
//!
//! A backend may trust the proxy's address with XCLIENT, and may allow a second login after UNAUTHENTICATE. A client can
//! try to hide both in bytes that the proxy takes for a message and the backend for commands. So the scanner skips a
//! message only where that is known to be harmless, and checks the lines of all others.
//!
//! The scanner holds back no bytes and allocates nothing. Its verdicts do not depend on how the stream is split. A backend
//! may get the start of a forbidden command, but never the line end that would let it run before another one.
//!
//! | module | what it is about |
//! |---|---|
//! | `commands` | IMAP, ManageSieve and POP3: commands and their literals |
//! | `line` | the command name and the last bytes of a line of those protocols |
//! | `smtp` | submission: commands, replies, DATA and BDAT |

use self::commands::CommandScanner;
pub(crate) use self::commands::UNAUTHENTICATE;
use self::smtp::SmtpScanner;
use crate::Protocol;
use crate::dialogue::BackendExtensions;

mod commands;
mod line;
mod smtp;

/// Why a session must end. The message is for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Violation {
    /// The client has sent this command, or a line that a backend could take for it.
    #[error("{0} is not allowed after login")]
    Command(&'static str),
    /// A backend might split the line, and take its rest for a command.
    #[error("Command line is too long")]
    LongLine,
    /// The backend and the proxy might not agree on where the chunk of a BDAT ends.
    #[error("BDAT is malformed, not offered, or pipelined where it must not be")]
    DoubtfulChunk,
}

/// The state of one session. Every session has one, so it is small.
#[derive(Clone, Debug)]
pub struct Scanner(Framing);

/// How the commands of a protocol are told apart.
#[derive(Clone, Debug)]
pub(crate) enum Framing {
    Commands(CommandScanner),
    Smtp(SmtpScanner),
}

impl Framing {
    pub fn commands(protocol: Protocol, may_unauthenticate: bool) -> Framing {
        Framing::Commands(CommandScanner::new(protocol, may_unauthenticate))
    }

    pub fn smtp(has_chunking: bool) -> Framing {
        Framing::Smtp(SmtpScanner::new(has_chunking))
    }
}

impl Scanner {
    /// For a session whose login has just succeeded.
    pub fn new(protocol: Protocol, backend: BackendExtensions) -> Scanner {
        Scanner((protocol.descriptor().framing)(backend))
    }

    /// Checks the next bytes of the client. To refuse COMPRESS it changes one byte, so that the backend answers BAD in its
    /// turn. It changes nothing else.
    ///
    /// # Errors
    /// The session must end, and the backend must get none of `bytes`.
    pub fn scan_client(&mut self, bytes: &mut [u8]) -> Result<(), Violation> {
        match &mut self.0 {
            Framing::Commands(scanner) => scanner.scan(bytes),
            Framing::Smtp(scanner) => scanner.scan_client(bytes),
        }
    }

    /// Notes the next bytes of the backend. Only submission looks at them.
    ///
    /// # Errors
    /// The session must end.
    #[inline]
    pub fn scan_backend(&mut self, bytes: &[u8]) -> Result<(), Violation> {
        match &mut self.0 {
            Framing::Commands(_) => Ok(()),
            Framing::Smtp(scanner) => scanner.scan_backend(bytes),
        }
    }
}

#[cfg(test)]
mod tests;

//! Follows a session after its login. It knows whether a command is under way, and keeps those commands from the backend
//! that would change whose session it is.
//!
//! A backend may trust the proxy's address with XCLIENT, and may allow a second login after UNAUTHENTICATE. A client can
//! try to hide both in bytes that the proxy takes for a message and the backend for commands. So the scanner skips a
//! message only where that is known to be harmless, and checks the lines of all others.
//!
//! Outside of a [`Scanner::hold`] it keeps no bytes and allocates nothing. Its verdicts do not depend on how the stream is
//! split. A backend may get the start of a forbidden command, but never the line end that would let it run before
//! another one.
//!
//! | module | what it is about |
//! |---|---|
//! | `bdat` | submission: the forms of BDAT |
//! | `commands` | IMAP, ManageSieve and POP3: commands and their literals |
//! | `exchange` | which of those commands have no answer yet; the wake-up line |
//! | `responses` | the responses of those protocols, and their literals |
//! | `line` | the command name and the last bytes of a line of those protocols |
//! | `message_end` | submission: the end of DATA, also where servers differ on it |
//! | `probe` | a command of the proxy's own, which shows that the backend still works |
//! | `smtp` | submission: commands, replies, transactions, DATA and BDAT |

use std::time::Duration;

use serde::{Deserialize, Serialize};

use self::commands::CommandScanner;
pub(crate) use self::commands::UNAUTHENTICATE;
pub use self::probe::{Filtered, SessionProbe};
use self::smtp::SmtpScanner;
use crate::Protocol;
use crate::dialogue::BackendExtensions;

mod bdat;
mod commands;
mod exchange;
mod line;
mod message_end;
mod probe;
mod responses;
mod smtp;

/// Why a session must end. The message is for the log and for the client.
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

/// Whether something is under way in a session.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Activity {
    /// A command, a response or a mail transaction is unfinished.
    #[default]
    Busy,
    /// Nothing is under way. The client may be between two commands of one action.
    Quiet,
    /// The last command seems to be answered, or the client is in a short visit. A silence of [`Protocol::pause`] decides.
    Answered,
    /// The backend has sent the last bytes, and their meaning is unknown, as under COMPRESS.
    Unknown,
    /// Nothing but an IDLE is: the client waits for news.
    Idle,
}

/// What the backend still owes a client that sends nothing more.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outstanding {
    /// No response. A command that the client has not completed never gets one.
    Nothing,
    /// The response to a complete command.
    Response,
    /// The response to IDLE, which comes after [`END_OF_IDLE`].
    Idle,
    /// The session cannot be followed, as under COMPRESS.
    Unknown,
}

/// The line with which an IMAP client ends IDLE.
pub const END_OF_IDLE: &[u8] = b"DONE\r\n";

/// New commands wait, so that the open ones can finish.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Hold {
    until: Duration,
    /// What the client has sent from the start of the first such command. It is not checked yet.
    bytes: Vec<u8>,
}

/// The state of one session. Every session has one, so it is small. Any value that deserializes is safe to use.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Scanner {
    framing: Framing,
    hold: Option<Box<Hold>>,
}

/// How the commands of a protocol are told apart.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Framing {
    Commands(CommandScanner),
    Smtp(SmtpScanner),
}

impl Framing {
    pub fn commands(protocol: Protocol, may_unauthenticate: bool) -> Framing {
        Framing::Commands(CommandScanner::new(protocol, may_unauthenticate))
    }

    pub fn smtp(backend: BackendExtensions) -> Framing {
        Framing::Smtp(SmtpScanner::new(backend))
    }
}

impl Scanner {
    /// A scanner for a session whose login has just succeeded.
    pub fn new(protocol: Protocol, backend: BackendExtensions) -> Scanner {
        Scanner {
            framing: (protocol.descriptor().framing)(backend),
            hold: None,
        }
    }

    /// Checks the next bytes of the client. To refuse COMPRESS it changes one byte, so that the backend answers BAD in its
    /// turn. It changes nothing else.
    ///
    /// Returns how many of the bytes go to the backend now. These are all, except during a [`Scanner::hold`].
    ///
    /// # Errors
    /// The session must end, and the backend must get none of `bytes`.
    pub fn scan_client(&mut self, bytes: &mut [u8]) -> Result<usize, Violation> {
        let holds = self.hold.is_some();
        let count = match &mut self.framing {
            _ if self.hold.as_ref().is_some_and(|it| !it.bytes.is_empty()) => 0,
            Framing::Commands(scanner) => scanner.scan(bytes, holds)?,
            Framing::Smtp(scanner) => scanner.scan_client(bytes, holds)?,
        };
        if let Some(hold) = &mut self.hold {
            hold.bytes.extend_from_slice(&bytes[count..]);
        }
        Ok(count)
    }

    /// Notes the next bytes of the backend.
    ///
    /// # Errors
    /// The session must end.
    #[inline]
    pub fn scan_backend(&mut self, bytes: &[u8]) -> Result<(), Violation> {
        match &mut self.framing {
            Framing::Commands(scanner) => scanner.scan_backend(bytes),
            Framing::Smtp(scanner) => scanner.scan_backend(bytes)?,
        }
        Ok(())
    }

    /// Whether something is under way. Held commands do not count.
    #[inline]
    pub fn activity(&self) -> Activity {
        match &self.framing {
            Framing::Commands(scanner) => scanner.exchange.activity(),
            Framing::Smtp(scanner) => scanner.activity(self.held_bytes() > 0),
        }
    }

    /// Whether both sides are known to be between two commands. An IDLE or a mail transaction may be open.
    pub fn is_at_rest(&self) -> bool {
        match &self.framing {
            Framing::Commands(scanner) => scanner.exchange.is_at_rest(),
            Framing::Smtp(scanner) => scanner.is_at_rest(),
        }
    }

    /// Whether the backend has responded to each line that it was sent, also to one that is no command.
    pub fn is_answered(&self) -> bool {
        match &self.framing {
            Framing::Commands(scanner) => scanner.exchange.is_answered(),
            Framing::Smtp(scanner) => scanner.is_at_rest(),
        }
    }

    /// Whether a submission backend's first reply after the login was 421, as Dovecot's is when its relay is down.
    #[inline]
    pub fn began_with_421(&self) -> bool {
        matches!(&self.framing, Framing::Smtp(scanner) if scanner.began_with_421())
    }

    /// Whether the session uses COMPRESS.
    pub fn is_compressed(&self) -> bool {
        matches!(&self.framing, Framing::Commands(scanner) if scanner.exchange.is_compressed())
    }

    /// Keeps new commands from the backend until [`Scanner::release`], which the caller owes at `until`. What an open
    /// command or a transaction needs still passes. So does everything in a session that cannot be followed.
    pub fn hold(&mut self, until: Duration) {
        let hold = self.hold.get_or_insert_default();
        hold.until = hold.until.max(until);
    }

    /// When the hold is to end. `None`: there is none.
    pub fn held_until(&self) -> Option<Duration> {
        self.hold.as_ref().map(|it| it.until)
    }

    /// How many bytes are held. The caller bounds them, by reading no more.
    pub fn held_bytes(&self) -> usize {
        self.hold.as_ref().map_or(0, |it| it.bytes.len())
    }

    /// Ends the hold. The bytes that it returns must go through [`Scanner::scan_client`] next.
    pub fn release(&mut self) -> Vec<u8> {
        self.hold.take().map(|it| it.bytes).unwrap_or_default()
    }

    /// The last bytes for an IMAP client that waits for news, so that it reconnects at once. No byte of the backend may
    /// follow them. `silence`: how long nothing has passed. `None`: there is no need, or no safe place for them.
    pub fn wake_up_line(&self, silence: Duration) -> Option<&'static [u8]> {
        match &self.framing {
            Framing::Commands(scanner) => scanner.exchange.wake_up_line(silence),
            Framing::Smtp(_) => None,
        }
    }

    /// Whether the backend has announced the end of the session.
    pub fn has_said_bye(&self) -> bool {
        matches!(&self.framing, Framing::Commands(scanner) if scanner.exchange.has_said_bye())
    }

    /// Whether a command, IDLE included, lacks its response. Where the session cannot be followed, the client has sent the
    /// last bytes.
    pub fn lacks_response(&self) -> bool {
        match self.outstanding() {
            Outstanding::Nothing => false,
            Outstanding::Response | Outstanding::Idle => true,
            Outstanding::Unknown => self.activity() == Activity::Busy,
        }
    }

    /// What the backend still owes. Submission has no mailbox open, so its replies do not count.
    pub fn outstanding(&self) -> Outstanding {
        match &self.framing {
            Framing::Commands(scanner) => scanner.exchange.outstanding(),
            Framing::Smtp(_) => Outstanding::Nothing,
        }
    }

    /// The response that tells the client why its session ends. No byte of the backend may follow it. `None`: it would
    /// become part of another response.
    pub fn last_response(&self, violation: Violation) -> Option<String> {
        match &self.framing {
            Framing::Commands(scanner) => scanner.last_response(violation),
            Framing::Smtp(scanner) => scanner
                .is_between_replies()
                .then(|| format!("421 4.5.0 {violation}\r\n")),
        }
    }

    /// How many of the backend's next bytes are within a literal, and may pass unseen.
    pub fn opaque_from_backend(&self) -> u64 {
        match &self.framing {
            Framing::Commands(scanner) => scanner.exchange.backend_literal().into(),
            Framing::Smtp(_) => 0,
        }
    }

    /// How many of the client's next bytes are within a literal or a chunk, and may pass unseen.
    pub fn opaque_from_client(&self) -> u64 {
        match &self.framing {
            _ if self.held_bytes() > 0 => 0,
            Framing::Commands(scanner) => scanner.opaque(),
            Framing::Smtp(scanner) => scanner.opaque().into(),
        }
    }

    /// This many bytes of the backend have passed unseen: at most [`Scanner::opaque_from_backend`].
    pub fn skip_backend(&mut self, count: u64) {
        if let Framing::Commands(scanner) = &mut self.framing {
            scanner.exchange.skip_backend(count);
        }
    }

    /// This many bytes of the client have passed unseen: at most [`Scanner::opaque_from_client`] was before them.
    pub fn skip_client(&mut self, count: u64) {
        match &mut self.framing {
            Framing::Commands(scanner) => scanner.skip(count),
            Framing::Smtp(scanner) => _ = scanner.skip(count),
        }
    }
}

#[cfg(test)]
mod framing_tests;
#[cfg(test)]
mod tests;

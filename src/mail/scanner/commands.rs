//! The client's side of IMAP, ManageSieve and POP3: where commands begin, and which literals they announce.
//!
//! A backend that rejects a command may run its literal as commands, and Cyrus's ManageSieve also runs the rest of a
//! rejected line. So before a backend that may know UNAUTHENTICATE, a second pass ignores the framing. It checks the
//! command name and the end of every line, in literals too.
//!
//! In IMAP that pass rejects a line whose second word is UNAUTHENTICATE, or whose last words are UNAUTHENTICATE or
//! COMPRESS DEFLATE. Only spaces and control characters separate words. In ManageSieve it rejects a line that begins
//! with a forbidden command, or ends with UNAUTHENTICATE, also as the end of a longer word.
//!
//! An IMAP backend that lists its capabilities without UNAUTHENTICATE rejects that command itself, so the checks may
//! end at COMPRESS or the first synchronizing literal. ID passes, because Dovecot takes a client's address from it only
//! before the login.

use serde::{Deserialize, Serialize};

use super::Violation;
use super::exchange::Exchange;
use super::line::{LineScanner, Mark};
use crate::Protocol;
use crate::imap::command::announced_literal;

pub(crate) const UNAUTHENTICATE: &str = "UNAUTHENTICATE";
const COMPRESS: &str = "COMPRESS";

/// How well the checks know where commands begin. They rely on no answer of the backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Certainty {
    /// A client that keeps to the protocol sends commands where the scanner expects them.
    Exact,
    /// A literal had to wait for the backend's `+`. If the backend refused it, commands may have been skipped in its place.
    Guessed,
    /// The stream may be compressed, or its framing is in doubt. The backend lacks UNAUTHENTICATE, so nothing is checked.
    Blind,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct CommandScanner {
    protocol: Protocol,
    certainty: Certainty,
    /// Bytes of a literal that are still to come. No server takes one of 4 GB.
    literal: u32,
    /// Sees all but literals.
    command: LineScanner,
    /// The second pass, which sees everything. `None`: the backend cannot change the session's user.
    unframed: Option<LineScanner>,
    pub(super) exchange: Exchange,
}

impl CommandScanner {
    pub fn new(protocol: Protocol, may_unauthenticate: bool) -> CommandScanner {
        CommandScanner {
            protocol,
            certainty: Certainty::Exact,
            literal: 0,
            command: new_line(protocol),
            unframed: may_unauthenticate.then(|| new_line(protocol)),
            exchange: Exchange::new(protocol),
        }
    }

    /// Returns how many bytes pass. `holds`: those from the start of a new command on do not.
    pub fn scan(&mut self, bytes: &mut [u8], holds: bool) -> Result<usize, Violation> {
        let count = self.follow_framing(bytes, holds)?;
        if let Some(line) = &mut self.unframed {
            check_every_line(self.protocol, line, &bytes[..count])?;
        }
        Ok(count)
    }

    pub fn is_imap(&self) -> bool {
        self.protocol == Protocol::Imap
    }

    pub fn scan_backend(&mut self, bytes: &[u8]) {
        if self.exchange.scan_backend(self.protocol, bytes) {
            (self.literal, self.command) = (0, new_line(self.protocol));
        }
    }

    /// See [`super::Scanner::last_response`].
    pub fn last_response(&self, violation: Violation) -> Option<String> {
        let response = match self.protocol {
            Protocol::Imap => format!("* BYE {violation}\r\n"),
            Protocol::Pop3 => format!("-ERR {violation}\r\n"),
            _ => format!("BYE \"{violation}\"\r\n"),
        };
        self.exchange.is_between_responses().then_some(response)
    }

    /// Bytes of the client that no pass needs to see.
    pub fn opaque(&self) -> u64 {
        match self.unframed.is_none() && self.exchange.takes_literal() {
            true => self.literal.into(),
            false => 0,
        }
    }

    pub fn skip(&mut self, count: u64) {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        self.literal = self.literal.saturating_sub(count);
    }

    fn follow_framing(&mut self, bytes: &mut [u8], holds: bool) -> Result<usize, Violation> {
        let mut at = 0;
        while at < bytes.len() {
            if holds && self.exchange.is_before_command() {
                return Ok(at);
            }
            self.exchange.client_sends(self.protocol, &bytes[at..]);
            if self.exchange.is_compressed() {
                break;
            }
            let skipped = (self.literal as usize).min(bytes.len() - at);
            self.literal -= skipped as u32;
            let (count, mark) = self.command.advance(&bytes[at + skipped..]);
            at += skipped + count;
            match mark {
                Some(Mark::Name) => self.named(&mut bytes[at])?,
                Some(Mark::LineEnd) => self.line_ended(),
                Some(Mark::Nul) | None => {}
            }
        }
        Ok(bytes.len())
    }

    /// The name of a command is complete. `next` is the byte behind it.
    fn named(&mut self, next: &mut u8) -> Result<(), Violation> {
        let name = self.command.recent();
        if self.certainty != Certainty::Blind {
            check_name(self.protocol, name, *next)?;
        }
        if self.protocol == Protocol::Imap && name == COMPRESS.as_bytes() {
            match (&self.unframed, self.certainty) {
                _ if *next != b' ' => return Ok(()),
                (None, _) => self.certainty = Certainty::Blind,
                // No server knows COMPRESS-DEFLATE.
                (Some(_), Certainty::Exact) => *next = b'-',
                // It may be a word of a message, which must not change. If it is the command, the second pass finds it.
                (Some(_), _) => return Ok(()),
            }
        }
        if *next <= b' ' {
            self.exchange.named(self.protocol, name);
        }
        Ok(())
    }

    fn line_ended(&mut self) {
        let (has_literals, recent) = (self.protocol != Protocol::Pop3, self.command.recent());
        let Some((size, waits)) = announced_literal(recent).filter(|_| has_literals) else {
            self.exchange.command_ended(self.protocol, recent);
            self.command = new_line(self.protocol);
            return;
        };
        self.literal = u32::try_from(size).unwrap_or(u32::MAX);
        self.command = LineScanner::at_arguments();
        if waits {
            self.certainty = match self.unframed {
                Some(_) => Certainty::Guessed,
                // A wrong guess would take a message for commands, and end the session for no gain.
                None => Certainty::Blind,
            };
            // ManageSieve has no `+`.
            if self.protocol == Protocol::Imap {
                self.exchange.await_literal();
            }
        }
    }
}

fn new_line(protocol: Protocol) -> LineScanner {
    LineScanner::at_command(protocol == Protocol::Imap)
}

/// `next` is the byte behind the letters of `name`. In IMAP a visible one makes it another word.
fn check_name(protocol: Protocol, name: &[u8], next: u8) -> Result<(), Violation> {
    if protocol == Protocol::Imap && next > b' ' {
        return Ok(());
    }
    let found = protocol
        .descriptor()
        .forbidden
        .iter()
        .find(|it| it.as_bytes() == name);
    found.map_or(Ok(()), |name| Err(Violation::Command(name)))
}

/// Whether a backend could take the end of `recent` for `command`.
///
/// In IMAP a blank stands between the tag and the command. ManageSieve has no tags, so a command may begin directly
/// behind any byte, such as the last one of a literal.
fn ends_with_command(protocol: Protocol, recent: &[u8], command: &str) -> bool {
    let before = recent.strip_suffix(command.as_bytes());
    before.is_some_and(|it| protocol != Protocol::Imap || matches!(it, [] | [.., b' ']))
}

/// The second pass. A command that begins within a line still has to end with it.
fn check_every_line(
    protocol: Protocol,
    line: &mut LineScanner,
    mut bytes: &[u8],
) -> Result<(), Violation> {
    while let (count, Some(mark)) = line.advance(bytes) {
        bytes = &bytes[count..];
        let recent = line.recent();
        let ends_with = |command| ends_with_command(protocol, recent, command);
        let compresses =
            || mark == Mark::Nul && ends_with(COMPRESS) || ends_with("COMPRESS DEFLATE");
        if mark == Mark::Name {
            check_name(protocol, recent, bytes[0])?;
        } else if ends_with(UNAUTHENTICATE) {
            return Err(Violation::Command(UNAUTHENTICATE));
        } else if protocol == Protocol::Imap && compresses() {
            return Err(Violation::Command(COMPRESS));
        } else if mark == Mark::LineEnd {
            *line = new_line(protocol);
        }
    }
    Ok(())
}

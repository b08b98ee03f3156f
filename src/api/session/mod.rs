//! One client of the admin socket.
//!
//! Its bytes are kept until they are worked on, one command at a time and in order. Commands that arrive together are
//! all carried out, also those of a client that hangs up without reading (poolmon does). Dovecot throws away what
//! arrives while a command waits.

use memchr::memchr;

use super::{Response, UserList};
use crate::features::{CLIENT_GREETING, Features};
use homing_wire::admin::{AdminError, Command, END_OF_LIST, GREETING, MAX_LINE, handshake, parse};
use homing_wire::audit::LoggedCommand;
use homing_wire::line::{TooLong, strip_cr};

/// Bytes that may wait to be worked on: some hundred commands. More are left in the socket.
const INPUT_MAX: usize = 16 * 1024;
/// The starts of the only lines that may be longer than [`MAX_LINE`].
const RESTORE: &[u8] = b"HOMING-REQUEST\t{\"RestoreBackends\":";
const DISABLE: &[u8] = b"HOMING-REQUEST\t{\"DisableBackends\":";
/// Longest such line: a restore of some 4,000 backends.
const MAX_RESTORE: usize = 256 * 1024;

/// Why a client is sent away, without a reply. The client is at fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// A line that is no command.
    #[error(transparent)]
    Line(#[from] AdminError),
    /// A line is longer than [`Session::line_limit`].
    #[error(transparent)]
    TooLong(#[from] TooLong),
    /// A user hash that no user has.
    #[error("USER-MOVE: user hash 0 belongs to nobody")]
    NoUser,
}

/// The machine of one client.
#[derive(Debug)]
pub struct Session {
    /// What the client said, from `at` on not worked on yet.
    input: Vec<u8>,
    at: usize,
    /// The client has said which protocol it speaks.
    greeted: bool,
    /// The client's greeting was not that of the `homing` command.
    is_foreign: bool,
    /// The greeting has asked for the features, and they are not sent yet.
    wants_features: bool,
    /// The line that was last worked on.
    line: Vec<u8>,
    /// Something is under way.
    busy: bool,
    ended: bool,
    fault: Option<Fault>,
    /// Output that waits for the client.
    out: Vec<u8>,
}

impl Default for Session {
    /// A client that has just connected. The greeting waits in [`Session::out`].
    fn default() -> Session {
        Session {
            input: Vec::new(),
            at: 0,
            greeted: false,
            is_foreign: false,
            wants_features: false,
            line: Vec::new(),
            busy: false,
            ended: false,
            fault: None,
            out: GREETING.to_vec(),
        }
    }
}

impl Session {
    /// Most bytes of a line that has this start, LF included.
    pub fn line_limit(start: &[u8]) -> usize {
        if start.starts_with(RESTORE) || start.starts_with(DISABLE) {
            MAX_RESTORE
        } else {
            MAX_LINE
        }
    }

    /// [`Session::line_limit`] at a Homing with these features.
    pub fn line_limit_at(start: &[u8], features: &Features) -> usize {
        if start.starts_with(DISABLE) && !features.reads_long_ranges {
            MAX_LINE
        } else {
            Session::line_limit(start)
        }
    }

    /// How many bytes may be read now; 0: none, for want of room or since nothing more counts.
    pub fn room(&self) -> usize {
        if self.ended || self.fault.is_some() {
            return 0;
        }
        let rest = &self.input[self.at..];
        let most = INPUT_MAX.max(Session::line_limit(rest));
        most.saturating_sub(rest.len())
    }

    /// The client said something, of at most [`Session::room`] bytes.
    pub fn receive(&mut self, bytes: &[u8]) {
        if self.ended || self.fault.is_some() {
            return;
        }
        self.input.drain(..self.at);
        self.at = 0;
        self.input.extend_from_slice(bytes);
    }

    /// The client has hung up. Its whole lines are still carried out, an unfinished one is not.
    pub fn end(&mut self) {
        self.ended = true;
    }

    /// Bytes for the client, to be taken out.
    pub fn out(&mut self) -> &mut Vec<u8> {
        &mut self.out
    }

    /// The next command. `None`: there is none before something is answered or received.
    pub fn next_command(&mut self) -> Option<Command> {
        if self.busy || self.fault.is_some() {
            return None;
        }
        self.parse_next().map_err(|fault| self.refuse(fault)).ok()?
    }

    /// Sends the client away without a reply. Its further commands are dropped.
    pub fn refuse(&mut self, fault: Fault) {
        (self.fault, self.busy) = (Some(fault), false);
        (self.input, self.at) = (Vec::new(), 0);
    }

    fn parse_next(&mut self) -> Result<Option<Command>, Fault> {
        loop {
            let rest = &self.input[self.at..];
            let limit = Session::line_limit(rest);
            let line = match memchr(b'\n', rest) {
                Some(end) if end < limit => &rest[..end],
                None if rest.len() < limit => return Ok(None),
                _ => return Err(TooLong { limit }.into()),
            };
            self.at += line.len() + 1;
            let line = strip_cr(line);
            if !self.greeted {
                handshake(line)?;
                self.greeted = true;
                self.is_foreign = line != CLIENT_GREETING;
                self.wants_features = !self.is_foreign;
                continue;
            }
            self.line.clear();
            self.line.extend_from_slice(line);
            let command = parse(line)?;
            self.busy = true;
            return Ok(Some(command));
        }
    }

    /// Sends the features once, if the greeting has asked for them. Call this after [`Session::next_command`], so that
    /// they precede the first reply.
    pub fn announce(&mut self, features: impl FnOnce() -> Features) {
        if std::mem::take(&mut self.wants_features) {
            features().write(&mut self.out);
        }
    }

    /// Makes a step of the client's operation the command under way, as if the client had sent its line. So the parser
    /// checks the step, and the log and an upgrade see a plain command. `None`: the client is sent away.
    pub fn begin_step(&mut self, line: Vec<u8>) -> Option<Command> {
        self.line = line;
        parse(&self.line)
            .map_err(|error| self.refuse(error.into()))
            .ok()
    }

    /// Ends an operation whose last line is in [`Session::out`].
    pub fn end_operation(&mut self) {
        self.busy = false;
    }

    /// Answers the command that is under way.
    pub fn respond(&mut self, response: &Response) {
        response.write(&mut self.out);
        self.busy = false;
    }

    /// Answers with the next rows of a list, at most `most`. False: there are no more.
    pub fn write_users(&mut self, list: &mut UserList, most: usize) -> bool {
        list.next_rows(most, |row| row.write(&mut self.out))
    }

    /// All rows of a list were put into [`Session::out`].
    pub fn end_list(&mut self) {
        self.out.push(END_OF_LIST);
        self.busy = false;
    }

    /// Adds the client's spelling to the command that [`Session::next_command`] gave last.
    pub fn logged(&self, command: Command) -> LoggedCommand {
        LoggedCommand::spelled(&self.line, command)
    }

    /// Whether the client is `doveadm director`, or a script that was written for Dovecot's director.
    pub fn is_foreign(&self) -> bool {
        self.is_foreign
    }

    /// Whether something is under way.
    pub fn is_busy(&self) -> bool {
        self.busy
    }

    /// Whether the connection can be closed when all is written. To be asked when [`Session::next_command`] had
    /// nothing.
    pub fn is_over(&self) -> bool {
        !self.busy && (self.ended || self.fault.is_some())
    }

    /// Why the client is sent away.
    pub fn fault(&self) -> Option<&Fault> {
        self.fault.as_ref()
    }
}

/// A session between two processes, in an upgrade.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InterruptedSession {
    /// The client has sent the greeting of `homing`. That of any other client leads `unread`.
    pub is_greeted: bool,
    /// What the next process reads first.
    pub unread: Vec<u8>,
    /// What it sends first.
    pub unsent: Vec<u8>,
}

impl Session {
    /// Ends the work of this process. `goes_on`: the next process has the command under way, and will answer it. Otherwise
    /// that command is read again there. `None`: the client is being sent away.
    pub fn interrupt(mut self, goes_on: bool) -> Option<InterruptedSession> {
        let mut unread = self.input.split_off(self.at);
        if self.busy && !goes_on {
            unread = [&self.line[..], b"\n", &unread].concat();
        }
        if self.is_foreign {
            unread = [GREETING, &unread].concat();
        }
        self.fault.is_none().then_some(InterruptedSession {
            is_greeted: self.greeted && !self.is_foreign,
            unread,
            unsent: self.out,
        })
    }

    /// The opposite of [`Session::interrupt`]. With `goes_on` the session waits for [`Session::respond`].
    pub fn resume(interrupted: InterruptedSession, goes_on: bool) -> Session {
        Session {
            input: interrupted.unread,
            greeted: interrupted.is_greeted,
            busy: goes_on,
            out: interrupted.unsent,
            ..Session::default()
        }
    }
}

#[cfg(test)]
mod tests;

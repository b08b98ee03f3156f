//! One client of the admin socket.
//!
//! Its bytes are kept until they are worked on, one command at a time and in order. Commands that arrive together are
//! all carried out, also those of a client that hangs up without reading (poolmon does). Dovecot throws away what
//! arrives while a command waits.

use memchr::memchr;

use super::{Context, Response, Work, released};
use homing_wire::admin::{
    AdminError, Command, GREETING, MAX_LINE, handshake, parse, write_end_of_list,
};
use homing_wire::line::{TooLong, strip_cr};

/// Bytes that may wait to be worked on: some hundred commands. More are left in the socket.
const INPUT_MAX: usize = 16 * 1024;

/// Why a client is sent away, without a reply. The client is at fault.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Fault {
    /// A line that is no command.
    #[error(transparent)]
    Line(#[from] AdminError),
    /// [`MAX_LINE`].
    #[error(transparent)]
    TooLong(#[from] TooLong),
    /// A user hash that no user has.
    #[error("USER-MOVE: user hash 0 belongs to nobody")]
    NoUser,
}

/// The machine of one client.
#[derive(Debug)]
pub struct Session {
    context: Context,
    /// What the client said, from `at` on not worked on yet.
    input: Vec<u8>,
    at: usize,
    /// The client has said which protocol it speaks.
    greeted: bool,
    /// The line that was last worked on.
    line: Vec<u8>,
    /// That line was a HOMING-REQUEST, so its reply is JSON.
    is_generic: bool,
    /// Something is under way.
    busy: bool,
    ended: bool,
    fault: Option<Fault>,
    /// For the client.
    out: Vec<u8>,
}

impl Session {
    /// A client that has just connected. The greeting waits in [`Session::out`].
    pub fn new(context: Context) -> Session {
        Session {
            context,
            input: Vec::new(),
            at: 0,
            greeted: false,
            line: Vec::new(),
            is_generic: false,
            busy: false,
            ended: false,
            fault: None,
            out: GREETING.to_vec(),
        }
    }

    /// How many bytes may be read now; 0: none, for want of room or since nothing more counts.
    pub fn room(&self) -> usize {
        if self.ended || self.fault.is_some() {
            return 0;
        }
        INPUT_MAX.saturating_sub(self.input.len() - self.at)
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

    /// How many bytes there are for the client.
    pub fn out_len(&self) -> usize {
        self.out.len()
    }

    /// Bytes for the client, to be taken out.
    pub fn out(&mut self) -> &mut Vec<u8> {
        &mut self.out
    }

    /// What to do next. `None`: nothing before something is answered or received.
    pub fn next_work(&mut self) -> Option<Work> {
        if self.busy || self.fault.is_some() {
            return None;
        }
        match self.next_command() {
            Ok(work) => work,
            Err(fault) => {
                self.fault = Some(fault);
                self.input = Vec::new();
                self.at = 0;
                None
            }
        }
    }

    fn next_command(&mut self) -> Result<Option<Work>, Fault> {
        loop {
            let rest = &self.input[self.at..];
            let line = match memchr(b'\n', rest) {
                Some(end) if end < MAX_LINE => &rest[..end],
                None if rest.len() < MAX_LINE => return Ok(None),
                _ => return Err(TooLong { limit: MAX_LINE }.into()),
            };
            self.at += line.len() + 1;
            let line = strip_cr(line);
            if !self.greeted {
                handshake(line)?;
                self.greeted = true;
                continue;
            }
            self.line.clear();
            self.line.extend_from_slice(line);
            let command = parse(line)?;
            self.is_generic = matches!(command, Command::Request(_));
            let work = Work::of(command, &self.context).ok_or(Fault::NoUser)?;
            // Filters of the log know these requests by their released words.
            if let (true, Work::Request(request)) = (self.is_generic, &work)
                && let Some(command) = request.released_command()
            {
                self.line.clear();
                command.write(&mut self.line);
                self.line.pop();
            }
            self.busy = true;
            return Ok(Some(work));
        }
    }

    /// Answers the command that is under way, in the form that its line asks for.
    pub fn respond(&mut self, response: &Response) {
        match response {
            Response::Api(result) if !self.is_generic => {
                released::response(result).write(&mut self.out)
            }
            response => response.write(&mut self.out),
        }
        self.busy = false;
    }

    /// All rows of a list were put into [`Session::out`].
    pub fn end_list(&mut self) {
        write_end_of_list(&mut self.out);
        self.busy = false;
    }

    /// The command that [`Session::next_work`] gave last, in the client's words, for the log.
    pub fn command(&self) -> String {
        log_words(&self.line)
    }

    /// Whether something is under way.
    pub fn is_busy(&self) -> bool {
        self.busy
    }

    /// Whether the connection can be closed when all is written. To be asked when [`Session::next_work`] had
    /// nothing.
    pub fn is_over(&self) -> bool {
        !self.busy && (self.ended || self.fault.is_some())
    }

    /// Why the client is sent away.
    pub fn fault(&self) -> Option<&Fault> {
        self.fault.as_ref()
    }
}

/// An admin line, without its end, as the log shows it.
pub fn log_words(line: &[u8]) -> String {
    let words = line.split(|byte| *byte == b'\t');
    let words: Vec<_> = words.map(|it| it.escape_ascii().to_string()).collect();
    words.join(" ")
}

#[cfg(test)]
mod tests;

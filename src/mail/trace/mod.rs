//! Describes a dialogue for `homing user trace`: commands by their names, responses by their status, and sizes.
//!
//! The text of a step comes from fixed lists. What a client or a server has written appears only as `arguments`, and
//! only for a known command of a session in which no credentials have passed. So a mistake about the framing can
//! mislabel a step, but cannot print a password.
//!
//! | module | what it is about |
//! |---|---|
//! | `catalog` | the known commands, and whose arguments are secret |
//! | `reader` | lines and literals of one direction |
//! | `response` | which responses complete a command |

mod catalog;
mod reader;
mod response;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::mem::take;
use std::time::Duration;

use homing_wire::escape::escape_controls;
use homing_wire::trace::{TraceSource, TraceStep};

use self::catalog::Secrecy;
use self::reader::{Message, MessageReader};
use self::response::{ResponseLine, Status, split_word};
use crate::Protocol;
use crate::scanner::Scanner;

/// Commands without a response that are followed. A longer pipeline is shown as sizes until it has drained.
const MAX_OPEN: usize = 256;
const NOT_UNDERSTOOD: &str = "line not understood";
const IDLE: &str = "IDLE";

/// Why only sizes are shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Blindness {
    /// The tracer does not know where commands begin. The next pause of the session shows that.
    OutOfStep,
    Compressed,
}

impl Blindness {
    fn note(self) -> &'static str {
        match self {
            Blindness::OutOfStep => "sizes only, until no command is in progress",
            Blindness::Compressed => {
                "sizes only: the session uses COMPRESS, and the proxy does not decompress it"
            }
        }
    }
}

/// What the client's next line is.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum ClientInput {
    #[default]
    Command,
    /// The rest of an IMAP command behind a literal that the server may still reject.
    AwaitedLiteral,
    /// Whatever comes until an authentication has its final response.
    Credentials,
    /// The message of DATA, of which `size` bytes have come.
    MailData { size: u64, follows_crlf: bool },
}

/// A command that has no final response yet.
#[derive(Debug)]
struct OpenCommand {
    /// The command's tag. `None`: it was sent before the trace began.
    tag: Option<Vec<u8>>,
    /// The command's name. `None`: it was not understood.
    name: Option<&'static str>,
    secrecy: Secrecy,
    /// POP3: a multi-line response follows `+OK`.
    has_body: bool,
    sent: Duration,
}

/// Where a dialogue stands that is being followed.
#[derive(Debug, Default)]
struct Position {
    client: MessageReader,
    server: MessageReader,
    input: ClientInput,
    open: VecDeque<OpenCommand>,
    /// Bytes of responses since the last one that has completed a command.
    response_bytes: u64,
    /// POP3: the step for the multi-line response that is being read, and when its command was sent.
    body: Option<(TraceStep, Duration)>,
}

/// Follows the plain text of one connection. Its memory is bounded, and its steps do not depend on how bytes are split.
#[derive(Debug)]
pub struct Tracer {
    protocol: Protocol,
    is_logged_in: bool,
    /// A later line may be a stray password, or the server's echo of one.
    has_seen_credentials: bool,
    blindness: Option<Blindness>,
    /// The blindness that a step has explained.
    explained: Option<Blindness>,
    position: Position,
    steps: Vec<TraceStep>,
}

impl Tracer {
    /// A tracer for a client that has just connected. It shows neither arguments nor sizes.
    pub fn before_login(protocol: Protocol) -> Tracer {
        Tracer {
            is_logged_in: false,
            has_seen_credentials: true,
            blindness: None,
            ..Tracer::of_session(protocol)
        }
    }

    /// A tracer for a session at any point of its life. It shows sizes until [`Tracer::synchronise`] finds a pause.
    pub fn of_session(protocol: Protocol) -> Tracer {
        Tracer {
            protocol,
            is_logged_in: true,
            has_seen_credentials: false,
            blindness: Some(Blindness::OutOfStep),
            explained: None,
            position: Position::default(),
            steps: Vec::new(),
        }
    }

    /// Call it for the next bytes of a session before `scanner` has seen them.
    pub fn synchronise(&mut self, scanner: &Scanner) {
        if scanner.is_compressed() {
            self.blindness = Some(Blindness::Compressed);
        } else if self.blindness.is_some() && scanner.is_at_rest() {
            self.blindness = None;
            self.explained = None;
            self.position = Position::default();
        }
    }

    /// Takes the next bytes of the client.
    pub fn client_sent(&mut self, mut bytes: &[u8], now: Duration) {
        while !bytes.is_empty() && self.blindness.is_none() {
            if self.position.client.read_line(&mut bytes) {
                self.client_line(now);
            }
        }
        self.note_size(TraceSource::Client, bytes);
    }

    /// Takes the next bytes for the client.
    pub fn server_sent(&mut self, mut bytes: &[u8], now: Duration) {
        while !bytes.is_empty() && self.blindness.is_none() {
            if self.position.server.read_line(&mut bytes) {
                self.server_line(now);
            }
        }
        self.note_size(TraceSource::Server, bytes);
    }

    /// What has happened since the last call.
    pub fn take_steps(&mut self) -> Vec<TraceStep> {
        take(&mut self.steps)
    }

    fn note_size(&mut self, from: TraceSource, unread: &[u8]) {
        let Some(blindness) = self.blindness.filter(|_| !unread.is_empty()) else {
            return;
        };
        if self.explained.replace(blindness) != Some(blindness) {
            self.steps
                .push(TraceStep::new(TraceSource::Proxy, blindness.note()));
        }
        self.push_sized(from, "data", unread.len() as u64);
    }

    fn push_sized(&mut self, from: TraceSource, text: impl Into<String>, size: u64) {
        let bytes = self.is_logged_in.then_some(size);
        self.steps.push(TraceStep {
            bytes,
            ..TraceStep::new(from, text)
        });
    }

    fn lose_step(&mut self) {
        self.blindness = Some(Blindness::OutOfStep);
    }

    /// The only way by which text of the dialogue gets into a step.
    fn arguments(&self, secrecy: Secrecy, text: &[u8]) -> Option<String> {
        let is_private = secrecy != Secrecy::Plain || catalog::has_access_token(text);
        let is_shown = !is_private && !self.has_seen_credentials && !text.is_empty();
        is_shown.then(|| escape_controls(&String::from_utf8_lossy(text)).replace('\t', "\\t"))
    }

    fn client_line(&mut self, now: Duration) {
        let position = &mut self.position;
        match position.input {
            ClientInput::Credentials => drop(position.client.finish()),
            ClientInput::MailData { size, follows_crlf } => self.mail_line(size, follows_crlf, now),
            ClientInput::Command | ClientInput::AwaitedLiteral => {
                let has_literals = matches!(self.protocol, Protocol::Imap | Protocol::ManageSieve);
                match has_literals
                    .then(|| position.client.begin_literal())
                    .flatten()
                {
                    Some(true) if self.protocol == Protocol::Imap => {
                        position.input = ClientInput::AwaitedLiteral
                    }
                    Some(_) => position.input = ClientInput::Command,
                    None => self.end_command(now),
                }
            }
        }
    }

    /// A line of the message of DATA is complete. `before`: the bytes of the earlier ones.
    fn mail_line(&mut self, before: u64, follows_crlf: bool, now: Duration) {
        let line = self.position.client.finish();
        let size = before + line.size;
        if line.text != b"." {
            let follows_crlf = line.has_crlf;
            self.position.input = ClientInput::MailData { size, follows_crlf };
            return;
        }
        self.push_sized(TraceSource::Client, "message", size);
        if follows_crlf && line.has_crlf {
            self.position.input = ClientInput::Command;
            self.await_response(OpenCommand::plain("message", now));
        } else {
            // Only some servers end a message at a dot beside a bare LF.
            self.lose_step();
        }
    }

    fn end_command(&mut self, now: Duration) {
        let Message { text, size, .. } = self.position.client.finish();
        self.position.input = ClientInput::Command;
        let (tag, line) = match self.protocol {
            Protocol::Imap if text.eq_ignore_ascii_case(b"DONE") => {
                return self.end_idle(size, now);
            }
            Protocol::Imap => split_word(&text),
            _ => (&b""[..], &text[..]),
        };
        let known = catalog::command(self.protocol, line);
        let mut open = OpenCommand {
            tag: Some(tag.to_vec()),
            name: known.as_ref().map(|command| command.name),
            secrecy: known
                .as_ref()
                .map_or(Secrecy::Private, |command| command.secrecy),
            has_body: false,
            sent: now,
        };
        let arguments = known.map_or(&b""[..], |command| command.arguments);
        let mut step = TraceStep::new(TraceSource::Client, open.name.unwrap_or(NOT_UNDERSTOOD));
        step.arguments = self.arguments(open.secrecy, arguments);
        let may_be_password = open.secrecy == Secrecy::Credentials
            || open.name.is_none() && self.has_seen_credentials;
        step.bytes = (self.is_logged_in && !may_be_password).then_some(size);
        match (self.protocol, open.name) {
            _ if open.secrecy == Secrecy::Credentials => {
                self.has_seen_credentials = true;
                self.position.input = ClientInput::Credentials;
            }
            (Protocol::Pop3, Some("CAPA" | "RETR" | "TOP")) => open.has_body = true,
            (Protocol::Pop3, Some("LANG" | "LIST" | "UIDL")) => {
                open.has_body = arguments.is_empty()
            }
            (Protocol::Submission, Some("DATA")) => {
                self.position.input = ClientInput::MailData {
                    size: 0,
                    follows_crlf: true,
                }
            }
            (Protocol::Submission, Some("BDAT")) => match chunk_size(arguments) {
                Some(chunk) => {
                    self.position.client.ignore(chunk);
                    step.bytes = step.bytes.map(|size| size.saturating_add(chunk));
                }
                None => self.lose_step(),
            },
            _ => {}
        }
        self.steps.push(step);
        self.await_response(open);
    }

    /// The response time of IDLE counts from its DONE.
    fn end_idle(&mut self, size: u64, now: Duration) {
        self.push_sized(TraceSource::Client, "DONE", size);
        match self
            .position
            .open
            .iter_mut()
            .find(|open| open.name == Some(IDLE))
        {
            Some(idle) => idle.sent = now,
            None => self.await_response(OpenCommand::plain(IDLE, now)),
        }
    }

    fn await_response(&mut self, command: OpenCommand) {
        match self.position.open.len() < MAX_OPEN {
            true => self.position.open.push_back(command),
            false => self.lose_step(),
        }
    }

    fn server_line(&mut self, now: Duration) {
        let reader = &mut self.position.server;
        if ResponseLine::of(self.protocol, reader.text()).may_have_literal(self.protocol)
            && reader.begin_literal().is_some()
        {
            return;
        }
        let Message { text, size, .. } = reader.finish();
        self.position.response_bytes += size;
        if self.position.body.is_some() {
            if let Some((step, sent)) = self.position.body.take_if(|_| text == b".") {
                self.push_response(step, Some(now.saturating_sub(sent)));
            }
            return;
        }
        match ResponseLine::of(self.protocol, &text) {
            ResponseLine::Status(status) => self.complete_command(&status, now),
            ResponseLine::Data(name) if self.is_news() => {
                self.push_response(
                    TraceStep::new(TraceSource::Server, format!("* {name}")),
                    None,
                );
            }
            ResponseLine::Data(_) | ResponseLine::Continuation => {}
            ResponseLine::NotUnderstood => {
                self.push_response(TraceStep::new(TraceSource::Server, NOT_UNDERSTOOD), None);
                self.lose_step();
            }
        }
    }

    /// Whether IMAP's untagged data gets a step of its own, since no command is about to complete.
    fn is_news(&self) -> bool {
        self.protocol == Protocol::Imap
            && self
                .position
                .open
                .iter()
                .all(|open| open.name == Some(IDLE))
    }

    fn complete_command(&mut self, status: &Status<'_>, now: Duration) {
        let is_literal_rejected = self.position.input == ClientInput::AwaitedLiteral
            && split_word(self.position.client.text()).0 == status.tag;
        if is_literal_rejected {
            self.end_command(now);
        }
        let open = &mut self.position.open;
        let is_answered =
            |command: &OpenCommand| command.tag.as_ref().is_none_or(|tag| tag == status.tag);
        let Some(command) = open
            .iter()
            .position(is_answered)
            .and_then(|at| open.remove(at))
        else {
            return self.push_response(TraceStep::new(TraceSource::Server, &status.word), None);
        };
        let name = command
            .name
            .map_or_else(String::new, |name| format!(" {name}"));
        let mut step = TraceStep::new(TraceSource::Server, format!("{}{name}", status.word));
        step.arguments = self.arguments(command.secrecy, status.text);
        if command.has_body && status.word == "+OK" {
            self.position.body = Some((step, command.sent));
            return;
        }
        self.push_response(step, Some(now.saturating_sub(command.sent)));
        let is_authentication = command.secrecy == Secrecy::Credentials;
        if is_authentication || command.name == Some("DATA") && status.word != "354" {
            self.position.input = ClientInput::Command;
        }
        // Commands behind an authentication went unread. A multi-line response may follow an unknown command of POP3,
        // and a message an odd spelling of DATA.
        let begins_text = command.name.is_none() && status.word == "+OK"
            || command.name != Some("DATA") && status.word == "354";
        if self.is_logged_in && (is_authentication || begins_text) {
            self.lose_step();
        }
    }

    fn push_response(&mut self, mut step: TraceStep, took: Option<Duration>) {
        let size = take(&mut self.position.response_bytes);
        step.bytes = self.is_logged_in.then_some(size);
        step.took_us = took.map(|took| took.as_micros() as u64);
        self.steps.push(step);
    }
}

impl OpenCommand {
    /// One that the next response without a command of its own completes.
    fn plain(name: &'static str, sent: Duration) -> OpenCommand {
        OpenCommand {
            tag: None,
            name: Some(name),
            secrecy: Secrecy::Plain,
            has_body: false,
            sent,
        }
    }
}

fn chunk_size(arguments: &[u8]) -> Option<u64> {
    std::str::from_utf8(split_word(arguments).0)
        .ok()?
        .parse()
        .ok()
}

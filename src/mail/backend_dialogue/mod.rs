//! The one dialogue that greets a backend, reads its capabilities and negotiates STARTTLS.
//!
//! A login, a delivery, a capability probe and a health check each own one, and go on when it is ready. It also bounds
//! what a backend may say, and writes every line that goes there.
//!
//! | module | what it is about |
//! |---|---|
//! | `syntax` | what a protocol tells the dialogue |
//! | `capabilities` | the backend's list |
//! | `login_method` | which way to log in the backend offers |

mod capabilities;
mod login_method;
mod syntax;

use std::sync::Arc;

pub(crate) use capabilities::Capabilities;
pub(crate) use login_method::{LoginCommand, LoginMethod, master_name, sasl_lines, sasl_messages};
pub use syntax::{Awaited, Response};
pub(crate) use syntax::{BackendSyntax, CapabilitySource, CheckCommand};

use crate::Secret;
use crate::dialogue::backend::StartTls;
use crate::input::Input;
use crate::origin::Origin;
use crate::outbound::{LineEnd, UnsafeLine, write_line};
use crate::text::{names_dovecot, shown};

/// Longest line of a backend. Some have long lists of capabilities.
pub(crate) const MAX_LINE: usize = 8192;
/// Most bytes of a backend in one dialogue, or in one response to a health check. What a login passes on to its client
/// is a part of them.
pub(crate) const MAX_DIALOGUE: usize = 64 * 1024;

/// Why a dialogue with a backend cannot go on.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum DialogueError {
    /// The backend has sent something else than the awaited response.
    #[error("{}", shown(line))]
    Response {
        /// The response that was due.
        awaited: Awaited,
        /// What the line means.
        response: Response,
        /// The line, without its end.
        line: Secret,
    },
    /// TLS is required, and the backend does not offer it.
    #[error(
        "it offers no TLS and gets no password: give it a certificate. If that is meant, add it to \
         mail_backends_without_tls"
    )]
    NoTls,
    /// Bytes in clear text follow the answer to STARTTLS. They would be taken for a part of what TLS protects.
    #[error("it sent plaintext after its reply to STARTTLS")]
    ClearText,
    /// A line exceeds the limit.
    #[error("a line of more than {0} bytes")]
    LineTooLong(usize),
    /// All lines together exceed the limit.
    #[error("more than {MAX_DIALOGUE} bytes")]
    Flood,
    /// A health check cannot log in: why, and the remedy.
    #[error("it offers {0}")]
    NoLoginMethod(String),
    /// A command was not sent.
    #[error(transparent)]
    UnsafeLine(#[from] UnsafeLine),
}

/// A dialogue that asks a backend something and then ends: a health check, a capability probe or doveadm's `who`.
pub trait Inquiry {
    /// The result of the inquiry.
    type Answer;

    /// Takes what the backend has sent. It is also called without bytes, whenever the connection becomes usable.
    ///
    /// # Errors
    /// The backend does not speak as it should. The inquiry is over.
    fn receive(&mut self, bytes: &[u8]) -> Result<Progress<Self::Answer>, DialogueError>;

    /// The inquiry's dialogue with the backend. `None`: it needs no greeting and no capabilities.
    fn dialogue(&mut self) -> Option<&mut BackendDialogue>;

    /// The TLS handshake is done.
    fn secured(&mut self) {
        self.dialogue()
            .into_iter()
            .for_each(BackendDialogue::secured);
    }

    /// Bytes for the backend. They may hold a password.
    fn take_output(&mut self) -> Secret {
        let output = self.dialogue().map(|it| std::mem::take(&mut it.output));
        output.unwrap_or_default()
    }
}

/// What the driver of an [`Inquiry`] does, after it has sent the output.
#[derive(Debug, PartialEq, Eq)]
pub enum Progress<T> {
    /// Wait for more bytes.
    Pending,
    /// Begin TLS.
    StartTls,
    /// Close the connection, or give the inquiry its next question.
    Done(T),
}

impl<T, E> Progress<Result<T, E>> {
    /// Converts a step for an inquiry with errors of its own, each of which is its last answer.
    pub fn or_failure(step: Result<Progress<T>, E>) -> Self {
        match step {
            Ok(Progress::Pending) => Progress::Pending,
            Ok(Progress::StartTls) => Progress::StartTls,
            Ok(Progress::Done(answer)) => Progress::Done(Ok(answer)),
            Err(error) => Progress::Done(Err(error)),
        }
    }
}

/// Who talks to the backend. That decides which capabilities are asked for, and which responses are tolerated.
#[derive(Debug)]
pub(crate) enum Purpose {
    /// Asks only for what it needs, since a client waits.
    Login(Arc<Origin>),
    /// As a login, but it sends no password. So it does without TLS that the backend offers and then rejects, unless TLS
    /// is required. Its lines may be longer, since replies repeat addresses.
    Delivery(Arc<Origin>),
    /// Always asks, and again after STARTTLS.
    CapabilityProbe,
    /// Asks only where the protocol demands it, or to log in. It sends STARTTLS without an offer.
    HealthCheck {
        logs_in: bool,
        /// STARTTLS is sent only where it is offered, as for a login.
        follows_offer: bool,
    },
}

impl Purpose {
    /// The client who waits. `None`: the dialogue is the proxy's own.
    fn client(&self) -> Option<&Arc<Origin>> {
        match self {
            Purpose::Login(origin) | Purpose::Delivery(origin) => Some(origin),
            Purpose::CapabilityProbe | Purpose::HealthCheck { .. } => None,
        }
    }
}

/// What the owner of a [`BackendDialogue`] has to act on.
#[derive(Debug)]
pub(crate) enum Step {
    /// The greeting and the capabilities are read. Commands that must precede STARTTLS can be sent now.
    Listed,
    /// Send the output, begin TLS, and call [`BackendDialogue::secured`].
    StartTls,
    /// The backend waits for the owner's next command.
    Ready,
    /// A line that the dialogue does not wait for, with its literals and without its end.
    Line(Secret),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Awaiting(Awaited),
    /// STARTTLS is decided next.
    Listed,
    Handshake,
    /// Lines go to the owner.
    Open,
}

/// Whose name EHLO has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum HelloName {
    Own,
    Client,
    /// Homing's own, since the client has none that the backend can read.
    Substitute,
}

/// Our side of a connection to a backend: bytes in, steps and bytes out.
#[derive(Debug)]
pub struct BackendDialogue {
    pub(crate) syntax: &'static BackendSyntax,
    pub(crate) capabilities: Capabilities,
    /// Bytes for the backend. The driver empties and wipes it.
    pub(crate) output: Secret,
    /// What the backend has sent beyond the last step.
    pub(crate) input: Input,
    /// The rejection of STARTTLS after which a [`Purpose::Delivery`] has gone on, for its log.
    pub(crate) tls_refusal: Option<String>,
    purpose: Purpose,
    starttls: StartTls,
    phase: Phase,
    hello_name: HelloName,
    /// STARTTLS has succeeded.
    is_secured: bool,
    /// Bytes of all lines so far.
    consumed: usize,
    /// Where the input's next line begins: behind the literals of a response that is not whole yet.
    line_start: usize,
    /// Set by the first line that was refused. Nothing is written after it.
    unsafe_line: Option<UnsafeLine>,
    /// The tag of a command that was sent before the greeting. Its response is skipped.
    early_tag: Option<&'static str>,
}

impl BackendDialogue {
    /// Waits for the greeting.
    pub(crate) fn new(
        syntax: &'static BackendSyntax,
        purpose: Purpose,
        starttls: StartTls,
    ) -> BackendDialogue {
        BackendDialogue {
            syntax,
            capabilities: Capabilities::default(),
            output: Secret::default(),
            input: Input::default(),
            tls_refusal: None,
            purpose,
            starttls,
            phase: Phase::Awaiting(Awaited::Greeting),
            hello_name: HelloName::Own,
            is_secured: false,
            consumed: 0,
            line_start: 0,
            unsafe_line: None,
            early_tag: None,
        }
    }

    /// Reads [`BackendDialogue::input`] up to the next step. `None`: more must come.
    ///
    /// # Errors
    /// The connection is of no use.
    pub(crate) fn next_step(&mut self) -> Result<Option<Step>, DialogueError> {
        loop {
            self.unsafe_line.map_or(Ok(()), Err)?;
            if self.phase == Phase::Listed && !self.ask_for_tls()? {
                return Ok(Some(self.enter(Phase::Open, Step::Ready)));
            }
            let Some(length) = self.response_length()? else {
                return Ok(None);
            };
            let line = without_line_end(&self.input.bytes()[..length]);
            // With its end, or empty lines would not count.
            self.consumed += length;
            if self.consumed > MAX_DIALOGUE {
                return Err(DialogueError::Flood);
            }
            if (self.early_tag).is_some_and(|tag| line.starts_with(tag.as_bytes())) {
                self.input.discard(length);
                continue;
            }
            let awaited = match self.phase {
                Phase::Awaiting(awaited) => awaited,
                Phase::Open => {
                    let line = Secret::new(line.to_vec());
                    self.input.discard(length);
                    return Ok(Some(Step::Line(line)));
                }
                Phase::Listed | Phase::Handshake => return Err(DialogueError::ClearText),
            };
            self.capabilities.greets_as_dovecot |=
                awaited == Awaited::Greeting && names_dovecot(line);
            let parsed = (self.syntax.parse)(awaited, line, &mut self.capabilities);
            let response = match (&self.purpose, awaited) {
                (Purpose::HealthCheck { logs_in: true, .. }, Awaited::Capabilities) => parsed,
                (Purpose::HealthCheck { .. }, _) => (self.syntax.parse_check)(awaited, line),
                _ => parsed,
            };
            if self.is_client_name_invalid(awaited, response, line) {
                self.input.discard(length);
                self.hello_name = HelloName::Substitute;
                self.ask_for_capabilities();
                continue;
            }
            if self.may_go_on_without_tls(awaited, response, line) {
                self.tls_refusal = Some(shown(line));
                self.input.discard(length);
                self.forgo_starttls();
                self.phase = Phase::Listed;
                continue;
            }
            let is_complete = match response {
                Response::Ok => true,
                Response::Pending => false,
                Response::Unknown if self.purpose.client().is_some() => false,
                _ => {
                    let line = Secret::new(line.to_vec());
                    return Err(DialogueError::Response {
                        awaited,
                        response,
                        line,
                    });
                }
            };
            self.input.discard(length);
            if is_complete && let Some(step) = self.answered(awaited)? {
                return Ok(Some(step));
            }
        }
    }

    /// Whether `line` ends a rejection of STARTTLS that the dialogue can ignore. After 421 the backend closes.
    fn may_go_on_without_tls(&self, awaited: Awaited, response: Response, line: &[u8]) -> bool {
        matches!(self.purpose, Purpose::Delivery(_))
            && self.starttls == StartTls::IfOffered
            && (awaited, response) == (Awaited::StartTls, Response::Refused)
            && matches!(line, [b'4' | b'5', ..])
            && !line.starts_with(b"421")
    }

    /// Whether `line` ends a syntax error for the client's name in EHLO. Exim has one for `my_pc`.
    fn is_client_name_invalid(&self, awaited: Awaited, response: Response, line: &[u8]) -> bool {
        (awaited, response) == (Awaited::Capabilities, Response::Unexpected)
            && self.hello_name == HelloName::Client
            && matches!(line, [b'5', b'0', b'0' | b'1', ..])
    }

    /// The TLS handshake is done. Nothing follows from it unless it was begun by [`Step::StartTls`].
    pub(crate) fn secured(&mut self) {
        if self.phase != Phase::Handshake {
            return;
        }
        self.is_secured = true;
        // Anybody on the way may have written what came before (RFC 9051, section 6.2.1).
        self.capabilities.clear();
        self.capabilities.alerts.clear();
        if matches!(self.syntax.capabilities, CapabilitySource::Greeting) || self.needs_list() {
            self.ask_for_capabilities();
        } else {
            self.phase = Phase::Listed;
        }
    }

    /// A response is whole, in a dialogue that may have any number of them: [`MAX_DIALOGUE`] counts from here.
    pub(crate) fn renew_allowance(&mut self) {
        self.consumed = 0;
    }

    /// Whether the backend might offer more if it had TLS.
    pub(crate) fn lacks_tls(&self) -> bool {
        !self.is_secured && self.starttls != StartTls::Never
    }

    /// After [`Step::Listed`]: whether nothing but STARTTLS may follow without TLS.
    pub(crate) fn expects_starttls(&self) -> bool {
        let is_offered = self.capabilities.has(split_tag(self.syntax.starttls).1);
        self.lacks_tls() && (is_offered || self.starttls == StartTls::Required)
    }

    /// Whether the list that is due is the last one before the login.
    pub(crate) fn awaits_last_list(&self) -> bool {
        self.awaited() == Some(Awaited::Capabilities) && !self.lacks_tls()
    }

    /// Whether the backend still owes its greeting.
    pub(crate) fn awaits_greeting(&self) -> bool {
        self.awaited() == Some(Awaited::Greeting)
    }

    /// Never sends STARTTLS: the connection has TLS from the first byte, or is to have none.
    pub fn forgo_starttls(&mut self) {
        self.starttls = StartTls::Never;
    }

    /// Whether STARTTLS has succeeded.
    pub(crate) fn is_secured(&self) -> bool {
        self.is_secured
    }

    /// The response that is due. `None`: TLS is, or the owner reads the lines.
    pub fn awaited(&self) -> Option<Awaited> {
        match self.phase {
            Phase::Awaiting(awaited) => Some(awaited),
            _ => None,
        }
    }

    /// After [`Step::Listed`]: gives all lines to the owner, and puts off STARTTLS until [`BackendDialogue::resume`].
    pub(crate) fn pause(&mut self) {
        self.phase = Phase::Open;
    }

    pub(crate) fn resume(&mut self) {
        self.phase = Phase::Listed;
    }

    /// Forgets the list and reads a new one. [`Step::Listed`] follows.
    pub(crate) fn ask_for_capabilities(&mut self) {
        self.capabilities.clear();
        self.phase = Phase::Awaiting(Awaited::Capabilities);
        match self.syntax.capabilities {
            CapabilitySource::Greeting => self.phase = Phase::Awaiting(Awaited::Greeting),
            CapabilitySource::Command(command) => self.say(&[command.as_bytes()]),
            CapabilitySource::Hello(command) => {
                let origin = self.purpose.client().cloned();
                let name = match (&origin, self.hello_name) {
                    (None, _) => "homing.invalid",
                    (Some(origin), HelloName::Client) => &*origin.hello.client,
                    (Some(origin), _) => &origin.hello.own,
                };
                self.say(&[command.as_bytes(), b" ", name.as_bytes()]);
            }
        }
    }

    /// The backend takes this connection for the client's from now on. So EHLO has the client's name, if it can.
    pub(crate) fn speak_as_client(&mut self) {
        if let (Purpose::Login(origin), HelloName::Own) = (&self.purpose, self.hello_name) {
            self.hello_name = match origin.hello.client.is_empty() {
                true => HelloName::Substitute,
                false => HelloName::Client,
            };
        }
    }

    /// Whether [`BackendDialogue::speak_as_client`] was called.
    pub(crate) fn knows_client(&self) -> bool {
        self.hello_name != HelloName::Own
    }

    /// Sends a command of a health check. [`Step::Ready`] follows its positive response.
    pub(crate) fn command(&mut self, command: &CheckCommand) {
        self.say(&[&command.line]);
        self.phase = Phase::Awaiting(command.awaits);
    }

    /// Sends a tagged command that does not wait for the greeting, unless one was sent already.
    pub(crate) fn say_early(&mut self, command: &'static str) {
        if self.early_tag.is_none() {
            self.early_tag = Some(split_tag(command).0);
            self.say(&[command.as_bytes()]);
        }
    }

    /// Writes a line. One with CR, LF or NUL in it fails the next step.
    pub(crate) fn say(&mut self, parts: &[&[u8]]) {
        if self.unsafe_line.is_none() {
            self.unsafe_line = write_line(&mut self.output, parts, LineEnd::CrLf).err();
        }
    }

    /// Says goodbye. Nobody waits for the answer.
    pub(crate) fn log_out(&mut self) {
        self.say_tagged(self.syntax.logout);
    }

    /// Sends a command of the syntax. A health check has one tag for all of its commands.
    fn say_tagged(&mut self, command: &'static str) {
        match self.purpose {
            Purpose::HealthCheck { .. } => self.say(&[
                self.syntax.check_tag.as_bytes(),
                split_tag(command).1.as_bytes(),
            ]),
            _ => self.say(&[command.as_bytes()]),
        }
    }

    /// The length of the input's first line with all its literals and its end. `None`: it is not whole.
    fn response_length(&mut self) -> Result<Option<usize>, DialogueError> {
        while self.input.len() >= self.line_start {
            let start = self.line_start;
            let end = self.input.line_end(start);
            let limit = match self.purpose {
                Purpose::Login(_) => MAX_LINE,
                // A check refuses only to wait for more of a long line.
                Purpose::HealthCheck { .. } if end.is_none() => MAX_LINE,
                _ => MAX_DIALOGUE,
            };
            if self.input.exceeds(start, start + limit) {
                return Err(DialogueError::LineTooLong(limit));
            }
            let Some(end) = end else {
                break;
            };
            let response = &self.input.bytes()[..end];
            let Some(size) = (self.syntax.literal)(response, without_line_end(&response[start..]))
            else {
                self.line_start = 0;
                return Ok(Some(end));
            };
            self.line_start = end.saturating_add(size);
            if self.line_start > MAX_DIALOGUE {
                return Err(DialogueError::Flood);
            }
        }
        Ok(None)
    }

    fn answered(&mut self, awaited: Awaited) -> Result<Option<Step>, DialogueError> {
        match self.purpose {
            Purpose::HealthCheck { .. } => self.consumed = 0,
            // A probe has no secret to lose, and must learn that the backend has TLS.
            Purpose::CapabilityProbe if awaited == Awaited::StartTls => {
                self.input = Input::default()
            }
            _ => {}
        }
        Ok(Some(match awaited {
            Awaited::Greeting if self.needs_list() => {
                self.ask_for_capabilities();
                return Ok(None);
            }
            Awaited::Greeting | Awaited::Capabilities => self.enter(Phase::Listed, Step::Listed),
            Awaited::StartTls if self.input.len() > 0 => return Err(DialogueError::ClearText),
            Awaited::StartTls => self.enter(Phase::Handshake, Step::StartTls),
            _ => self.enter(Phase::Open, Step::Ready),
        }))
    }

    fn enter(&mut self, phase: Phase, step: Step) -> Step {
        self.phase = phase;
        step
    }

    /// Whether a command must ask for the capabilities, after the greeting or after STARTTLS.
    fn needs_list(&self) -> bool {
        match (self.syntax.capabilities, &self.purpose) {
            (CapabilitySource::Greeting, _) => false,
            (CapabilitySource::Hello(_), _) | (_, Purpose::CapabilityProbe) => true,
            (
                _,
                Purpose::HealthCheck {
                    logs_in,
                    follows_offer,
                },
            ) => *logs_in && (*follows_offer || !self.lacks_tls()) && !self.capabilities.is_listed,
            (_, Purpose::Login(_) | Purpose::Delivery(_)) => !self.capabilities.is_listed,
        }
    }

    /// Sends STARTTLS if it is due, and returns whether it was.
    fn ask_for_tls(&mut self) -> Result<bool, DialogueError> {
        if self.is_secured || self.starttls == StartTls::Never {
            return Ok(false);
        }
        let asks = matches!(
            self.purpose,
            Purpose::HealthCheck {
                follows_offer: false,
                ..
            }
        ) || self.capabilities.has(split_tag(self.syntax.starttls).1);
        if asks {
            self.say_tagged(self.syntax.starttls);
            self.phase = Phase::Awaiting(Awaited::StartTls);
        } else if self.starttls == StartTls::Required {
            return Err(DialogueError::NoTls);
        }
        Ok(asks)
    }
}

fn without_line_end(line: &[u8]) -> &[u8] {
    let line = line.strip_suffix(b"\n").unwrap_or(line);
    line.strip_suffix(b"\r").unwrap_or(line)
}

/// The tag of a command without arguments, with its blank, and the command's name. Only IMAP has tags.
pub(crate) fn split_tag(command: &str) -> (&str, &str) {
    command.split_at(
        command
            .bytes()
            .position(|it| it == b' ')
            .map_or(0, |blank| blank + 1),
    )
}

//! What is said to a backend to find out whether it works: bytes in, acts out.
//!
//! Every dialogue waits for the greeting. Without a login it then sends NOOP and waits for the answer, so that
//! a server that greets and then hangs is found out. With one it logs in, and over IMAP opens INBOX as well,
//! read only: POP3 opens it with the login. It says goodbye, and does not wait for the answer.
//!
//! [`Back`](crate::back::Back) logs in for readers: it asks what the backend offers, and says where they come from. A
//! check logs in as its settings say, and in as few steps as it can.

use std::sync::Arc;

use crate::Secret;
use crate::imap::command::quoted;
use crate::input::Input;
use crate::managesieve::{Status, status};
use crate::outbound::{LineEnd, write_line};
use crate::sasl::{Credentials, Mechanism, Proof};
use crate::submission::Reply;
use crate::text::shown;

/// What a check speaks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// Nothing: a connection is enough.
    Tcp,
    /// IMAP.
    Imap,
    /// POP3.
    Pop3,
    /// LMTP.
    Lmtp,
    /// ManageSieve.
    ManageSieve,
    /// SMTP.
    Submission,
}

/// What the driver does next.
#[derive(Clone, PartialEq, Eq)]
pub enum Act {
    /// Send this; it may hold a password.
    Send(Secret),
    /// Begin TLS; nothing plain comes any more.
    StartTls,
    /// The backend works. To be sent before closing, if it goes: a goodbye.
    Done(&'static [u8]),
}

/// Nothing of the password.
impl std::fmt::Debug for Act {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Act::Send(bytes) => write!(f, "Send({} bytes)", bytes.len()),
            Act::StartTls => f.write_str("StartTls"),
            Act::Done(_) => f.write_str("Done"),
        }
    }
}

/// Longest line of a backend. Dovecot's greeting has its capabilities in it, some 300 bytes.
const MAX_LINE: usize = 8192;
/// Most bytes of a backend in one stage.
const MAX_STAGE: usize = 64 * 1024;
/// As many characters of a backend's words are shown.
const SHOWN: usize = 120;
/// Before each command of IMAP, and each answer.
const TAG: &[u8] = b"h ";

/// What is waited for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Greeting,
    /// The answer to LHLO or EHLO.
    Hello,
    /// The answer to STARTTLS or STLS.
    StartTls,
    /// TLS; see [`Dialogue::secured`].
    Tls,
    /// The answer to NOOP.
    Alive,
    /// That credentials may follow.
    Challenge,
    /// Of POP3's USER.
    User,
    /// The answer to the login.
    Login,
    /// The answer to EXAMINE.
    Inbox,
    Done,
}

/// One conversation.
#[derive(Debug)]
pub struct Dialogue {
    protocol: Protocol,
    login: Option<Arc<Credentials>>,
    wants_tls: bool,
    stage: Stage,
    input: Input,
    /// Bytes of this stage.
    read: usize,
}

impl Dialogue {
    /// `starttls`: TLS must be asked for. With TLS from the first byte on it begins inside. `login`: a name and a
    /// password, for IMAP and POP3. [`Mechanism::Login`] stands for the protocol's own command, all others for `PLAIN`.
    pub fn new(protocol: Protocol, starttls: bool, login: Option<Arc<Credentials>>) -> Dialogue {
        Dialogue {
            protocol,
            login,
            wants_tls: starttls,
            stage: Stage::Greeting,
            input: Input::default(),
            read: 0,
        }
    }

    /// The connection is there, and TLS if it begins with the first byte.
    pub fn connected(&mut self) -> Option<Act> {
        (self.protocol == Protocol::Tcp).then(|| self.done(b""))
    }

    /// TLS has begun, after [`Act::StartTls`].
    pub fn secured(&mut self) -> Option<Act> {
        match (self.stage, self.protocol) {
            (Stage::Tls, Protocol::ManageSieve) => {
                // It greets a second time.
                self.enter(Stage::Greeting);
                None
            }
            (Stage::Tls, _) => Some(self.greeted()),
            _ => None,
        }
    }

    /// What is waited for, to be said when it does not come.
    pub fn waits_for(&self) -> &'static str {
        match self.stage {
            Stage::Greeting => "no greeting",
            Stage::Hello if self.protocol == Protocol::Submission => "no answer to EHLO",
            Stage::Hello => "no answer to LHLO",
            Stage::StartTls => "no answer to STARTTLS",
            Stage::Tls => "TLS does not begin",
            Stage::Alive => "a greeting, and no answer to NOOP",
            Stage::Challenge | Stage::User | Stage::Login => "no answer to the login",
            Stage::Inbox => "a login, and no answer to EXAMINE INBOX",
            Stage::Done => "nothing is missing",
        }
    }

    /// Bytes of the backend.
    ///
    /// # Errors
    /// Why the backend does not work, as the end of a sentence about it.
    pub fn receive(&mut self, bytes: &[u8]) -> Result<Vec<Act>, String> {
        let mut acts = Vec::new();
        if self.stage == Stage::Done {
            return Ok(acts);
        }
        self.read = self.read.saturating_add(bytes.len());
        if self.read > MAX_STAGE {
            let missing = self.waits_for();
            return Err(format!("{missing}, but more than {MAX_STAGE} bytes"));
        }
        self.input.push(bytes);
        while let Some(line) = self.input.take_line() {
            acts.extend(self.line(&line)?);
            if self.stage == Stage::Tls && self.input.len() > 0 {
                // Anyone who can put words between could have them taken for the server's.
                return Err("it goes on in plain after its answer to STARTTLS".to_owned());
            }
            if matches!(self.stage, Stage::Done | Stage::Tls) {
                return Ok(acts);
            }
        }
        if self.input.len() >= MAX_LINE {
            return Err(format!("a line of more than {MAX_LINE} bytes"));
        }
        Ok(acts)
    }

    fn line(&mut self, line: &[u8]) -> Result<Option<Act>, String> {
        if self.stage == Stage::Challenge && line.starts_with(b"+") && !starts(line, b"+OK") {
            let message = self.login.as_ref().map(|login| login.initial_response());
            return Ok(Some(
                self.say(Stage::Login, &[&message.unwrap_or_default()]),
            ));
        }
        let Some(is_good) = self.is_good(line) else {
            return Ok(None);
        };
        let fault = |what: &str| Err(format!("{what} {}", words(line)));
        if !is_good {
            return fault(match self.stage {
                Stage::Greeting => "it greets with",
                _ if starts(line, b"* BYE") => "it ends the session:",
                Stage::StartTls => "it refuses STARTTLS:",
                Stage::Challenge | Stage::User | Stage::Login => "it refuses the login:",
                Stage::Inbox => "it does not open INBOX:",
                _ => "it answers:",
            });
        }
        Ok(Some(match (self.stage, self.protocol) {
            (Stage::Greeting, _) => self.greeted(),
            (Stage::Hello, _) => self.ask(),
            (Stage::StartTls, _) => {
                self.enter(Stage::Tls);
                Act::StartTls
            }
            (Stage::User, _) => {
                let login = self.login.clone();
                let password = login.as_deref().map_or(&b""[..], password);
                self.say(Stage::Login, &[b"PASS ", password])
            }
            (Stage::Login, Protocol::Imap) => self.say(Stage::Inbox, &[b"EXAMINE INBOX"]),
            (Stage::Alive | Stage::Inbox, Protocol::Imap) => self.done(b"h LOGOUT\r\n"),
            (Stage::Alive, Protocol::ManageSieve) => self.done(b"LOGOUT\r\n"),
            (Stage::Alive | Stage::Login, _) => self.done(b"QUIT\r\n"),
            _ => return fault("it answers out of turn:"),
        }))
    }

    /// Whether a line is the answer that is hoped for. `None`: the answer goes on.
    fn is_good(&self, line: &[u8]) -> Option<bool> {
        // Some know no NOOP before the login: that they answer is what counts.
        let is_answer_enough = self.stage == Stage::Alive;
        match self.protocol {
            Protocol::Tcp => None,
            Protocol::Imap if self.stage == Stage::Greeting => {
                Some(starts(line, b"* OK") || starts(line, b"* PREAUTH"))
            }
            Protocol::Imap if starts(line, b"* BYE") => Some(false),
            Protocol::Imap => line.strip_prefix(TAG).map(|rest| starts(rest, b"OK")),
            Protocol::Pop3 => {
                Some(starts(line, b"+OK") || is_answer_enough && starts(line, b"-ERR"))
            }
            Protocol::Lmtp | Protocol::Submission => match Reply::of(line) {
                Some(reply) if !reply.is_last => None,
                _ => Some(line.starts_with(b"2")),
            },
            // A line of a list, which the greeting is too.
            Protocol::ManageSieve if line.starts_with(b"\"") => None,
            Protocol::ManageSieve => Some(match status(line) {
                Some((Status::Ok, _)) => true,
                Some((Status::No, _)) => is_answer_enough,
                _ => false,
            }),
        }
    }

    /// The server is there. SMTP and LMTP want to know who comes.
    fn greeted(&mut self) -> Act {
        match self.protocol {
            Protocol::Lmtp => self.say(Stage::Hello, &[b"LHLO homing.invalid"]),
            Protocol::Submission => self.say(Stage::Hello, &[b"EHLO homing.invalid"]),
            _ => self.ask(),
        }
    }

    /// The server may be asked for something.
    fn ask(&mut self) -> Act {
        let is_pop3 = self.protocol == Protocol::Pop3;
        if std::mem::take(&mut self.wants_tls) {
            let command: &[u8] = if is_pop3 { b"STLS" } else { b"STARTTLS" };
            return self.say(Stage::StartTls, &[command]);
        }
        let Some(login) = self.login.clone() else {
            return self.say(Stage::Alive, &[b"NOOP"]);
        };
        match (login.mechanism, is_pop3) {
            (Mechanism::Login, true) => self.say(Stage::User, &[b"USER ", &login.user]),
            (Mechanism::Login, false) => {
                let (user, password) = (quoted(&login.user), quoted(password(&login)));
                self.say(Stage::Login, &[b"LOGIN ", &user, b" ", &password])
            }
            (_, true) => self.say(Stage::Challenge, &[b"AUTH PLAIN"]),
            (_, false) => self.say(Stage::Challenge, &[b"AUTHENTICATE PLAIN"]),
        }
    }

    /// Sends a line: a command, or the credentials that were asked for.
    fn say(&mut self, next: Stage, parts: &[&[u8]]) -> Act {
        let is_tagged = self.protocol == Protocol::Imap && self.stage != Stage::Challenge;
        let tag = if is_tagged { TAG } else { b"" };
        let mut line = Secret::default();
        // Credentials have no line ends. If a line were refused, the check would fail for want of an answer.
        let _ = write_line(&mut line, &[&[tag], parts].concat(), LineEnd::CrLf);
        self.enter(next);
        Act::Send(line)
    }

    fn enter(&mut self, next: Stage) {
        self.stage = next;
        self.read = 0;
    }

    fn done(&mut self, goodbye: &'static [u8]) -> Act {
        self.stage = Stage::Done;
        Act::Done(goodbye)
    }
}

fn password(login: &Credentials) -> &[u8] {
    match &login.proof {
        Proof::Password(password) => password,
        _ => b"",
    }
}

fn starts(line: &[u8], with: &[u8]) -> bool {
    line.get(..with.len())
        .is_some_and(|start| start.eq_ignore_ascii_case(with))
}

/// A backend's words in a log and in a table.
fn words(line: &[u8]) -> String {
    match shown(line.trim_ascii()) {
        empty if empty.is_empty() => "nothing".to_owned(),
        words => words.chars().take(SHOWN).collect(),
    }
}

#[cfg(test)]
mod tests;

//! What is said to a backend to find out whether it works.
//!
//! Every check waits for the greeting. Without a login it then sends NOOP, which finds a server that greets and then
//! hangs. With a login it also opens INBOX. It logs in as its settings say, or else as the backend offers.

use crate::backend_dialogue::{
    Awaited, BackendDialogue, CapabilitySource, CheckCommand, DialogueError, Inquiry, Progress,
    Purpose, Response, Step,
};
use crate::dialogue::backend::{BackendQuirks, StartTls};
pub use crate::protocol::CheckProtocol as Protocol;
use crate::sasl::{Credentials, Mechanism};
use crate::text::{code_and_text, is_one_of, shown, split_word};

/// This many characters of a backend's words are shown.
const MAX_QUOTED_CHARS: usize = 120;

/// The response codes of IMAP and POP3 that concern one account (RFC 5530, RFC 3206).
const ACCOUNT_CODES: [&str; 6] = [
    "AUTHENTICATIONFAILED",
    "AUTHORIZATIONFAILED",
    "EXPIRED",
    "CONTACTADMIN",
    "NONEXISTENT",
    "AUTH",
];

/// Whether the backend has rejected the check's account or password. A temporary failure is no rejection.
pub fn is_rejection(error: &DialogueError) -> bool {
    let DialogueError::Response {
        awaited: Awaited::Challenge | Awaited::Login,
        response: Response::Refused,
        line,
    } = error
    else {
        return false;
    };
    let (first, rest) = split_word(line.trim_ascii());
    let (status, words) = if first.starts_with(b"-") {
        (first, rest)
    } else {
        split_word(rest.unwrap_or_default())
    };
    let code = split_word(code_and_text(words.unwrap_or_default()).0).0;
    // Dovecot gives the `reason` of a disabled account as an alert.
    is_one_of(status, &["NO", "-ERR"])
        && (is_one_of(code, &["", "ALERT"]) || is_one_of(code, &ACCOUNT_CODES))
}

/// One check of one backend.
#[derive(Debug)]
pub struct HealthDialogue {
    /// The dialogue with the backend. `None`: a connection is enough.
    backend: Option<BackendDialogue>,
    login: Option<Credentials>,
    /// The check's remaining commands. `None`: the backend is not ready for them, and its capabilities may still
    /// change.
    commands: Option<std::vec::IntoIter<CheckCommand>>,
}

impl HealthDialogue {
    /// `starttls`: TLS must be asked for. `login`: a name and a password, for IMAP and POP3. Its mechanism `LOGIN` prefers
    /// the protocol's own command, all others `PLAIN`.
    pub fn new(protocol: Protocol, starttls: bool, login: Option<&Credentials>) -> HealthDialogue {
        let starttls = if starttls {
            StartTls::Required
        } else {
            StartTls::Never
        };
        HealthDialogue::begin(protocol, starttls, false, login)
    }

    /// A check that begins TLS as a client's login does: by the backend's offer, and by `starttls` where there is none.
    pub fn as_login(protocol: Protocol, starttls: StartTls, login: &Credentials) -> HealthDialogue {
        HealthDialogue::begin(protocol, starttls, true, Some(login))
    }

    fn begin(
        protocol: Protocol,
        starttls: StartTls,
        follows_offer: bool,
        login: Option<&Credentials>,
    ) -> HealthDialogue {
        let logs_in = login.is_some();
        let purpose = Purpose::HealthCheck {
            logs_in,
            follows_offer,
        };
        let dialogue = |syntax| BackendDialogue::new(syntax, purpose, starttls);
        HealthDialogue {
            backend: protocol.syntax().map(dialogue),
            login: login.cloned(),
            commands: None,
        }
    }

    /// Whether the backend has not greeted yet. That includes the time before the connection, and before implicit TLS.
    pub fn awaits_greeting(&self) -> bool {
        let backend = self.backend.as_ref();
        backend.is_none_or(|backend| backend.awaits_greeting() && !backend.is_secured())
    }

    /// Whether the backend has the password, and has not responded.
    pub fn awaits_login(&self) -> bool {
        self.backend.as_ref().and_then(BackendDialogue::awaited) == Some(Awaited::Login)
    }

    /// Whether the backend has accepted the login, and has not opened INBOX.
    pub fn awaits_inbox(&self) -> bool {
        self.backend.as_ref().and_then(BackendDialogue::awaited) == Some(Awaited::Inbox)
    }

    /// Asks an IMAP server whose greeting is late whether a process has the connection. A Dovecot that waits for its auth
    /// process says so at once, which counts as a greeting. One at its process limit stays silent.
    pub fn prompt_greeting(&mut self) {
        if self.awaits_greeting()
            && let Some(backend) = &mut self.backend
            && backend.syntax.name == Protocol::Imap.name()
        {
            backend.say_early("w NOOP");
        }
    }

    /// What is missing if the check ends now.
    pub fn waits_for(&self) -> String {
        let Some(backend) = &self.backend else {
            return "no greeting".to_owned();
        };
        let missing = match (backend.awaited(), backend.syntax.capabilities) {
            (None, _) => "TLS does not begin",
            (Some(Awaited::Capabilities), CapabilitySource::Hello(hello)) => {
                return format!("no response to {hello}");
            }
            (Some(Awaited::Greeting), _) => "no greeting",
            (Some(Awaited::StartTls), _) => "no response to STARTTLS",
            (Some(Awaited::Noop), _) => "a greeting, and no response to NOOP",
            // A check asks for the list only as the first step of its login.
            (Some(Awaited::Capabilities | Awaited::Challenge | Awaited::Login), _) => {
                "no response to the login"
            }
            (Some(Awaited::Inbox), _) if backend.syntax.name == Protocol::Pop3.name() => {
                "a login, and no response to STAT"
            }
            (Some(Awaited::Inbox), _) => "a login, and no response to EXAMINE INBOX",
        };
        missing.to_owned()
    }

    /// Why the backend does not work, as the end of a sentence about it.
    pub fn explain(&self, error: &DialogueError) -> String {
        match error {
            DialogueError::Response {
                awaited,
                response,
                line,
            } => {
                let what = match (awaited, response) {
                    (Awaited::Greeting, _) => "it greets with",
                    (_, Response::Bye) => "it ends the session:",
                    (_, Response::Premature) => "it responds out of turn:",
                    (Awaited::StartTls, _) => "it rejects STARTTLS:",
                    (Awaited::Challenge | Awaited::Login, _) => "it rejects the login:",
                    (Awaited::Inbox, _) => "it does not open INBOX:",
                    (Awaited::Capabilities | Awaited::Noop, _) => "it responds:",
                };
                let words: String = shown(line.trim_ascii())
                    .chars()
                    .take(MAX_QUOTED_CHARS)
                    .collect();
                format!(
                    "{what} {}",
                    if words.is_empty() { "nothing" } else { &words }
                )
            }
            DialogueError::Flood => format!("{}, but {error}", self.waits_for()),
            _ => error.to_string(),
        }
    }
}

impl Inquiry for HealthDialogue {
    type Answer = ();

    fn receive(&mut self, bytes: &[u8]) -> Result<Progress<()>, DialogueError> {
        let Some(backend) = &mut self.backend else {
            return Ok(Progress::Done(()));
        };
        backend.input.push(bytes);
        while let Some(step) = backend.next_step()? {
            match step {
                Step::StartTls => return Ok(Progress::StartTls),
                Step::Ready => {
                    if self.commands.is_none() {
                        self.commands = Some(commands(backend, self.login.as_ref())?.into_iter());
                    }
                    let Some(command) = self.commands.as_mut().and_then(Iterator::next) else {
                        backend.log_out();
                        return Ok(Progress::Done(()));
                    };
                    backend.command(&command);
                }
                Step::Listed | Step::Line(_) => {}
            }
        }
        Ok(Progress::Pending)
    }

    fn dialogue(&mut self) -> Option<&mut BackendDialogue> {
        self.backend.as_mut()
    }
}

/// What a check sends to a backend that is ready.
fn commands(
    backend: &BackendDialogue,
    login: Option<&Credentials>,
) -> Result<Vec<CheckCommand>, DialogueError> {
    let Some(credentials) = login else {
        return Ok((backend.syntax.check)(None));
    };
    let quirks = BackendQuirks {
        wants_sasl: credentials.mechanism != Mechanism::Login,
        ..BackendQuirks::default()
    };
    match backend.login_method(credentials, quirks, &[]) {
        Some(method) => Ok((backend.syntax.check)(Some((credentials, method)))),
        None => Err(DialogueError::NoLoginMethod(
            backend.explain_no_method(credentials),
        )),
    }
}

#[cfg(test)]
mod tests;

//! What is said to a backend to find out whether it works.
//!
//! Every check waits for the greeting. Without a login it then sends NOOP, which finds a server that greets and then
//! hangs. With a login it also opens INBOX. It logs in as its settings say, and in as few steps as it can.

use crate::backend_dialogue::{
    Awaited, BackendDialogue, CapabilitySource, CheckCommand, DialogueError, Inquiry, Progress,
    Purpose, Response, Step,
};
use crate::dialogue::backend::StartTls;
pub use crate::protocol::CheckProtocol as Protocol;
use crate::sasl::Credentials;
use crate::text::shown;

/// As many characters of a backend's words are shown.
const MAX_QUOTED_CHARS: usize = 120;

/// One check of one backend.
#[derive(Debug)]
pub struct HealthDialogue {
    /// `None`: a connection is enough.
    backend: Option<BackendDialogue>,
    commands: std::vec::IntoIter<CheckCommand>,
}

impl HealthDialogue {
    /// `starttls`: TLS must be asked for. `login`: a name and a password, for IMAP and POP3. Its mechanism `LOGIN` stands
    /// for the protocol's own command, all others for `PLAIN`.
    pub fn new(protocol: Protocol, starttls: bool, login: Option<&Credentials>) -> HealthDialogue {
        let starttls = if starttls {
            StartTls::Required
        } else {
            StartTls::Never
        };
        let syntax = protocol.syntax();
        HealthDialogue {
            backend: syntax
                .map(|syntax| BackendDialogue::new(syntax, Purpose::HealthCheck, starttls)),
            commands: syntax
                .map_or(Vec::new(), |syntax| (syntax.check)(login))
                .into_iter(),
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
                return format!("no answer to {hello}");
            }
            (Some(Awaited::Greeting | Awaited::Capabilities), _) => "no greeting",
            (Some(Awaited::StartTls), _) => "no answer to STARTTLS",
            (Some(Awaited::Noop), _) => "a greeting, and no answer to NOOP",
            (Some(Awaited::Challenge | Awaited::Login), _) => "no answer to the login",
            (Some(Awaited::Inbox), _) => "a login, and no answer to EXAMINE INBOX",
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
                    (_, Response::Premature) => "it answers out of turn:",
                    (Awaited::StartTls, _) => "it refuses STARTTLS:",
                    (Awaited::Challenge | Awaited::Login, _) => "it refuses the login:",
                    (Awaited::Inbox, _) => "it does not open INBOX:",
                    (Awaited::Capabilities | Awaited::Noop, _) => "it answers:",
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
                    let Some(command) = self.commands.next() else {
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

#[cfg(test)]
mod tests;

//! How a backend is logged in to.

use std::collections::VecDeque;
use std::sync::Arc;

use super::backend_dialogue::{
    Awaited, BackendDialogue, DialogueError, MAX_LINE, Purpose, Response, Step, split_tag,
};
use super::dialogue::backend::{BackendQuirks, LoginContext, LoginDialogue, Outcome, StartTls};
use super::origin::Origin;
use super::sasl::{Credentials, encode};
use super::text::{shown, strip_prefix_ignore_case};
use super::{Protocol, Refusal, Secret};

/// The dialogue with one backend.
#[derive(Debug)]
pub struct BackendLogin {
    login: LoginContext,
    dialogue: Box<dyn LoginDialogue>,
    /// SCRAM: the client has answered no challenge yet.
    owes_proof: bool,
    is_over: bool,
    is_turned_away: bool,
}

/// Whether this is how a server of some protocol greets while it shuts down or is full.
fn turns_clients_away(error: &DialogueError) -> bool {
    let DialogueError::Response {
        awaited: Awaited::Greeting,
        line,
        ..
    } = error
    else {
        return false;
    };
    let begins = |word: &str| strip_prefix_ignore_case(line, word.as_bytes()).is_some();
    ["* BYE", "BYE", "-ERR", "421"].into_iter().any(begins)
}

impl BackendLogin {
    /// Waits for the greeting.
    pub fn new(
        protocol: Protocol,
        credentials: Arc<Credentials>,
        origin: Arc<Origin>,
        starttls: StartTls,
    ) -> BackendLogin {
        let purpose = Purpose::Login(Arc::clone(&origin));
        BackendLogin {
            owes_proof: credentials.backend_mechanism().is_proof(),
            login: LoginContext {
                credentials,
                origin,
                backend: BackendDialogue::new(protocol.syntax(), purpose, starttls),
                forward: Vec::new(),
                quirks: BackendQuirks::default(),
                owed: VecDeque::new(),
                tried: Vec::new(),
                has_credentials: false,
                is_method_refused: false,
                has_initial_response: false,
                is_auth_kept: false,
            },
            dialogue: (protocol.descriptor().login)(),
            is_over: false,
            is_turned_away: false,
        }
    }

    /// Logs in as the backend wants it, and tells one that trusts the proxy the names and values of `forward`.
    pub fn with(mut self, quirks: BackendQuirks, forward: &[(Vec<u8>, Vec<u8>)]) -> BackendLogin {
        (self.login.quirks, self.login.forward) = (quirks, forward.to_vec());
        self
    }

    /// The dialogue before the login: greeting, capabilities and STARTTLS.
    pub fn dialogue(&mut self) -> &mut BackendDialogue {
        &mut self.context().backend
    }

    /// The login's context, for what only the session knows.
    pub(crate) fn context(&mut self) -> &mut LoginContext {
        &mut self.login
    }

    /// Whether the backend still owes its greeting.
    pub(crate) fn awaits_greeting(&self) -> bool {
        self.login.backend.awaits_greeting()
    }

    /// Whether the backend's greeting has said that it takes no clients for now.
    pub(crate) fn is_turned_away(&self) -> bool {
        self.is_turned_away
    }

    /// Takes what the backend has sent.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.login.backend.input.push(bytes);
    }

    /// Answers what can be answered. `None`: more must come.
    pub fn next_outcome(&mut self) -> Option<Outcome> {
        while !self.is_over {
            let login = &mut self.login;
            let Some(step) = login.backend.next_step().transpose() else {
                self.anticipate();
                return None;
            };
            let outcome = match step {
                Ok(Step::Listed) => {
                    self.dialogue.before_starttls(login);
                    None
                }
                Ok(Step::StartTls) => return Some(Outcome::StartTls),
                Ok(Step::Ready) => self.dialogue.begin(login),
                Ok(Step::Line(line)) => match self.dialogue.line(login, &line) {
                    Some(Outcome::Refused(refusal, _)) if self.is_about_method(&refusal) => {
                        self.try_next_method(&line)
                    }
                    Some(Outcome::Accepted(..))
                        if self.owes_proof || !self.login.owed.is_empty() =>
                    {
                        Some(Outcome::broken(
                            "it accepts the login before it has had the credentials",
                        ))
                    }
                    outcome => outcome.map(|outcome| self.redact(outcome, &line)),
                },
                Err(error) => {
                    self.is_turned_away = turns_clients_away(&error);
                    Some(self.failure(&error))
                }
            };
            let Some(mut outcome) = outcome else {
                continue;
            };
            self.is_over = !matches!(outcome, Outcome::Challenge(_));
            if let Outcome::Accepted(_, rest) = &mut outcome {
                *rest = self.login.backend.input.take_all();
            }
            return Some(outcome);
        }
        None
    }

    fn anticipate(&mut self) {
        let login = &mut self.login;
        if login.backend.awaits_last_list()
            && login.backend.capabilities.seems_dovecot()
            && login.tried.is_empty()
            && !login.quirks.is_stepwise
        {
            self.dialogue.anticipate(login);
        }
    }

    /// Whether a refusal says nothing about the password: the method is not offered, or no credentials were sent yet.
    fn is_about_method(&self, refusal: &Refusal) -> bool {
        let login = &self.login;
        let is_offered = login
            .tried
            .last()
            .is_none_or(|it| login.backend.offers(*it));
        login.is_method_refused
            || !is_offered
            || !login.has_credentials && *refusal == Refusal::Credentials
    }

    /// If no method is left, the log gets the `refusal` of the last one too.
    fn try_next_method(&mut self, refusal: &[u8]) -> Option<Outcome> {
        let mut outcome = self.dialogue.try_next_method(&mut self.login)?;
        if let Outcome::NoMethod(_, why) = &mut outcome
            && !self.login.credentials.are_in(refusal)
        {
            *why = format!("{why}. Its response to the last try: {}", shown(refusal));
        }
        Some(outcome)
    }

    /// What the backend has said for the user to read, as whole responses. They belong before a refusal.
    pub fn alerts(&self) -> &[u8] {
        &self.login.backend.capabilities.alerts
    }

    /// Keeps the backend's words from the log if they repeat the password.
    fn redact(&self, outcome: Outcome, line: &[u8]) -> Outcome {
        let is_logged = matches!(outcome, Outcome::Refused(..) | Outcome::Failed { .. });
        match is_logged && self.login.credentials.are_in(line) {
            true => outcome.without_words(),
            false => outcome,
        }
    }

    fn failure(&self, error: &DialogueError) -> Outcome {
        match error {
            DialogueError::Response {
                awaited,
                response,
                line,
            } => {
                let invalid_greeting = || format!("invalid greeting: {error}");
                let outcome = match (awaited, response) {
                    (Awaited::Greeting, Response::Preauthenticated) => {
                        Outcome::broken(invalid_greeting())
                    }
                    (Awaited::Greeting, Response::Refused) => Outcome::failed(invalid_greeting()),
                    (Awaited::StartTls, Response::Refused) => {
                        let (tag, name) = split_tag(self.login.backend.syntax.starttls);
                        let words = shown(line.strip_prefix(tag.as_bytes()).unwrap_or(line));
                        Outcome::without_tls(format!("{name} failed: {words}"), true)
                    }
                    (Awaited::Greeting | Awaited::Capabilities, _)
                        if self.login.backend.knows_client() =>
                    {
                        let refusal = self.dialogue.client_refused(*awaited, line);
                        refusal.unwrap_or_else(|| Outcome::unexpected(line))
                    }
                    _ => Outcome::unexpected(line),
                };
                self.redact(outcome, line)
            }
            DialogueError::NoTls => Outcome::without_tls(error.to_string(), false),
            DialogueError::ClearText => Outcome::failed("more than the response to STARTTLS"),
            DialogueError::LineTooLong(_) => Outcome::failed(error.to_string()),
            DialogueError::Flood => {
                Outcome::failed(format!("{error} before the response to the login"))
            }
            DialogueError::UnsafeLine(_) | DialogueError::NoLoginMethod(_) => {
                Outcome::broken(error.to_string())
            }
        }
    }

    /// What the client says to [`Outcome::Challenge`].
    pub fn answer(&mut self, message: &[u8]) {
        self.owes_proof = false;
        self.dialogue.answer(&mut self.login, &encode(message));
    }

    /// Whether the backend goes on talking while the client has the word.
    pub fn is_flooding(&self) -> bool {
        self.login.backend.input.len() > MAX_LINE
    }

    /// TLS has begun after [`Outcome::StartTls`].
    pub fn secured(&mut self) {
        self.login.backend.secured();
        self.anticipate();
    }

    /// What to send to the backend; the driver empties it, and wipes it.
    pub fn out(&mut self) -> &mut Secret {
        &mut self.login.backend.output
    }
}

#[cfg(test)]
mod fallback_tests;
#[cfg(test)]
mod guard_tests;
#[cfg(test)]
mod method_tests;
#[cfg(test)]
mod tests;

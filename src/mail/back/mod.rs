//! How a backend is logged in to.

use std::collections::VecDeque;
use std::sync::Arc;

use super::check::Grant;
use super::dialogue::backend::{BackendQuirks, Dialogue, Outcome, StartTls, Talk};
use super::imap::back::Imap;
use super::input::Input;
use super::managesieve::back::ManageSieve;
use super::origin::Origin;
use super::pop3::back::Pop3;
use super::sasl::{Credentials, encode};
use super::submission::back::Submission;
use super::{Protocol, Secret};

/// Longest line of a backend. Some have long lists of capabilities.
const MAX_LINE: usize = 8192;
/// Most bytes that a backend may say before it answers the login. What is passed on to the reader is a part of them.
const MAX_BEFORE: usize = 64 * 1024;

/// The one place that knows which dialogue belongs to which protocol.
fn dialogue(protocol: Protocol) -> Box<dyn Dialogue> {
    match protocol {
        Protocol::Imap => Box::new(Imap::default()),
        Protocol::Pop3 => Box::new(Pop3::default()),
        Protocol::ManageSieve => Box::new(ManageSieve::default()),
        Protocol::Submission => Box::new(Submission::default()),
    }
}

/// The dialogue with one backend.
#[derive(Debug)]
pub struct Back {
    talk: Talk,
    dialogue: Box<dyn Dialogue>,
    input: Input,
    /// How much it has said.
    read: usize,
    is_over: bool,
}

impl Back {
    /// Waits for the greeting.
    pub fn new(
        protocol: Protocol,
        credentials: Arc<Credentials>,
        origin: Arc<Origin>,
        starttls: StartTls,
    ) -> Back {
        Back {
            talk: Talk {
                credentials,
                origin,
                starttls,
                forward: Vec::new(),
                quirks: BackendQuirks::default(),
                owed: VecDeque::new(),
                out: Secret::default(),
                unsafe_line: None,
            },
            dialogue: dialogue(protocol),
            input: Input::default(),
            read: 0,
            is_over: false,
        }
    }

    /// Logs in as the service has said, and tells a backend that trusts the proxy the service's names and values too.
    pub fn granted(self, grant: &Grant) -> Back {
        self.forwarding(&grant.forward).with(grant.quirks)
    }

    /// Tells a backend that trusts the proxy these names and values too.
    pub fn forwarding(mut self, forward: &[(Vec<u8>, Vec<u8>)]) -> Back {
        self.talk.forward = forward.to_vec();
        self
    }

    /// Logs in as the backend wants it.
    pub fn with(mut self, quirks: BackendQuirks) -> Back {
        self.talk.quirks = quirks;
        self
    }

    /// Takes what the backend has sent.
    pub fn receive(&mut self, bytes: &[u8]) {
        self.input.push(bytes);
    }

    /// Answers what can be answered. `None`: more must come.
    pub fn next_outcome(&mut self) -> Option<Outcome> {
        while !self.is_over {
            if let Some(failure) = self.failure() {
                self.is_over = true;
                return Some(failure);
            }
            let before = self.input.len();
            let line = self.input.take_line()?;
            // With its end, or empty lines would not count.
            self.read += before - self.input.len();
            let outcome = if self.read > MAX_BEFORE {
                Some(Outcome::failed(format!(
                    "more than {MAX_BEFORE} bytes before the answer to the login"
                )))
            } else {
                self.dialogue.line(&mut self.talk, &line)
            };
            match outcome {
                None => {}
                // What came in clear text behind the answer would be taken for a part of what TLS protects.
                Some(Outcome::StartTls) if self.input.len() > 0 => {
                    self.is_over = true;
                    return Some(Outcome::failed("more than the answer to STARTTLS"));
                }
                Some(outcome @ (Outcome::StartTls | Outcome::Challenge(_))) => {
                    return Some(outcome);
                }
                Some(Outcome::Accepted(welcome, _)) => {
                    self.is_over = true;
                    return Some(Outcome::Accepted(welcome, self.input.take_all()));
                }
                Some(outcome) => {
                    self.is_over = true;
                    return Some(match self.talk.credentials.are_in(&line) {
                        true => outcome.without_words(),
                        false => outcome,
                    });
                }
            }
        }
        None
    }

    /// Why the dialogue cannot go on, whatever the next line says.
    fn failure(&mut self) -> Option<Outcome> {
        if let Some(error) = self.talk.unsafe_line {
            return Some(Outcome::broken(error.to_string()));
        }
        let is_too_long = self.input.exceeds(0, MAX_LINE);
        is_too_long.then(|| Outcome::failed(format!("a line of more than {MAX_LINE} bytes")))
    }

    /// What the reader says to [`Outcome::Challenge`].
    pub fn answer(&mut self, message: &[u8]) {
        self.dialogue.answer(&mut self.talk, &encode(message));
    }

    /// Whether it goes on talking while the reader has the word.
    pub fn is_flooding(&self) -> bool {
        self.input.len() > MAX_LINE
    }

    /// TLS has begun after [`Outcome::StartTls`].
    pub fn secured(&mut self) {
        self.dialogue.secured(&mut self.talk);
    }

    /// What to send to the backend; the driver empties it, and wipes it.
    pub fn out(&mut self) -> &mut Secret {
        &mut self.talk.out
    }
}

#[cfg(test)]
mod guard_tests;
#[cfg(test)]
mod tests;

//! Homing as a client of IMAP, POP3 and ManageSieve, which reads a mailbox for a migration: a login, and then one command
//! at a time.
//!
//! | module | what it is about |
//! |---|---|
//! | `reply` | where the reply to a command ends |
//! | `value` | atoms, strings and lists, as IMAP and ManageSieve write them |

mod reply;
mod value;

use std::sync::Arc;

use homing_mail::back::BackendLogin;
use homing_mail::backend_dialogue::{BackendDialogue, DialogueError, Inquiry, Progress};
use homing_mail::dialogue::backend::{BackendQuirks, Outcome, StartTls};
use homing_mail::origin::Origin;
use homing_mail::sasl::Credentials;
use homing_mail::shown;
use homing_mail::{Protocol, Refusal, Secret};
use homing_wire::wiping::append;

pub use reply::{Reply, ReplyFramer};
pub use value::{Value, quoted};

/// Why a session cannot go on.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ClientError {
    /// The server has rejected the credentials, in these words.
    #[error("it rejects the login: {0}")]
    Rejected(String),
    /// The login has failed in a way that says nothing about the account, as at a limit.
    #[error("the login has failed: {0}")]
    NoLogin(String),
    /// A reply exceeds the limit.
    #[error("it sent more than {} MiB", reply::MAX_REPLY >> 20)]
    TooLong,
}

enum Stage {
    /// Only the greeting is awaited.
    Probing,
    LoggingIn(Box<BackendLogin>),
    LoggedIn,
}

/// One session. Its first answer is an empty reply, for the login.
pub struct MailboxClient {
    protocol: Protocol,
    stage: Stage,
    has_tls: bool,
    framer: ReplyFramer,
    output: Secret,
}

impl MailboxClient {
    /// Waits for the greeting.
    pub fn new(protocol: Protocol, credentials: Credentials, starttls: StartTls) -> MailboxClient {
        let quirks = BackendQuirks {
            is_stranger: true,
            is_stepwise: true,
            ..BackendQuirks::default()
        };
        let origin = Arc::new(Origin::of_homing(String::new()));
        let login = BackendLogin::new(protocol, Arc::new(credentials), origin, starttls);
        MailboxClient {
            stage: Stage::LoggingIn(Box::new(login.with(quirks, &[]))),
            ..MailboxClient::without_login(protocol)
        }
    }

    /// Only shows that a server is there: its first bytes are the answer.
    pub fn without_login(protocol: Protocol) -> MailboxClient {
        MailboxClient {
            protocol,
            stage: Stage::Probing,
            has_tls: false,
            framer: ReplyFramer::new(protocol),
            output: Secret::default(),
        }
    }

    /// Whether a TLS handshake is done.
    pub fn has_tls(&self) -> bool {
        self.has_tls
    }

    /// Sends a command, whose arguments from others must be [`quoted`]. Call it only after an answer.
    pub fn send(&mut self, words: &[&[u8]]) {
        if self.protocol == Protocol::Imap {
            append(&mut self.output, reply::TAG);
        }
        append(&mut self.output, &words.join(&b' '));
        append(&mut self.output, b"\r\n");
        self.framer.expect_list(words == [b"UIDL"]);
    }

    fn advance(&mut self, bytes: &[u8]) -> Result<Progress<Reply>, ClientError> {
        let login = match &mut self.stage {
            Stage::Probing if bytes.is_empty() => return Ok(Progress::Pending),
            Stage::Probing => return Ok(Progress::Done(Reply::default())),
            Stage::LoggingIn(login) => login,
            Stage::LoggedIn => {
                return Ok(self
                    .framer
                    .receive(bytes)?
                    .map_or(Progress::Pending, Progress::Done));
            }
        };
        login.receive(bytes);
        let outcome = login.next_outcome();
        append(&mut self.output, &std::mem::take(login.out()));
        match outcome {
            None => Ok(Progress::Pending),
            Some(Outcome::StartTls) => Ok(Progress::StartTls),
            Some(Outcome::Accepted(_, behind)) => {
                self.stage = Stage::LoggedIn;
                self.framer.receive(&behind)?;
                Ok(Progress::Done(Reply::default()))
            }
            Some(Outcome::Refused(refusal, words)) => Err(match refusal {
                Refusal::Other { code, .. }
                    if matches!(&code[..], b"LIMIT" | b"IN-USE" | b"INUSE") =>
                {
                    ClientError::NoLogin(shown(&words))
                }
                Refusal::Credentials | Refusal::Other { .. } => {
                    ClientError::Rejected(shown(&words))
                }
                _ => ClientError::NoLogin(shown(&words)),
            }),
            Some(Outcome::NoMethod(_, why) | Outcome::Failed { why, .. }) => {
                Err(ClientError::NoLogin(why))
            }
            Some(Outcome::Challenge(_)) => {
                Err(ClientError::NoLogin("an unexpected challenge".to_owned()))
            }
        }
    }
}

impl Inquiry for MailboxClient {
    type Answer = Result<Reply, ClientError>;

    fn receive(&mut self, bytes: &[u8]) -> Result<Progress<Self::Answer>, DialogueError> {
        Ok(Progress::or_failure(self.advance(bytes)))
    }

    fn dialogue(&mut self) -> Option<&mut BackendDialogue> {
        match &mut self.stage {
            Stage::LoggingIn(login) => Some(login.dialogue()),
            Stage::Probing | Stage::LoggedIn => None,
        }
    }

    fn secured(&mut self) {
        self.has_tls = true;
        if let Stage::LoggingIn(login) = &mut self.stage {
            login.secured();
        }
    }

    fn take_output(&mut self) -> Secret {
        std::mem::take(&mut self.output)
    }
}

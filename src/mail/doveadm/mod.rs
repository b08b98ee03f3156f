//! The proxy for `doveadm -S` and dsync: each command runs on its user's backend (docs/guides/doveadm.md).
//!
//! Homing says minor version 2 to both sides, which every Dovecot from 2.3 on speaks. Each command gets a connection of
//! its own to a backend. That drops what real servers send behind a status, and data that they have not read.
//!
//! | module | what it is about |
//! |---|---|
//! | `handshake` | versions and passwords |
//! | `command` | a client's line, and the line that a backend gets |
//! | `catalog` | what is known of each command |
//! | `options` | removes `-A`, `-F` and `-u` |
//! | `job` | one command, from its line to its status |
//! | `call` | one connection to a backend |
//! | `frames` | frames, answers, and the data behind a command |
//! | `output` | what the client is sent |
//! | `client` | Homing's own commands at a backend |
//! | `starttls` | the dialogue of a TLS check |
//! | `who` | the users that a backend lists, and which of them a kick would hit |
//! | `mask` | which names `kick` reads as the name of one user |

mod call;
mod catalog;
mod client;
mod command;
mod frames;
mod handshake;
mod job;
mod mask;
mod options;
mod output;
mod starttls;
#[cfg(test)]
mod tests;
mod who;

use std::sync::Arc;
use std::time::Duration;

use crate::input::Input;
use crate::log::Level;
use crate::routed::{Action, Context, Dialogue, Event, Peer, Reading};
pub use client::{CommandAnswer, DoveadmClient, DoveadmError, DoveadmReply};
use command::Command;
pub use handshake::{BackendLoginError, DoveadmPasswords};
use handshake::{MAX_HANDSHAKE_LINE, minor_version};
use job::{Job, Shared};
pub use mask::{UnsafeKick, UserMask};
use output::ClientOutput;
pub(crate) use starttls::DoveadmStartTls;
pub use who::{Bystanders, UserList};

/// The timeout from the connect to the right password. Programs log in at once.
const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a client may be silent while no backend works for it. doveadm sends its next command at once.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);
/// A wrong password is answered this late, which slows a program that tries one after the other.
const FAILURE_DELAY: Duration = Duration::from_secs(1);
/// Longest command, as in Dovecot.
const MAX_COMMAND_LINE: usize = 1 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum ClientStage {
    Version,
    Password,
    Tls,
    /// The password was wrong, and the answer is delayed.
    Refused,
    Commands,
}

/// One doveadm client.
#[derive(Debug)]
pub struct DoveadmDialogue {
    shared: Shared,
    stage: ClientStage,
    input: Input,
    job: Option<Job>,
    /// When the connection ends, unless a command is at work.
    client_deadline: Duration,
    /// The client sends no more. Commands that it has sent ahead still run.
    has_finished: bool,
    is_retiring: bool,
}

impl DoveadmDialogue {
    /// A dialogue that awaits [`Event::Begin`].
    pub fn new(passwords: Arc<DoveadmPasswords>) -> DoveadmDialogue {
        DoveadmDialogue {
            shared: Shared {
                passwords,
                client: ClientOutput::default(),
                last_id: 0,
            },
            stage: ClientStage::Version,
            input: Input::default(),
            job: None,
            client_deadline: Duration::MAX,
            has_finished: false,
            is_retiring: false,
        }
    }

    /// Does all that the client's bytes allow.
    fn advance(&mut self, context: &mut Context) {
        loop {
            if let Some(job) = &mut self.job {
                job.feed(&mut self.input, &mut self.shared, context);
                if self.has_finished || self.shared.client.is_closed {
                    job.client_ended(&mut self.shared, context);
                }
                let Some(status) = job.status() else {
                    return;
                };
                self.shared.client.status(status, context);
                self.job = None;
            }
            if self.is_retiring || self.shared.client.is_closed {
                return self.shared.client.close(context);
            }
            let limit = match self.stage {
                ClientStage::Tls | ClientStage::Refused => return,
                ClientStage::Commands => MAX_COMMAND_LINE,
                _ => MAX_HANDSHAKE_LINE,
            };
            if self.input.exceeds(0, limit) {
                return self.reject(&format!("a line is longer than {limit} bytes"), context);
            }
            match self.input.take_line() {
                Some(line) => self.line(&line, context),
                None if self.has_finished => return self.shared.client.close(context),
                None => return,
            }
        }
    }

    fn line(&mut self, line: &[u8], context: &mut Context) {
        match self.stage {
            ClientStage::Version => {
                let Some(minor) = minor_version(line, b"doveadm-server") else {
                    let why =
                        "the client does not speak doveadm's protocol; its HTTP API is not served";
                    return self.reject(why, context);
                };
                self.shared.client.minor = minor;
                if minor > 0 {
                    context.send(Peer::Client, b"VERSION\tdoveadm-client\t1\t2\n");
                }
                context.send(Peer::Client, b"-\n");
                self.stage = ClientStage::Password;
            }
            ClientStage::Password if line == b"STARTTLS" && !context.origin.tls => {
                let hello = self.input.take_all().to_vec();
                context.act(Action::StartTls(Peer::Client, hello));
                self.stage = ClientStage::Tls;
            }
            ClientStage::Password if self.shared.passwords.admit(line) => {
                context.send(Peer::Client, b"+\n");
                self.stage = ClientStage::Commands;
            }
            ClientStage::Password | ClientStage::Tls | ClientStage::Refused => {
                let why = "wrong password; see doveadm_password_file";
                context.act(Action::Log(Level::Warning, why.to_owned()));
                self.stage = ClientStage::Refused;
                self.client_deadline = context.now + FAILURE_DELAY;
            }
            ClientStage::Commands => match Command::parse(line) {
                Ok(command) if command.is_option() => {}
                Ok(command) => self.job = Some(Job::begin(command, &mut self.shared, context)),
                Err(error) => self.reject(&error.to_string(), context),
            },
        }
    }

    /// Whether a command waits for its place or its backend.
    fn is_at_work(&self) -> bool {
        self.job.as_ref().is_some_and(|it| !it.waits_for_client())
    }

    fn time_out(&mut self, context: &mut Context) {
        match self.stage {
            ClientStage::Refused => context.send(Peer::Client, b"-\n"),
            ClientStage::Commands => {
                let why = format!("the client was idle for {} s", IDLE_TIMEOUT.as_secs());
                context.act(Action::Log(Level::Info, why));
            }
            _ => self.reject("the client has not logged in in time", context),
        }
        self.shared.client.close(context);
    }

    /// Ends the connection of a client that has no command under way.
    fn reject(&mut self, why: &str, context: &mut Context) {
        if self.stage == ClientStage::Commands {
            self.shared.client.explain(why, context);
            self.shared.client.status(b"-USAGE", context);
        }
        context.act(Action::Log(Level::Warning, why.to_owned()));
        self.shared.client.close(context);
    }
}

impl Dialogue for DoveadmDialogue {
    fn handle(&mut self, event: Event<'_>, context: &mut Context) {
        let was_at_work = self.is_at_work();
        let is_active = was_at_work || matches!(event, Event::Received(Peer::Client, _));
        match (event, &mut self.job) {
            (Event::Begin, _) => self.client_deadline = context.now + LOGIN_TIMEOUT,
            (Event::Received(Peer::Client, bytes), _) => self.input.push(bytes),
            (Event::Finished(Peer::Client), _) => self.has_finished = true,
            (Event::ClientLost, _) => self.shared.client.is_closed = true,
            (Event::Secured(Peer::Client), _) if self.stage == ClientStage::Tls => {
                self.stage = ClientStage::Password;
            }
            (Event::Retire, _) | (Event::Stop, None) => self.is_retiring = true,
            (Event::Tick, _) if !was_at_work => {
                if self.deadline().is_some_and(|at| at <= context.now) {
                    self.time_out(context);
                }
            }
            (event, Some(job)) => {
                self.is_retiring |= event == Event::Stop;
                self.has_finished |= event == Event::Stop;
                job.handle(event, &mut self.shared, context);
            }
            (_, None) => {}
        }
        self.advance(context);
        if is_active && self.stage == ClientStage::Commands {
            self.client_deadline = context.now + IDLE_TIMEOUT;
        }
    }

    fn reads(&self, from: Peer) -> Reading {
        match &self.job {
            Some(job) => job.reads(from, self.shared.client.is_closed),
            None if self.stage == ClientStage::Refused => Reading::No,
            None => Reading::For(Peer::Client),
        }
    }

    fn memory(&self) -> usize {
        self.input.memory() + self.job.as_ref().map_or(0, Job::memory)
    }

    fn deadline(&self) -> Option<Duration> {
        match &self.job {
            Some(job) if self.is_at_work() => job.deadline(),
            _ => (!self.shared.client.is_closed).then_some(self.client_deadline),
        }
    }
}

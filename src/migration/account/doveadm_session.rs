//! One connection to a doveadm port, for any number of commands.

use std::fmt::Display;

use homing_dial::backend::UpstreamError;
use homing_mail::doveadm::{CommandAnswer, DoveadmClient, DoveadmError, DoveadmReply};
use serde_json::Value;

use super::maildir_fault;
use crate::CopyError;
use crate::backends::{Caller, CopyBackend};
use crate::connection::{Connection, ConnectionError};

pub(crate) struct DoveadmSession<'a> {
    connection: Connection<'a, DoveadmClient>,
    /// The backend and its port, for messages.
    place: String,
    user: &'a str,
}

impl<'a> DoveadmSession<'a> {
    /// Logs in. Commands are about `user`.
    pub fn open(
        caller: &'a Caller<'a>,
        backend: &CopyBackend,
        user: &'a str,
    ) -> Result<Self, CopyError> {
        let place = format!("{backend}, doveadm port {}", backend.doveadm_port()?.number);
        let failure = |why: &dyn Display| CopyError::Failed(format!("{place}: {why}"));
        let snapshot = caller.tier.user_table.snapshot();
        // A backend asks for the next attempt only while one of the few passwords is left.
        let mut attempt = 0;
        loop {
            let dial = caller
                .access
                .dial_for_copy(backend.id, &backend.tag, &snapshot);
            let dial = dial.map_err(|error| failure(&error))?;
            let client = dial.client.for_commands().at_attempt(attempt);
            match Connection::open(caller, client, dial.dialer, dial.plan) {
                Ok((connection, Ok(_))) => {
                    return Ok(DoveadmSession {
                        connection,
                        place,
                        user,
                    });
                }
                Ok((_, Err(DoveadmError::NextPassword(next)))) => attempt = next,
                Ok((_, Err(error))) => return Err(failure(&error)),
                Err(ConnectionError::Stopped(error)) => return Err(error),
                Err(error) => return Err(failure(&error)),
            }
        }
    }

    pub fn failure(&self, why: impl Display) -> CopyError {
        CopyError::Failed(format!("{}: {why}", self.place))
    }

    pub fn is_dovecot_23(&mut self) -> bool {
        self.connection.dialogue().is_dovecot_23()
    }

    /// Runs a command for the user. One that fails has an answer too.
    pub fn ask(&mut self, words: &[impl AsRef<[u8]>]) -> Result<CommandAnswer, CopyError> {
        self.ask_while(words, &mut || {})
    }

    /// As [`DoveadmSession::ask`]. `meanwhile` is called ten times a second.
    pub fn ask_while(
        &mut self,
        words: &[impl AsRef<[u8]>],
        meanwhile: &mut dyn FnMut(),
    ) -> Result<CommandAnswer, CopyError> {
        self.connection.dialogue().command(self.user, words);
        self.answer(&String::from_utf8_lossy(words[0].as_ref()), meanwhile)
    }

    /// Runs a command that reads data.
    pub fn ask_with_input(
        &mut self,
        words: &[&str],
        data: &[u8],
    ) -> Result<CommandAnswer, CopyError> {
        self.connection.dialogue().command(self.user, words);
        self.connection.dialogue().input(data);
        self.answer(words[0], &mut || {})
    }

    /// Runs a command of the whole server.
    pub fn ask_server(&mut self, words: &[&str]) -> Result<CommandAnswer, CopyError> {
        self.connection.dialogue().command("", words);
        self.answer(words[0], &mut || {})
    }

    /// The users of the backend's userdb. A static one lists nobody.
    pub fn list_users(&mut self) -> Result<Vec<String>, CopyError> {
        let answer = self.ask_server(&["user", "--", "*"])?;
        let unlisted = |why: &dyn Display| {
            self.failure(format!(
                "its userdb cannot list users, so use --from: {why}"
            ))
        };
        if !answer.is_ok() {
            return Err(unlisted(&answer.error()));
        }
        let list = serde_json::from_slice::<Value>(&answer.values);
        let list = list.and_then(|mut list| serde_json::from_value(list["userList"].take()));
        list.map_err(|error| unlisted(&error))
    }

    /// Runs a command that must succeed, and returns its values.
    pub fn values(&mut self, words: &[&str]) -> Result<Vec<u8>, CopyError> {
        let answer = self.ask(words)?;
        self.values_of(answer)
    }

    /// Fails unless the command has succeeded.
    pub fn values_of(&self, answer: CommandAnswer) -> Result<Vec<u8>, CopyError> {
        match answer.is_ok() {
            true => Ok(answer.values),
            false => Err(self.failure(maildir_fault(&answer).unwrap_or_else(|| answer.error()))),
        }
    }

    fn answer(
        &mut self,
        command: &str,
        meanwhile: &mut dyn FnMut(),
    ) -> Result<CommandAnswer, CopyError> {
        Err(match self.connection.exchange(meanwhile) {
            Ok(Ok(DoveadmReply::Answer(answer))) => return Ok(answer),
            Ok(Ok(_)) => self.failure(DoveadmError::Garbled),
            Ok(Err(error)) => self.failure(error),
            Err(ConnectionError::Stopped(error)) => error,
            Err(ConnectionError::Backend(UpstreamError::Closed)) => self.failure(format!(
                "it has closed the connection during `{command}`: see its log, and doveadm_allowed_commands"
            )),
            Err(ConnectionError::Backend(UpstreamError::TimedOut)) => {
                self.failure(format!("`{command}` has not ended within the time limit"))
            }
            Err(error) => self.failure(error),
        })
    }
}

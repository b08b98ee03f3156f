//! One session of IMAP, POP3 or ManageSieve, by the login for migrations.

use std::fmt::Display;
use std::io::ErrorKind;

use homing_dial::backend::UpstreamError;
use homing_mail::{Protocol, shown};

use super::Account;
use super::maildir_faults::HIDDEN_FAULT;
use crate::CopyError;
use crate::connection::{Connection, ConnectionError};
use crate::mailbox_client::{ClientError, MailboxClient, Reply};

/// Why there is no session. Each has the words for the operator.
pub(super) enum LoginFailure {
    /// Nothing listens at the port.
    NoService(String),
    /// The server has judged the credentials or the user.
    Rejected(String),
    Other(CopyError),
}

impl From<LoginFailure> for CopyError {
    fn from(failure: LoginFailure) -> CopyError {
        match failure {
            LoginFailure::NoService(text) => CopyError::Failed(text),
            LoginFailure::Rejected(text) => CopyError::Failed(text).with_remedy(
                "Check the account, migration_master_user and migration_password_file. An account with nologin needs a \
                 passdb for the master login (docs/migrate/old-maildirs.md#locked-accounts)",
            ),
            LoginFailure::Other(error) => error,
        }
    }
}

pub(super) struct MailSession<'a> {
    connection: Connection<'a, MailboxClient>,
    protocol: Protocol,
    /// The backend and its port, for messages.
    place: String,
}

impl<'a> MailSession<'a> {
    /// Logs in for `user`. `None`: only awaits the greeting.
    pub fn open(
        account: Account<'a>,
        protocol: Protocol,
        user: Option<&str>,
    ) -> Result<Self, LoginFailure> {
        let Account {
            caller, backend, ..
        } = account;
        let snapshot = caller.tier.user_table.snapshot();
        let (plan, starttls) =
            caller
                .access
                .plan_login(backend.id, protocol, backend.logins_need_tls, &snapshot);
        let place = format!("{backend}, {} port {}", protocol.title(), plan.port);
        let text = |why: &dyn Display| format!("{place}: {why}");
        let login = backend.migration_login().map_err(LoginFailure::Other)?;
        let client = match user.map(|user| login.credentials(user)) {
            None => MailboxClient::without_login(protocol),
            Some(Some(credentials)) => MailboxClient::new(protocol, credentials, starttls),
            Some(None) => {
                return Err(LoginFailure::Rejected(text(
                    &"no login can carry this name",
                )));
            }
        };
        Err(
            match Connection::open(caller, client, caller.access.dialer(&snapshot), plan) {
                Ok((connection, Ok(_))) => {
                    return Ok(MailSession {
                        connection,
                        protocol,
                        place,
                    });
                }
                Ok((_, Err(error @ ClientError::Rejected(_)))) => {
                    LoginFailure::Rejected(text(&error))
                }
                Ok((_, Err(error))) => LoginFailure::Other(CopyError::Failed(text(&error))),
                Err(ConnectionError::Stopped(error)) => LoginFailure::Other(error),
                Err(ConnectionError::Backend(UpstreamError::Connect(error)))
                    if error.kind() == ErrorKind::ConnectionRefused =>
                {
                    LoginFailure::NoService(text(&"it refuses connections"))
                }
                Err(error) => LoginFailure::Other(CopyError::Failed(text(&error))),
            },
        )
    }

    /// Whether the login has used TLS.
    pub fn has_tls(&mut self) -> bool {
        self.connection.dialogue().has_tls()
    }

    /// Sends a command. One that is rejected has a reply too.
    pub fn ask(&mut self, words: &[&[u8]]) -> Result<Reply, CopyError> {
        self.connection.dialogue().send(words);
        match self.connection.exchange(&mut || {}) {
            Ok(reply) => reply.map_err(|error| self.failure(error)),
            Err(ConnectionError::Stopped(error)) => Err(error),
            Err(error @ ConnectionError::Backend(UpstreamError::Closed)) => {
                Err(self.failure(error).with_remedy(HIDDEN_FAULT))
            }
            Err(error) => Err(self.failure(error)),
        }
    }

    /// Sends a command that must succeed.
    pub fn expect(&mut self, words: &[&[u8]]) -> Result<Reply, CopyError> {
        let reply = self.ask(words)?;
        self.require(words, reply)
    }

    /// Fails unless the reply to this command is OK.
    pub fn require(&self, words: &[&[u8]], reply: Reply) -> Result<Reply, CopyError> {
        if reply.is_ok {
            return Ok(reply);
        }
        let error = self.failure(format!("{}: {}", shown(&words.join(&b' ')), reply.status));
        Err(if reply.status.contains("Internal error") {
            error.with_remedy(HIDDEN_FAULT)
        } else {
            error
        })
    }

    /// Waits for the response, so that the server has released its locks.
    pub fn log_out(mut self) {
        let command = if self.protocol == Protocol::Pop3 {
            "QUIT"
        } else {
            "LOGOUT"
        };
        // Some servers close without one.
        let _ = self.ask(&[command.as_bytes()]);
    }

    fn failure(&self, why: impl Display) -> CopyError {
        CopyError::Failed(format!("{}: {why}", self.place))
    }
}

//! The logins themselves, each with a line of output.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::thread::sleep;
use std::time::Duration;

use super::connection::{Connection, MailError};
use super::listeners::MailListener;
use super::mail_client;
use super::verdict::Verdict;
use crate::operator::connection::client::Client;
use crate::operator::display::output;
use crate::operator::failure::Failure;
use homing_api::test_login::{ExpectTestLogin, FindTestSession};
use homing_mail::sasl::Credentials;
use homing_mail::{Protocol, Refusal};
use homing_wire::admin::MailSessionRow;
use homing_wire::identity::BackendId;
use homing_wire::words::shell_arguments;

/// How often the proxy is asked for a session that it has just accepted.
const SESSION_LOOKUPS: usize = 20;
const LOOKUP_PAUSE: Duration = Duration::from_millis(50);

const CHECK_PASSWORDS: &str = "  fix: the backend, or else the service of mail_auth, must check passwords: look for \
    nopassword in their passdb. Until then anybody can log in as this user\n";

/// Logs in as one user, and keeps the results.
pub(super) struct Logins<'a> {
    pub admin: Client,
    pub user: &'a str,
    right: Arc<Credentials>,
    /// One wrong password for all logins, since Homing and Dovecot count a repeated one as one guess.
    wrong: Arc<Credentials>,
    /// The verdict of each line so far.
    pub verdicts: Vec<Verdict>,
    /// A session at a backend of the tier, as the proxy has listed it.
    pub last_session: Option<MailSessionRow>,
    pub has_seen_shared_namespace: bool,
    /// The UIDVALIDITY of INBOX at each backend that has named one.
    pub uid_validities: BTreeMap<BackendId, u32>,
    /// How many ports and backends were left out.
    pub untested: usize,
}

impl<'a> Logins<'a> {
    pub fn new(admin: Client, user: &'a str, [right, wrong]: [Credentials; 2]) -> Logins<'a> {
        Logins {
            admin,
            user,
            right: Arc::new(right),
            wrong: Arc::new(wrong),
            verdicts: Vec::new(),
            last_session: None,
            has_seen_shared_namespace: false,
            uid_validities: BTreeMap::new(),
            untested: 0,
        }
    }

    /// Prints a line, and keeps its verdict.
    pub fn report(&mut self, verdict: Verdict, text: &str) -> Result<(), Failure> {
        self.verdicts.push(verdict);
        output::print(&format!("{}: {}\n", verdict.label(), output::safe(text)))
    }

    /// Prints why a port or a backend is left out.
    pub fn skip(&mut self, what: &str, why: &str) -> Result<(), Failure> {
        self.untested += 1;
        note(&format!("{what} is not tested: {why}"))
    }

    /// Logs in with the right password at each listener, until one rejects it: that may be a wrong password too.
    /// `expected`: the backend that the user was moved to. Returns whether all have passed.
    pub fn try_right_password(
        &mut self,
        listeners: &[MailListener],
        expected: Option<BackendId>,
    ) -> Result<bool, Failure> {
        let mut have_all_passed = true;
        for &listener in listeners {
            let used = self.use_mailbox(listener)?;
            let (verdict, text) = self.describe_login(&used, expected);
            self.report(verdict, &format!("{listener}: {text}"))?;
            if matches!(used, Err(MailError::Refused(Refusal::Credentials, _))) {
                return Ok(false);
            }
            have_all_passed &= verdict == Verdict::Passed;
        }
        Ok(have_all_passed)
    }

    /// Sends one wrong password to each listener. `backend`: where the user is, for the output.
    pub fn try_wrong_password(
        &mut self,
        listeners: &[MailListener],
        backend: Option<BackendId>,
    ) -> Result<(), Failure> {
        for &listener in listeners {
            let at = at_backend(backend.filter(|_| !listener.has_own_backends));
            let login = self.log_in(listener, &Arc::clone(&self.wrong))?;
            let login =
                login.map(|(connection, _)| mail_client::log_out(connection, listener.protocol));
            let verdict = Verdict::of_wrong_password(&login);
            let text = match (&login, verdict) {
                (Ok(()), _) => format!("a wrong password is accepted{at}"),
                // The proxy's auth service may have done that, and no backend.
                (_, Verdict::Passed) => "a wrong password is rejected".to_owned(),
                (Err(error), _) => format!("a wrong password got no clear answer{at}: {error}"),
            };
            self.report(verdict, &format!("{listener}: {text}"))?;
            if verdict == Verdict::Failed {
                output::print(CHECK_PASSWORDS)?;
            }
        }
        Ok(())
    }

    fn describe_login(
        &self,
        used: &Result<BackendId, MailError>,
        expected: Option<BackendId>,
    ) -> (Verdict, String) {
        let user = self.user;
        let error = match used {
            Ok(backend) => {
                let text = format!("{user} logs in{}", at_backend(Some(*backend)));
                return match expected.filter(|expected| expected != backend) {
                    Some(expected) => (Verdict::Unknown, format!("{text}, and not at {expected}")),
                    None => (Verdict::Passed, text),
                };
            }
            Err(error) => error,
        };
        let what = match error {
            MailError::Refused(Refusal::Credentials, _) => "the password is rejected",
            _ => "no login",
        };
        let mut text = format!("{what}{}: {error}", at_backend(expected));
        if matches!(error, MailError::Refused(..)) {
            let name = shell_arguments(&[user]);
            text += &format!(". `homing user show {name}` has the cause");
        }
        (Verdict::of_error(error), text)
    }

    /// Logs in, uses the session, and logs out. Returns the backend.
    fn use_mailbox(
        &mut self,
        listener: MailListener,
    ) -> Result<Result<BackendId, MailError>, Failure> {
        let (mut connection, client) = match self.log_in(listener, &Arc::clone(&self.right))? {
            Ok(logged_in) => logged_in,
            Err(error) => return Ok(Err(error)),
        };
        let Some(session) = self.find_session(client)? else {
            return Ok(Err(connection.explain_missing_session()));
        };
        let backend = session.backend;
        if !listener.has_own_backends {
            self.last_session = Some(session);
        }
        let seen = match mail_client::use_session(&mut connection, listener.protocol, self.user) {
            Ok(seen) => seen,
            Err(MailError::Timeout) => return Ok(Err(MailError::Timeout)),
            Err(error) => {
                let what = match listener.protocol {
                    Protocol::Submission => "MAIL or RCPT fails",
                    _ => "INBOX cannot be opened",
                };
                return Ok(Err(MailError::Broken(format!(
                    "{what} at backend {backend}: {error}"
                ))));
            }
        };
        mail_client::log_out(connection, listener.protocol);
        self.has_seen_shared_namespace |= seen.has_shared_namespace;
        if let Some(uid_validity) = seen.uid_validity {
            self.uid_validities.entry(backend).or_insert(uid_validity);
        }
        if let Some((what, response)) = seen.policy {
            note(&format!(
                "{listener}: a policy at backend {backend} rejects the {what}: {response}"
            ))?;
        }
        Ok(Ok(backend))
    }

    /// Returns the connection with its documentation address.
    fn log_in(
        &mut self,
        listener: MailListener,
        credentials: &Arc<Credentials>,
    ) -> Result<Result<(Connection, IpAddr), MailError>, Failure> {
        Ok(self
            .connect(listener.address)?
            .and_then(|(mut connection, client)| {
                mail_client::log_in(&mut connection, listener, credentials, client)?;
                Ok((connection, client))
            }))
    }

    /// Announces a connection and makes it. Returns it with its documentation address. The outer error is the admin
    /// socket's: nothing is sent under this machine's own address.
    pub fn connect(
        &mut self,
        listener: SocketAddr,
    ) -> Result<Result<(Connection, IpAddr), MailError>, Failure> {
        let (connection, source) = match Connection::bind(listener) {
            Ok(bound) => bound,
            Err(error) => return Ok(Err(error.into())),
        };
        let announced = self.admin.call(ExpectTestLogin { source })?;
        let refused =
            |error| Failure::temporary(format!("the running proxy accepts no test login: {error}"));
        let client = announced.map_err(refused)?.client;
        Ok(connection.connect(listener).map(|()| (connection, client)))
    }

    fn find_session(&mut self, client: IpAddr) -> Result<Option<MailSessionRow>, Failure> {
        for _ in 0..SESSION_LOOKUPS {
            let found = self.admin.call(FindTestSession { client })?;
            if let Some(session) = found.map_err(Failure::temporary)?.session {
                return Ok(Some(session));
            }
            sleep(LOOKUP_PAUSE);
        }
        Ok(None)
    }
}

/// Prints a line that has no verdict.
pub(super) fn note(text: &str) -> Result<(), Failure> {
    output::print(&format!("note: {}\n", output::safe(text)))
}

pub(super) fn at_backend(backend: Option<BackendId>) -> String {
    backend.map_or_else(String::new, |id| format!(" at backend {id}"))
}

//! Whether the user's backend would accept mail: RCPT through the proxy's LMTP listener.

use std::io::ErrorKind;

use super::connection::{Connection, MailError};
use super::envelope::{is_address, try_recipient};
use super::listeners;
use super::logins::{Logins, at_backend, note};
use super::verdict::Verdict;
use crate::operator::connection::source::reachable;
use crate::operator::display::output;
use crate::operator::failure::Failure;
use homing_mail::Refusal;
use homing_settings::{Config, ListenAddress, Listener};

const BOUNCES: &str = "  fix: mail to this address bounces. In Dovecot compare the userdb and auth_username_format of \
    LMTP with those of logins\n";

/// The user's address, and the listener at which it is tried.
pub(super) struct Recipient<'a> {
    listener: &'a Listener,
    address: String,
}

impl<'a> Recipient<'a> {
    /// After the first logins. `None`: the proxy has no LMTP, or the output says why it is not tested.
    pub fn of(
        logins: &mut Logins<'_>,
        settings: &'a Config,
    ) -> Result<Option<Recipient<'a>>, Failure> {
        let Some(listener) = listeners::lmtp(settings) else {
            return Ok(None);
        };
        if !is_address(logins.user) {
            let why = format!("the login {} is no plain mail address", logins.user);
            return logins.skip("lmtp", &why).map(|()| None);
        }
        // The auth service may have resolved an alias, as the MTA does before it delivers.
        let resolved = logins.last_session.as_ref().map(|session| &*session.user);
        let address = resolved
            .filter(|name| is_address(name))
            .unwrap_or(logins.user)
            .to_owned();
        Ok(Some(Recipient { listener, address }))
    }

    /// Tries the address where the user has last logged in, and prints the result.
    pub fn test(&self, logins: &mut Logins<'_>) -> Result<(), Failure> {
        let (name, connected) = match &self.listener.place {
            ListenAddress::Tcp(address) => {
                let address = reachable(*address);
                let connected = logins.connect(address)?.and_then(|(mut connection, _)| {
                    if self.listener.ssl == Some(true) {
                        connection.begin_tls(address.ip())?;
                    }
                    Ok(connection)
                });
                (format!("lmtp at {address}"), connected)
            }
            ListenAddress::Unix(path) | ListenAddress::Fifo(path) => {
                let name = format!("lmtp at {}", path.display());
                match Connection::to_path(path) {
                    Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                        return logins.skip(&name, "permission denied. Run the check as root");
                    }
                    connected => (
                        name,
                        connected.map_err(|error| MailError::NotHoming(error.to_string())),
                    ),
                }
            }
        };
        let address = &self.address;
        let at = at_backend(logins.last_session.as_ref().map(|session| session.backend));
        match connected.and_then(|connection| try_recipient(connection, address)) {
            Ok(None) => logins.report(
                Verdict::Passed,
                &format!("{name}: {address} can get mail{at}"),
            ),
            Ok(Some(response)) => note(&format!(
                "{name}: a policy{at} rejects the recipient: {response}"
            )),
            Err(error) => {
                let text = format!("{name}: RCPT for {address} fails{at}: {error}");
                logins.report(Verdict::of_error(&error), &text)?;
                remedy(&error).map_or(Ok(()), output::print)
            }
        }
    }
}

fn remedy(error: &MailError) -> Option<&'static str> {
    matches!(error, MailError::Refused(Refusal::Broken, _)).then_some(BOUNCES)
}

//! What a mail client says: a login over TLS, with the dialogue that the proxy itself uses at backends, and a first
//! command that changes nothing.

use std::net::IpAddr;
use std::sync::Arc;

use super::connection::{Connection, MailError};
use super::envelope;
use super::listeners::MailListener;
use super::verdict::{has_shared_namespace, uid_validity};
use homing_mail::back::BackendLogin;
use homing_mail::dialogue::backend::{BackendQuirks, Outcome, StartTls};
use homing_mail::log::BackendFailureKind;
use homing_mail::origin::Origin;
use homing_mail::sasl::Credentials;
use homing_mail::{Protocol, Refusal};

/// What the commands after a login have shown.
#[derive(Default)]
pub(super) struct Observations {
    pub has_shared_namespace: bool,
    /// The UIDVALIDITY of INBOX.
    pub uid_validity: Option<u32>,
    /// What a policy has rejected, and its response.
    pub policy: Option<(&'static str, String)>,
}

/// Logs in. `client`: the address under which the proxy knows this connection.
pub(super) fn log_in(
    connection: &mut Connection,
    listener: MailListener,
    credentials: &Arc<Credentials>,
    client: IpAddr,
) -> Result<(), MailError> {
    let starttls = match listener.has_implicit_tls {
        true => connection
            .begin_tls(listener.address.ip())
            .map(|()| StartTls::Never)?,
        false => StartTls::Required,
    };
    let quirks = BackendQuirks {
        is_stranger: true,
        is_stepwise: true,
        ..BackendQuirks::default()
    };
    let origin = Arc::new(Origin::of_homing(match client {
        IpAddr::V4(ip) => format!("[{ip}]"),
        IpAddr::V6(ip) => format!("[IPv6:{ip}]"),
    }));
    let protocol = listener.protocol;
    let mut login =
        BackendLogin::new(protocol, Arc::clone(credentials), origin, starttls).with(quirks, &[]);
    // The deadline ends it.
    loop {
        let outcome = login.next_outcome();
        connection.send(&std::mem::take(login.out()))?;
        match outcome {
            None => login.receive(&connection.receive()?),
            Some(Outcome::StartTls) => {
                connection.begin_tls(listener.address.ip())?;
                login.secured();
            }
            Some(Outcome::Accepted(_, rest)) => {
                connection.put_back(&rest);
                return Ok(());
            }
            Some(Outcome::Refused(refusal, words)) => {
                let words = String::from_utf8_lossy(&words).into_owned();
                let refusal = match refusal {
                    // An auth server's rejection has no response code in POP3, as with nginx.
                    Refusal::Other { code, .. } if code.is_empty() => Refusal::Credentials,
                    refusal => refusal,
                };
                return Err(MailError::Refused(refusal, words));
            }
            Some(Outcome::Failed {
                trouble: BackendFailureKind::NoTls,
                ..
            }) => return Err(MailError::NotHoming("it offers no TLS".to_owned())),
            Some(Outcome::NoMethod(_, why) | Outcome::Failed { why, .. }) => {
                return Err(MailError::Broken(why));
            }
            Some(Outcome::Challenge(_)) => {
                return Err(MailError::Broken("an unexpected challenge".to_owned()));
            }
        }
    }
}

/// Goes on as a user would. Dovecot accepts a login before it has touched its storage or its relay.
pub(super) fn use_session(
    connection: &mut Connection,
    protocol: Protocol,
    user: &str,
) -> Result<Observations, MailError> {
    let mut seen = Observations::default();
    match protocol {
        Protocol::Imap => {
            // A server may lack the command.
            let namespaces = imap_command(connection, "NAMESPACE").unwrap_or_default();
            seen.has_shared_namespace = has_shared_namespace(&namespaces);
            seen.uid_validity = uid_validity(&imap_command(connection, "EXAMINE INBOX")?);
        }
        Protocol::Pop3 => {
            let status = connection.ask("STAT", |_| true)?.last;
            if !status.starts_with("+OK") {
                return Err(MailError::Refused(Refusal::Broken, status));
            }
        }
        Protocol::Submission => {
            let of_sender = envelope::try_sender(connection, user)?;
            seen.policy = of_sender.map(|response| ("sender", response));
            if seen.policy.is_none() && envelope::is_address(user) {
                let of_recipient = envelope::try_own_address(connection, user)?;
                seen.policy = of_recipient.map(|response| ("recipient", response));
            }
        }
        Protocol::ManageSieve => {}
    }
    Ok(seen)
}

/// Returns the untagged responses.
fn imap_command(connection: &mut Connection, command: &str) -> Result<String, MailError> {
    const TAG: &str = "check ";
    let response = connection.ask(&format!("{TAG}{command}"), |line| line.starts_with(TAG))?;
    let status = &response.last[TAG.len()..];
    if status.to_ascii_uppercase().starts_with("OK") {
        Ok(response.before)
    } else {
        Err(MailError::Refused(Refusal::Broken, status.to_owned()))
    }
}

pub(super) fn log_out(connection: Connection, protocol: Protocol) {
    connection.close(match protocol {
        Protocol::Imap => "check LOGOUT",
        Protocol::ManageSieve => "LOGOUT",
        Protocol::Pop3 | Protocol::Submission => "QUIT",
    });
}

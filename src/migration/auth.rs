//! What Dovecot's auth says of a user: a place, which would win over a home record, or a demand for TLS.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use homing_mail::check::Route;
use homing_mail::dovecot::passdb::{self, Found, HANDSHAKE};
use homing_mail::routed::Unplaced;
use homing_settings::Config;
use homing_settings::mail::serves_only_mail;
use homing_settings::mail_auth::MailAuth;

use super::CopyError;

/// The timeout of the lookup, as for the lookup of a delivery.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Auth sends its handshake and one answer.
const MAX_RECEIVED: u64 = 64 * 1024;

/// As [`route`], for the first of a user's two names that the passdb knows. It may keep capitals, as backends may.
pub(super) fn route_of_any(
    [first, second]: [&str; 2],
    config: &Config,
) -> Result<Option<Route>, CopyError> {
    match route(first, config)? {
        None if second != first => route(second, config),
        found => Ok(found),
    }
}

/// How the passdb has a user's logins reach the backend. `None`: it has no say, or does not know the user.
///
/// Refuses a user for whom it names a tag or a host.
fn route(mailbox: &str, config: &Config) -> Result<Option<Route>, CopyError> {
    if config.mail_auth != MailAuth::Dovecot && serves_only_mail(config) {
        return Ok(None);
    }
    let path = &config.auth_userdb_path;
    let unknown = |why: String| {
        CopyError::Failed(format!(
            "it is not known whether Dovecot's auth places the user: {why}"
        ))
    };
    let found = match look_up(path, mailbox) {
        Ok(Ok(found)) => found,
        Ok(Err(Unplaced::Unknown | Unplaced::Disabled)) => return Ok(None),
        Ok(Err(why)) => return Err(unknown(why.to_string())),
        Err(error) => return Err(unknown(format!("{}: {error}", path.display()))),
    };
    let what = match (&found.route.backend, found.tag.is_empty()) {
        (Some(_), _) => "host",
        (None, false) => "tag",
        (None, true) => return Ok(Some(found.route)),
    };
    Err(CopyError::Refused(format!(
        "Dovecot's auth names the user's {what}, which wins over a home record: remove that field from the passdb"
    )))
}

fn look_up(path: &Path, mailbox: &str) -> io::Result<Result<Found, Unplaced>> {
    let mut stream = UnixStream::connect(path)?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    stream.write_all(
        &[
            HANDSHAKE,
            &passdb::request_without_client(mailbox.as_bytes()),
        ]
        .concat(),
    )?;
    for line in BufReader::new(stream.take(MAX_RECEIVED)).split(b'\n') {
        if let Some((_, found)) = passdb::answer(&line?) {
            return Ok(found);
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}

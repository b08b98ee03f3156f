//! Lookups without a password at Dovecot's `auth-userdb`, as its lmtp and doveadm make them.

use std::time::Duration;

use homing_wire::auth::MAX_LINE;
use homing_wire::line::{escape_into, fields, number, unescape};

use super::{append_addresses, grant, line_of};
use crate::Secret;
use crate::check::Route;
use crate::origin::Origin;
use crate::routed::Unplaced;
use crate::text::shown;

/// The first line of a connection.
pub const HANDSHAKE: &[u8] = b"VERSION\t1\t0\n";

/// What the passdb says of a user who is proxied.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Found {
    /// The name for placement and for the backend. Empty: as it was asked for.
    pub user: Vec<u8>,
    /// The group of backends.
    pub tag: Vec<u8>,
    /// How the backend is reached.
    pub route: Route,
    /// The `forward_` fields.
    pub forward: Vec<(Vec<u8>, Vec<u8>)>,
    /// `proxy_timeout`.
    pub timeout: Option<Duration>,
}

/// The line that asks for a user.
///
/// # Errors
/// The name does not fit into a line. Auth would hang up on all lookups of the connection.
pub fn request(id: u32, user: &[u8], service: &str, origin: &Origin) -> Result<Secret, Unplaced> {
    let mut line = format!("PASS\t{id}\t").into_bytes();
    escape_into(user, &mut line);
    line.extend_from_slice(format!("\tservice={service}").as_bytes());
    append_addresses(origin, &mut line);
    let line = line_of(&[&line]).ok().filter(|it| it.len() <= MAX_LINE);
    line.ok_or(Unplaced::Unknown)
}

/// The line that asks what an IMAP login of a user would get, while there is no client.
pub fn request_without_client(user: &[u8]) -> Vec<u8> {
    let mut line = b"PASS\t1\t".to_vec();
    escape_into(user, &mut line);
    line.extend_from_slice(b"\tservice=imap\n");
    line
}

/// The number of a request, and its answer. `None`: the line is none.
pub fn answer(line: &[u8]) -> Option<(u32, Result<Found, Unplaced>)> {
    let mut parts = fields(line);
    let (word, id) = (parts.next()?, number(parts.next()?)?);
    let found = match word {
        b"PASS" => grant::found(line),
        b"NOTFOUND" => Err(Unplaced::Unknown),
        b"FAIL" => {
            let reason = parts.find_map(|it| it.strip_prefix(b"reason="));
            let reason = shown(&unescape(reason.unwrap_or(b"see its log")));
            Err(Unplaced::Failed(format!(
                "Dovecot's auth has failed: {reason}"
            )))
        }
        _ => return None,
    };
    Some((id, found))
}

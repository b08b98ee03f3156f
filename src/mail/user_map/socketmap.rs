//! Postfix's socketmap protocol, as socketmap_table(5) has it: each request and each reply is one netstring.

use super::{EVERYBODY, MAX_NAME, domain};
use crate::name::other_spellings;
use crate::text::{shown, split_word};

/// Longest reply, as in Postfix.
const MAX_REPLY: usize = 100_000;
/// The digits of [`MAX_REPLY`].
const MAX_DIGITS: usize = 6;

/// What a server says of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SocketmapReply {
    /// `OK`, with the value.
    Found(Vec<u8>),
    /// `NOTFOUND`.
    NotFound,
    /// `TEMP`, `TIMEOUT` or `PERM` with its reason, fit for the log.
    Failed(String),
}

/// The server speaks another protocol, or has sent more than one reply. The connection is useless.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("its response is not one socketmap reply: '{0}'")]
pub struct NoReply(String);

/// The keys to ask for, until one is found. A name that no mailbox can have has none: a server might cut it at a NUL,
/// or write it into its log.
pub fn keys(mailbox: &[u8]) -> Vec<Vec<u8>> {
    if !(1..=MAX_NAME).contains(&mailbox.len()) || mailbox.iter().any(u8::is_ascii_control) {
        return Vec::new();
    }
    let keys = [Some(mailbox), domain(mailbox), Some(EVERYBODY)];
    let spellings = |key: &[u8]| {
        [key.to_ascii_lowercase()]
            .into_iter()
            .chain(other_spellings(key))
    };
    let mut keys = Vec::from_iter(keys.into_iter().flatten().flat_map(spellings));
    keys.dedup();
    keys
}

/// The request for a key in the map of this name.
pub fn request(map: &str, key: &[u8]) -> Vec<u8> {
    let head = format!("{}:{map} ", map.len() + 1 + key.len());
    [head.as_bytes(), key, b","].concat()
}

/// Reads all that has come since the request. `None`: more is needed.
///
/// # Errors
/// It is not one reply. What follows a reply would be taken for the home of the next user.
pub fn reply(received: &[u8]) -> Result<Option<SocketmapReply>, NoReply> {
    let fault = || NoReply(shown(received));
    let digits = received.iter().take_while(|it| it.is_ascii_digit()).count();
    let (length, rest) = match received.split_at(digits) {
        _ if digits > MAX_DIGITS => return Err(fault()),
        (_, []) => return Ok(None),
        (length @ [_, ..], [b':', rest @ ..]) => (length, rest),
        _ => return Err(fault()),
    };
    let length = length
        .iter()
        .fold(0, |sum, it| sum * 10 + usize::from(it - b'0'));
    let text = match rest.split_at_checked(length) {
        _ if length > MAX_REPLY => return Err(fault()),
        None | Some((_, [])) => return Ok(None),
        Some((text, b",")) => text,
        Some(_) => return Err(fault()),
    };
    Ok(Some(match split_word(text) {
        (b"OK", value) => SocketmapReply::Found(value.unwrap_or_default().trim_ascii().to_vec()),
        (b"NOTFOUND", _) => SocketmapReply::NotFound,
        (b"TEMP" | b"TIMEOUT" | b"PERM", _) => SocketmapReply::Failed(shown(text.trim_ascii())),
        _ => return Err(fault()),
    }))
}

//! The arguments of MAIL, RCPT and BDAT. What passes here has no control character, so it can begin no line elsewhere.
//!
//! Addresses and ORCPT have no length limit of their own, so the backend decides. Dovecot accepts 4096 bytes of
//! arguments. A malformed sender passes too, if it has no unquoted space.

use crate::submission::front::plain;
use crate::text::{is_one_of, split_word, strip_prefix_ignore_case};

/// Longest command, and the only limit on its address and parameters: a rejection bounces the mail, so the backend is to
/// decide. Dovecot accepts 4096 bytes behind the command's name, and the proxy's offer makes clients add parameters.
pub(super) const MAX_LINE: usize = 8192;

/// Why a command is refused. The message is the reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum SyntaxError {
    #[error("501 5.5.4 Invalid parameters")]
    Invalid,
    #[error("501 5.5.4 Invalid address")]
    Address,
    #[error("555 5.5.4 Unsupported parameters")]
    Unsupported,
}

/// The reply to a bad command.
pub(super) struct Fault(pub String);

impl<T: std::fmt::Display> From<T> for Fault {
    fn from(reply: T) -> Fault {
        Fault(reply.to_string())
    }
}

/// What MAIL says.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Sender {
    /// The sender's address, without brackets. Empty: a bounce.
    pub address: Vec<u8>,
    pub body: Option<&'static str>,
    pub size: Option<u64>,
    pub is_utf8: bool,
}

/// What RCPT says.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Recipient {
    /// The recipient's address, without brackets.
    pub address: Vec<u8>,
    /// The original recipient, in xtext, behind its type.
    pub orcpt: Option<Vec<u8>>,
    /// XRCPTFORWARD of a trusted proxy, decoded.
    pub forward: Vec<u8>,
}

impl Sender {
    pub fn parse(argument: &[u8]) -> Result<Sender, SyntaxError> {
        let inner = behind_bracket(argument, "FROM:")?;
        let (address, rest) = path(inner).or_else(|_| malformed_path(inner))?;
        let mut sender = Sender {
            address,
            ..Sender::default()
        };
        for (name, value) in parameters(rest) {
            match (name.as_slice(), value) {
                (b"BODY", Some(value)) => {
                    let known = ["7BIT", "8BITMIME"];
                    let body = known.into_iter().find(|it| is_one_of(value, &[it]));
                    sender.body = Some(body.ok_or(SyntaxError::Unsupported)?);
                }
                (b"SIZE", Some(value)) => sender.size = Some(size(value)?),
                (b"SMTPUTF8", None) => sender.is_utf8 = true,
                _ => return Err(SyntaxError::Unsupported),
            }
        }
        Ok(sender)
    }
}

impl Recipient {
    /// `is_trusted`: the client may pass on fields of its passdb.
    pub fn parse(argument: &[u8], is_trusted: bool) -> Result<Recipient, SyntaxError> {
        let (address, rest) = path(behind_bracket(argument, "TO:")?)?;
        if address.is_empty() {
            return Err(SyntaxError::Address);
        }
        let mut recipient = Recipient {
            address,
            ..Recipient::default()
        };
        for (name, value) in parameters(rest) {
            match (name.as_slice(), value) {
                (b"ORCPT", Some(value)) if value.contains(&b';') => {
                    recipient.orcpt = Some(value.to_vec());
                }
                (b"ORCPT", _) => return Err(SyntaxError::Invalid),
                (b"XRCPTFORWARD", Some(value)) if is_trusted => recipient.forward = plain(value),
                _ => return Err(SyntaxError::Unsupported),
            }
        }
        Ok(recipient)
    }

    /// The length of its address and its parameters.
    pub fn bytes(&self) -> usize {
        self.address.len() + self.orcpt.as_ref().map_or(0, Vec::len) + self.forward.len()
    }

    /// The address without quotes and backslashes: `"ann"@example.org` is ann's mailbox.
    pub fn user(&self) -> Vec<u8> {
        let (mut user, mut bytes) = (Vec::new(), self.address.iter().copied());
        while let Some(byte) = bytes.next() {
            match byte {
                b'"' => {}
                b'\\' => user.extend(bytes.next()),
                _ => user.push(byte),
            }
        }
        user
    }
}

/// The address of a user with this detail. `None`: no address can have the name.
pub(super) fn address_of(user: &[u8], detail: &[u8]) -> Option<Vec<u8>> {
    let at = memchr::memrchr(b'@', user).unwrap_or(user.len());
    let (local, domain) = ([&user[..at], detail].concat(), &user[at..]);
    let is_special = |byte: &u8| b" \"\\<>()[],;:@".contains(byte);
    if local.iter().chain(domain).any(u8::is_ascii_control)
        || domain.iter().any(|it| b" \"\\<>".contains(it))
    {
        return None;
    }
    if !local.iter().any(is_special) {
        return Some([&local, domain].concat());
    }
    let mut quoted = vec![b'"'];
    for byte in local {
        quoted.extend(b"\"\\".contains(&byte).then_some(b'\\'));
        quoted.push(byte);
    }
    Some([&quoted, &b"\""[..], domain].concat())
}

/// The size of a BDAT chunk, and whether it is the last.
pub(super) fn chunk(argument: &[u8]) -> Result<(u64, bool), SyntaxError> {
    match split_word(argument) {
        (count, None) => Ok((size(count)?, false)),
        (count, Some(last)) if is_one_of(last, &["LAST"]) => Ok((size(count)?, true)),
        _ => Err(SyntaxError::Invalid),
    }
}

/// A number too large for 64 bits is above every limit too.
fn size(digits: &[u8]) -> Result<u64, SyntaxError> {
    if digits.is_empty() || !digits.iter().all(u8::is_ascii_digit) {
        return Err(SyntaxError::Invalid);
    }
    let add = |sum: u64, digit: &u8| sum.saturating_mul(10).saturating_add((digit - b'0').into());
    Ok(digits.iter().fold(0, add))
}

/// What follows `prefix` and the opening bracket.
fn behind_bracket<'a>(argument: &'a [u8], prefix: &str) -> Result<&'a [u8], SyntaxError> {
    let rest = strip_prefix_ignore_case(argument, prefix.as_bytes());
    let rest = rest.filter(|it| !it.iter().any(u8::is_ascii_control));
    let rest = rest.ok_or(SyntaxError::Invalid)?.trim_ascii_start();
    rest.strip_prefix(b"<").ok_or(SyntaxError::Address)
}

/// Any one word as an address, and what follows it. Only a quoted local part may have blanks. The MTA has accepted this
/// sender, and a refusal bounces the mail.
fn malformed_path(inner: &[u8]) -> Result<(Vec<u8>, &[u8]), SyntaxError> {
    let quoted = quoted_length(inner).unwrap_or(0);
    let end = memchr::memchr(b' ', &inner[quoted..]).map_or(inner.len(), |blank| quoted + blank);
    let (word, rest) = inner.split_at(end);
    let address = word.strip_suffix(b">").ok_or(SyntaxError::Address)?;
    Ok((address.to_vec(), rest))
}

/// The length of the quoted string with which `text` begins. `None`: it begins with none.
fn quoted_length(text: &[u8]) -> Option<usize> {
    let mut bytes = text.strip_prefix(b"\"")?.iter();
    while let Some(byte) = bytes.next() {
        match byte {
            b'"' => return Some(text.len() - bytes.len()),
            b'\\' => bytes.next()?,
            _ => continue,
        };
    }
    None
}

/// The address up to the closing bracket, without a source route, and what follows it.
fn path(mut inner: &[u8]) -> Result<(Vec<u8>, &[u8]), SyntaxError> {
    if inner.starts_with(b"@") {
        inner = &inner[memchr::memchr(b':', inner).ok_or(SyntaxError::Address)? + 1..];
    }
    let (mut is_quoted, mut is_escaped) = (false, false);
    for (at, &byte) in inner.iter().enumerate() {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' if is_quoted => is_escaped = true,
            b'"' => is_quoted = !is_quoted,
            _ if is_quoted => {}
            // A second route would name another mailbox to the backend than to placement.
            b'@' if at == 0 => break,
            b'>' if inner.get(at + 1).is_none_or(|it| *it == b' ') => {
                return Ok((inner[..at].to_vec(), &inner[at + 1..]));
            }
            b' ' | b'<' | b'>' | b'\\' => break,
            _ => {}
        }
    }
    Err(SyntaxError::Address)
}

/// Names in upper case, and values.
fn parameters(text: &[u8]) -> impl Iterator<Item = (Vec<u8>, Option<&[u8]>)> {
    let words = text.split(|&byte| byte == b' ').filter(|it| !it.is_empty());
    words.map(|word| match memchr::memchr(b'=', word) {
        Some(at) => (word[..at].to_ascii_uppercase(), Some(&word[at + 1..])),
        None => (word.to_ascii_uppercase(), None),
    })
}

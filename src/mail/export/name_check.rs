//! Refuses names that no login would match. Their users would silently get another backend.

use super::is_blank;
use crate::text::shown;

/// Why no login can have a name.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each message says it")]
pub enum NameFault {
    #[error("'{0}' is not a mailbox or @DOMAIN")]
    Impossible(String),
    #[error(
        "'{0}' has an accent as a character of its own, which clients do not send: convert the file to Unicode NFC"
    )]
    Decomposed(String),
    #[error("'{0}' has a doubled quote or backslash: export the names without escapes")]
    Escaped(String),
    #[error("'{0}' has a question mark in place of a letter: export the names as UTF-8")]
    LostLetter(String),
    #[error("'{0}' is a pattern: write @DOMAIN for a whole domain")]
    Pattern(String),
    #[error("'{0}' ends with a dot, which no login has: delete it")]
    FinalDot(String),
}

/// Checks a mailbox or `@DOMAIN`. Its local part may have quotes.
pub(crate) fn check_name(name: &str) -> Result<(), NameFault> {
    let is_accent = |c| matches!(c, '\u{300}'..='\u{36f}' | '\u{3099}' | '\u{309a}');
    let is_foreign = |c: char| match c {
        '<' | '>' | '\u{2018}'..='\u{201f}' | '\u{fffd}' => true,
        '!'..='~' => false,
        _ => is_blank(c) || c.is_control(),
    };
    let bytes = name.as_bytes();
    let is_escaped = memchr::memchr2(b'\'', b'\\', bytes).is_some()
        && (name.contains("''") || name.contains("\\\\"));
    let fault = match bytes {
        [b'%'] | [b'%', b'@', ..] | [b'@', b'%' | b'.', ..] => NameFault::Pattern,
        [b'\'' | b'(' | b'=' | b'/' | b'.', ..] | [.., b'@'] | b"NULL" | b"\\N" => {
            NameFault::Impossible
        }
        [.., b'.'] => NameFault::FinalDot,
        _ if !name.is_ascii() && name.contains(is_accent) => NameFault::Decomposed,
        _ if name.contains(is_foreign) => NameFault::Impossible,
        _ if memchr::memchr_iter(b'"', bytes).count() % 2 == 1 => NameFault::Impossible,
        _ if is_escaped => NameFault::Escaped,
        _ if bytes.contains(&b'?') => NameFault::LostLetter,
        _ => return Ok(()),
    };
    Err(fault(shown(bytes)))
}

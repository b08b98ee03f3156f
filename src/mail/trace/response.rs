//! What a line of a server means for the open commands.

use super::catalog::{first_word_of, unsolicited};
use crate::Protocol;

/// The kind of a response, by its first line.
pub(super) enum ResponseLine<'l> {
    /// Data for a command, or news. It has this name if no command has asked for it.
    Data(&'static str),
    /// The server asks for more of the command.
    Continuation,
    /// The line completes a command.
    Status(Status<'l>),
    NotUnderstood,
}

/// The response that completes a command.
pub(super) struct Status<'l> {
    /// Empty, except in IMAP.
    pub tag: &'l [u8],
    /// `OK`, `-ERR`, `250` and so on.
    pub word: String,
    pub text: &'l [u8],
}

impl ResponseLine<'_> {
    pub fn of(protocol: Protocol, line: &[u8]) -> ResponseLine<'_> {
        let (first, rest) = split_word(line);
        match (protocol, first) {
            (Protocol::Imap | Protocol::Pop3, b"+") => ResponseLine::Continuation,
            (Protocol::Imap, b"*") => ResponseLine::Data(unsolicited(rest)),
            (Protocol::Imap, tag) => {
                status(tag, &["OK", "NO", "BAD"], rest).unwrap_or(ResponseLine::NotUnderstood)
            }
            (Protocol::Pop3, _) => {
                status(b"", &["+OK", "-ERR"], line).unwrap_or(ResponseLine::NotUnderstood)
            }
            (Protocol::ManageSieve, _) => {
                status(b"", &["OK", "NO", "BYE"], line).unwrap_or(ResponseLine::Data("data"))
            }
            (Protocol::Submission, _) => smtp_reply(line),
        }
    }

    /// Whether a `{5}` at its end announces a literal. In IMAP's status responses that is text.
    pub fn may_have_literal(&self, protocol: Protocol) -> bool {
        match (protocol, self) {
            (Protocol::Imap, ResponseLine::Data(name)) => {
                !["OK", "NO", "BAD", "BYE"].contains(name)
            }
            (Protocol::ManageSieve, _) => true,
            _ => false,
        }
    }
}

fn status<'l>(tag: &'l [u8], words: &[&'static str], line: &'l [u8]) -> Option<ResponseLine<'l>> {
    let (word, text) = first_word_of(words, line)?;
    let word = word.to_owned();
    Some(ResponseLine::Status(Status { tag, word, text }))
}

fn smtp_reply(line: &[u8]) -> ResponseLine<'_> {
    match line.split_at_checked(3) {
        Some((b"334", _)) => ResponseLine::Continuation,
        Some((code @ [b'2'..=b'5', b'0'..=b'5', b'0'..=b'9'], rest)) => match rest {
            [b'-', ..] => ResponseLine::Data("data"),
            [] | [b' ', ..] => ResponseLine::Status(Status {
                tag: b"",
                word: String::from_utf8_lossy(code).into_owned(),
                text: rest.trim_ascii_start(),
            }),
            _ => ResponseLine::NotUnderstood,
        },
        _ => ResponseLine::NotUnderstood,
    }
}

/// The first word of a line, and what stands behind its blank.
pub(super) fn split_word(line: &[u8]) -> (&[u8], &[u8]) {
    match memchr::memchr(b' ', line) {
        Some(at) => (&line[..at], &line[at + 1..]),
        None => (line, b""),
    }
}

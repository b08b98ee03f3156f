//! Keeps a client's text from starting a line at a backend or an auth service.
//!
//! There are two defences. [`Word`] checks what a client or a PROXY header says about a connection, where it arrives.
//! `write_line` writes every line that has a variable part, and refuses line ends whatever their source.

use std::fmt;
use std::ops::Deref;

use homing_wire::wiping::make_room;

/// Longest word: a name in the DNS.
const MAX_WORD: usize = 255;

/// Printable ASCII without blanks, quotes, backslashes and angle brackets. It needs no escaping in a command, a quoted
/// string, an HTTP header, a field of Dovecot's auth or a log line. The default is empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Word(String);

impl Word {
    /// Makes a word of `text`. `None`: `text` is empty, longer than a name in the DNS, or has a character that a word
    /// must not have.
    pub fn new(text: &[u8]) -> Option<Word> {
        let is_allowed =
            |byte: &u8| matches!(byte, b'!'..=b'~') && !matches!(byte, b'"' | b'\\' | b'<' | b'>');
        let is_word = (1..=MAX_WORD).contains(&text.len()) && text.iter().all(is_allowed);
        let text = str::from_utf8(text).ok().filter(|_| is_word)?;
        Some(Word(text.to_owned()))
    }

    /// A host name or an address literal, as in SNI and EHLO. `None`: `text` is neither.
    pub fn host(text: &[u8]) -> Option<Word> {
        let is_allowed = |byte: &u8| byte.is_ascii_alphanumeric() || b".-_:[]".contains(byte);
        Word::new(text).filter(|_| text.iter().all(is_allowed))
    }
}

/// For literals in the source. Panics if one is no word.
impl From<&'static str> for Word {
    fn from(literal: &'static str) -> Word {
        Word::new(literal.as_bytes()).expect("a literal that is a word")
    }
}

impl Deref for Word {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for Word {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A line was not sent. The message omits its text, which may hold a password.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a line was not sent, since one of its fields contains CR, LF or NUL")]
pub struct UnsafeLine;

/// How a protocol ends its lines.
#[derive(Clone, Copy, Debug)]
pub(crate) enum LineEnd {
    /// The mail protocols and HTTP.
    CrLf,
    /// LF alone, as for Dovecot's auth.
    Lf,
}

/// Appends `parts` as exactly one line, and leaves no copy of them in freed memory.
///
/// # Errors
/// A part contains CR, LF or NUL. `out` is unchanged.
pub(crate) fn write_line(
    out: &mut Vec<u8>,
    parts: &[&[u8]],
    end: LineEnd,
) -> Result<(), UnsafeLine> {
    let breaks_line = |part: &&[u8]| memchr::memchr3(b'\r', b'\n', 0, part).is_some();
    if parts.iter().any(breaks_line) {
        return Err(UnsafeLine);
    }
    let end: &[u8] = match end {
        LineEnd::CrLf => b"\r\n",
        LineEnd::Lf => b"\n",
    };
    let length: usize = parts.iter().map(|part| part.len()).sum();
    make_room(out, length + end.len());
    parts.iter().for_each(|part| out.extend_from_slice(part));
    out.extend_from_slice(end);
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_has_no_byte_that_a_protocol_acts_on() {
        let refused = |new: fn(&[u8]) -> Option<Word>| -> Vec<u8> {
            let is_refused = |byte: &u8| new(&[b'a', *byte, b'b']).is_none();
            (0..=255).filter(is_refused).collect()
        };
        let expected: Vec<u8> = (0..=b' ').chain(*b"\"<>\\").chain(127..=255).collect();
        assert_eq!(refused(Word::new), expected);
        let in_hosts = refused(Word::host);
        assert!(
            expected
                .iter()
                .chain(b"=,;")
                .all(|it| in_hosts.contains(it))
        );
        assert_eq!(Word::host(b"[IPv6:::1]").as_deref(), Some("[IPv6:::1]"));
        assert_eq!((Word::new(b""), Word::new(&[b'a'; 256])), (None, None));
    }

    #[test]
    fn a_line_is_written_whole_or_not_at_all() {
        let mut out = Vec::new();
        write_line(&mut out, &[b"USER ", b"ann"], LineEnd::CrLf).unwrap();
        for bad in [&b"a\rb"[..], b"a\nb", b"a\0b"] {
            let written = write_line(&mut out, &[b"PASS ", bad], LineEnd::CrLf);
            assert_eq!(written, Err(UnsafeLine));
        }
        write_line(&mut out, &[b"CANCEL\t1"], LineEnd::Lf).unwrap();
        assert_eq!(out, b"USER ann\r\nCANCEL\t1\n");
    }
}

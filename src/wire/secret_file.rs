//! The lines of a file of secrets: passwords, tokens, ticket keys, the ring's secret, headers for an auth server.
//!
//! ```text
//! # Managed by Puppet
//! 3f9a1c07d2b84e65a0c19b7e5d24f683
//! ```
//!
//! A comment is a line that begins with `#`, after any blanks. Thousands of sites have the same one, so it must never
//! let anybody in.

use std::collections::BTreeSet;

/// Bytes in the pieces that [`is_repetitive`] compares. Random text hardly ever has the same piece twice.
const PIECE: usize = 4;

/// How comments begin. A random secret may begin with `;` or `//`, but has no space.
const COMMENT_MARKS: [&str; 3] = ["#", "; ", "// "];
/// `cat` leaves the byte-order mark of a second file before a line.
const BYTE_ORDER_MARK: char = '\u{feff}';

/// A line that is not blank. There is no `Debug`, since it may be a secret.
#[derive(Clone, Copy)]
pub struct Line<'a> {
    /// The line's number in its file, from 1.
    pub number: usize,
    /// The text with its blanks, and without the LF.
    pub text: &'a [u8],
}

impl<'a> Line<'a> {
    /// The text without blanks around it, so that copies of a file agree whatever editor has saved them.
    pub fn trimmed(&self) -> &'a [u8] {
        self.text.trim_ascii()
    }

    /// Whether the line begins as a comment does.
    pub fn is_comment(&self) -> bool {
        let start = self.text.utf8_chunks().next();
        let start = start.map_or("", |chunk| chunk.valid());
        let start = start.trim_start_matches(|c: char| c.is_whitespace() || c == BYTE_ORDER_MARK);
        COMMENT_MARKS.iter().any(|mark| start.starts_with(mark))
    }
}

/// All lines that are not blank, comments included.
pub fn lines(text: &[u8]) -> impl Iterator<Item = Line<'_>> {
    let numbered = text.split(|&byte| byte == b'\n').zip(1..);
    numbered
        .map(|(text, number)| Line { number, text })
        .filter(|line| !line.trimmed().is_empty())
}

/// The lines that are neither blank nor comments.
pub fn entries(text: &[u8]) -> impl Iterator<Item = Line<'_>> {
    lines(text).filter(|line| !line.is_comment())
}

/// As [`entries`], but a file's only line counts even if it begins with `#`, as a generated password may.
///
/// Only for passwords and the ring's secret. Tokens and ticket keys have never been allowed to begin so.
pub fn entries_or_only_line(text: &[u8]) -> impl Iterator<Item = Line<'_>> {
    let is_only_line = lines(text).nth(1).is_none();
    lines(text).filter(move |line| is_only_line || !line.is_comment())
}

/// Whether a quarter or more of a secret repeats its earlier parts, as `changemechangeme` does.
pub fn is_repetitive(secret: &[u8]) -> bool {
    let pieces = secret.windows(PIECE);
    let count = pieces.len();
    let repeated = count - BTreeSet::from_iter(pieces).len();
    repeated > 0 && 4 * repeated >= count
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown<'a>(lines: impl Iterator<Item = Line<'a>>) -> Vec<String> {
        let show = |line: Line<'_>| format!("{}:{}", line.number, line.trimmed().escape_ascii());
        lines.map(show).collect()
    }

    #[test]
    fn comments_and_blank_lines_are_no_entries() {
        let text = b"# Managed by Puppet\r\n\r\n \t# indented\n one#1 \r\ntwo\n#\n";
        assert_eq!(shown(entries(text)), ["4:one#1", "5:two"]);
        assert_eq!(shown(entries_or_only_line(text)), ["4:one#1", "5:two"]);
    }

    #[test]
    fn comments_have_other_marks_and_blanks_too() {
        let text = "; Puppet\n// Puppet\n\u{a0}# Puppet\n\u{feff}# Puppet\n;secret\n//secret\n";
        assert_eq!(shown(entries(text.as_bytes())), ["5:;secret", "6://secret"]);
    }

    #[test]
    fn only_a_line_that_is_alone_may_begin_with_a_hash_sign() {
        assert_eq!(shown(entries_or_only_line(b"\n#pass\n\n")), ["2:#pass"]);
        assert!(shown(entries_or_only_line(b"# Puppet\n# Do not edit\n")).is_empty());
        assert!(shown(entries(b"#pass\n")).is_empty());
    }

    #[test]
    fn a_repeated_word_is_repetitive_and_random_text_is_not() {
        for secret in [
            "changeme".repeat(4),
            "0123456789abcdef".repeat(2),
            "a".repeat(8),
        ] {
            assert!(is_repetitive(secret.as_bytes()), "{secret}");
        }
        for secret in ["3f9a1c07d2b84e65a0c19b7e5d24f683", "secret", "pw", ""] {
            assert!(!is_repetitive(secret.as_bytes()), "{secret}");
        }
    }
}

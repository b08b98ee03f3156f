//! Lines of the log: for people and their terminals, and in Dovecot's internal format
//! (docs/protocol/dovecot-service.md, what the process says).

use crate::escape::escape_controls;

/// Level byte of debug lines, for Dovecot.
pub const DEBUG: u8 = 1;
/// Level byte of informational lines.
pub const INFO: u8 = 2;
/// Level byte of warnings.
pub const WARNING: u8 = 3;
/// Level byte of errors.
pub const ERROR: u8 = 4;
/// Level byte of the last words of a process that gives up.
pub const FATAL: u8 = 5;

/// Longest line in bytes, LF included. A pipe takes up to this much in one piece (PIPE_BUF on
/// Linux), so that lines of several threads never mix. Longer ones are cut.
pub const LINE_LIMIT: usize = 4096;

/// The event in one line, with control characters escaped. Nearly all events are printable ASCII, which one fast pass
/// finds out: to look at each character costs as much as the rest of the line.
pub fn harmless(event: &[u8]) -> Vec<u8> {
    let line = event.strip_suffix(b"\n").unwrap_or(event);
    let is_other = |byte: u8| !matches!(byte, b' '..=b'~');
    if !line.iter().fold(false, |any, &byte| any | is_other(byte)) {
        return event.to_vec();
    }
    let line = String::from_utf8_lossy(line);
    let line = escape_controls(&line);
    // An error of several lines, as libraries print it.
    let mut parts = line.split('\n');
    let mut text = parts.next().unwrap_or_default().to_owned();
    let others = parts.map(|part| part.trim_start_matches(' '));
    for part in others.filter(|part| !part.is_empty()) {
        text.extend([" ", part]);
    }
    text.push('\n');
    text.into_bytes()
}

/// One complete line for Dovecot's log process. Line ends and other control characters of `text` become blanks: they
/// would start a new line, which the log process takes for an error of its own.
pub fn dovecot_line(level: u8, pid: u32, text: &str) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len() + 16);
    out.extend_from_slice(&[1, level]);
    out.extend_from_slice(format!("{pid} ").as_bytes());
    let blank = |c: char| if c.is_control() { ' ' } else { c };
    let text: String = text.trim_end().chars().map(blank).collect();
    let text = escape_controls(&text);
    let room = LINE_LIMIT - 1 - out.len();
    let cut = text.floor_char_boundary(room.min(text.len()));
    out.extend_from_slice(&text.as_bytes()[..cut]);
    out.push(b'\n');
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_gives_no_command_to_a_terminal() {
        let line = "user=<\x1b[2J\u{9b}é\x7f\r\u{202e}>\n";
        assert_eq!(
            harmless(line.as_bytes()),
            "user=<\\x1b[2J\\u009bé\\u007f\\x0d\\u202e>\n".as_bytes()
        );
        assert_eq!(harmless("müller\t1\n".as_bytes()), "müller\t1\n".as_bytes());
    }

    #[test]
    fn an_event_is_one_line() {
        let event = b"ERROR it failed: Os {\n    code: 12,\n}\n";
        assert_eq!(harmless(event), b"ERROR it failed: Os { code: 12, }\n");
    }

    #[test]
    fn a_line_is_marked_numbered_and_one_line() {
        assert_eq!(dovecot_line(INFO, 42, "hello"), b"\x01\x0242 hello\n");
        assert_eq!(dovecot_line(ERROR, 7, "a\nb\x01c\n"), b"\x01\x047 a b c\n");
        assert_eq!(
            dovecot_line(INFO, 7, "a\u{2028}b"),
            b"\x01\x027 a\\u2028b\n"
        );
        let long = dovecot_line(DEBUG, 1, &"\u{e9}".repeat(5000));
        assert!(long.len() <= LINE_LIMIT && long.ends_with("\u{e9}\n".as_bytes()));
    }
}

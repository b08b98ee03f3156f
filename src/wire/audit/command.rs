//! A command in the words of the log: its admin line in printable ASCII, with a blank for each tab.

use std::fmt;

use crate::admin::{Command, parse_logged};
use crate::line::escape_into;
use crate::name_text::decode_text;

/// A command together with its sender's spelling, which the log keeps. Displays as `HOST-DOWN 10.2.0.11`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LoggedCommand {
    words: String,
    command: Option<Command>,
}

impl LoggedCommand {
    /// A command that has not come as a line, spelled as [`Command::line`] writes it.
    pub fn new(command: Command) -> LoggedCommand {
        LoggedCommand::spelled(&command.line(), command)
    }

    /// A command that was parsed from `line`.
    pub fn spelled(line: &[u8], command: Command) -> LoggedCommand {
        let fields = line.split(|byte| *byte == b'\t');
        let words = Vec::from_iter(fields.map(|field| field.escape_ascii().to_string()));
        LoggedCommand {
            words: words.join(" "),
            command: Some(command),
        }
    }

    /// The words as lines carry them, with ids where `Display` has names.
    pub fn encode(&self) -> &str {
        &self.words
    }

    /// Reverses [`LoggedCommand::encode`]. Words that are no command are kept as they came.
    pub fn decode(words: &str) -> LoggedCommand {
        let graceful = words.strip_prefix("HOMING-GENTLY ");
        let line = match graceful.and_then(|rest| rest.split_once(' ')) {
            Some((seconds, inner)) => format!("HOMING-GENTLY\t{seconds}\t{}", with_tabs(inner)),
            None => with_tabs(words),
        };
        LoggedCommand {
            words: words.to_owned(),
            command: parse_logged(&unescape(&line)).ok(),
        }
    }

    /// The command without [`Command::Graceful`] around it. `None`: a later release has sent it, or the ring has cut
    /// off an argument.
    pub fn action(&self) -> Option<&Command> {
        match self.command.as_ref()? {
            Command::Graceful { command, .. } => Some(command),
            command => Some(command),
        }
    }

    /// The longest wait for quiet sessions, in seconds. `None`: the command is not graceful.
    pub fn within(&self) -> Option<u32> {
        match self.command {
            Some(Command::Graceful { seconds, .. }) => Some(seconds),
            _ => None,
        }
    }
}

impl fmt::Display for LoggedCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&decode_text(&self.words))
    }
}

/// A name, tag or reason with the escapes that it has in a [`LoggedCommand`].
pub fn logged_argument(text: &[u8]) -> String {
    let mut field = Vec::new();
    escape_into(text, &mut field);
    field.escape_ascii().to_string()
}

/// Restores the tabs of a line. The log does not escape blanks, so the surplus ones go to the argument with free text.
fn with_tabs(words: &str) -> String {
    // How many fields precede the free text, and whether a last word is a field of its own.
    let (leading, is_field): (usize, fn(&str) -> bool) = match words.split(' ').next() {
        Some("HOST-SET" | "HOST-UPDATE") => (1, |last| last.parse::<u32>().is_ok()),
        Some("USER-MOVE") => (1, |_| true),
        Some("USER-KICK") => (1, |last| last == "nowait"),
        Some("USER-KICK-ALT") => (2, |last| last == "nowait"),
        Some("HOMING-BAN") => (3, |_| false),
        Some("HOMING-REQUEST") => (1, |_| false),
        _ => return words.replace(' ', "\t"),
    };
    let line = words.replacen(' ', "\t", leading);
    match line.rsplit_once(' ') {
        Some((before, last)) if is_field(last) => format!("{before}\t{last}"),
        _ => line,
    }
}

/// Reverses `escape_ascii` for the bytes that a field of a line can have.
fn unescape(text: &str) -> Vec<u8> {
    let mut bytes = Vec::new();
    let mut rest = text;
    while let Some((plain, escaped)) = rest.split_once('\\') {
        bytes.extend_from_slice(plain.as_bytes());
        let digits = escaped.strip_prefix('x').and_then(|hex| hex.get(..2));
        let (byte, length) = match digits.and_then(|hex| u8::from_str_radix(hex, 16).ok()) {
            Some(byte) => (Some(byte), 3),
            None => (escaped.bytes().next(), 1),
        };
        bytes.extend(byte);
        rest = escaped.get(length..).unwrap_or_default();
    }
    bytes.extend_from_slice(rest.as_bytes());
    bytes
}

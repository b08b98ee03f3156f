//! How an IMAP client names its program by `ID` (RFC 2971), before or soon after its login.

use std::fmt;
use std::ops::ControlFlow::{self, Break, Continue};

use crate::Secret;
use crate::imap::command::{Argument, Framed, Framing, parse};
use crate::input::Input;

/// Most characters of a name, and of a version. The log needs no more to tell programs apart.
const MAX_CHARACTERS: usize = 40;
/// Clients send `ID` while they set a session up, with `CAPABILITY`, `NAMESPACE` and `ENABLE`.
const WATCHED_COMMANDS: u8 = 8;
/// Most bytes of those commands that are read.
const WATCHED_BYTES: usize = 2048;

/// A program's name and version. The text has none of the punctuation of a log line, so it cannot forge a field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientId(Box<str>);

impl ClientId {
    /// Reads the list of an `ID` command: fields and values in turn. `None`: the list has no name.
    pub(crate) fn of(list: &[Secret]) -> Option<ClientId> {
        let value = |field: &[u8]| {
            let mut pairs = list.as_chunks::<2>().0.iter();
            let pair = pairs.find(|pair| pair[0].eq_ignore_ascii_case(field))?;
            let value = pair[1].trim_ascii();
            (!value.is_empty() && !value.eq_ignore_ascii_case(b"NIL")).then(|| sanitised(value))
        };
        let name = value(b"name")?;
        Some(ClientId(match value(b"version") {
            Some(version) => format!("{name} {version}").into(),
            None => name.into(),
        }))
    }
}

impl fmt::Display for ClientId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

fn sanitised(value: &[u8]) -> String {
    let is_safe = |character: char| character.is_alphanumeric() || " .-_/+()".contains(character);
    String::from_utf8_lossy(value)
        .chars()
        .take(MAX_CHARACTERS)
        .map(|character| if is_safe(character) { character } else { '?' })
        .collect()
}

/// Looks for `ID` among the first commands of a session.
#[derive(Debug, Default)]
pub struct IdSearch {
    input: Input,
    framing: Framing,
    bytes: usize,
    commands: u8,
}

impl IdSearch {
    /// Takes the client's next bytes, in any pieces. `Break` ends the search, with or without a result.
    pub fn receive(&mut self, bytes: &[u8]) -> ControlFlow<Option<ClientId>> {
        let count = bytes.len().min(WATCHED_BYTES - self.bytes);
        self.bytes += count;
        self.input.push(&bytes[..count]);
        while self.commands < WATCHED_COMMANDS {
            let text = match self.framing.next(&mut self.input) {
                Framed::Command(text) => text,
                Framed::Asks => continue,
                Framed::More if self.bytes < WATCHED_BYTES => return Continue(()),
                Framed::More | Framed::TooLong | Framed::TooLarge => break,
            };
            self.commands += 1;
            if let Some(command) = parse(&text)
                && command.name == b"ID"
                && let Ok([Argument::List(list), ..]) = command.arguments.as_deref()
            {
                return Break(ClientId::of(list));
            }
        }
        Break(None)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_search_ends_alike_in_any_pieces() {
        let id = "a ID (\"name\" \"Mutt\")\r\n";
        for (commands, expected) in [
            ("a NOOP\r\n".repeat(7) + id, Some("Mutt")),
            ("a NOOP\r\n".repeat(8) + id, None),
            ("x".repeat(WATCHED_BYTES), None),
            (
                format!("a APPEND x {{{}+}}\r\n{id}\r\nb ID ()\r\n", id.len()),
                None,
            ),
            (
                "a id (os name Version 2 NAME {4}\r\n<\r\n,)\r\n".to_owned(),
                Some("???? 2"),
            ),
            ("a ID (name NIL version 2)\r\n".to_owned(), None),
        ] {
            for size in [1, 7, commands.len()] {
                let mut search = IdSearch::default();
                let mut pieces = commands.as_bytes().chunks(size);
                let found = pieces.try_for_each(|piece| search.receive(piece));
                assert_eq!(
                    found,
                    Break(expected.map(|name| ClientId(name.into()))),
                    "{commands}"
                );
            }
        }
    }
}

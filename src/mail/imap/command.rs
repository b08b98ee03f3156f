//! Commands of IMAP clients: lines that may have literals in them (RFC 9051, RFC 7888).

use homing_wire::wiping::make_room;

use crate::Secret;
use crate::dialogue::client::MAX_COMMAND;
use crate::input::Input;
use crate::text::split_word;

/// Most arguments of a command, with the strings of its lists. ID has up to 30 pairs (RFC 2971), and a proxy adds up to 72.
/// Each costs more memory than its two or three bytes.
const MAX_STRINGS: usize = 256;

/// Finds where commands end.
#[derive(Debug, Default)]
pub struct Framing {
    /// Where the line begins that may end the command; above it lie lines that end with a literal, and the literals.
    from: usize,
}

/// The result of looking for a whole command in the input.
#[derive(Debug, PartialEq, Eq)]
pub enum Framed {
    /// No whole command.
    More,
    /// The client asks for leave to send a literal. It may have sent the literal already.
    Asks,
    /// One command with its literals and its line end.
    Command(Secret),
    /// A command of more than [`MAX_COMMAND`] bytes, complete or not.
    TooLong,
    /// A literal that can be no part of a login.
    TooLarge,
}

impl Framing {
    /// Takes the next command out of `input`.
    pub fn next(&mut self, input: &mut Input) -> Framed {
        loop {
            if input.len() < self.from {
                return Framed::More;
            }
            if input.exceeds(self.from, MAX_COMMAND) {
                return Framed::TooLong;
            }
            let Some(end) = input.line_end(self.from) else {
                return Framed::More;
            };
            let Some((size, waits)) = literal(&input.bytes()[self.from..end]) else {
                self.from = 0;
                return Framed::Command(input.take(end));
            };
            if size > MAX_COMMAND.saturating_sub(end) {
                return Framed::TooLarge;
            }
            self.from = end + size;
            if waits {
                return Framed::Asks;
            }
        }
    }
}

/// The size that a line announces at its end, `{29}` or `{29+}`, and whether the client waits before it sends that.
fn literal(line: &[u8]) -> Option<(usize, bool)> {
    let line = line.strip_suffix(b"\n")?;
    announced_literal(line.strip_suffix(b"\r").unwrap_or(line))
}

/// The literal size that a line without its line end announces, and whether the client waits before it sends that.
pub fn announced_literal(line: &[u8]) -> Option<(usize, bool)> {
    let line = line.strip_suffix(b"}")?;
    let (line, waits) = match line.strip_suffix(b"+") {
        Some(line) => (line, false),
        None => (line, true),
    };
    let digits = line.iter().rev().take_while(|b| b.is_ascii_digit()).count();
    let (before, digits) = line.split_at(line.len() - digits);
    if before.last() != Some(&b'{') || digits.is_empty() {
        return None;
    }
    // More digits than a number has are a literal that is too large.
    let size = std::str::from_utf8(digits).ok()?.parse();
    Some((size.unwrap_or(usize::MAX), waits))
}

/// One argument.
#[derive(Debug, PartialEq, Eq)]
pub enum Argument {
    /// An atom, a quoted string or a literal.
    Text(Secret),
    /// The strings of `(…)`.
    List(Vec<Secret>),
}

/// Why arguments cannot be read, in the words of Dovecot's IMAP. As there, it does not count as a bad command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SyntaxError(pub &'static str);

/// A command in its parts.
#[derive(Debug, PartialEq, Eq)]
pub struct Command {
    /// The tag, which the command's answer begins with.
    pub tag: Vec<u8>,
    /// The command's name, in upper case.
    pub name: Vec<u8>,
    /// The command's arguments. An error: they cannot be read.
    pub arguments: Result<Vec<Argument>, SyntaxError>,
}

/// What the answer to a command begins with. `None`: its first word is no tag.
pub fn tag(command: &[u8]) -> Option<&[u8]> {
    let tag = command.split(|byte| b" \r\n".contains(byte)).next()?;
    let is_tag = |byte: &u8| byte.is_ascii_graphic() && !b"(){%*\"\\+".contains(byte);
    (!tag.is_empty() && tag.iter().all(is_tag)).then_some(tag)
}

/// Reads a whole command. `None`: it has no tag and name.
pub fn parse(command: &[u8]) -> Option<Command> {
    let tag = tag(command)?;
    let rest = command[tag.len()..].strip_prefix(b" ")?;
    parse_untagged(rest).map(|command| Command {
        tag: tag.to_vec(),
        ..command
    })
}

/// Reads a whole command without a tag, as in ManageSieve.
pub fn parse_untagged(command: &[u8]) -> Option<Command> {
    let end = command
        .iter()
        .position(|byte| b" \r\n".contains(byte))
        .unwrap_or(command.len());
    let (name, arguments) = command.split_at(end);
    let name = name.to_ascii_uppercase();
    let arguments = match name.as_slice() {
        b"" => return None,
        b"AUTHENTICATE" => sasl_arguments(arguments),
        _ => parse_arguments(arguments),
    };
    Some(Command {
        tag: Vec::new(),
        name,
        arguments,
    })
}

/// Without quotes and literals the initial response is the rest of the line, since base64 may have white space in it.
fn sasl_arguments(rest: &[u8]) -> Result<Vec<Argument>, SyntaxError> {
    match split_word(rest.trim_ascii()) {
        (mechanism, Some(initial)) if !rest.iter().any(|byte| b"\"{".contains(byte)) => {
            let texts = [mechanism, initial].map(|it| Argument::Text(Secret::new(it.to_vec())));
            Ok(texts.into())
        }
        _ => parse_arguments(rest),
    }
}

/// The string that a line begins with. As in Dovecot, further arguments mean nothing.
pub fn parse_text(line: &[u8]) -> Option<Secret> {
    match parse_arguments(line).ok()?.into_iter().next()? {
        Argument::Text(text) => Some(text),
        Argument::List(_) => None,
    }
}

/// `text` as a quoted string. It has no CR, LF and NUL.
pub fn quoted(text: &[u8]) -> Secret {
    let mut out = Secret::default();
    push_quoted(&mut out, text);
    out
}

/// Appends what [`quoted`] returns.
pub(super) fn push_quoted(out: &mut Vec<u8>, text: &[u8]) {
    make_room(out, text.len() * 2 + 2);
    out.push(b'"');
    let mut rest = text;
    while let Some(at) = memchr::memchr2(b'"', b'\\', rest) {
        out.extend_from_slice(&rest[..at]);
        out.extend_from_slice(&[b'\\', rest[at]]);
        rest = &rest[at + 1..];
    }
    out.extend_from_slice(rest);
    out.push(b'"');
}

fn parse_arguments(mut rest: &[u8]) -> Result<Vec<Argument>, SyntaxError> {
    let mut found = Vec::new();
    let mut room = MAX_STRINGS;
    loop {
        // As Dovecot, this takes any number of blanks between arguments and behind them.
        rest = &rest[rest.iter().take_while(|&&byte| byte == b' ').count()..];
        let (argument, after) = match rest {
            b"" | b"\n" | b"\r\n" => return Ok(found),
            [b'(', inside @ ..] => {
                let (strings, after) = list(inside, &mut room)?;
                (Argument::List(strings), after)
            }
            _ => {
                let (text, after) = text(rest)?;
                (Argument::Text(text), after)
            }
        };
        count(&mut room)?;
        found.push(argument);
        rest = after;
    }
}

/// Counts a string against [`MAX_STRINGS`].
fn count(room: &mut usize) -> Result<(), SyntaxError> {
    *room = room
        .checked_sub(1)
        .ok_or(SyntaxError("Too many arguments"))?;
    Ok(())
}

/// The strings up to `)`, and what stands behind it. Lists in lists do not come before a login.
fn list<'a>(mut rest: &'a [u8], room: &mut usize) -> Result<(Vec<Secret>, &'a [u8]), SyntaxError> {
    let mut strings = Vec::new();
    loop {
        match rest {
            b"" | b"\n" | b"\r\n" => return Err(SyntaxError("Missing ')'")),
            [b')', after @ ..] => return Ok((strings, after)),
            [b' ', after @ ..] => rest = after,
            [b'(', ..] => return Err(SyntaxError("Too many '('")),
            _ => {
                let (string, after) = text(rest)?;
                count(room)?;
                strings.push(string);
                rest = after;
            }
        }
    }
}

/// The string at the beginning of `rest`, and what stands behind it.
///
/// # Errors
/// No whole string stands there.
pub fn text(rest: &[u8]) -> Result<(Secret, &[u8]), SyntaxError> {
    match rest {
        [b'"', inside @ ..] => unquoted(inside),
        [b'{', ..] => literal_text(rest).ok_or(SyntaxError("Invalid literal size")),
        [b')', ..] => Err(SyntaxError("Unexpected ')'")),
        [b'\r', ..] => Err(SyntaxError("CR sent without LF")),
        _ => {
            // Dovecot refuses more bytes here. Clients that send such a password without quotes can still log in.
            let end = rest.iter().position(|byte| b" ()\r\n".contains(byte));
            match rest.split_at(end.unwrap_or(rest.len())) {
                ([], _) | (_, [b'(', ..]) => Err(SyntaxError("Invalid characters in atom")),
                (atom, after) => Ok((Secret::new(atom.to_vec()), after)),
            }
        }
    }
}

/// The literal at the beginning of `rest`. Its size must be all that is left of the line.
fn literal_text(rest: &[u8]) -> Option<(Secret, &[u8])> {
    let (line, rest) = rest.split_at(memchr::memchr(b'\n', rest)? + 1);
    let (size, _) = literal(line).filter(|_| !line[1..].contains(&b'{'))?;
    let (text, after) = rest.split_at_checked(size)?;
    Some((Secret::new(text.to_vec()), after))
}

/// The quoted string whose opening quote stood before `inside`, and what stands behind it.
fn unquoted(inside: &[u8]) -> Result<(Secret, &[u8]), SyntaxError> {
    // As in Dovecot, a backslash may also stand before a byte that needs none.
    let mut rest = inside;
    while rest.first() != Some(&b'"') {
        rest = match rest.strip_prefix(b"\\").unwrap_or(rest) {
            [] | [b'\r' | b'\n', ..] => return Err(SyntaxError("Missing '\"'")),
            [0, ..] => return Err(SyntaxError("NULs not allowed in strings")),
            [_, after @ ..] => after,
        };
    }
    // The end is found first: a vector that grows would leave parts of a password behind.
    let mut bytes = inside[..inside.len() - rest.len()].iter();
    let mut text = Secret::new(Vec::with_capacity(bytes.len()));
    while let Some(byte) = bytes.next() {
        text.extend(if *byte == b'\\' {
            bytes.next()
        } else {
            Some(byte)
        });
    }
    Ok((text, &rest[1..]))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All commands of a stream that comes byte by byte, and how often leave was given.
    fn commands(stream: &[u8]) -> (Vec<Vec<u8>>, usize) {
        let (mut input, mut framing) = (Input::default(), Framing::default());
        let (mut found, mut asked) = (Vec::new(), 0);
        for &byte in stream {
            input.push(&[byte]);
            loop {
                match framing.next(&mut input) {
                    Framed::Command(command) => found.push(command.to_vec()),
                    Framed::Asks => asked += 1,
                    Framed::More => break,
                    other => panic!("{other:?}"),
                }
            }
        }
        (found, asked)
    }

    fn texts(command: &[u8]) -> Vec<Vec<u8>> {
        let command = parse(command).unwrap();
        let arguments = command.arguments.unwrap();
        let text = |argument: &Argument| match argument {
            Argument::Text(text) => text.to_vec(),
            Argument::List(_) => b"(list)".to_vec(),
        };
        arguments.iter().map(text).collect()
    }

    #[test]
    fn literals_belong_to_their_command() {
        let stream = b"a LOGIN {3}\r\na\nb {6+}\r\nsecret\r\nb NOOP\r\n";
        let (found, asked) = commands(stream);
        assert_eq!(found.len(), 2);
        assert_eq!(texts(&found[0]), [b"a\nb".to_vec(), b"secret".to_vec()]);
        assert_eq!(found[1], b"b NOOP\r\n");
        assert_eq!(asked, 1);
    }

    #[test]
    fn strings_come_in_three_forms() {
        assert_eq!(texts(b"a LOGIN ann s%c*r]t\r\n")[1], b"s%c*r]t");
        assert_eq!(
            texts(b"a LOGIN \"we\\\"ird\\\\ user\" \"p {5}\"\r\n"),
            [b"we\"ird\\ user".to_vec(), b"p {5}".to_vec()]
        );
        assert_eq!(texts(b"a ID (\"name\" \"x (y)\" \"v\" NIL) \n").len(), 1);
        assert_eq!(parse(b"GET\r\n"), None);
        assert_eq!(parse(b"* OK\r\n"), None);
    }

    #[test]
    fn an_initial_response_is_the_rest_of_the_line() {
        let spaced = texts(b"a authenticate PLAIN YW 5\ru\r\r\n");
        assert_eq!(spaced, [&b"PLAIN"[..], b"YW 5\ru"]);
        let quoted = texts(b"a AUTHENTICATE \"PLAIN\" {4+}\r\nYW5u\r\n");
        assert_eq!(quoted, [&b"PLAIN"[..], b"YW5u"]);
        assert_eq!(texts(b"a AUTHENTICATE PLAIN \r\n"), [b"PLAIN"]);
    }

    #[test]
    fn a_response_is_the_first_string_of_its_line() {
        assert_eq!(**parse_text(b" \"YW5u\" \"more\" \r\n").unwrap(), *b"YW5u");
        assert_eq!(parse_text(b"\r\n"), None);
    }

    #[test]
    fn nothing_grows_without_end() {
        let (mut input, mut framing) = (Input::default(), Framing::default());
        input.push(b"a LOGIN {90000}\r\n");
        assert_eq!(framing.next(&mut input), Framed::TooLarge);
        let (mut input, mut framing) = (Input::default(), Framing::default());
        input.push(b"a LOGIN {99999999999999999999999}\r\n");
        assert_eq!(framing.next(&mut input), Framed::TooLarge);
        let (mut input, mut framing) = (Input::default(), Framing::default());
        input.push(&[b'a'; MAX_COMMAND + 1]);
        assert_eq!(framing.next(&mut input), Framed::TooLong);
    }

    #[test]
    fn the_limit_is_the_same_in_any_pieces() {
        for (length, fits) in [(MAX_COMMAND, true), (MAX_COMMAND + 1, false)] {
            let mut command = b"a ID {1+}\r\nx ".to_vec();
            command.resize(length - 1, b'x');
            command.push(b'\n');
            for piece in [1, 16_000, length] {
                let (mut input, mut framing) = (Input::default(), Framing::default());
                let mut framed = command.chunks(piece).map(|piece| {
                    input.push(piece);
                    framing.next(&mut input)
                });
                let expected = match fits {
                    true => Framed::Command(command.clone().into()),
                    false => Framed::TooLong,
                };
                assert_eq!(framed.find(|it| *it != Framed::More), Some(expected));
            }
        }
    }

    #[test]
    fn a_string_takes_room_for_itself_alone() {
        let line = [&b"\"abc\" "[..], &[b'x'; 8000]].concat();
        assert!(text(&line).unwrap().0.capacity() <= 8);
        for (begin, string, end) in [("(", "\"\"", ")"), ("", "x ", ""), ("", "(x)", "")] {
            let arguments = |count| {
                let command = format!("a ID {begin}{}{end}\r\n", string.repeat(count));
                parse(command.as_bytes()).unwrap().arguments.err()
            };
            assert_eq!(arguments(MAX_STRINGS / 2), None);
            let too_many = SyntaxError("Too many arguments");
            assert_eq!(arguments(MAX_STRINGS + 1), Some(too_many));
        }
    }
}

//! Atoms, strings and lists, as IMAP and ManageSieve write them.

use std::borrow::Cow;

use super::reply::leading_number;

/// Most lists within each other. NAMESPACE has three.
const MAX_DEPTH: usize = 8;
/// Longest quoted string in ManageSieve (RFC 5804).
const MAX_QUOTED: usize = 1024;

/// One part of a response.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Value {
    /// A word without quotes, such as a number, a flag or `NIL`.
    Atom(Vec<u8>),
    /// A quoted string or a literal.
    String(Vec<u8>),
    /// Values in parentheses.
    List(Vec<Value>),
}

impl Value {
    /// The values of a response. `None`: it is malformed.
    pub fn parse(mut response: &[u8]) -> Option<Vec<Value>> {
        parse_list(&mut response, 0)
    }

    /// The content of an atom or a string. `None`: it is `NIL` or a list.
    pub fn bytes(&self) -> Option<&[u8]> {
        match self {
            Value::Atom(_) if self.is("NIL") => None,
            Value::Atom(bytes) | Value::String(bytes) => Some(bytes),
            Value::List(_) => None,
        }
    }

    /// [`Value::bytes`] as text.
    pub fn text(&self) -> Option<Cow<'_, str>> {
        self.bytes().map(String::from_utf8_lossy)
    }

    /// The text where `NIL` is an ordinary word, as in a folder's name.
    pub fn astring(&self) -> Option<Cow<'_, str>> {
        match self {
            Value::Atom(bytes) | Value::String(bytes) => Some(String::from_utf8_lossy(bytes)),
            Value::List(_) => None,
        }
    }

    /// Whether the value is this word, in any letter case.
    pub fn is(&self, word: &str) -> bool {
        matches!(self, Value::Atom(bytes) | Value::String(bytes) if bytes.eq_ignore_ascii_case(word.as_bytes()))
    }

    /// The values of a list. Anything else has none.
    pub fn items(&self) -> &[Value] {
        match self {
            Value::List(items) => items,
            _ => &[],
        }
    }
}

/// Reads to the closing parenthesis, or at depth 0 to the end.
fn parse_list(rest: &mut &[u8], depth: usize) -> Option<Vec<Value>> {
    let mut values = Vec::new();
    loop {
        *rest = rest.trim_ascii_start();
        values.push(match *rest {
            [] => return (depth == 0).then_some(values),
            [b')', behind @ ..] => {
                *rest = behind;
                return (depth > 0).then_some(values);
            }
            [b'(', ..] if depth == MAX_DEPTH => return None,
            [b'(', behind @ ..] => {
                *rest = behind;
                Value::List(parse_list(rest, depth + 1)?)
            }
            [b'"', behind @ ..] => {
                *rest = behind;
                Value::String(parse_quoted(rest)?)
            }
            [b'{', behind @ ..] | [b'~', b'{', behind @ ..] => {
                let (length, behind) = leading_number(behind)?;
                *rest = &behind[memchr::memchr(b'\n', behind)? + 1..];
                Value::String(rest.split_off(..length)?.to_vec())
            }
            _ => {
                let length = rest
                    .iter()
                    .take_while(|byte| !b" ()".contains(byte))
                    .count();
                Value::Atom(rest.split_off(..length)?.to_vec())
            }
        });
    }
}

fn parse_quoted(rest: &mut &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    loop {
        match *rest.split_off_first()? {
            b'"' => return Some(text),
            b'\\' => text.push(*rest.split_off_first()?),
            byte => text.push(byte),
        }
    }
}

/// Any bytes as one argument of a command: a quoted string, or else a non-synchronizing literal.
pub fn quoted(text: impl AsRef<[u8]>) -> Vec<u8> {
    let text = text.as_ref();
    let is_text = str::from_utf8(text).is_ok() && !text.iter().any(u8::is_ascii_control);
    if !is_text || text.len() > MAX_QUOTED {
        return [format!("{{{}+}}\r\n", text.len()).as_bytes(), text].concat();
    }
    let mut argument = vec![b'"'];
    for byte in text {
        if matches!(byte, b'"' | b'\\') {
            argument.push(b'\\');
        }
        argument.push(*byte);
    }
    argument.push(b'"');
    argument
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn any_text_stays_one_argument(text in "[a\"\\\\\r\n (){}1ü]{0,12}") {
            let expected = vec![Value::String(text.clone().into_bytes())];
            assert_eq!(Value::parse(&quoted(text)), Some(expected));
        }
    }

    #[test]
    fn a_response_that_is_cut_or_too_deep_is_malformed() {
        let deep = "(".repeat(100_000);
        for text in ["(a", "a)", "\"a", "\"a\\", "{5}\r\nabc", "{x}\r\n", &deep] {
            assert_eq!(Value::parse(text.as_bytes()), None, "{text:.20}");
        }
    }
}

//! Where the reply to a command ends, in IMAP, POP3 and ManageSieve.

use homing_mail::Protocol;
use homing_mail::{shown, strip_prefix_ignore_case};

use super::{ClientError, Value};

/// The tag of each IMAP command, with its blank.
pub(super) const TAG: &[u8] = b"homing ";
/// Most bytes of one reply: the flags, dates and sizes of a folder with two million messages.
pub(super) const MAX_REPLY: usize = 256 << 20;

/// All that a server has said to a command.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Reply {
    /// The responses before the status, each with its literals and without its last line end.
    pub responses: Vec<Vec<u8>>,
    /// The status is OK.
    pub is_ok: bool,
    /// The status line without its tag, for a message.
    pub status: String,
}

impl Reply {
    /// The values behind each `* KEYWORD`. `None`: that response is malformed.
    pub fn untagged(&self, keyword: &str) -> impl Iterator<Item = Option<Vec<Value>>> {
        let start = format!("* {keyword} ");
        (self.responses.iter())
            .filter_map(move |response| strip_prefix_ignore_case(response, start.as_bytes()))
            .map(Value::parse)
    }

    /// The number and the further values of each `* NUMBER KEYWORD`. `None`: that response is malformed.
    pub fn numbered(&self, keyword: &str) -> impl Iterator<Item = Option<(usize, Vec<Value>)>> {
        self.responses.iter().filter_map(move |response| {
            let (number, rest) = leading_number(response.strip_prefix(b"* ")?)?;
            let rest = strip_prefix_ignore_case(rest.trim_ascii_start(), keyword.as_bytes())?;
            Some(Value::parse(rest).map(|values| (number, values)))
        })
    }

    /// The number in `* OK [NAME NUMBER]`.
    pub fn code(&self, name: &str) -> Option<u64> {
        let start = format!("* OK [{name} ");
        let mut responses = self.responses.iter();
        let rest =
            responses.find_map(|response| strip_prefix_ignore_case(response, start.as_bytes()))?;
        leading_number(rest).map(|(number, _)| number as u64)
    }
}

/// The decimal number at the start, and the rest.
pub(super) fn leading_number(bytes: &[u8]) -> Option<(usize, &[u8])> {
    let length = bytes
        .iter()
        .take_while(|byte| byte.is_ascii_digit())
        .count();
    let (digits, rest) = bytes.split_at(length);
    Some((str::from_utf8(digits).ok()?.parse().ok()?, rest))
}

/// Collects a server's bytes until a reply is whole.
#[derive(Debug)]
pub struct ReplyFramer {
    protocol: Protocol,
    /// POP3: lines follow a positive status.
    is_list: bool,
    reply: Reply,
    /// The response that is not whole yet.
    response: Vec<u8>,
    /// Where the text behind its last literal begins. It may lie beyond what has come.
    line_start: usize,
    /// The memory that the reply takes.
    size: usize,
}

impl ReplyFramer {
    /// Begins behind the login.
    pub fn new(protocol: Protocol) -> ReplyFramer {
        ReplyFramer {
            protocol,
            is_list: false,
            reply: Reply::default(),
            response: Vec::new(),
            line_start: 0,
            size: 0,
        }
    }

    /// Says whether the next POP3 command has a multi-line response.
    pub fn expect_list(&mut self, is_list: bool) {
        self.is_list = is_list;
    }

    /// Takes bytes, and returns the reply once it is whole. `None`: more must come. Bytes behind a status count for the
    /// next reply.
    ///
    /// # Errors
    /// The reply exceeds its limit.
    pub fn receive(&mut self, bytes: &[u8]) -> Result<Option<Reply>, ClientError> {
        let mut whole = None;
        for piece in bytes.split_inclusive(|byte| *byte == b'\n') {
            self.size += piece.len() + size_of::<Vec<u8>>();
            if self.size > MAX_REPLY {
                return Err(ClientError::TooLong);
            }
            self.response.extend_from_slice(piece);
            if let Some(response) = self.take_response()
                && self.add(response)
            {
                self.size = 0;
                whole.get_or_insert(std::mem::take(&mut self.reply));
            }
        }
        Ok(whole)
    }

    fn take_response(&mut self) -> Option<Vec<u8>> {
        let line = self.response.get(self.line_start..)?.strip_suffix(b"\n")?;
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        if let Some(length) = announced_literal(line).filter(|_| self.may_have_literal()) {
            self.line_start = self.response.len().saturating_add(length);
            return None;
        }
        self.response.truncate(self.line_start + line.len());
        self.line_start = 0;
        Some(std::mem::take(&mut self.response))
    }

    /// IMAP's status responses end with free text, which may repeat a folder's name such as `{5}`.
    fn may_have_literal(&self) -> bool {
        match self.protocol {
            Protocol::Imap => ![TAG, b"* OK ", b"* NO ", b"* BAD "]
                .iter()
                .any(|start| begins(&self.response, start)),
            Protocol::ManageSieve => true,
            Protocol::Pop3 | Protocol::Submission => false,
        }
    }

    /// Returns whether the reply is whole.
    fn add(&mut self, response: Vec<u8>) -> bool {
        let status = match self.protocol {
            Protocol::Imap => response.strip_prefix(TAG),
            Protocol::ManageSieve => {
                let is_status = ["OK", "NO", "BYE"]
                    .iter()
                    .any(|word| begins(&response, word.as_bytes()));
                is_status.then_some(&response[..])
            }
            _ if !self.reply.is_ok => Some(&response[..]),
            _ if response == b"." => return true,
            _ => None,
        };
        let Some(status) = status else {
            self.reply.responses.push(response);
            return false;
        };
        self.reply.is_ok = begins(status, b"OK") || begins(status, b"+OK");
        // ManageSieve has the errors of a script in a literal, one on each line.
        let lines = status
            .split(|byte| *byte == b'\n')
            .map(<[u8]>::trim_ascii_end);
        let mut texts = lines.filter(|line| {
            self.protocol != Protocol::ManageSieve || announced_literal(line).is_none()
        });
        self.reply.status = shown(texts.next().unwrap_or_default());
        !(self.is_list && self.reply.is_ok)
    }
}

fn begins(text: &[u8], start: &[u8]) -> bool {
    strip_prefix_ignore_case(text, start).is_some()
}

/// The length in a final `{5}`.
fn announced_literal(line: &[u8]) -> Option<usize> {
    let (length, rest) = leading_number(&line[memchr::memrchr(b'{', line)? + 1..])?;
    matches!(rest, b"}" | b"+}").then_some(length)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reply_ends_at_its_status_however_it_is_split() {
        for (protocol, text, responses, is_ok) in [
            (
                Protocol::Imap,
                "* LIST () \"/\" {11}\r\nhoming OK\r\n\r\nhoming NO no folder {5}\r\n",
                &["* LIST () \"/\" {11}\r\nhoming OK\r\n"][..],
                false,
            ),
            (
                Protocol::ManageSieve,
                "{7}\r\nOK\r\n{3}\r\nOK\r\n",
                &["{7}\r\nOK\r\n{3}"],
                true,
            ),
            (
                Protocol::ManageSieve,
                "{0}\r\n\r\nNO {4}\r\nOK\r\n\r\n",
                &["{0}\r\n"],
                false,
            ),
            (Protocol::Pop3, "+OK\r\n1 {5}\r\n.\r\n", &["1 {5}"], true),
            (Protocol::Pop3, "-ERR\r\n", &[], false),
        ] {
            for split in 0..text.len() {
                let mut framer = ReplyFramer::new(protocol);
                framer.expect_list(protocol == Protocol::Pop3);
                let (first, last) = text.as_bytes().split_at(split);
                assert_eq!(framer.receive(first), Ok(None), "{text} {split}");
                let reply = framer.receive(last).unwrap().unwrap();
                let expected = Vec::from_iter(responses.iter().map(|text| text.as_bytes()));
                assert_eq!(reply.responses, expected);
                assert_eq!(reply.is_ok, is_ok, "{text}");
            }
        }
    }
}

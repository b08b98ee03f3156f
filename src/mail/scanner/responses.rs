//! The backend's side of IMAP, ManageSieve and POP3: where responses end, and of which kind they are.

use memchr::{memchr, memmem};
use serde::{Deserialize, Serialize};

use crate::Protocol;

/// Bytes at the end of a line that can announce a literal: `{4294967295+}` and CR, with room to spare.
const ANNOUNCEMENT: usize = 16;
/// The end of a multi-line response of POP3.
const BODY_END: &[u8; 4] = b"\n.\r\n";
/// The end of a flush of deflate: an empty stored block.
const FLUSH_END: u32 = 0x0000_ffff;

/// What a whole response means for the open commands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Response {
    /// The response changes no open command.
    #[default]
    Data,
    /// IMAP's `+`.
    Continue,
    /// A command has succeeded.
    Accepted,
    /// A command has failed.
    Refused,
    /// The backend is about to close.
    Bye,
    /// The response fits no command, or is not of this protocol.
    Unknown,
}

/// Where in its response the stream stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Part {
    #[default]
    Start,
    /// IMAP's tag, `*` or `+`.
    Tag,
    /// The word that may be a status.
    Status,
    /// The rest of a line that announces no literal, whatever it ends with.
    Text,
    /// The rest of a line that may announce one.
    Arguments,
    /// Behind a literal's `{`.
    Size,
    /// Behind a literal's `}`.
    Announced,
    Literal,
    /// POP3: the lines of a multi-line response.
    Body,
    /// POP3: the lines of a multi-line response, or the next response.
    BodyOrStart,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct ResponseScanner {
    part: Part,
    kind: Response,
    /// The hash of the response's tag.
    pub tag: u16,
    /// By `part`: a word as [`packed`], the size of a literal, what is missing of it, or the last four bytes.
    value: u32,
}

/// Adds a byte to the hash of a tag.
pub(super) fn hash_tag(hash: u16, byte: u8) -> u16 {
    hash.wrapping_mul(75).wrapping_add(byte.into())
}

/// Adds a byte to a word in upper case. All words of more than four bytes are the same.
const fn pack(word: u32, byte: u8) -> u32 {
    word.saturating_mul(256) | byte.to_ascii_uppercase() as u32
}

const fn packed(word: &[u8]) -> u32 {
    match word {
        [before @ .., last] => pack(packed(before), *last),
        [] => 0,
    }
}

const OK: u32 = packed(b"OK");
const NO: u32 = packed(b"NO");
const BAD: u32 = packed(b"BAD");
const BYE: u32 = packed(b"BYE");
const POP3_OK: u32 = packed(b"+OK");
const POP3_ERR: u32 = packed(b"-ERR");

impl ResponseScanner {
    pub fn is_between_responses(&self) -> bool {
        self.part == Part::Start
    }

    /// IMAP: whether the last response has begun with `*`.
    pub fn is_untagged(&self) -> bool {
        self.tag == hash_tag(0, b'*')
    }

    /// Bytes of a literal that are still to come.
    pub fn literal(&self) -> u32 {
        match self.part {
            Part::Literal => self.value,
            _ => 0,
        }
    }

    /// Passes over at most `count` bytes of a literal. Returns how many that were.
    pub fn skip(&mut self, count: u64) -> usize {
        let count = self.literal().min(u32::try_from(count).unwrap_or(u32::MAX));
        self.value -= count;
        count as usize
    }

    /// Reads up to the end of a response. Returns how many bytes that were; without a response they were all.
    ///
    /// `has_body`: in POP3, whether `+OK` begins a multi-line response. `None`: the line behind it has to show that.
    pub fn advance(
        &mut self,
        protocol: Protocol,
        has_body: Option<bool>,
        bytes: &[u8],
    ) -> (usize, Option<Response>) {
        let mut at = 0;
        while let rest @ [first, ..] = &bytes[at..] {
            let (count, is_over) = match self.part {
                Part::Start => {
                    *self = ResponseScanner::default();
                    self.part = match protocol {
                        Protocol::Imap => Part::Tag,
                        _ => Part::Status,
                    };
                    (0, false)
                }
                Part::Tag => (self.read_tag(rest), false),
                Part::Status => (self.read_status(protocol, rest), false),
                Part::Text => match memchr(b'\n', rest) {
                    Some(end) => (end + 1, !self.begin_body(has_body)),
                    None => (rest.len(), false),
                },
                Part::Arguments | Part::Size | Part::Announced => self.read_arguments(rest),
                Part::Literal if self.value == 0 => {
                    self.part = Part::Arguments;
                    (0, false)
                }
                Part::Literal => (self.skip(rest.len() as u64), false),
                Part::BodyOrStart if matches!(first, b'+' | b'-') => (0, true),
                Part::BodyOrStart | Part::Body => self.read_body(rest),
            };
            at += count;
            if is_over {
                self.part = Part::Start;
                return (at, Some(self.kind));
            }
        }
        (at, None)
    }

    fn read_tag(&mut self, bytes: &[u8]) -> usize {
        for (at, &byte) in bytes.iter().enumerate() {
            if byte <= b' ' {
                (self.kind, self.part) = match u8::try_from(std::mem::take(&mut self.value)) {
                    Ok(b'+') => (Response::Continue, Part::Text),
                    Ok(b'*') => (Response::Data, Part::Status),
                    _ => (Response::Unknown, Part::Status),
                };
                return at + usize::from(byte == b' ');
            }
            (self.tag, self.value) = (hash_tag(self.tag, byte), pack(self.value, byte));
        }
        bytes.len()
    }

    fn read_status(&mut self, protocol: Protocol, bytes: &[u8]) -> usize {
        for (at, &byte) in bytes.iter().enumerate() {
            if byte.is_ascii_alphabetic() || matches!(byte, b'+' | b'-') {
                self.value = pack(self.value, byte);
                continue;
            }
            let is_tagged = self.kind == Response::Unknown;
            (self.kind, self.part) = match (protocol, self.value) {
                (Protocol::Imap, OK) if is_tagged => (Response::Accepted, Part::Text),
                (Protocol::Imap, NO | BAD) if is_tagged => (Response::Refused, Part::Text),
                (Protocol::Imap, _) if is_tagged => (Response::Unknown, Part::Text),
                (Protocol::Imap, OK | NO) => (Response::Data, Part::Text),
                // The backend could not read the tag of some command.
                (Protocol::Imap, BAD) => (Response::Unknown, Part::Text),
                (Protocol::Imap, BYE) => (Response::Bye, Part::Text),
                (Protocol::Pop3, POP3_OK) => (Response::Accepted, Part::Text),
                (Protocol::Pop3, POP3_ERR) => (Response::Refused, Part::Text),
                (Protocol::Pop3, _) => (Response::Unknown, Part::Text),
                // The text of ManageSieve's status may be a literal.
                (_, OK) => (Response::Accepted, Part::Arguments),
                (_, NO) => (Response::Refused, Part::Arguments),
                (_, BYE) => (Response::Bye, Part::Arguments),
                _ => (Response::Data, Part::Arguments),
            };
            return at;
        }
        bytes.len()
    }

    /// Reads up to the end of the line. Returns how many bytes that were, and whether the response is over.
    fn read_arguments(&mut self, bytes: &[u8]) -> (usize, bool) {
        let end = memchr(b'\n', bytes);
        let text = &bytes[..end.unwrap_or(bytes.len())];
        if end.is_some() && matches!(text, [.., last, b'\r'] if *last != b'}') {
            return (text.len() + 1, true);
        }
        if text.len() > ANNOUNCEMENT {
            self.part = Part::Arguments;
        }
        for &byte in &text[text.len().saturating_sub(ANNOUNCEMENT)..] {
            (self.part, self.value) = match (self.part, byte) {
                (_, b'{') => (Part::Size, 0),
                (Part::Size, b'0'..=b'9') => {
                    let tens = self.value.saturating_mul(10);
                    (Part::Size, tens.saturating_add((byte - b'0').into()))
                }
                (Part::Size, b'+') => (Part::Size, self.value),
                (Part::Size, b'}') | (Part::Announced, b'\r') => (Part::Announced, self.value),
                _ => (Part::Arguments, 0),
            };
        }
        match (end, self.part) {
            (None, _) => return (text.len(), false),
            (_, Part::Announced) if self.value == u32::MAX => self.kind = Response::Unknown,
            (_, Part::Announced) => self.part = Part::Literal,
            _ => {}
        }
        (text.len() + 1, self.part != Part::Literal)
    }

    /// A status line has ended. False: so has its response.
    fn begin_body(&mut self, has_body: Option<bool>) -> bool {
        self.part = match (self.kind, has_body) {
            (Response::Accepted, Some(true)) => Part::Body,
            (Response::Accepted, None) => Part::BodyOrStart,
            _ => return false,
        };
        self.value = b'\n'.into();
        true
    }

    fn read_body(&mut self, bytes: &[u8]) -> (usize, bool) {
        self.part = Part::Body;
        // The end may have begun in the bytes before.
        let (first, others) = bytes.split_at(bytes.len().min(BODY_END.len() - 1));
        for (at, &byte) in first.iter().enumerate() {
            self.remember(&[byte]);
            if self.value.to_be_bytes() == *BODY_END {
                return (at + 1, true);
            }
        }
        self.remember(others);
        match memmem::find(bytes, BODY_END) {
            Some(at) => (at + BODY_END.len(), true),
            None => (bytes.len(), false),
        }
    }

    /// Keeps the last four bytes of a stream whose lines are not read.
    pub fn remember(&mut self, bytes: &[u8]) {
        for &byte in &bytes[bytes.len().saturating_sub(4)..] {
            self.value = self.value << 8 | u32::from(byte);
        }
    }

    /// From here on the stream is compressed, and only goes to [`ResponseScanner::remember`].
    pub fn begin_deflate(&mut self) {
        self.value = FLUSH_END;
    }

    /// Whether a new block of deflate can follow.
    pub fn has_flushed(&self) -> bool {
        self.value == FLUSH_END
    }
}

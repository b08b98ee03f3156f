//! Submission after the login: commands, the replies to them, and the messages of DATA and BDAT.
//!
//! The message of DATA is skipped only after the backend's 354 to this very command. A client that leaves room for doubt is
//! still relayed. But then every line that it sends counts as a command, for the rest of the session.
//!
//! That is no way out for BDAT: a chunk may end within a line, and a command starts there. So a BDAT is either sure to be
//! read as the scanner reads it, or it ends the session.

use memchr::{memchr, memchr2};
use serde::{Deserialize, Serialize};

use super::{Activity, Violation};

/// A backend that starts TLS would hide all later commands. Each name fits into the eight bytes that are kept of one.
const FORBIDDEN: [&str; 3] = ["XCLIENT", "XFORWARD", "STARTTLS"];
/// After these a backend expects another command. After others only its reply shows that.
const BEFORE_BDAT: [&str; 7] = ["EHLO", "MAIL", "RCPT", "BDAT", "BURL", "RSET", "NOOP"];
/// Longest command: that of AUTH in RFC 4954. Some servers read the rest of a much longer line as a command of its own.
const MAX_LINE: u16 = 12_288;
/// Bytes that are kept of a line: those of the longest BDAT whose chunk is skipped.
const HEAD: usize = b"BDAT 999999999 LAST\r".len();

/// What the client sends now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    Commands,
    /// Nothing: its DATA has no reply yet.
    AwaitingReply,
    Message(Position),
    /// This many more bytes of a BDAT.
    Chunk(u32),
    /// Commands or a message: the backend may see it either way.
    Unknown,
}

/// Whether the client is between its MAIL and the end of the message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Transaction {
    /// A message is sent, or the client only keeps its connection open. New commands may be held.
    None,
    /// This many replies come before that to MAIL.
    Asked(u16),
    Open,
    /// The client may be about to send its first message, and would show a close as an error. Or a BURL may have ended one.
    Unknown,
}

/// How much of the end of a message has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Position {
    Text,
    Cr,
    CrLf,
    BareLf,
    /// A dot at the start of a line. The flag: CR LF stood before it.
    Dot(bool),
    DotCr(bool),
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SmtpScanner {
    phase: Phase,
    transaction: Transaction,
    /// The client has sent nothing since the last reply.
    is_answered: bool,
    /// The backend offers CHUNKING, and no HELO has switched its extensions off.
    has_chunking: bool,
    /// All commands without a reply are among [`BEFORE_BDAT`].
    expects_command: bool,
    /// The first bytes of the client's line, and its whole length so far.
    head: [u8; HEAD],
    length: u16,
    /// The letters of its first word in upper case, and their number. `None`: the word is over.
    name: [u8; 8],
    name_length: Option<u8>,
    /// Commands and messages that have no reply yet.
    unanswered: u16,
    /// The first bytes of the backend's line, and their number.
    reply: [u8; 4],
    reply_length: u8,
}

impl SmtpScanner {
    pub fn new(has_chunking: bool) -> SmtpScanner {
        SmtpScanner {
            phase: Phase::Commands,
            transaction: Transaction::Unknown,
            is_answered: false,
            has_chunking,
            expects_command: true,
            head: [0; HEAD],
            length: 0,
            name: [0; 8],
            name_length: Some(0),
            unanswered: 0,
            reply: [0; 4],
            reply_length: 0,
        }
    }

    /// `has_held`: a command is held. Otherwise QUIT may be on its way.
    pub fn activity(&self, has_held: bool) -> Activity {
        let is_idle = self.is_between_commands() && self.unanswered == 0;
        match (self.phase, self.transaction) {
            _ if self.reply_length > 0 => Activity::Busy,
            (Phase::Unknown, _) if self.is_answered => Activity::Answered,
            (_, Transaction::None) if is_idle && has_held => Activity::Quiet,
            (_, Transaction::None | Transaction::Unknown) if is_idle => Activity::Answered,
            _ => Activity::Busy,
        }
    }

    fn is_between_commands(&self) -> bool {
        self.phase == Phase::Commands && self.length == 0
    }

    /// Bytes of a chunk that are still to come.
    pub fn opaque(&self) -> u32 {
        match self.phase {
            Phase::Chunk(left) => left,
            _ => 0,
        }
    }

    /// Passes over at most `count` bytes of a chunk. Returns how many that were.
    pub fn skip(&mut self, count: u64) -> usize {
        let Phase::Chunk(left) = self.phase else {
            return 0;
        };
        let count = left.min(u32::try_from(count).unwrap_or(u32::MAX));
        self.phase = chunk(left - count);
        count as usize
    }

    /// Returns how many bytes pass. `holds`: those from the start of a command outside of a transaction on do not.
    pub fn scan_client(&mut self, all: &[u8], holds: bool) -> Result<usize, Violation> {
        let mut bytes = all;
        while !bytes.is_empty() {
            let may_quit = bytes[0].eq_ignore_ascii_case(&b'Q');
            if holds
                && !may_quit
                && self.is_between_commands()
                && self.transaction == Transaction::None
            {
                break;
            }
            self.is_answered = false;
            let count = match self.phase {
                Phase::Commands | Phase::Unknown => self.command(bytes)?,
                Phase::AwaitingReply => {
                    self.phase = Phase::Unknown;
                    0
                }
                Phase::Message(position) => self.message(position, bytes),
                Phase::Chunk(_) => self.skip(bytes.len() as u64),
            };
            bytes = &bytes[count..];
        }
        Ok(all.len() - bytes.len())
    }

    pub fn scan_backend(&mut self, mut bytes: &[u8]) -> Result<(), Violation> {
        loop {
            let end = memchr(b'\n', bytes);
            let text = &bytes[..end.unwrap_or(bytes.len())];
            self.reply_length += fill(&mut self.reply, self.reply_length.into(), text) as u8;
            let Some(end) = end else {
                return Ok(());
            };
            self.replied()?;
            bytes = &bytes[end + 1..];
        }
    }

    /// A line of the backend is complete.
    fn replied(&mut self) -> Result<(), Violation> {
        self.reply_length = 0;
        let [code @ .., separator] = std::mem::take(&mut self.reply);
        if separator == b'-' {
            return Ok(());
        }
        (self.unanswered, self.is_answered) = (self.unanswered.saturating_sub(1), true);
        self.transaction = match self.transaction {
            Transaction::Asked(0) if code[0] == b'2' => Transaction::Open,
            Transaction::Asked(0) => Transaction::Unknown,
            Transaction::Asked(before) => Transaction::Asked(before - 1),
            other => other,
        };
        let answers_data = self.phase == Phase::AwaitingReply && self.unanswered == 0;
        self.phase = match (&code, answers_data) {
            // AUTH is relayed, since some clients repeat it and rely on the 503. This backend takes a second login.
            (b"235" | b"334", _) => return Err(Violation::Command("AUTH")),
            (b"354", true) => Phase::Message(Position::CrLf),
            (b"354", false) => Phase::Unknown,
            (_, true) => Phase::Commands,
            (_, false) => self.phase,
        };
        self.expects_command |= self.unanswered == 0 && self.phase == Phase::Commands;
        Ok(())
    }

    /// Reads up to the next CR or LF, and that. Returns the number of bytes.
    fn command(&mut self, bytes: &[u8]) -> Result<usize, Violation> {
        let end = memchr2(b'\r', b'\n', bytes);
        let piece = &bytes[..end.map_or(bytes.len(), |at| at + 1)];
        let text = piece.strip_suffix(b"\n").unwrap_or(piece);
        fill(&mut self.head, self.length.into(), text);
        // A forbidden name counts before the length, as it does when the line comes byte by byte.
        self.read_name(piece)?;
        let length = u16::try_from(usize::from(self.length) + text.len()).ok();
        self.length = length
            .filter(|length| *length <= MAX_LINE)
            .ok_or(Violation::LongLine)?;
        if end.is_some() {
            // A bare CR may end a line too.
            self.name_length = Some(0);
        }
        if text.len() < piece.len() {
            self.line_ended()?;
        }
        Ok(piece.len())
    }

    fn read_name(&mut self, piece: &[u8]) -> Result<(), Violation> {
        for &byte in piece {
            let Some(length) = self.name_length else {
                break;
            };
            match (byte, self.name.get_mut(usize::from(length))) {
                // Postfix removes quoting from the name of a command too.
                (b'"' | b'\\' | b'<' | b'>', _) => {}
                (..=b' ', _) if length == 0 => {}
                (b'a'..=b'z' | b'A'..=b'Z', Some(letter)) => {
                    *letter = byte.to_ascii_uppercase();
                    self.name_length = Some(length + 1);
                }
                _ => {
                    self.name_length = None;
                    self.named(length.into())?;
                }
            }
        }
        Ok(())
    }

    /// The first word of a line is complete, and has this many letters.
    fn named(&mut self, length: usize) -> Result<(), Violation> {
        let length = length.min(self.name.len());
        let name = &self.name[..length];
        let is_name = |it: &&str| it.as_bytes() == name;
        if let Some(name) = FORBIDDEN.into_iter().find(is_name) {
            return Err(Violation::Command(name));
        }
        self.has_chunking &= name != b"HELO";
        if !self.head[..length].eq_ignore_ascii_case(name) {
            self.phase = Phase::Unknown;
        }
        match (name, self.phase) {
            (b"BDAT", Phase::Unknown) => Err(Violation::DoubtfulChunk),
            _ => Ok(()),
        }
    }

    fn line_ended(&mut self) -> Result<(), Violation> {
        let length = usize::from(std::mem::take(&mut self.length));
        let mut head = std::mem::take(&mut self.head);
        head.make_ascii_uppercase();
        self.follow_transaction(&head[..length.min(HEAD)]);
        self.expect_reply();
        let is_command = self.phase == Phase::Commands;
        if head.starts_with(b"BDAT") {
            let is_read = is_command && self.has_chunking && self.expects_command;
            let size = head.get(..length).and_then(chunk_size).filter(|_| is_read);
            self.phase = chunk(size.ok_or(Violation::DoubtfulChunk)?);
        } else if head.starts_with(b"DATA") && is_command {
            self.phase = Phase::AwaitingReply;
        }
        self.expects_command &= BEFORE_BDAT.iter().any(|it| head.starts_with(it.as_bytes()));
        Ok(())
    }

    /// `head`: the start of a command, in upper case. The reply that ends a transaction is awaited as any other.
    fn follow_transaction(&mut self, head: &[u8]) {
        self.transaction = match (head.first_chunk(), self.transaction) {
            (Some(b"MAIL"), Transaction::None | Transaction::Unknown) => {
                Transaction::Asked(self.unanswered)
            }
            // One of the two may be accepted.
            (Some(b"MAIL"), _) => Transaction::Open,
            (Some(b"RSET" | b"EHLO" | b"HELO"), Transaction::Asked(_) | Transaction::Open) => {
                Transaction::Unknown
            }
            (Some(b"NOOP"), Transaction::Unknown) => Transaction::None,
            (Some(b"BDAT"), _) if head.ends_with(b" LAST\r") => Transaction::None,
            (Some(b"BURL"), _) => Transaction::Unknown,
            (_, same) => same,
        };
    }

    fn expect_reply(&mut self) {
        match self.unanswered.checked_add(1) {
            Some(count) => self.unanswered = count,
            None => self.phase = Phase::Unknown,
        }
    }

    /// Skips text of a message, or takes one step towards its end. Returns the number of bytes, which may be 0.
    fn message(&mut self, position: Position, bytes: &[u8]) -> usize {
        if position == Position::Text {
            // Only the two bytes before a dot matter, and the last two of all.
            let dot = memchr(b'.', bytes).unwrap_or(bytes.len());
            if dot > 2 {
                return dot - 2;
            }
        }
        let next = match (position, bytes[0]) {
            (Position::DotCr(true), b'\n') => {
                (self.phase, self.transaction) = (Phase::Commands, Transaction::None);
                self.expect_reply();
                return 1;
            }
            // Some servers end the message at such a line, and others do not.
            (Position::DotCr(_), _) | (Position::Dot(_), b'\n' | 0) => {
                self.phase = Phase::Unknown;
                return 0;
            }
            (Position::Dot(is_exact), b'\r') => Position::DotCr(is_exact),
            (Position::CrLf, b'.') => Position::Dot(true),
            (Position::Cr | Position::BareLf, b'.') => Position::Dot(false),
            (Position::Cr, b'\n') => Position::CrLf,
            (_, b'\n') => Position::BareLf,
            (_, b'\r') => Position::Cr,
            _ => Position::Text,
        };
        self.phase = Phase::Message(next);
        1
    }
}

/// Copies the start of `text` behind the first `used` bytes of `buffer`, as far as there is room. Returns how many bytes.
fn fill(buffer: &mut [u8], used: usize, text: &[u8]) -> usize {
    let room = buffer.get_mut(used..).unwrap_or_default();
    let count = room.len().min(text.len());
    room[..count].copy_from_slice(&text[..count]);
    count
}

/// What follows while this many bytes of a chunk are missing.
fn chunk(left: u32) -> Phase {
    match left {
        0 => Phase::Commands,
        left => Phase::Chunk(left),
    }
}

/// The size in `BDAT 1000` or `BDAT 1000 LAST`, with its CR. `None`: servers might not agree on it.
fn chunk_size(line: &[u8]) -> Option<u32> {
    let digits = line.strip_prefix(b"BDAT ")?.strip_suffix(b"\r")?;
    let digits = digits.strip_suffix(b" LAST").unwrap_or(digits);
    let is_plain = digits.len() <= 9 && digits.iter().all(u8::is_ascii_digit);
    let digits = std::str::from_utf8(digits).ok().filter(|_| is_plain)?;
    digits.parse().ok()
}

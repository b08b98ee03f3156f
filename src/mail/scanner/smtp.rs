//! Submission after the login: commands, the replies to them, and the messages of DATA and BDAT.
//!
//! The message of DATA is skipped only after the backend's 354 to this very command. A client that leaves room for doubt is
//! still relayed. But then every line that it sends is checked as a command, until the backend's replies end the doubt.
//!
//! That is no way out for BDAT: a chunk may end within a line, and a command starts there. So a BDAT is either sure to be
//! read as the scanner reads it, or it ends the session.
//!
//! Doubt comes from text before the 354, a dot between bare line ends, or spaces before a command. The doubt ends with
//! CR LF, a dot and CR LF, or with the backend's next positive reply. If the backend has read such a dot as text, a
//! rejected DATA brings the doubt back until it accepts another one.
//!
//! After HELO a BDAT passes only to a backend that greets as Dovecot, or that has accepted a later EHLO.

use memchr::{memchr, memchr2};
use serde::{Deserialize, Serialize};

use super::bdat::{BdatLine, MAX_BDAT_LINE};
use super::message_end::{AfterGoAhead, Doubt, MessageEnd, Position};
use super::{Activity, Violation};
use crate::dialogue::BackendExtensions;

/// A backend that starts TLS would hide all later commands. Each name fits into the eight bytes that are kept of one.
const FORBIDDEN: [&str; 3] = ["XCLIENT", "XFORWARD", "STARTTLS"];
/// Beside DATA and BDAT: commands after which a backend may read something else than a command.
const CONTINUED: [&str; 3] = ["AUTH", "ATRN", "TURN"];
/// Longest command: that of AUTH in RFC 4954. Some servers read the rest of a much longer line as a command of its own.
const MAX_LINE: u16 = 12_288;
/// Bytes that are kept of a line: enough for a BDAT without padding.
const HEAD: usize = b"BDAT 999999999 LAST\r".len();

/// What the client sends now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Phase {
    Commands,
    /// The client sends nothing: its DATA has no reply yet.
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

/// Whether HELO has switched CHUNKING off, so that EHLO can switch it on again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Helo {
    #[default]
    NoEffect,
    HasEndedChunking,
    /// HELO has switched CHUNKING off, and the client's last command is an EHLO. The backend may still reject that.
    FollowedByEhlo,
}

/// The backend's first reply after the login.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum FirstReply {
    Awaited,
    /// 421: the service is not available.
    Unavailable,
    #[default]
    Other,
}

/// An upgrade does not carry the fields that serde skips, so the format of a moved session stays that of earlier
/// releases. Without them the scanner is as strict as those releases.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct SmtpScanner {
    phase: Phase,
    transaction: Transaction,
    /// The client has sent nothing since the last reply.
    is_answered: bool,
    /// The backend offers CHUNKING, and no HELO has switched its extensions off.
    has_chunking: bool,
    /// No command without a reply is among [`CONTINUED`].
    expects_command: bool,
    /// The first bytes of the client's line, and its whole length so far.
    head: [u8; HEAD],
    length: u16,
    /// The letters of its first word in upper case, and their number. `None`: the word is over.
    name: [u8; 8],
    name_length: Option<u8>,
    /// Commands and messages that have no reply yet. After a doubt it may be too high, but never too low.
    unanswered: u16,
    /// The first bytes of the backend's line, and their number.
    reply: [u8; 4],
    reply_length: u8,
    /// The backend's last line has announced another one.
    #[serde(skip)]
    is_reply_continued: bool,
    /// See [`BackendExtensions::has_chunking_after_helo`].
    #[serde(skip)]
    has_chunking_after_helo: bool,
    #[serde(skip)]
    helo: Helo,
    /// The way out of [`Phase::Unknown`]. `None` in that phase: it lasts for the rest of the session.
    #[serde(skip)]
    doubt: Option<Doubt>,
    /// The client's line has had a CR, and no LF yet.
    #[serde(skip)]
    has_bare_cr: bool,
    /// The client's line, once it is longer than `head`.
    #[serde(skip)]
    long_bdat: BdatLine,
    #[serde(skip)]
    first_reply: FirstReply,
}

impl SmtpScanner {
    pub fn new(backend: BackendExtensions) -> SmtpScanner {
        SmtpScanner {
            phase: Phase::Commands,
            transaction: Transaction::Unknown,
            is_answered: false,
            has_chunking: backend.has_chunking,
            expects_command: true,
            head: [0; HEAD],
            length: 0,
            name: [0; 8],
            name_length: Some(0),
            unanswered: 0,
            reply: [0; 4],
            reply_length: 0,
            is_reply_continued: false,
            has_chunking_after_helo: backend.has_chunking_after_helo,
            helo: Helo::NoEffect,
            doubt: None,
            has_bare_cr: false,
            long_bdat: BdatLine::default(),
            first_reply: FirstReply::Awaited,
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

    /// See [`super::Scanner::is_at_rest`].
    pub fn is_at_rest(&self) -> bool {
        self.is_between_commands() && self.unanswered == 0 && self.reply_length == 0
    }

    /// See [`super::Scanner::began_with_421`].
    pub fn began_with_421(&self) -> bool {
        self.first_reply == FirstReply::Unavailable
    }

    /// Whether a reply of the proxy's own can follow what the backend has sent.
    pub fn is_between_replies(&self) -> bool {
        self.reply_length == 0 && !self.is_reply_continued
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
        self.expect_chunk(left - count);
        count as usize
    }

    /// This many bytes of a chunk are missing.
    fn expect_chunk(&mut self, left: u32) {
        self.phase = match left {
            0 if self.doubt.is_some() => Phase::Unknown,
            0 => Phase::Commands,
            left => Phase::Chunk(left),
        };
    }

    fn begin_doubt(&mut self, doubt: Option<Doubt>) {
        self.phase = Phase::Unknown;
        self.doubt = doubt;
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
                    self.begin_doubt(Some(Doubt::behind_data()));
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
        self.is_reply_continued = separator == b'-';
        if self.is_reply_continued {
            return Ok(());
        }
        if self.first_reply == FirstReply::Awaited {
            self.first_reply = match &code {
                b"421" => FirstReply::Unavailable,
                _ => FirstReply::Other,
            };
        }
        self.unanswered = self.unanswered.saturating_sub(1);
        self.is_answered = true;
        self.transaction = match self.transaction {
            Transaction::Asked(0) if code[0] == b'2' => Transaction::Open,
            Transaction::Asked(0) => Transaction::Unknown,
            Transaction::Asked(before) => Transaction::Asked(before - 1),
            other => other,
        };
        match &code {
            // AUTH is relayed, since some clients repeat it and rely on the 503. This backend takes a second login.
            b"235" | b"334" => return Err(Violation::Command("AUTH")),
            b"354" => self.go_ahead(),
            [class, ..] => self.completed(*class == b'2'),
        }
        Ok(())
    }

    /// The backend has said 354.
    fn go_ahead(&mut self) {
        let next = match (self.phase, &mut self.doubt) {
            (Phase::AwaitingReply, _) => AfterGoAhead::Message(Position::CrLf),
            (Phase::Unknown, Some(doubt)) => doubt.go_ahead(),
            _ => AfterGoAhead::Unexplained,
        };
        match next {
            AfterGoAhead::Message(position) => self.begin_message(position),
            AfterGoAhead::InDoubt => {}
            AfterGoAhead::Unexplained => self.begin_doubt(None),
        }
    }

    /// The backend reads a message. So it has answered all commands, and the client's unfinished line is text.
    fn begin_message(&mut self, position: Position) {
        self.phase = Phase::Message(position);
        self.transaction = Transaction::Open;
        self.doubt = None;
        self.unanswered = 0;
        self.expects_command = true;
        self.head = [0; HEAD];
        self.length = 0;
        self.has_bare_cr = false;
        self.name_length = Some(0);
    }

    /// The backend has given the final reply to a command or a message.
    fn completed(&mut self, is_positive: bool) {
        let is_last = self.unanswered == 0 && self.length == 0;
        if let Some(doubt) = &mut self.doubt {
            doubt.replied(is_positive, is_last);
        }
        if is_last && self.helo == Helo::FollowedByEhlo {
            self.has_chunking = is_positive;
            self.helo = match is_positive {
                true => Helo::NoEffect,
                false => Helo::HasEndedChunking,
            };
        }
        if is_last && (self.phase == Phase::AwaitingReply || self.is_among_commands()) {
            self.phase = Phase::Commands;
            self.doubt = None;
            self.expects_command = true;
        }
    }

    /// Whether the backend is sure to read the client's line as a command, unless [`CONTINUED`] says otherwise.
    fn is_among_commands(&self) -> bool {
        match self.phase {
            Phase::Commands => true,
            Phase::Unknown => self.doubt.as_ref().is_some_and(Doubt::is_among_commands),
            _ => false,
        }
    }

    /// Reads up to the next CR or LF, and that. Returns the number of bytes.
    fn command(&mut self, bytes: &[u8]) -> Result<usize, Violation> {
        let follows_bare_cr = self.has_bare_cr && bytes[0] != b'\n';
        if follows_bare_cr && self.phase == Phase::Commands && begins_with_word(&self.head, b"DATA")
        {
            // The message may begin here, or behind the LF.
            self.begin_doubt(Some(Doubt::behind_data()));
        }
        let end = memchr2(b'\r', b'\n', bytes);
        let piece = &bytes[..end.map_or(bytes.len(), |at| at + 1)];
        let text = piece.strip_suffix(b"\n").unwrap_or(piece);
        self.keep(text);
        // A forbidden name counts before the length, as it does when the line comes byte by byte.
        self.read_name(piece)?;
        let length = u16::try_from(usize::from(self.length) + text.len()).ok();
        self.length = length
            .filter(|length| *length <= MAX_LINE)
            .ok_or(Violation::LongLine)?;
        if let Some(doubt) = &mut self.doubt {
            doubt.read(piece);
        }
        if end.is_some() {
            // A bare CR may end a line too.
            self.name_length = Some(0);
            self.has_bare_cr = piece.ends_with(b"\r");
        }
        if text.len() < piece.len() {
            self.line_ended()?;
        }
        Ok(piece.len())
    }

    /// Keeps what is needed of the next bytes of the client's line.
    fn keep(&mut self, text: &[u8]) {
        let kept = fill(&mut self.head, self.length.into(), text);
        if kept < text.len() && usize::from(self.length) <= HEAD {
            self.long_bdat = BdatLine::new(&self.head);
        }
        self.long_bdat.read(&text[kept..]);
    }

    fn read_name(&mut self, piece: &[u8]) -> Result<(), Violation> {
        for &byte in piece {
            let Some(length) = self.name_length else {
                break;
            };
            match (byte, self.name.get_mut(usize::from(length))) {
                _ if is_quoting(byte) => {}
                (..=b' ', _) if length == 0 => {}
                (b'a'..=b'z' | b'A'..=b'Z', Some(letter)) => {
                    *letter = byte.to_ascii_uppercase();
                    self.name_length = Some(length + 1);
                }
                _ if continues_word(byte) => self.name_length = None,
                _ => {
                    self.name_length = None;
                    self.named(length.into())?;
                }
            }
        }
        Ok(())
    }

    /// The first word of a line is complete, and consists of this many letters.
    fn named(&mut self, length: usize) -> Result<(), Violation> {
        let letters = self.name;
        let name = &letters[..length.min(letters.len())];
        let is_name = |command: &&str| command.as_bytes() == name;
        if let Some(name) = FORBIDDEN.into_iter().find(is_name) {
            return Err(Violation::Command(name));
        }
        if name == b"HELO" && self.has_chunking && !self.has_chunking_after_helo {
            self.has_chunking = false;
            self.helo = Helo::HasEndedChunking;
        }
        self.expects_command &= !CONTINUED.iter().any(is_name);
        let is_plain = begins_with_word(&self.head, name) && !self.has_bare_cr;
        if !is_plain && self.phase == Phase::Commands {
            self.begin_doubt(Some(Doubt::within_command()));
        }
        if self.has_bare_cr {
            // A server that has ended the line there answers once more.
            self.expect_reply();
        }
        if name == b"BDAT" && !is_plain {
            return Err(Violation::DoubtfulChunk);
        }
        if name == b"DATA" {
            self.doubt = self.doubt.and_then(Doubt::with_data);
        }
        Ok(())
    }

    fn line_ended(&mut self) -> Result<(), Violation> {
        let length = usize::from(std::mem::take(&mut self.length));
        let mut head = std::mem::take(&mut self.head);
        head.make_ascii_uppercase();
        let head = &head[..length.min(HEAD)];
        let long_bdat = std::mem::take(&mut self.long_bdat);
        self.follow_transaction(head);
        self.follow_helo(head);
        self.expect_reply();
        if begins_with_word(head, b"BDAT") {
            let line = match length <= HEAD {
                true => BdatLine::new(head),
                false => long_bdat,
            };
            let is_read = self.is_among_commands()
                && self.has_chunking
                && self.expects_command
                && length < MAX_BDAT_LINE;
            let chunk = line.chunk().filter(|_| is_read);
            let chunk = chunk.ok_or(Violation::DoubtfulChunk)?;
            if chunk.is_last {
                self.transaction = Transaction::None;
            }
            self.expect_chunk(chunk.size);
        } else if begins_with_word(head, b"DATA") && self.phase == Phase::Commands {
            self.phase = Phase::AwaitingReply;
        }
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
            (Some(b"BURL"), _) => Transaction::Unknown,
            (_, same) => same,
        };
    }

    /// `head`: the start of a command, in upper case. Only an EHLO counts that every server reads as one.
    fn follow_helo(&mut self, head: &[u8]) {
        let is_command = self.phase == Phase::Commands && self.expects_command;
        self.helo = match self.helo {
            Helo::NoEffect => Helo::NoEffect,
            _ if is_command && head.starts_with(b"EHLO ") => Helo::FollowedByEhlo,
            _ => Helo::HasEndedChunking,
        };
    }

    fn expect_reply(&mut self) {
        match self.unanswered.checked_add(1) {
            Some(count) => self.unanswered = count,
            None => self.begin_doubt(None),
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
        let Some(end) = position.end_at(bytes[0]) else {
            self.phase = Phase::Message(position.behind(bytes[0]));
            return 1;
        };
        self.transaction = Transaction::None;
        match end {
            MessageEnd::Certain => {
                self.phase = Phase::Commands;
                self.expect_reply();
                1
            }
            MessageEnd::Possible => {
                self.begin_doubt(Some(Doubt::within_message(position)));
                0
            }
        }
    }
}

/// Postfix removes these from the name of a command.
fn is_quoting(byte: u8) -> bool {
    matches!(byte, b'"' | b'\\' | b'<' | b'>')
}

/// Whether `byte` makes another word of the letters before it, at every server. Lines of base64 begin with any letters.
fn continues_word(byte: u8) -> bool {
    byte.is_ascii_graphic() && !is_quoting(byte)
}

fn begins_with_word(line: &[u8], word: &[u8]) -> bool {
    line.split_at_checked(word.len())
        .is_some_and(|(start, rest)| {
            start.eq_ignore_ascii_case(word) && !rest.first().copied().is_some_and(continues_word)
        })
}

/// Copies the start of `text` behind the first `used` bytes of `buffer`, as far as there is room. Returns how many bytes.
fn fill(buffer: &mut [u8], used: usize, text: &[u8]) -> usize {
    let room = buffer.get_mut(used..).unwrap_or_default();
    let count = room.len().min(text.len());
    room[..count].copy_from_slice(&text[..count]);
    count
}

//! Which commands of an IMAP, ManageSieve or POP3 session have no answer yet.
//!
//! Tags are not kept. The open commands are a count and the sum of their tags' hashes, which must reach zero together.
//! A command that waits for `+`, or for compression, is always the last one. So only its hash is kept on its own.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::responses::{Response, ResponseScanner, hash_tag};
use super::{Activity, Outstanding};
use crate::Protocol;

/// Any untagged line makes Thunderbird refresh its folder, and repeat a refresh that fails. BYE does not.
const WAKE_UP: &[u8] = b"* OK Still here\r\n";
/// The untagged line that wakes a client, as a stored block of deflate, which refers to no earlier byte.
const WAKE_UP_DEFLATED: &[u8] = b"\x00\x11\x00\xee\xff* OK Still here\r\n";
/// A flush may end within a literal. A backend that has been silent for so long has ended its response.
const DEFLATED_SILENCE: Duration = Duration::from_secs(2);

/// How well the session can be followed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Mode {
    #[default]
    Exact,
    /// The session is followed exactly, and the backend has said BYE.
    Ending,
    /// Commands and responses have not matched. The last response has to tell whether a command is under way.
    Lost,
    Compressed,
}

/// Where the client stands.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Sending {
    #[default]
    Nothing,
    Tag,
    /// The rest of a command with its literals, or the line that ends IDLE.
    Rest,
}

/// What the last command has left unfinished, apart from its answer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Pending {
    #[default]
    Nothing,
    /// The client sends its literal after `+`, or never.
    Literal,
    /// The client's next line ends IDLE.
    Idle,
    /// If the backend agrees, all behind its answer is compressed.
    Compress,
    /// POP3: the whole session is one transaction. Its deletions count only with QUIT.
    Quit,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Exchange {
    mode: Mode,
    sending: Sending,
    pending: Pending,
    /// Commands without an answer.
    open: u16,
    /// IMAP: the sum of the hashes of the open commands' tags. POP3: one bit for each that asks for several lines, the
    /// newest lowest.
    summary: u32,
    /// The hash of the last command's tag.
    last_tag: u16,
    /// How many `+` are still to come.
    continuations: u8,
    /// The client has used IDLE or NOTIFY: it expects news without asking.
    awaits_news: bool,
    /// What the last bytes suggest, for the modes that are not exact.
    guess: Activity,
    responses: ResponseScanner,
    /// IMAP: lines without a tag, such as a spare CR LF, that may still get `* BAD`. They are no commands, and some servers
    /// ignore them. An upgrade does not carry this, so the format of a moved session stays that of earlier releases.
    #[serde(skip)]
    tagless_lines: u8,
}

impl Exchange {
    pub fn new(protocol: Protocol) -> Exchange {
        let pending = match protocol {
            Protocol::Pop3 => Pending::Quit,
            _ => Pending::Nothing,
        };
        Exchange {
            pending,
            ..Exchange::default()
        }
    }

    fn is_exact(&self) -> bool {
        matches!(self.mode, Mode::Exact | Mode::Ending)
    }

    pub fn is_compressed(&self) -> bool {
        self.mode == Mode::Compressed
    }

    /// See [`super::Scanner::is_at_rest`].
    pub fn is_at_rest(&self) -> bool {
        self.is_exact() && self.activity() != Activity::Busy
    }

    /// See [`super::Scanner::is_answered`].
    pub fn is_answered(&self) -> bool {
        self.is_at_rest() && self.tagless_lines == 0
    }

    /// Whether the client's next byte begins a command that no open one depends on.
    pub fn is_before_command(&self) -> bool {
        self.is_exact() && self.sending == Sending::Nothing && self.pending == Pending::Nothing
    }

    /// Whether a plain response of the proxy's own can follow what the backend has sent.
    pub fn is_between_responses(&self) -> bool {
        !self.is_compressed() && self.responses.is_between_responses()
    }

    /// Whether the backend reads the literal that the client has announced.
    pub fn takes_literal(&self) -> bool {
        self.is_exact() && self.continuations == 0
    }

    pub fn activity(&self) -> Activity {
        if !self.is_exact() {
            return self.guess;
        }
        let is_quiet = self.sending == Sending::Nothing
            && self.responses.is_between_responses()
            && self.continuations == 0
            && self.open == u16::from(self.pending == Pending::Idle);
        match (is_quiet, self.pending) {
            (false, _) => Activity::Busy,
            (true, Pending::Quit) => Activity::Answered,
            (true, Pending::Idle) => Activity::Idle,
            (true, _) => Activity::Quiet,
        }
    }

    pub fn has_said_bye(&self) -> bool {
        self.mode == Mode::Ending
    }

    pub fn outstanding(&self) -> Outstanding {
        let is_incomplete = self.sending == Sending::Rest;
        let is_idling = self.sending == Sending::Nothing && self.pending == Pending::Idle;
        match self.open {
            _ if !self.is_exact() => Outstanding::Unknown,
            1 if is_idling && self.continuations == 0 => Outstanding::Idle,
            open if open > u16::from(is_incomplete) => Outstanding::Response,
            _ => Outstanding::Nothing,
        }
    }

    pub fn wake_up_line(&self, silence: Duration) -> Option<&'static [u8]> {
        match self.mode {
            Mode::Exact => {
                (self.awaits_news && self.responses.is_between_responses()).then_some(WAKE_UP)
            }
            Mode::Compressed => {
                let has_answered = self.guess != Activity::Busy && silence >= DEFLATED_SILENCE;
                (has_answered && self.responses.has_flushed()).then_some(WAKE_UP_DEFLATED)
            }
            Mode::Ending | Mode::Lost => None,
        }
    }

    /// The client goes on with these bytes. Call it at the start of each line, and of each piece of the stream.
    pub fn client_sends(&mut self, protocol: Protocol, bytes: &[u8]) {
        self.guess = Activity::Busy;
        match (self.sending, self.pending) {
            _ if self.is_compressed() => return,
            // It has not waited for `+`.
            (_, Pending::Literal) => self.pending = Pending::Nothing,
            (Sending::Nothing, Pending::Idle) => {
                (self.sending, self.pending) = (Sending::Rest, Pending::Nothing);
            }
            (Sending::Nothing, Pending::Compress) => {
                (self.mode, self.pending) = (Mode::Lost, Pending::Nothing);
            }
            (Sending::Nothing, _)
                if protocol == Protocol::Imap && matches!(bytes, [..=b' ', ..]) =>
            {
                self.sending = Sending::Rest;
                self.tagless_lines = self.tagless_lines.saturating_add(1);
            }
            (Sending::Nothing, _) if protocol == Protocol::Imap => {
                (self.sending, self.last_tag) = (Sending::Tag, 0);
            }
            (Sending::Nothing, _) => self.open_command(self.summary << 1),
            _ => {}
        }
        if self.sending == Sending::Tag {
            for &byte in bytes {
                if byte <= b' ' {
                    return self.open_command(self.summary.wrapping_add(self.last_tag.into()));
                }
                self.last_tag = hash_tag(self.last_tag, byte);
            }
        }
    }

    fn open_command(&mut self, summary: u32) {
        (self.sending, self.summary) = (Sending::Rest, summary);
        match self.open.checked_add(1) {
            Some(open) => self.open = open,
            None => self.mode = Mode::Lost,
        }
    }

    /// The client's command has this name, in upper case, and the backend will get it unchanged.
    pub fn named(&mut self, protocol: Protocol, name: &[u8]) {
        match (protocol, name) {
            (Protocol::Imap, b"IDLE") => {
                self.awaits_news = true;
                self.await_continuation(Pending::Idle);
            }
            (Protocol::Imap, b"NOTIFY") => self.awaits_news = true,
            (Protocol::Imap, b"COMPRESS") => self.pending = Pending::Compress,
            (Protocol::Pop3, b"RETR" | b"TOP" | b"CAPA") => self.summary |= 1,
            _ => {}
        }
    }

    /// The client has announced a literal of IMAP that needs the backend's `+`.
    pub fn await_literal(&mut self) {
        self.await_continuation(Pending::Literal);
    }

    fn await_continuation(&mut self, pending: Pending) {
        (self.pending, self.continuations) = (pending, self.continuations.saturating_add(1));
    }

    /// The client's command is complete. `recent`: its last bytes, in upper case.
    pub fn command_ended(&mut self, protocol: Protocol, recent: &[u8]) {
        self.sending = Sending::Nothing;
        // With an argument their answer is one line.
        if protocol == Protocol::Pop3 && matches!(recent, b"LIST" | b"UIDL" | b"AUTH" | b"LANG") {
            self.summary |= 1;
        }
    }

    pub fn backend_literal(&self) -> u32 {
        match self.is_exact() {
            true => self.responses.literal(),
            false => 0,
        }
    }

    pub fn skip_backend(&mut self, count: u64) {
        self.responses.skip(count);
    }

    /// Notes the next bytes of the backend. True: it has refused the literal that the client waits to send.
    pub fn scan_backend(&mut self, protocol: Protocol, mut bytes: &[u8]) -> bool {
        let mut is_literal_refused = false;
        while !bytes.is_empty() {
            if self.is_compressed() {
                self.responses.remember(bytes);
                self.guess = Activity::Unknown;
                break;
            }
            let (count, response) =
                self.responses
                    .advance(protocol, self.has_body(protocol), bytes);
            bytes = &bytes[count..];
            match response {
                Some(Response::Data) => {}
                Some(Response::Continue) => self.continued(),
                Some(Response::Accepted) => is_literal_refused |= self.answered(protocol, true),
                Some(Response::Refused) => is_literal_refused |= self.answered(protocol, false),
                Some(Response::Bye) if self.is_exact() => self.mode = Mode::Ending,
                Some(Response::Unknown)
                    if self.tagless_lines > 0 && self.responses.is_untagged() =>
                {
                    self.tagless_lines -= 1;
                    self.guess = Activity::Answered;
                }
                Some(Response::Unknown) => {
                    (self.mode, self.guess) = (Mode::Lost, Activity::Unknown);
                }
                Some(Response::Bye) | None => self.guess = Activity::Unknown,
            }
        }
        is_literal_refused
    }

    /// Whether the oldest open command asks for several lines. `None`: too many are open to know.
    fn has_body(&self, protocol: Protocol) -> Option<bool> {
        if protocol != Protocol::Pop3 || self.open == 0 {
            return Some(false);
        }
        let bits = self.summary.checked_shr(u32::from(self.open) - 1)?;
        Some(bits & 1 == 1)
    }

    fn continued(&mut self) {
        self.guess = Activity::Answered;
        match self.continuations.checked_sub(1) {
            Some(left) => self.continuations = left,
            None => self.mode = Mode::Lost,
        }
        if self.continuations == 0 && self.pending == Pending::Literal {
            self.pending = Pending::Nothing;
        }
    }

    /// A command has its answer. True: the client's literal will not come.
    fn answered(&mut self, protocol: Protocol, is_accepted: bool) -> bool {
        self.guess = Activity::Answered;
        match self.open.checked_sub(1) {
            Some(open) => self.open = open,
            None => self.mode = Mode::Lost,
        }
        if protocol != Protocol::Imap {
            return false;
        }
        let tag = self.responses.tag;
        self.summary = self.summary.wrapping_sub(tag.into());
        let ended = match tag == self.last_tag {
            true => std::mem::take(&mut self.pending),
            false => Pending::Nothing,
        };
        match ended {
            Pending::Literal => (self.sending, self.continuations) = (Sending::Nothing, 0),
            Pending::Idle => self.continuations = 0,
            Pending::Compress if is_accepted => {
                (self.mode, self.guess) = (Mode::Compressed, Activity::Unknown);
                self.responses.begin_deflate();
                return false;
            }
            _ => {}
        }
        if self.open == 0 && (self.summary, self.continuations) != (0, 0) {
            self.mode = Mode::Lost;
        }
        ended == Pending::Literal
    }
}

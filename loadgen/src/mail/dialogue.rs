//! One mail session as a pure function from lines to lines: greeting, TLS, login, where it is,
//! idling or commands, end.

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::clock;
use crate::delivery::inbox::{InboxEvent, InboxReader};
use crate::plan::{MailProtocol, Security};

/// What a session does while it is held.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Activity {
    Idle,
    /// The session sends NOOP.
    Chatty,
    /// The session fetches the first message of INBOX.
    Fetching,
}

/// What a line means to the session's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// Nothing to do yet.
    Wait,
    /// TLS is to begin now.
    StartTls,
    /// The login succeeded.
    Entered,
    /// The login failed.
    Refused { temporary: bool },
    /// The command that opens INBOX was sent, after others that followed the login.
    Opening,
    /// INBOX is open.
    Opened,
    /// The server has announced a mail this many nanoseconds after its delivery began.
    Noticed(u64),
    /// The server has refused to open or to read INBOX.
    CommandRefused { was_settled: bool },
    /// The session is at rest; which backend it is on is known, if it will ever be.
    Settled,
    /// The answer to a command is whole.
    Answered { is_good: bool },
    /// The session has ended.
    Over,
    /// The server does not speak the protocol here, or refused what it must be able to do.
    Nonsense,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Greeting,
    StartTls,
    /// POP3: `USER` was sent.
    User,
    Login,
    /// The backend is asked who it is.
    Identify,
    /// `IDLE` was sent.
    Idle,
    /// `EXAMINE` was sent.
    Examine,
    /// The reader of INBOX has the word.
    Reading,
    Rest {
        idling: bool,
    },
    /// A command was sent.
    Asked,
    /// POP3: `RETR` was sent.
    Retrieve,
    /// POP3: the lines of a message come.
    Message,
    Leave,
}

/// What is said in a session.
#[derive(Clone, Copy)]
pub(crate) struct Script<'a> {
    pub(crate) protocol: MailProtocol,
    pub(crate) security: Security,
    /// Text after which the backend's address stands.
    pub(crate) mark: Option<&'a [u8]>,
    /// `None`: the session ends as soon as it rests.
    pub(crate) hold: Option<Activity>,
    pub(crate) opens_mailbox: bool,
    pub(crate) user: &'a [u8],
    pub(crate) password: &'a [u8],
}

/// One session's side of the conversation.
pub(crate) struct Dialogue {
    state: State,
    /// Bytes of a literal that are still to come.
    literal: usize,
    reader: Option<Box<InboxReader>>,
    /// The backend, once it said who it is.
    pub(crate) backend: Option<Vec<u8>>,
}

impl Dialogue {
    /// With a `reader` an IMAP session looks for the mails of a mixed day.
    pub(crate) fn new(reader: Option<InboxReader>) -> Self {
        Self {
            state: State::Greeting,
            literal: 0,
            reader: reader.map(Box::new),
            backend: None,
        }
    }

    /// Takes a line, without its end; the answer is appended to `out`.
    pub(crate) fn line(&mut self, line: &[u8], script: &Script<'_>, out: &mut Vec<u8>) -> Step {
        match script.protocol {
            MailProtocol::Imap => self.imap(line, script, out),
            MailProtocol::Pop3 => self.pop3(line, script, out),
        }
    }

    /// TLS stands after `STARTTLS`: there is no second greeting.
    pub(crate) fn secured(&mut self, script: &Script<'_>, out: &mut Vec<u8>) {
        self.log_in(script, out);
    }

    /// How many of these bytes belong to a literal, and so to no line.
    pub(crate) fn skip_literal(&mut self, bytes: &[u8]) -> usize {
        let skipped = self.literal.min(bytes.len());
        self.literal -= skipped;
        if let Some(reader) = &mut self.reader {
            reader.literal(&bytes[..skipped]);
        }
        skipped
    }

    /// The session has ended without a goodbye.
    pub(crate) fn lose(&mut self) {
        self.reader.iter_mut().for_each(|reader| reader.lose());
    }

    /// Sends the command of a session that rests. It changes no mailbox, but for the flag that POP3 servers may set.
    pub(crate) fn ask(&mut self, protocol: MailProtocol, activity: Activity, out: &mut Vec<u8>) {
        let (state, command) = match (protocol, activity) {
            (MailProtocol::Imap, Activity::Fetching) => (State::Asked, "c FETCH 1 BODY.PEEK[]\r\n"),
            (MailProtocol::Imap, _) => (State::Asked, "c NOOP\r\n"),
            (MailProtocol::Pop3, Activity::Fetching) => (State::Retrieve, "RETR 1\r\n"),
            (MailProtocol::Pop3, _) => (State::Asked, "NOOP\r\n"),
        };
        self.state = state;
        out.extend_from_slice(command.as_bytes());
    }

    fn answered(&mut self, is_good: bool) -> Step {
        self.state = State::Rest { idling: false };
        Step::Answered { is_good }
    }

    /// Ends a session that rests, or that was refused.
    pub(crate) fn leave(&mut self, protocol: MailProtocol, out: &mut Vec<u8>) {
        let is_reader_idling = self
            .reader
            .as_ref()
            .is_some_and(|reader| reader.is_idling());
        if self.state == (State::Rest { idling: true }) || is_reader_idling {
            out.extend_from_slice(b"DONE\r\n");
        }
        self.state = State::Leave;
        out.extend_from_slice(match protocol {
            MailProtocol::Imap => b"z LOGOUT\r\n",
            MailProtocol::Pop3 => b"QUIT\r\n",
        });
    }

    fn imap(&mut self, line: &[u8], script: &Script<'_>, out: &mut Vec<u8>) -> Step {
        let untagged = line.starts_with(b"* ");
        match self.state {
            State::Greeting if line.starts_with(b"* OK") => {
                if script.security == Security::StartTls {
                    self.state = State::StartTls;
                    out.extend_from_slice(b"t STARTTLS\r\n");
                } else {
                    self.log_in(script, out);
                }
                Step::Wait
            }
            State::Greeting if line.starts_with(b"* BYE") => Step::Refused { temporary: true },
            State::StartTls if line.starts_with(b"t OK") => Step::StartTls,
            State::Login if line == b"+" || line.starts_with(b"+ ") => {
                let plain = [b"\0", script.user, b"\0", script.password].concat();
                out.extend_from_slice(BASE64_STANDARD.encode(plain).as_bytes());
                out.extend_from_slice(b"\r\n");
                Step::Wait
            }
            State::Login if line.starts_with(b"a OK") => {
                self.look(line, script);
                self.identify(script, b"i ID NIL\r\n", out);
                Step::Entered
            }
            State::Login if line.starts_with(b"a NO") || line.starts_with(b"* BYE") => {
                Step::Refused {
                    temporary: untagged || contains(line, b"[UNAVAILABLE]"),
                }
            }
            State::Identify if untagged => {
                self.look(line, script);
                Step::Wait
            }
            State::Identify if line.starts_with(b"i ") => {
                self.look(line, script);
                self.rest(script, out)
            }
            State::Idle if line.starts_with(b"+") => {
                self.state = State::Rest { idling: true };
                Step::Settled
            }
            // A server without IDLE: the session is held in silence.
            State::Idle if line.starts_with(b"d ") => {
                self.state = State::Rest { idling: false };
                Step::Settled
            }
            State::Examine if line.starts_with(b"e ") => {
                self.idle(script, out);
                match line.starts_with(b"e OK") {
                    true => Step::Opened,
                    false => Step::CommandRefused { was_settled: false },
                }
            }
            State::Rest { .. } | State::Idle | State::Examine | State::Reading | State::Asked
                if line.starts_with(b"* BYE") =>
            {
                Step::Over
            }
            State::Reading => self.read(line, out),
            State::Asked if line.starts_with(b"c ") => self.answered(line.starts_with(b"c OK")),
            State::Asked => {
                self.literal = literal(line).unwrap_or(0);
                Step::Wait
            }
            State::Leave if line.starts_with(b"z ") => Step::Over,
            State::Leave => Step::Wait,
            _ if untagged => Step::Wait,
            _ => Step::Nonsense,
        }
    }

    fn read(&mut self, line: &[u8], out: &mut Vec<u8>) -> Step {
        let (was_settled, literal) = (self.is_settled(), literal(line));
        self.literal = literal.unwrap_or(0);
        let reader = self.reader.as_mut();
        match reader.and_then(|reader| reader.line(line, literal.is_some(), clock::now(), out)) {
            None => Step::Wait,
            Some(InboxEvent::Opened) => Step::Opened,
            Some(InboxEvent::Settled) => Step::Settled,
            Some(InboxEvent::Noticed(took)) => Step::Noticed(took),
            Some(InboxEvent::Refused) => Step::CommandRefused { was_settled },
        }
    }

    fn pop3(&mut self, line: &[u8], script: &Script<'_>, out: &mut Vec<u8>) -> Step {
        let good = line.starts_with(b"+OK");
        match self.state {
            State::Greeting if good => {
                if script.security == Security::StartTls {
                    self.state = State::StartTls;
                    out.extend_from_slice(b"STLS\r\n");
                } else {
                    self.log_in(script, out);
                }
                Step::Wait
            }
            State::StartTls if good => Step::StartTls,
            State::User if good => {
                self.state = State::Login;
                out.extend_from_slice(b"PASS ");
                out.extend_from_slice(script.password);
                out.extend_from_slice(b"\r\n");
                Step::Wait
            }
            State::Login if good => {
                self.look(line, script);
                self.identify(script, b"CAPA\r\n", out);
                Step::Entered
            }
            State::Greeting | State::User | State::Login if line.starts_with(b"-ERR") => {
                Step::Refused {
                    temporary: self.state == State::Greeting
                        || contains(line, b"[SYS/TEMP]")
                        || contains(line, b"[IN-USE]"),
                }
            }
            State::Identify if line == b"." || line.starts_with(b"-ERR") => {
                self.state = State::Rest { idling: false };
                Step::Settled
            }
            State::Identify => {
                self.look(line, script);
                Step::Wait
            }
            State::Retrieve if good => {
                self.state = State::Message;
                Step::Wait
            }
            State::Asked | State::Retrieve if good || line.starts_with(b"-ERR") => {
                self.answered(good)
            }
            State::Message if line == b"." => self.answered(true),
            State::Message => Step::Wait,
            State::Leave => Step::Over,
            _ => Step::Nonsense,
        }
    }

    fn log_in(&mut self, script: &Script<'_>, out: &mut Vec<u8>) {
        match script.protocol {
            // A quoted string has only ASCII.
            MailProtocol::Imap if !script.user.is_ascii() || !script.password.is_ascii() => {
                self.state = State::Login;
                out.extend_from_slice(b"a AUTHENTICATE PLAIN");
            }
            MailProtocol::Imap => {
                self.state = State::Login;
                out.extend_from_slice(b"a LOGIN ");
                quoted(script.user, out);
                out.push(b' ');
                quoted(script.password, out);
            }
            MailProtocol::Pop3 => {
                self.state = State::User;
                out.extend_from_slice(b"USER ");
                out.extend_from_slice(script.user);
            }
        }
        out.extend_from_slice(b"\r\n");
    }

    /// Asks the backend who it is, unless it said so or nobody wants to know.
    fn identify(&mut self, script: &Script<'_>, question: &[u8], out: &mut Vec<u8>) {
        if script.mark.is_some() && self.backend.is_none() {
            self.state = State::Identify;
            out.extend_from_slice(question);
        } else {
            self.rest(script, out);
        }
    }

    /// Opens INBOX, where the session needs it, on its way to rest.
    fn rest(&mut self, script: &Script<'_>, out: &mut Vec<u8>) -> Step {
        let needs_mailbox = script.opens_mailbox || script.hold == Some(Activity::Fetching);
        let (state, command) = match &self.reader {
            Some(reader) => (State::Reading, reader.open()),
            None if script.protocol == MailProtocol::Imap && needs_mailbox => {
                (State::Examine, &b"e EXAMINE INBOX\r\n"[..])
            }
            None => return self.idle(script, out),
        };
        self.state = state;
        out.extend_from_slice(command);
        Step::Opening
    }

    fn idle(&mut self, script: &Script<'_>, out: &mut Vec<u8>) -> Step {
        if (script.protocol, script.hold) != (MailProtocol::Imap, Some(Activity::Idle)) {
            self.state = State::Rest { idling: false };
            return Step::Settled;
        }
        self.state = State::Idle;
        out.extend_from_slice(b"d IDLE\r\n");
        Step::Wait
    }

    /// Whether the session has come to rest: it idles, sends commands, or ends.
    pub(crate) fn is_settled(&self) -> bool {
        use State::{Asked, Leave, Message, Rest, Retrieve};
        matches!(self.state, Rest { .. } | Asked | Retrieve | Message | Leave)
            || self
                .reader
                .as_ref()
                .is_some_and(|reader| reader.is_settled())
    }

    /// Looks for the backend's address.
    fn look(&mut self, line: &[u8], script: &Script<'_>) {
        let Some(mark) = script.mark else { return };
        let Some(at) = find(line, mark) else { return };
        let rest = &line[at + mark.len()..];
        let end = rest
            .iter()
            .position(|byte| byte.is_ascii_whitespace() || b"\"()[],;".contains(byte));
        let address = &rest[..end.unwrap_or(rest.len())];
        if self.backend.is_none() && !address.is_empty() {
            self.backend = Some(address.to_vec());
        }
    }
}

/// The length of the literal that follows this line.
fn literal(line: &[u8]) -> Option<usize> {
    let line = line.strip_suffix(b"}")?;
    let digits = &line[memchr::memrchr(b'{', line)? + 1..];
    str::from_utf8(digits).ok()?.parse().ok()
}

fn find(line: &[u8], part: &[u8]) -> Option<usize> {
    memchr::memmem::find(line, part)
}

fn contains(line: &[u8], part: &[u8]) -> bool {
    find(line, part).is_some()
}

/// Appends `text` as an IMAP quoted string; the plan was checked for what cannot be in one.
fn quoted(text: &[u8], out: &mut Vec<u8>) {
    out.push(b'"');
    for byte in text {
        if matches!(byte, b'"' | b'\\') {
            out.push(b'\\');
        }
        out.push(*byte);
    }
    out.push(b'"');
}

#[cfg(test)]
mod tests {
    use super::*;

    const IMAP: Script<'_> = Script {
        protocol: MailProtocol::Imap,
        security: Security::StartTls,
        mark: Some(b"at="),
        hold: Some(Activity::Idle),
        opens_mailbox: false,
        user: b"a\"b",
        password: b"p w\\",
    };

    fn say(dialogue: &mut Dialogue, script: &Script<'_>, line: &str) -> (Step, String) {
        let mut out = Vec::new();
        let step = dialogue.line(line.as_bytes(), script, &mut out);
        (step, String::from_utf8(out).unwrap())
    }

    #[track_caller]
    fn expect(dialogue: &mut Dialogue, script: &Script<'_>, line: &str, step: Step, out: &str) {
        assert_eq!(
            say(dialogue, script, line),
            (step, out.to_owned()),
            "{line}"
        );
    }

    #[test]
    fn a_password_with_an_umlaut_goes_by_sasl() {
        let script = Script {
            security: Security::Plain,
            user: b"a",
            password: "ü".as_bytes(),
            ..IMAP
        };
        let mut dialogue = Dialogue::new(None);
        expect(
            &mut dialogue,
            &script,
            "* OK hi",
            Step::Wait,
            "a AUTHENTICATE PLAIN\r\n",
        );
        expect(&mut dialogue, &script, "+ ", Step::Wait, "AGEAw7w=\r\n");
    }

    #[test]
    fn an_imap_session() {
        let mut dialogue = Dialogue::new(None);
        let mut expect = |line, step, out| expect(&mut dialogue, &IMAP, line, step, out);
        expect(
            "* OK [CAPABILITY IMAP4rev1] hi",
            Step::Wait,
            "t STARTTLS\r\n",
        );
        expect("t OK begin", Step::StartTls, "");
        let mut out = Vec::new();
        dialogue.secured(&IMAP, &mut out);
        assert_eq!(out, b"a LOGIN \"a\\\"b\" \"p w\\\\\"\r\n");
        let mut expect =
            |line, step, out| super::tests::expect(&mut dialogue, &IMAP, line, step, out);
        expect("* CAPABILITY x", Step::Wait, "");
        expect("a OK Logged in", Step::Entered, "i ID NIL\r\n");
        expect("* ID (\"host\" \"at=10.0.0.1\")", Step::Wait, "");
        expect("i OK", Step::Wait, "d IDLE\r\n");
        expect("+ idling", Step::Settled, "");
        expect("* OK Still here", Step::Wait, "");
        assert_eq!(dialogue.backend.as_deref(), Some(&b"10.0.0.1"[..]));
        let mut out = Vec::new();
        dialogue.leave(MailProtocol::Imap, &mut out);
        assert_eq!(out, b"DONE\r\nz LOGOUT\r\n");
        for (line, step) in [
            ("d OK", Step::Wait),
            ("* BYE", Step::Wait),
            ("z OK", Step::Over),
        ] {
            super::tests::expect(&mut dialogue, &IMAP, line, step, "");
        }
    }

    #[test]
    fn a_pop3_session() {
        let script = Script {
            protocol: MailProtocol::Pop3,
            security: Security::Plain,
            ..IMAP
        };
        let mut dialogue = Dialogue::new(None);
        let mut expect = |line, step, out| expect(&mut dialogue, &script, line, step, out);
        expect("+OK hi", Step::Wait, "USER a\"b\r\n");
        expect("+OK", Step::Wait, "PASS p w\\\r\n");
        expect("+OK Logged in.", Step::Entered, "CAPA\r\n");
        expect("+OK", Step::Wait, "");
        expect("IMPLEMENTATION at=b2", Step::Wait, "");
        expect(".", Step::Settled, "");
        assert_eq!(dialogue.backend.as_deref(), Some(&b"b2"[..]));
        let mut out = Vec::new();
        dialogue.leave(MailProtocol::Pop3, &mut out);
        assert_eq!(out, b"QUIT\r\n");
        super::tests::expect(&mut dialogue, &script, "+OK bye", Step::Over, "");
    }

    #[test]
    fn refusals_are_told_apart() {
        let script = Script {
            security: Security::Plain,
            ..IMAP
        };
        let pop3 = Script {
            protocol: MailProtocol::Pop3,
            ..script
        };
        let refused = |temporary| Step::Refused { temporary };
        for (line, step) in [
            ("a NO [AUTHENTICATIONFAILED] no", refused(false)),
            ("a NO [UNAVAILABLE] later", refused(true)),
            ("* BYE gone", refused(true)),
            ("a BAD what", Step::Nonsense),
            ("+OK", Step::Nonsense),
        ] {
            let mut dialogue = Dialogue::new(None);
            say(&mut dialogue, &script, "* OK hi");
            expect(&mut dialogue, &script, line, step, "");
        }
        for (line, step) in [
            ("-ERR [AUTH] no", refused(false)),
            ("-ERR [SYS/TEMP] later", refused(true)),
            ("* OK", Step::Nonsense),
        ] {
            let mut dialogue = Dialogue::new(None);
            say(&mut dialogue, &pop3, "+OK hi");
            say(&mut dialogue, &pop3, "+OK");
            expect(&mut dialogue, &pop3, line, step, "");
        }
        // No TLS to be had: the password is not sent.
        let starttls = Script {
            security: Security::StartTls,
            ..script
        };
        let mut dialogue = Dialogue::new(None);
        say(&mut dialogue, &starttls, "* OK hi");
        expect(&mut dialogue, &starttls, "t NO", Step::Nonsense, "");
    }
}

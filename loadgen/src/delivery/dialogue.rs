//! One connection of LMTP or submission as a pure function from lines to lines.

use base64::prelude::{BASE64_STANDARD, Engine};

use crate::plan::{DeliveryProtocol, Security};

/// A name that exists nowhere, for `LHLO` and `EHLO`.
const OWN_NAME: &str = "loadgen.invalid";

/// What a line means to the connection's owner.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Step {
    Wait,
    /// TLS is to begin now.
    StartTls,
    /// The server asks for the login: [`Dialogue::log_in`].
    LogIn,
    /// The server takes mail: [`Dialogue::send`].
    Ready,
    /// The message is to be sent now, with its final dot.
    Message,
    /// The server has refused a recipient. The others may still get the mail.
    Declined,
    /// The transaction has ended: [`Dialogue::outcome`]. Only after a whole one may another follow.
    Ended {
        is_whole: bool,
    },
    /// The server does not speak the protocol here.
    Nonsense,
}

/// The worst reply of a transaction.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Outcome {
    Acknowledged,
    Deferred,
    Refused,
}

/// The reply that is due.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Greeting,
    Hello,
    StartTls,
    Login,
    Idle,
    /// That to `MAIL`, a `RCPT` or `DATA`, with the command's number.
    Envelope(usize),
    /// That to the message, with its number: LMTP has one for each accepted recipient.
    Verdict(usize),
}

pub(super) struct Dialogue {
    protocol: DeliveryProtocol,
    needs_tls: bool,
    has_pipelining: bool,
    state: State,
    /// The commands of the transaction, and how many of their bytes have been sent.
    envelope: Vec<u8>,
    envelope_sent: usize,
    recipients: usize,
    /// The positions of the recipients whom the server has accepted, and of those for whom it has the mail.
    accepted: Vec<usize>,
    acknowledged: Vec<usize>,
    outcome: Outcome,
}

impl Dialogue {
    pub(super) fn new(protocol: DeliveryProtocol, security: Security) -> Self {
        Self {
            protocol,
            needs_tls: security == Security::StartTls,
            has_pipelining: false,
            state: State::Greeting,
            envelope: Vec::new(),
            envelope_sent: 0,
            recipients: 0,
            accepted: Vec::new(),
            acknowledged: Vec::new(),
            outcome: Outcome::Acknowledged,
        }
    }

    /// Whether a transaction may begin.
    pub(super) fn is_idle(&self) -> bool {
        self.state == State::Idle
    }

    pub(super) fn outcome(&self) -> Outcome {
        self.outcome
    }

    /// The positions of the recipients that were acknowledged since the last call.
    pub(super) fn take_acknowledged(&mut self) -> impl Iterator<Item = usize> {
        self.acknowledged.drain(..)
    }

    /// Greets the server: after its greeting, and again after `STARTTLS`.
    pub(super) fn greet(&mut self, out: &mut Vec<u8>) {
        let verb = match self.protocol {
            DeliveryProtocol::Lmtp => "LHLO",
            DeliveryProtocol::Submission => "EHLO",
        };
        (self.state, self.has_pipelining) = (State::Hello, false);
        out.extend_from_slice(format!("{verb} {OWN_NAME}\r\n").as_bytes());
    }

    pub(super) fn log_in(&mut self, user: &[u8], password: &[u8], out: &mut Vec<u8>) {
        let plain = BASE64_STANDARD.encode([b"\0", user, b"\0", password].concat());
        out.extend_from_slice(format!("AUTH PLAIN {plain}\r\n").as_bytes());
    }

    /// Begins a transaction. The plan was checked for what cannot be in an address.
    pub(super) fn send<'a>(
        &mut self,
        from: &[u8],
        to: impl Iterator<Item = &'a [u8]>,
        out: &mut Vec<u8>,
    ) {
        self.envelope.clear();
        self.accepted.clear();
        (self.envelope_sent, self.recipients, self.outcome) = (0, 0, Outcome::Acknowledged);
        self.add_command(b"MAIL FROM:<", from);
        for recipient in to {
            self.add_command(b"RCPT TO:<", recipient);
            self.recipients += 1;
        }
        self.envelope.extend_from_slice(b"DATA\r\n");
        self.state = State::Envelope(0);
        self.send_commands(out);
    }

    fn add_command(&mut self, verb: &[u8], address: &[u8]) {
        for part in [verb, address, b">\r\n"] {
            self.envelope.extend_from_slice(part);
        }
    }

    /// Sends all commands that are left, as Postfix does, or without pipelining the next one.
    fn send_commands(&mut self, out: &mut Vec<u8>) {
        let rest = &self.envelope[self.envelope_sent..];
        let first_end = memchr::memchr(b'\n', rest).filter(|_| !self.has_pipelining);
        let length = first_end.map_or(rest.len(), |end| end + 1);
        out.extend_from_slice(&rest[..length]);
        self.envelope_sent += length;
    }

    /// Takes a line, without its end; the answer is appended to `out`.
    pub(super) fn line(&mut self, line: &[u8], out: &mut Vec<u8>) -> Step {
        let (class, text) = match line {
            [class @ b'2'..=b'5', b'0'..=b'9', b'0'..=b'9', text @ ..] => (*class, text),
            _ => return Step::Nonsense,
        };
        let keyword = text.get(1..).unwrap_or_default();
        self.has_pipelining |=
            self.state == State::Hello && keyword.eq_ignore_ascii_case(b"PIPELINING");
        if text.starts_with(b"-") {
            return Step::Wait;
        }
        self.outcome = self.outcome.max(match class {
            b'4' => Outcome::Deferred,
            b'5' => Outcome::Refused,
            _ => Outcome::Acknowledged,
        });
        match (self.state, class) {
            (State::Envelope(command), _) => self.envelope_reply(command, class, out),
            (State::Verdict(_), b'3') => Step::Nonsense,
            (State::Verdict(reply), _) => self.verdict(reply, class == b'2'),
            (_, b'4' | b'5') => Step::Ended { is_whole: false },
            (State::Greeting, b'2') => {
                self.greet(out);
                Step::Wait
            }
            (State::Hello, b'2') if std::mem::take(&mut self.needs_tls) => {
                self.state = State::StartTls;
                out.extend_from_slice(b"STARTTLS\r\n");
                Step::Wait
            }
            (State::StartTls, b'2') => Step::StartTls,
            (State::Hello, b'2') if self.protocol == DeliveryProtocol::Submission => {
                self.state = State::Login;
                Step::LogIn
            }
            (State::Hello | State::Login, b'2') => {
                self.state = State::Idle;
                Step::Ready
            }
            _ => Step::Nonsense,
        }
    }

    fn envelope_reply(&mut self, command: usize, class: u8, out: &mut Vec<u8>) -> Step {
        let (is_recipient, is_data) = (
            (1..=self.recipients).contains(&command),
            command > self.recipients,
        );
        let is_hopeless = command == self.recipients && self.accepted.is_empty();
        let step = match class {
            b'3' if is_data => {
                self.state = State::Verdict(0);
                return Step::Message;
            }
            b'2' if !is_data => {
                self.accepted.extend(command.checked_sub(1));
                Step::Wait
            }
            b'2' | b'3' => return Step::Nonsense,
            _ if is_recipient && !is_hopeless => Step::Declined,
            _ => return Step::Ended { is_whole: false },
        };
        self.state = State::Envelope(command + 1);
        self.send_commands(out);
        step
    }

    fn verdict(&mut self, reply: usize, is_good: bool) -> Step {
        let until = match self.protocol {
            DeliveryProtocol::Lmtp => reply + 1,
            DeliveryProtocol::Submission => self.accepted.len(),
        };
        if is_good {
            self.acknowledged
                .extend_from_slice(&self.accepted[reply..until]);
        }
        if until < self.accepted.len() {
            self.state = State::Verdict(until);
            return if is_good { Step::Wait } else { Step::Declined };
        }
        self.state = State::Idle;
        Step::Ended { is_whole: true }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn expect(dialogue: &mut Dialogue, exchanges: &[(&str, Step, &str)]) {
        for (line, step, answer) in exchanges {
            let mut out = Vec::new();
            let found = dialogue.line(line.as_bytes(), &mut out);
            assert_eq!(
                (found, str::from_utf8(&out).unwrap()),
                (*step, *answer),
                "{line}"
            );
        }
    }

    fn send(dialogue: &mut Dialogue, from: &str, to: &[&str]) -> String {
        let mut out = Vec::new();
        dialogue.send(
            from.as_bytes(),
            to.iter().map(|name| name.as_bytes()),
            &mut out,
        );
        String::from_utf8(out).unwrap()
    }

    fn lmtp() -> Dialogue {
        let mut dialogue = Dialogue::new(DeliveryProtocol::Lmtp, Security::Plain);
        expect(
            &mut dialogue,
            &[
                ("220 hi", Step::Wait, "LHLO loadgen.invalid\r\n"),
                ("250-host", Step::Wait, ""),
                ("250 PIPELINING", Step::Ready, ""),
            ],
        );
        dialogue
    }

    #[test]
    fn lmtp_has_a_verdict_for_each_accepted_recipient() {
        let mut dialogue = lmtp();
        let envelope = "MAIL FROM:<>\r\nRCPT TO:<a>\r\nRCPT TO:<b>\r\nRCPT TO:<c>\r\nDATA\r\n";
        assert_eq!(send(&mut dialogue, "", &["a", "b", "c"]), envelope);
        expect(
            &mut dialogue,
            &[
                ("250 OK", Step::Wait, ""),
                ("451 later", Step::Declined, ""),
                ("250 OK", Step::Wait, ""),
                ("250 OK", Step::Wait, ""),
                ("354 go", Step::Message, ""),
                ("452 full", Step::Declined, ""),
                ("250 Saved", Step::Ended { is_whole: true }, ""),
            ],
        );
        assert_eq!(Vec::from_iter(dialogue.take_acknowledged()), [2]);
        assert!(dialogue.outcome() == Outcome::Deferred && dialogue.is_idle());
    }

    #[test]
    fn no_message_is_sent_without_a_recipient() {
        let mut dialogue = lmtp();
        send(&mut dialogue, "", &["a"]);
        expect(
            &mut dialogue,
            &[
                ("250 OK", Step::Wait, ""),
                ("550 unknown", Step::Ended { is_whole: false }, ""),
            ],
        );
        assert_eq!(dialogue.outcome(), Outcome::Refused);
    }

    #[test]
    fn submission_without_pipelining_has_one_command_at_a_time() {
        let mut dialogue = Dialogue::new(DeliveryProtocol::Submission, Security::StartTls);
        expect(
            &mut dialogue,
            &[
                ("220 hi", Step::Wait, "EHLO loadgen.invalid\r\n"),
                ("250 PIPELINING", Step::Wait, "STARTTLS\r\n"),
                ("220 go", Step::StartTls, ""),
            ],
        );
        dialogue.greet(&mut Vec::new());
        expect(
            &mut dialogue,
            &[
                ("250 AUTH PLAIN", Step::LogIn, ""),
                ("235 OK", Step::Ready, ""),
            ],
        );
        assert_eq!(
            send(&mut dialogue, "a@b", &["c", "d"]),
            "MAIL FROM:<a@b>\r\n"
        );
        expect(
            &mut dialogue,
            &[
                ("250 OK", Step::Wait, "RCPT TO:<c>\r\n"),
                ("250 OK", Step::Wait, "RCPT TO:<d>\r\n"),
                ("250 OK", Step::Wait, "DATA\r\n"),
                ("354 go", Step::Message, ""),
                ("250 queued", Step::Ended { is_whole: true }, ""),
            ],
        );
        assert_eq!(Vec::from_iter(dialogue.take_acknowledged()), [0, 1]);
    }

    #[test]
    fn no_password_is_sent_without_the_tls_that_was_asked_for() {
        let mut dialogue = Dialogue::new(DeliveryProtocol::Submission, Security::StartTls);
        expect(
            &mut dialogue,
            &[
                ("220 hi", Step::Wait, "EHLO loadgen.invalid\r\n"),
                ("250 host", Step::Wait, "STARTTLS\r\n"),
                ("502 no", Step::Ended { is_whole: false }, ""),
                ("* OK", Step::Nonsense, ""),
            ],
        );
    }
}

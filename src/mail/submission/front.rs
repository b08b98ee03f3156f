//! A mail program that wants to send, before its login.

use crate::Refusal;
use crate::dialogue::Welcome;
use crate::dialogue::client::{ClientContext, ClientRequest, Dialogue, End, Fault};
use crate::forwarded::Heard;
use crate::origin::Hello;
use crate::outbound::Word;
use crate::sasl::Mechanism;
use crate::text::split_word;

/// What a proxy may say of its client.
const XCLIENT: &str =
    "XCLIENT ADDR PORT PROTO HELO SESSION CLIENT-TRANSPORT TTL DESTADDR DESTPORT DESTNAME FORWARD";

/// The dialogue with a submission client before its login.
#[derive(Debug, Default)]
pub struct Submission {
    /// How the client has introduced itself.
    name: Word,
    is_extended: bool,
}

impl Submission {
    /// Sends the greeting.
    pub fn greet(talk: &mut ClientContext) -> Submission {
        let offer = talk.offer.clone();
        talk.say(&[
            b"220 ",
            offer.host.as_bytes(),
            b" ",
            offer.greeting.as_bytes(),
        ]);
        Submission::default()
    }

    fn obey(&mut self, talk: &mut ClientContext, line: &[u8]) -> Option<ClientRequest> {
        let (name, argument) = split_word(line);
        let argument = argument.unwrap_or_default().trim_ascii();
        let faults = std::mem::take(&mut talk.faults);
        match name.to_ascii_uppercase().as_slice() {
            b"EHLO" | b"HELO" if argument.is_empty() => {
                return bad(talk, faults, b"501 Missing hostname");
            }
            b"EHLO" => {
                self.introduced(argument, true);
                capabilities(talk);
            }
            b"HELO" => {
                self.introduced(argument, false);
                let offer = talk.offer.clone();
                talk.say(&[b"250 ", offer.host.as_bytes()]);
            }
            b"STARTTLS" if talk.can_start_tls() => {
                talk.say(&[b"220 2.0.0 Begin TLS negotiation now."]);
                return Some(ClientRequest::StartTls);
            }
            b"STARTTLS" => talk.say(&[match talk.protection.tls {
                true => b"502 5.5.1 TLS is already active.",
                false => b"502 5.5.1 TLS support isn't enabled.",
            }]),
            b"AUTH" => {
                let (mechanism, initial) = split_word(argument.trim_ascii_end());
                return self.authenticate(talk, mechanism, initial);
            }
            b"XCLIENT" => self.forwarded(talk, argument),
            b"NOOP" | b"RSET" => talk.say(&[b"250 2.0.0 OK"]),
            b"QUIT" => {
                talk.say(&[b"221 2.0.0 Bye"]);
                return Some(ClientRequest::Close(End::LoggedOut));
            }
            b"MAIL" | b"RCPT" | b"DATA" | b"BDAT" | b"BURL" | b"VRFY" | b"EXPN" => {
                talk.say(&[b"530 5.7.0 Authentication required."]);
            }
            _ => return bad(talk, faults, b"500 5.5.1 Unknown command"),
        }
        None
    }

    fn introduced(&mut self, name: &[u8], is_extended: bool) {
        self.name = Word::host(name).unwrap_or_default();
        self.is_extended = is_extended;
    }

    /// A proxy speaks of its client. After that the dialogue begins again.
    fn forwarded(&mut self, talk: &mut ClientContext, argument: &[u8]) {
        match talk.hear_xclient(argument.split(|&byte| byte == b' ').map(plain)) {
            Heard::Taken => *self = Submission::greet(talk),
            Heard::Untrusted => talk.say(&[b"550 5.7.14 You are not from trusted IP"]),
            Heard::Invalid => talk.say(&[b"501 5.5.4 Invalid parameters"]),
        }
    }
}

/// Answers a bad command that follows `faults` other bad ones.
fn bad(talk: &mut ClientContext, faults: u8, answer: &[u8]) -> Option<ClientRequest> {
    talk.faults = faults;
    if talk.is_last_fault() {
        let offer = talk.offer.clone();
        let host = offer.host.as_bytes();
        talk.say(&[b"421 4.7.0 ", host, b" Too many invalid commands."]);
        return Some(ClientRequest::Close(End::TooManyFaults));
    }
    talk.say(&[answer]);
    None
}

impl Dialogue for Submission {
    fn next_wish(&mut self, talk: &mut ClientContext) -> Option<ClientRequest> {
        loop {
            let Ok(line) = talk.next_line() else {
                talk.say(&[b"500 5.5.2 Line too long"]);
                return Some(ClientRequest::Close(End::TooLong));
            };
            let line = line?;
            let wish = match talk.exchange.take() {
                Some(exchange) => self.respond(talk, exchange, Some(&line)),
                None => self.obey(talk, &line),
            };
            if wish.is_some() {
                return wish;
            }
        }
    }

    fn hello(&self, talk: &ClientContext) -> Hello {
        let forwarded = talk.forwarded.as_ref();
        let name = forwarded.and_then(|it| it.hello.as_ref());
        let is_extended = forwarded.and_then(|it| it.is_extended);
        Hello {
            own: talk.offer.host.clone(),
            client: name.unwrap_or(&self.name).clone(),
            is_extended: is_extended.unwrap_or(self.is_extended),
        }
    }

    /// Everything before TLS counts for nothing (RFC 3207, section 4.2).
    fn secured(&mut self, _: &mut ClientContext) {
        *self = Submission::default();
    }

    fn challenge(&mut self, talk: &mut ClientContext, text: &[u8]) {
        talk.say(&[b"334 ", text]);
    }

    fn reject(&mut self, talk: &mut ClientContext, fault: Fault) {
        let code: &[u8] = match fault {
            Fault::Exposed => b"523 5.7.10 ",
            Fault::Unsupported => b"504 5.5.4 ",
            _ => b"501 5.5.2 ",
        };
        talk.say(&[code, fault.words().as_bytes()]);
    }

    fn refuse(&mut self, talk: &mut ClientContext, why: &Refusal) {
        let gone: &[u8] = b"Account is temporarily unavailable.";
        let (code, text): (&[u8], &[u8]) = match why {
            Refusal::Credentials => (b"535 5.7.8", b"Authentication failed."),
            Refusal::Temporary(text) => (b"454 4.7.0", text.as_deref().unwrap_or(gone)),
            Refusal::Broken => (b"454 4.7.0", gone),
            Refusal::Malformed(text) => (b"501 5.5.2", text),
            Refusal::Other { code, text } => (code, text),
        };
        talk.say(&[code, b" ", text]);
    }

    fn accept(&mut self, talk: &mut ClientContext, welcome: &Welcome) {
        talk.out.extend_from_slice(&welcome.before);
        talk.say(&[b"235 ", &welcome.text]);
    }

    fn part(&mut self, talk: &mut ClientContext, words: &str) {
        let offer = talk.offer.clone();
        talk.say(&[b"421 4.4.2 ", offer.host.as_bytes(), b" ", words.as_bytes()]);
    }
}

/// What xtext stands for (RFC 3461, section 4): `+3D` is `=`.
pub(crate) fn plain(text: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(text.len());
    let mut rest = text;
    while let [byte, after @ ..] = rest {
        let digits = after.get(..2).filter(|_| *byte == b'+');
        let digits = digits.filter(|it| it.iter().all(u8::is_ascii_hexdigit));
        let digits = digits.and_then(|it| std::str::from_utf8(it).ok());
        match digits.and_then(|it| u8::from_str_radix(it, 16).ok()) {
            Some(code) => {
                out.push(code);
                rest = &after[2..];
            }
            None => {
                out.push(*byte);
                rest = after;
            }
        }
    }
    out
}

/// The answer to EHLO, in Dovecot's order.
fn capabilities(talk: &mut ClientContext) {
    let mechanisms: Vec<&str> = talk.mechanisms().map(Mechanism::name).collect();
    let mut lines = talk.offer.features.lines();
    lines.push(format!("AUTH {}", mechanisms.join(" ")));
    if talk.can_start_tls() {
        lines.push("STARTTLS".to_owned());
    }
    lines.sort_by_key(|line| (line == "PIPELINING", line.clone()));
    if talk.protection.is_trusted {
        lines.push(XCLIENT.to_owned());
    }
    lines.insert(0, talk.offer.host.clone());
    let last = lines.len() - 1;
    for (at, line) in lines.iter().enumerate() {
        let code: &[u8] = if at == last { b"250 " } else { b"250-" };
        talk.say(&[code, line.as_bytes()]);
    }
}

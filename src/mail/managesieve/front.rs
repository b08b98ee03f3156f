//! A client that speaks ManageSieve, before its login.

use crate::Refusal;
use crate::dialogue::Welcome;
use crate::dialogue::client::{ClientContext, ClientRequest, Dialogue, End, Fault};
use crate::forwarded::Heard;
use crate::imap::command::{
    Argument, Command, Framed, Framing, SyntaxError, parse_text, parse_untagged, quoted,
};
use crate::sasl::Mechanism;

/// The dialogue with a ManageSieve client before its login.
#[derive(Debug, Default)]
pub struct ManageSieve {
    framing: Framing,
    /// The list is due once TLS has begun.
    starts_tls: bool,
}

impl ManageSieve {
    /// Sends the greeting.
    pub fn greet(talk: &mut ClientContext) -> ManageSieve {
        let greeting = talk.offer.greeting.clone();
        capabilities(talk, &greeting);
        ManageSieve::default()
    }

    fn obey(&mut self, talk: &mut ClientContext, command: Command) -> Option<ClientRequest> {
        let arguments = match command.arguments {
            Ok(arguments) => arguments,
            Err(SyntaxError(why)) => {
                answer(talk, b"NO", why);
                return None;
            }
        };
        match (command.name.as_slice(), arguments.as_slice()) {
            (b"CAPABILITY", []) => capabilities(talk, "Capability completed."),
            (b"STARTTLS", []) if talk.can_start_tls() => {
                answer(talk, b"OK", "Begin TLS negotiation now.");
                self.starts_tls = true;
                return Some(ClientRequest::StartTls);
            }
            (b"STARTTLS", []) if talk.protection.tls => {
                answer(talk, b"NO", "TLS is already active.");
            }
            (b"STARTTLS", []) => answer(talk, b"NO", "TLS support isn't enabled."),
            (b"AUTHENTICATE", [Argument::Text(mechanism)]) => {
                return self.authenticate(talk, mechanism, None);
            }
            (b"AUTHENTICATE", [Argument::Text(mechanism), Argument::Text(initial), ..]) => {
                return self.authenticate(talk, mechanism, Some(initial));
            }
            (b"XCLIENT", words) => {
                let texts = words.iter().filter_map(|word| match word {
                    Argument::Text(text) => Some(&text[..]),
                    Argument::List(_) => None,
                });
                match talk.hear_xclient(texts) {
                    Heard::Taken => answer(talk, b"OK", "Updated"),
                    Heard::Untrusted => answer(talk, b"NO", "You are not from trusted IP"),
                    Heard::Invalid => answer(talk, b"NO", "Invalid parameters"),
                }
            }
            (b"NOOP", []) => answer(talk, b"OK", "NOOP Completed"),
            (b"NOOP", [Argument::Text(tag)]) if tag.iter().all(can_be_quoted) => {
                talk.say(&[b"OK (TAG ", &quoted(tag), b") \"Done\""]);
            }
            (b"LOGOUT", []) => {
                answer(talk, b"OK", "Logout completed.");
                return Some(ClientRequest::Close(End::LoggedOut));
            }
            _ => return bad(talk),
        }
        None
    }
}

impl Dialogue for ManageSieve {
    fn next_wish(&mut self, talk: &mut ClientContext) -> Option<ClientRequest> {
        loop {
            let wish = match self.framing.next(&mut talk.input) {
                Framed::More => return None,
                // Nobody waits for leave to send a literal here.
                Framed::Asks => None,
                Framed::Command(text) => match talk.exchange.take() {
                    Some(exchange) => {
                        let text = parse_text(&text);
                        self.respond(talk, exchange, text.as_deref().map(Vec::as_slice))
                    }
                    None => match parse_untagged(&text) {
                        Some(command) => self.obey(talk, command),
                        None => bad(talk),
                    },
                },
                Framed::TooLong | Framed::TooLarge => {
                    answer(talk, b"BYE", "Input buffer full, aborting");
                    Some(ClientRequest::Close(End::TooLong))
                }
            };
            if wish.is_some() {
                return wish;
            }
        }
    }

    fn secured(&mut self, talk: &mut ClientContext) {
        if std::mem::take(&mut self.starts_tls) {
            capabilities(talk, "TLS negotiation successful.");
        }
    }

    fn challenge(&mut self, talk: &mut ClientContext, text: &[u8]) {
        talk.say(&[&quoted(text)]);
    }

    fn reject(&mut self, talk: &mut ClientContext, fault: Fault) {
        answer(talk, b"NO", fault.words());
    }

    fn refuse(&mut self, talk: &mut ClientContext, why: &Refusal) {
        let gone: &[u8] = b"Account is temporarily unavailable.";
        let (code, text): (&[u8], &[u8]) = match why {
            Refusal::Credentials => (b"", b"Authentication failed."),
            Refusal::Temporary(text) => (b"TRYLATER", text.as_deref().unwrap_or(gone)),
            Refusal::Broken => (b"TRYLATER/NORETRY", gone),
            Refusal::Malformed(text) => (b"", text),
            Refusal::Other { code, text } => (code, text),
        };
        match code {
            b"" => talk.say(&[b"NO ", &quoted(text)]),
            code => talk.say(&[b"NO (", code, b") ", &quoted(text)]),
        }
    }

    fn accept(&mut self, talk: &mut ClientContext, welcome: &Welcome) {
        match welcome.text.is_empty() {
            true => talk.say(&[b"OK"]),
            false => talk.say(&[b"OK ", &welcome.text]),
        }
    }

    fn part(&mut self, talk: &mut ClientContext, words: &str) {
        answer(talk, b"BYE", words);
    }
}

/// Other bytes would need a literal, by which a client's text could begin a line of the answer.
fn can_be_quoted(byte: &u8) -> bool {
    *byte == b'\t' || !byte.is_ascii_control()
}

fn answer(talk: &mut ClientContext, status: &[u8], words: &str) {
    talk.say(&[status, b" ", &quoted(words.as_bytes())]);
}

fn bad(talk: &mut ClientContext) -> Option<ClientRequest> {
    if talk.is_last_fault() {
        answer(talk, b"BYE", "Too many invalid MANAGESIEVE commands.");
        return Some(ClientRequest::Close(End::TooManyFaults));
    }
    let words = "Error in MANAGESIEVE command received by server.";
    answer(talk, b"NO", words);
    None
}

/// The list, and the words that end it.
fn capabilities(talk: &mut ClientContext, words: &str) {
    for name in super::ADVERTISED {
        if let Some(value) = talk.offer.features.get(name) {
            let (name, value) = (quoted(name.as_bytes()), quoted(value.as_bytes()));
            talk.say(&[&name, b" ", &value]);
        }
    }
    let mechanisms: Vec<&str> = talk.mechanisms().map(Mechanism::name).collect();
    talk.say(&[b"\"SASL\" ", &quoted(mechanisms.join(" ").as_bytes())]);
    if talk.can_start_tls() {
        talk.say(&[b"\"STARTTLS\""]);
    }
    if let Some(version) = talk.offer.features.get("VERSION") {
        talk.say(&[b"\"VERSION\" ", &quoted(version.as_bytes())]);
    }
    if talk.protection.is_trusted {
        talk.say(&[b"\"XCLIENT\""]);
    }
    answer(talk, b"OK", words);
}

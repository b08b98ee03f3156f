//! A mail client that speaks POP3, before its login.

use super::{POLICIES, USUAL};
use crate::Refusal;
use crate::dialogue::Welcome;
use crate::dialogue::client::{ClientContext, ClientRequest, Dialogue, End, Fault};
use crate::forwarded::Heard;
use crate::sasl::{Credentials, Mechanism};
use crate::text::split_word;

/// The dialogue with a POP3 client before its login.
#[derive(Debug, Default)]
pub struct Pop3 {
    /// What USER has said.
    user: Option<Vec<u8>>,
}

impl Pop3 {
    /// Sends the greeting.
    pub fn greet(talk: &mut ClientContext) -> Pop3 {
        let greeting = talk.offer.greeting.clone();
        let xclient: &[u8] = match talk.protection.is_trusted {
            true => b"[XCLIENT] ",
            false => b"",
        };
        let timestamp = talk.timestamp.as_ref().map(|it| format!(" {it}"));
        talk.say(&[
            b"+OK ",
            xclient,
            greeting.as_bytes(),
            timestamp.unwrap_or_default().as_bytes(),
        ]);
        Pop3::default()
    }

    fn obey(&mut self, talk: &mut ClientContext, line: &[u8]) -> Option<ClientRequest> {
        let (name, argument) = split_word(line);
        let mut name = name.to_ascii_uppercase();
        name.retain(|&byte| byte != b'\r');
        let faults = talk.faults;
        // As in Dovecot, AUTH is the one known command that keeps the count.
        if name != b"AUTH" {
            talk.faults = 0;
        }
        match (name.as_slice(), argument.unwrap_or_default()) {
            (b"CAPA", _) => capabilities(talk),
            (b"STLS", _) if talk.can_start_tls() => {
                talk.say(&[b"+OK Begin TLS negotiation now."]);
                return Some(ClientRequest::StartTls);
            }
            (b"STLS", _) => talk.say(&[match talk.protection.tls {
                true => b"-ERR TLS is already active.",
                false => b"-ERR TLS support isn't enabled.",
            }]),
            (b"USER", user) if !talk.protection.private => self.forbid(talk, user),
            (b"PASS", _) if !talk.protection.private => self.forbid(talk, b""),
            (b"USER", user) => {
                self.user = Some(user.to_vec());
                talk.say(&[b"+OK"]);
            }
            (b"PASS", password) => {
                let Some(user) = self.user.take() else {
                    talk.say(&[b"-ERR No username given."]);
                    return None;
                };
                let credentials = Credentials::of_password(Mechanism::Plain, b"", &user, password);
                return self.log_in(talk, credentials);
            }
            (b"AUTH", [] | [b' ', ..]) => {
                talk.say(&[b"+OK"]);
                let names: Vec<_> = talk.mechanisms().map(Mechanism::name).collect();
                for name in names {
                    talk.say(&[name.as_bytes()]);
                }
                talk.say(&[b"."]);
            }
            (b"AUTH", argument) => {
                let (mechanism, initial) = split_word(argument.trim_ascii_end());
                return self.authenticate(talk, mechanism, initial);
            }
            (b"APOP", argument) => match apop(talk.timestamp.as_deref(), argument) {
                Ok(credentials) => return self.log_in(talk, credentials),
                Err(why) => talk.say(&[b"-ERR ", why.as_bytes()]),
            },
            (b"XCLIENT", words) => forwarded(talk, words),
            // Zimbra's nginx names its client this way.
            (b"XOIP", address) => forwarded(talk, &[b"ADDR=", address].concat()),
            (b"QUIT", _) => {
                talk.say(&[b"+OK Logging out"]);
                return Some(ClientRequest::Close(End::LoggedOut));
            }
            _ => {
                talk.faults = faults;
                talk.say(&[b"-ERR Unknown command."]);
                if talk.is_last_fault() {
                    talk.say(&[b"-ERR Too many invalid bad commands."]);
                    return Some(ClientRequest::Close(End::TooManyFaults));
                }
            }
        }
        None
    }
}

impl Dialogue for Pop3 {
    fn next_wish(&mut self, talk: &mut ClientContext) -> Option<ClientRequest> {
        loop {
            let Ok(line) = talk.next_line() else {
                talk.say(&[b"-ERR Input buffer full, aborting"]);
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

    fn challenge(&mut self, talk: &mut ClientContext, text: &[u8]) {
        talk.say(&[b"+ ", text]);
    }

    fn reject(&mut self, talk: &mut ClientContext, fault: Fault) {
        let status: &[u8] = match fault {
            Fault::Exposed | Fault::Unsupported => b"-ERR [AUTH] ",
            _ => b"-ERR ",
        };
        talk.say(&[status, fault.words().as_bytes()]);
    }

    fn refuse(&mut self, talk: &mut ClientContext, why: &Refusal) {
        let gone: &[u8] = b"Account is temporarily unavailable.";
        let (code, text): (&[u8], &[u8]) = match why {
            Refusal::Credentials => (b"AUTH", b"Authentication failed."),
            Refusal::Temporary(Some(text)) => (b"SYS/TEMP", text),
            Refusal::Temporary(None) | Refusal::Broken => (b"SYS/TEMP", gone),
            Refusal::Malformed(text) => (b"AUTH", text),
            Refusal::Other { code, text } => (code, text),
        };
        match code.is_empty() {
            true => talk.say(&[b"-ERR ", text]),
            false => talk.say(&[b"-ERR [", code, b"] ", text]),
        }
    }

    fn accept(&mut self, talk: &mut ClientContext, welcome: &Welcome) {
        match welcome.text.is_empty() {
            true => talk.say(&[b"+OK"]),
            false => talk.say(&[b"+OK ", &welcome.text]),
        }
    }

    fn part(&mut self, talk: &mut ClientContext, words: &str) {
        talk.say(&[b"-ERR ", words.as_bytes()]);
    }
}

/// A proxy names its client, in the words of XCLIENT.
fn forwarded(talk: &mut ClientContext, words: &[u8]) {
    let heard = talk.hear_xclient(words.split(|&byte| byte == b' '));
    talk.say(&[match heard {
        Heard::Taken => b"+OK Updated",
        Heard::Untrusted => b"+OK You are not from trusted IP - ignoring",
        Heard::Invalid => b"-ERR Invalid parameters",
    }]);
}

/// A name, and MD5 of the greeting's timestamp and the password in 32 hex digits. `None`: no user can have that name.
///
/// # Errors
/// Why it cannot be checked, in Dovecot's words.
fn apop(timestamp: Option<&str>, argument: &[u8]) -> Result<Option<Credentials>, &'static str> {
    let timestamp = timestamp.ok_or("APOP not enabled.")?;
    let (user, digits) = split_word(argument);
    let digits = digits.filter(|digits| digits.len() == 32);
    let digits = digits.ok_or("Invalid parameters.")?;
    let mut digest = [0; 16];
    for (byte, pair) in digest.iter_mut().zip(digits.as_chunks::<2>().0) {
        let pair = pair.iter().map(|digit| char::from(*digit).to_digit(16));
        let value = pair.reduce(|high, low| Some(high? * 16 + low?)).flatten();
        *byte = value.ok_or("Invalid characters in MD5 response.")? as u8;
    }
    Ok(Credentials::of_apop(timestamp, user, digest))
}

fn capabilities(talk: &mut ClientContext) {
    let is_private = talk.protection.private;
    talk.say(&[b"+OK"]);
    let offer = talk.offer.clone();
    for name in USUAL.map(|it| it.0).into_iter().chain(POLICIES) {
        if let Some(value) = offer.features.get(name) {
            talk.say(&[format!("{name} {value}").trim_end().as_bytes()]);
        }
    }
    if talk.can_start_tls() {
        talk.say(&[b"STLS"]);
    }
    if is_private {
        talk.say(&[b"USER"]);
    }
    let mut list = b"SASL".to_vec();
    for mechanism in talk.mechanisms() {
        list.push(b' ');
        list.extend_from_slice(mechanism.name().as_bytes());
    }
    talk.say(&[&list]);
    talk.say(&[b"."]);
}

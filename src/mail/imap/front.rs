//! A mail client that speaks IMAP, before its login.

use super::command::{Argument, Command, Framed, Framing, SyntaxError, parse, tag};
use crate::dialogue::Welcome;
use crate::dialogue::client::{ClientContext, ClientRequest, Dialogue, End, Fault};
use crate::forwarded::Heard;
use crate::sasl::{Credentials, Mechanism};
use crate::{Refusal, Secret};

/// The capabilities that come first where they are offered, in the order of Dovecot 2.4.
const FIRST: [&str; 7] = [
    "IMAP4rev1",
    "LOGIN-REFERRALS",
    "ID",
    "ENABLE",
    "IDLE",
    "SASL-IR",
    "LITERAL+",
];
/// Bytes that the list of capabilities usually has at most, with the words of the greeting.
const USUAL_LIST: usize = 200;
const EXPOSED: &[u8] =
    b"* BAD [ALERT] cleartext authentication not allowed without SSL/TLS, but your client did \
it anyway. If anyone was listening, the password was exposed.";

/// The dialogue with an IMAP client before its login.
#[derive(Debug, Default)]
pub struct Imap {
    framing: Framing,
    /// The tag of the login that is under way.
    tag: Vec<u8>,
    /// The client has asked what is offered though the greeting says it: it may not read the list in the answer to its
    /// login either. After STARTTLS every client has to ask, which says nothing.
    has_asked: bool,
    started_tls: bool,
}

impl Imap {
    /// Sends the greeting.
    pub fn greet(talk: &mut ClientContext) -> Imap {
        let mut words = capabilities(talk);
        words.extend_from_slice(b"] ");
        words.extend_from_slice(talk.offer.greeting.as_bytes());
        talk.say(&[b"* OK [CAPABILITY ", &words]);
        Imap::default()
    }

    fn obey(&mut self, talk: &mut ClientContext, command: Command) -> Option<ClientRequest> {
        let tag = &command.tag;
        let arguments = match command.arguments {
            Ok(arguments) => arguments,
            Err(SyntaxError(why)) => {
                talk.say(&[tag, b" BAD ", why.as_bytes()]);
                return None;
            }
        };
        match (command.name.as_slice(), arguments.as_slice()) {
            (b"CAPABILITY", _) => {
                self.has_asked |= !self.started_tls;
                let list = capabilities(talk);
                talk.say(&[b"* CAPABILITY ", &list]);
                let words = b"Pre-login capabilities listed, post-login capabilities have more.";
                ok(talk, tag, words)
            }
            (b"STARTTLS", _) if talk.can_start_tls() => {
                talk.say(&[tag, b" OK Begin TLS negotiation now."]);
                self.started_tls = true;
                Some(ClientRequest::StartTls)
            }
            (b"STARTTLS", _) => {
                let words: &[u8] = match talk.protection.tls {
                    true => b" BAD TLS is already active.",
                    false => b" BAD TLS support isn't enabled.",
                };
                talk.say(&[tag, words]);
                None
            }
            (b"LOGIN", [Argument::Text(user), Argument::Text(password)]) => {
                self.tag = command.tag;
                if !talk.protection.private {
                    talk.say(&[EXPOSED]);
                    self.forbid(talk, user);
                    return None;
                }
                let credentials = Credentials::of_password(Mechanism::Plain, b"", user, password);
                self.log_in(talk, credentials)
            }
            (b"AUTHENTICATE", [Argument::Text(mechanism)]) => {
                self.tag = command.tag;
                self.authenticate(talk, mechanism, None)
            }
            (b"AUTHENTICATE", [Argument::Text(mechanism), Argument::Text(initial)]) => {
                self.tag = command.tag;
                if talk.is_exposed(mechanism) {
                    talk.say(&[EXPOSED]);
                }
                self.authenticate(talk, mechanism, Some(initial))
            }
            (b"ID", [Argument::List(list), ..]) => identify(talk, tag, list),
            (b"ID", [Argument::Text(nil)]) if nil.eq_ignore_ascii_case(b"NIL") => {
                identify(talk, tag, &[])
            }
            (b"ID", []) => identify(talk, tag, &[]),
            (b"ID", _) => bad_identity(talk, tag),
            (b"ENABLE", _) => {
                talk.say(&[b"* ENABLED"]);
                ok(talk, tag, b"ENABLE ignored in non-authenticated state.")
            }
            (b"NOOP", _) => ok(talk, tag, b"NOOP completed."),
            (b"LOGOUT", _) => {
                talk.say(&[b"* BYE Logging out"]);
                talk.say(&[tag, b" OK Logout completed."]);
                Some(ClientRequest::Close(End::LoggedOut))
            }
            _ => bad(talk, tag),
        }
    }
}

impl Dialogue for Imap {
    fn next_wish(&mut self, talk: &mut ClientContext) -> Option<ClientRequest> {
        loop {
            let wish = match talk.exchange.take() {
                Some(exchange) => match talk.next_line() {
                    Ok(Some(line)) => self.respond(talk, exchange, Some(&line)),
                    Ok(None) => {
                        talk.exchange = Some(exchange);
                        return None;
                    }
                    Err(_) => too_long(talk, b"Authentication response too large"),
                },
                None => match self.framing.next(&mut talk.input) {
                    Framed::More => return None,
                    Framed::Asks => {
                        talk.say(&[b"+ OK"]);
                        None
                    }
                    Framed::Command(text) => match parse(&text) {
                        Some(command) => self.obey(talk, command),
                        None => bad(talk, tag(&text).unwrap_or(b"*")),
                    },
                    Framed::TooLong => too_long(talk, b"Input buffer full, aborting"),
                    Framed::TooLarge => too_long(talk, b"Literal size too large"),
                },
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
            Fault::Exposed => b" NO [PRIVACYREQUIRED] ",
            Fault::Unsupported => b" NO [ALERT] ",
            _ => b" BAD ",
        };
        talk.say(&[&self.tag, status, fault.words().as_bytes()]);
    }

    fn refuse(&mut self, talk: &mut ClientContext, why: &Refusal) {
        let gone: &[u8] = b"Account is temporarily unavailable.";
        let (code, text): (&[u8], &[u8]) = match why {
            Refusal::Credentials => (b"AUTHENTICATIONFAILED", b"Authentication failed."),
            Refusal::Temporary(text) => (b"UNAVAILABLE", text.as_deref().unwrap_or(gone)),
            Refusal::Broken => (b"SERVERBUG", gone),
            Refusal::Malformed(text) => return talk.say(&[&self.tag, b" BAD ", text]),
            Refusal::Other { code, text } => (code, text),
        };
        match code.is_empty() {
            true => talk.say(&[&self.tag, b" NO ", text]),
            false => talk.say(&[&self.tag, b" NO [", code, b"] ", text]),
        }
    }

    fn accept(&mut self, talk: &mut ClientContext, welcome: &Welcome) {
        talk.out.extend_from_slice(&welcome.before);
        let list = &welcome.capabilities;
        if self.has_asked && !list.is_empty() {
            talk.say(&[b"* CAPABILITY ", list]);
        }
        match list.is_empty() {
            true => talk.say(&[&self.tag, b" OK ", &welcome.text]),
            false => talk.say(&[&self.tag, b" OK [CAPABILITY ", list, b"] ", &welcome.text]),
        }
    }

    fn part(&mut self, talk: &mut ClientContext, words: &str) {
        talk.say(&[b"* BYE ", words.as_bytes()]);
    }
}

fn capabilities(talk: &ClientContext) -> Vec<u8> {
    let features = &talk.offer.features;
    // One pass over the features, since each greeting needs this list.
    let mut is_listed = [false; FIRST.len()];
    let mut others = Vec::new();
    for name in features.names() {
        match FIRST.iter().position(|first| *first == name) {
            Some(at) => is_listed[at] = true,
            None => others.push(name),
        }
    }
    let is_offered = |&(name, is_listed): &(&str, bool)| match name {
        "IMAP4rev1" => is_listed || !others.contains(&"IMAP4rev2"),
        "SASL-IR" => true,
        // Another proxy names its client by it.
        "ID" if talk.protection.is_trusted => true,
        _ => is_listed,
    };
    let first = FIRST.into_iter().zip(is_listed).filter(is_offered);
    let mut list = Vec::with_capacity(USUAL_LIST);
    for name in first.map(|it| it.0).chain(others.iter().copied()) {
        if !list.is_empty() {
            list.push(b' ');
        }
        list.extend_from_slice(name.as_bytes());
    }
    if talk.can_start_tls() {
        list.extend_from_slice(b" STARTTLS");
    }
    if !talk.protection.private {
        list.extend_from_slice(b" LOGINDISABLED");
    }
    for mechanism in talk.mechanisms() {
        list.extend_from_slice(b" AUTH=");
        list.extend_from_slice(mechanism.name().as_bytes());
    }
    list
}

fn ok(talk: &mut ClientContext, tag: &[u8], words: &[u8]) -> Option<ClientRequest> {
    talk.say(&[tag, b" OK ", words]);
    None
}

fn identify(talk: &mut ClientContext, tag: &[u8], list: &[Secret]) -> Option<ClientRequest> {
    let words: &[u8] = match talk.hear_id(list) {
        Heard::Taken => b"Trusted ID completed.",
        Heard::Untrusted => b"ID completed.",
        Heard::Invalid => return bad_identity(talk, tag),
    };
    talk.say(&[b"* ID (\"name\" \"Homing\")"]);
    ok(talk, tag, words)
}

fn bad_identity(talk: &mut ClientContext, tag: &[u8]) -> Option<ClientRequest> {
    talk.say(&[tag, b" BAD Invalid ID parameters"]);
    None
}

fn bad(talk: &mut ClientContext, tag: &[u8]) -> Option<ClientRequest> {
    if talk.is_last_fault() {
        talk.say(&[b"* BYE Too many invalid IMAP commands."]);
        return Some(ClientRequest::Close(End::TooManyFaults));
    }
    talk.say(&[tag, b" BAD Error in IMAP command received by server."]);
    None
}

fn too_long(talk: &mut ClientContext, words: &[u8]) -> Option<ClientRequest> {
    talk.say(&[b"* BYE ", words]);
    Some(ClientRequest::Close(End::TooLong))
}

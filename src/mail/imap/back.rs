//! The login at an IMAP backend.

use std::fmt::Write as _;

use super::command::quoted;
use crate::Refusal;
use crate::dialogue::Welcome;
use crate::dialogue::backend::{Dialogue, NO_TLS, Outcome, StartTls, Talk};
use crate::sasl::Proof;
use crate::text::{Ip, clean, code_and_text, shown, split_word};

/// Bytes that ID usually takes at most.
const USUAL_ID: usize = 320;

/// What is waited for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    #[default]
    Greeting,
    /// The answer to CAPABILITY.
    List,
    /// That to ID, from a backend that reads one command at a time.
    Identity,
    /// The answer to STARTTLS.
    StartTls,
    /// TLS.
    Tls,
    /// The answer to the login.
    Login,
}

/// The dialogue.
#[derive(Debug, Default)]
pub struct Imap {
    stage: Stage,
    /// What the backend offers, as far as it has said.
    list: Vec<u8>,
    /// It has sent the list since the login command, so that is the list for this user.
    is_list_final: bool,
    /// Lines for the reader that came before the answer to its login.
    before: Vec<u8>,
}

impl Dialogue for Imap {
    fn line(&mut self, talk: &mut Talk, line: &[u8]) -> Option<Outcome> {
        if self.stage == Stage::Greeting {
            return self.greeting(talk, line);
        }
        if line.starts_with(b"+") && self.stage == Stage::Login {
            return self.challenge(talk, &line[1..]);
        }
        let (tag, rest) = split_word(line);
        let rest = rest.unwrap_or_default();
        match (tag, self.stage) {
            (b"*", _) => {
                self.untagged(line, rest);
                None
            }
            // Whether it has understood ID makes no difference.
            (b"I", Stage::Identity) => self.identified(talk),
            (b"I", _) => None,
            (b"C", Stage::List) => self.offered(talk),
            (b"S", Stage::StartTls) if is_ok(rest) => {
                self.stage = Stage::Tls;
                Some(Outcome::StartTls)
            }
            (b"S", Stage::StartTls) => {
                let why = format!("STARTTLS failed: {}", shown(rest));
                Some(Outcome::without_tls(why, true))
            }
            (b"L", Stage::Login) => Some(self.answer(rest)),
            _ => Some(Outcome::failed(format!("unexpected: {}", shown(line)))),
        }
    }

    fn secured(&mut self, talk: &mut Talk) {
        self.log_in(talk);
    }
}

impl Imap {
    fn greeting(&mut self, talk: &mut Talk, line: &[u8]) -> Option<Outcome> {
        let Some(words) = strip_word(line, b"* OK") else {
            let why = format!("invalid greeting: {}", shown(line));
            return Some(match strip_word(line, b"* PREAUTH") {
                Some(_) => Outcome::broken(why),
                None => Outcome::failed(why),
            });
        };
        if let Some(list) = strip_word(code_and_text(words).0, b"CAPABILITY") {
            self.list = list.to_vec();
            return self.offered(talk);
        }
        talk.say(&[b"C CAPABILITY"]);
        self.stage = Stage::List;
        None
    }

    /// The backend has said what it offers.
    fn offered(&mut self, talk: &mut Talk) -> Option<Outcome> {
        if self.offers(b"ID") && !talk.quirks.is_stranger {
            identify(talk);
            if talk.quirks.is_stepwise {
                self.stage = Stage::Identity;
                return None;
            }
        }
        self.identified(talk)
    }

    /// The backend knows who comes, if it wants to.
    fn identified(&mut self, talk: &mut Talk) -> Option<Outcome> {
        if self.offers(b"STARTTLS") && talk.starttls != StartTls::Never {
            talk.say(&[b"S STARTTLS"]);
            self.stage = Stage::StartTls;
            return None;
        }
        if talk.starttls == StartTls::Required {
            return Some(Outcome::without_tls(NO_TLS, false));
        }
        if self.offers(b"LOGINDISABLED") {
            let why = "LOGINDISABLED advertised, but SSL/TLS not enabled";
            return Some(Outcome::without_tls(why, false));
        }
        self.log_in(talk);
        None
    }

    fn log_in(&mut self, talk: &mut Talk) {
        self.stage = Stage::Login;
        let credentials = talk.credentials.clone();
        if let Proof::Password(password) = &credentials.proof
            && credentials.mailbox.is_empty()
            && !talk.quirks.wants_sasl
            && credentials.user.is_ascii()
            && password.is_ascii()
        {
            let (user, password) = (quoted(&credentials.user), quoted(password));
            talk.say(&[b"L LOGIN ", &user, b" ", &password]);
            return;
        }
        let mechanism = credentials.backend_mechanism().name().as_bytes();
        let message = credentials.initial_response();
        if self.offers(b"SASL-IR") {
            talk.say(&[b"L AUTHENTICATE ", mechanism, b" ", &message]);
        } else {
            talk.say(&[b"L AUTHENTICATE ", mechanism]);
            talk.owed.push_back(message);
        }
    }

    fn untagged(&mut self, line: &[u8], rest: &[u8]) {
        if let Some(list) = strip_word(rest, b"CAPABILITY") {
            self.list = list.to_vec();
            self.is_list_final = self.stage == Stage::Login;
        } else if self.stage == Stage::Login
            && [&b"OK"[..], b"NO", b"BAD"]
                .iter()
                .any(|word| strip_word(rest, word).is_some())
        {
            // Words for a person. Everything else answers Homing.
            self.before.extend_from_slice(line);
            self.before.extend_from_slice(b"\r\n");
        }
    }

    /// The answer to the login, behind its tag.
    fn answer(&mut self, rest: &[u8]) -> Outcome {
        let Some(words) = strip_word(rest, b"OK") else {
            return refused(rest);
        };
        let (code, text) = code_and_text(words);
        let mut welcome = Welcome {
            before: std::mem::take(&mut self.before),
            ..Welcome::default()
        };
        let in_code = strip_word(code, b"CAPABILITY");
        if let Some(list) = in_code {
            (self.list, self.is_list_final) = (list.to_vec(), true);
        }
        let lacks_unauthenticate = self.is_list_final && !self.offers(b"UNAUTHENTICATE");
        welcome.extensions.lacks_unauthenticate = lacks_unauthenticate;
        let list = self.after_login(lacks_unauthenticate);
        if in_code.is_some() || code.is_empty() {
            welcome.capabilities = list;
            welcome.text = text.to_vec();
        } else {
            // An answer has room for one code: the list goes before it.
            if !list.is_empty() {
                welcome.before.extend_from_slice(b"* CAPABILITY ");
                welcome.before.extend_from_slice(&list);
                welcome.before.extend_from_slice(b"\r\n");
            }
            welcome.text = words.to_vec();
        }
        if welcome.text.is_empty() {
            welcome.text = b"Logged in".to_vec();
        }
        Outcome::Accepted(welcome, Default::default())
    }

    /// The known list without what ends with the login, and without what the scanner of the session refuses.
    fn after_login(&self, may_compress: bool) -> Vec<u8> {
        let is_usable = |word: &&[u8]| {
            let name = word.split(|&byte| byte == b'=').next().unwrap_or_default();
            let is = |it: &str| name.eq_ignore_ascii_case(it.as_bytes());
            let is_over = !self.is_list_final && (is("STARTTLS") || is("LOGINDISABLED"));
            let is_refused = is("UNAUTHENTICATE") || is("COMPRESS") && !may_compress;
            !is_over && !is_refused
        };
        let words = self.list.split(|&byte| byte == b' ').filter(is_usable);
        words.collect::<Vec<_>>().join(&b' ')
    }

    fn offers(&self, name: &[u8]) -> bool {
        self.list
            .split(|&byte| byte == b' ')
            .any(|word| word.eq_ignore_ascii_case(name))
    }
}

/// What a refusal means for the reader. `rest` begins with `NO` or `BAD`.
fn refused(rest: &[u8]) -> Outcome {
    let Some(words) = strip_word(rest, b"NO") else {
        return Outcome::Refused(Refusal::Credentials, rest.to_vec());
    };
    let (code, text) = code_and_text(words);
    let (name, value) = split_word(code);
    let refusal = match name.to_ascii_uppercase().as_slice() {
        b"" | b"AUTHENTICATIONFAILED" | b"AUTHORIZATIONFAILED" | b"NONEXISTENT" => {
            Refusal::Credentials
        }
        b"UNAVAILABLE" => Refusal::Temporary(Some(text.to_vec())),
        // To follow a referral would bring the user to a second backend.
        b"SERVERBUG" | b"REFERRAL" => Refusal::Broken,
        _ if value.is_some() => Refusal::Credentials,
        _ => Refusal::Other {
            code: code.to_vec(),
            text: text.to_vec(),
        },
    };
    Outcome::Refused(refusal, words.to_vec())
}

/// Tells a backend that trusts the proxy where the login comes from.
fn identify(talk: &mut Talk) {
    let origin = &talk.origin;
    let mut line = String::with_capacity(USUAL_ID);
    // A string takes everything.
    let _ = write!(
        line,
        "I ID (\"x-session-id\" \"{}\" \"x-originating-ip\" \"{}\" \"x-originating-port\" \"{}\" \
\"x-connected-ip\" \"{}\" \"x-connected-port\" \"{}\" \"x-proxy-ttl\" \"{}\" \"x-client-transport\" \"{}\"",
        origin.session,
        Ip(origin.client.ip()),
        origin.client.port(),
        Ip(origin.local.ip()),
        origin.local.port(),
        origin.ttl,
        origin.transport(),
    );
    let mut line = line.into_bytes();
    if let Some(name) = &origin.name {
        line.extend_from_slice(b" \"x-connected-name\" ");
        line.extend_from_slice(&quoted(name.as_bytes()));
    }
    for (name, value) in &talk.forward {
        let name = [b"x-forward-", name.as_slice()].concat();
        for text in [&name, &clean(value)] {
            line.push(b' ');
            line.extend_from_slice(&quoted(text));
        }
    }
    line.push(b')');
    talk.say(&[&line]);
}

fn is_ok(rest: &[u8]) -> bool {
    strip_word(rest, b"OK").is_some()
}

/// What follows `word` and a blank, if `text` begins with it, in any letter case.
fn strip_word<'a>(text: &'a [u8], word: &[u8]) -> Option<&'a [u8]> {
    if text.len() < word.len() || !text[..word.len()].eq_ignore_ascii_case(word) {
        return None;
    }
    match &text[word.len()..] {
        [] => Some(b""),
        [b' ', rest @ ..] => Some(rest),
        _ => None,
    }
}

//! The login at an IMAP backend.

use std::fmt::Write as _;

use super::command::quoted;
use super::strip_word;
use crate::Refusal;
use crate::backend_dialogue::Capabilities;
use crate::dialogue::Welcome;
use crate::dialogue::backend::{LoginContext, LoginDialogue, Outcome};
use crate::sasl::Proof;
use crate::text::{Ip, clean, code_and_text, split_word};

/// Bytes that ID usually takes at most.
const USUAL_ID: usize = 320;

/// The login.
#[derive(Debug, Default)]
pub struct Imap {
    /// The login command is sent. Before that, only the answer to ID can be due.
    is_logging_in: bool,
    /// It has sent the list since the login command, so that is the list for this user.
    is_list_final: bool,
    /// Lines for the client that came before the answer to its login.
    before: Vec<u8>,
}

impl LoginDialogue for Imap {
    fn before_starttls(&mut self, login: &mut LoginContext) {
        if login.backend.capabilities.has("ID") && !login.quirks.is_stranger {
            identify(login);
            if login.quirks.is_stepwise {
                login.backend.pause();
            }
        }
    }

    fn begin(&mut self, login: &mut LoginContext) -> Option<Outcome> {
        if login.backend.capabilities.has("LOGINDISABLED") {
            let why = "LOGINDISABLED advertised, but SSL/TLS not enabled";
            return Some(Outcome::without_tls(why, false));
        }
        self.log_in(login);
        None
    }

    fn line(&mut self, login: &mut LoginContext, line: &[u8]) -> Option<Outcome> {
        if line.starts_with(b"+") && self.is_logging_in {
            return self.challenge(login, &line[1..]);
        }
        let (tag, rest) = split_word(line);
        let (rest, list) = (rest.unwrap_or_default(), &mut login.backend.capabilities);
        match (tag, self.is_logging_in) {
            (b"*", _) => self.untagged(line, rest, list),
            // Whether it has understood ID makes no difference.
            (b"I", false) => login.backend.resume(),
            (b"I", true) => {}
            (b"L", true) => return Some(self.completed(rest, list)),
            _ => return Some(Outcome::unexpected(line)),
        }
        None
    }

    fn log_in(&mut self, login: &mut LoginContext) {
        self.is_logging_in = true;
        let credentials = login.credentials.clone();
        if let Proof::Password(password) = &credentials.proof
            && credentials.mailbox.is_empty()
            && !login.quirks.wants_sasl
            && credentials.user.is_ascii()
            && password.is_ascii()
        {
            let (user, password) = (quoted(&credentials.user), quoted(password));
            login.say(&[b"L LOGIN ", &user, b" ", &password]);
            return;
        }
        let mechanism = credentials.backend_mechanism().name().as_bytes();
        let message = credentials.initial_response();
        if login.backend.capabilities.has("SASL-IR") {
            login.say(&[b"L AUTHENTICATE ", mechanism, b" ", &message]);
        } else {
            login.say(&[b"L AUTHENTICATE ", mechanism]);
            login.owed.push_back(message);
        }
    }
}

impl Imap {
    fn untagged(&mut self, line: &[u8], rest: &[u8], capabilities: &mut Capabilities) {
        if let Some(list) = strip_word(rest, b"CAPABILITY") {
            capabilities.replace(list);
            self.is_list_final = self.is_logging_in;
        } else if self.is_logging_in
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
    fn completed(&mut self, rest: &[u8], capabilities: &mut Capabilities) -> Outcome {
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
            capabilities.replace(list);
            self.is_list_final = true;
        }
        let lacks_unauthenticate = self.is_list_final && !capabilities.has("UNAUTHENTICATE");
        welcome.extensions.lacks_unauthenticate = lacks_unauthenticate;
        let list = self.after_login(capabilities, lacks_unauthenticate);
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
    fn after_login(&self, capabilities: &Capabilities, may_compress: bool) -> Vec<u8> {
        let is_usable = |word: &&[u8]| {
            let name = word.split(|&byte| byte == b'=').next().unwrap_or_default();
            let is = |it: &str| name.eq_ignore_ascii_case(it.as_bytes());
            let is_over = !self.is_list_final && (is("STARTTLS") || is("LOGINDISABLED"));
            let is_refused = is("UNAUTHENTICATE") || is("COMPRESS") && !may_compress;
            !is_over && !is_refused
        };
        let words = capabilities.entries().filter(is_usable);
        words.collect::<Vec<_>>().join(&b' ')
    }
}

/// What a refusal means for the client. `rest` begins with `NO` or `BAD`.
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
fn identify(login: &mut LoginContext) {
    let origin = &login.origin;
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
    for (name, value) in &login.forward {
        let name = [b"x-forward-", name.as_slice()].concat();
        for text in [&name, &clean(value)] {
            line.push(b' ');
            line.extend_from_slice(&quoted(text));
        }
    }
    line.push(b')');
    login.say(&[&line]);
}

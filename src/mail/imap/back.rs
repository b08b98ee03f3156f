//! The login at an IMAP backend.

use super::command::quoted;
use super::{login_lines, note_alert, note_untagged, one_line, strip_word};
use crate::Refusal;
use crate::backend_dialogue::{Capabilities, LoginMethod};
use crate::dialogue::Welcome;
use crate::dialogue::backend::{LoginContext, LoginDialogue, Outcome};
use crate::text::{clean, code_and_text, push_ip, push_number, split_word};

/// Bytes that ID usually takes at most.
const USUAL_ID: usize = 320;

/// The login at an IMAP backend.
#[derive(Debug, Default)]
pub struct Imap {
    /// The login command is sent. Before that, only the answer to ID can be due.
    is_logging_in: bool,
    /// The password goes by literals or by AUTHENTICATE. BAD is then about that form, and another one is tried.
    is_form_unusual: bool,
    /// A list has had ID, before or after STARTTLS.
    offers_id: bool,
    /// ID is sent. It has the client's address, so it waits for TLS.
    is_identified: bool,
    /// The backend has sent its capabilities since the last line of the login, so that is the list for this user.
    is_list_final: bool,
    /// Lines for the client, other than alerts, that came before the answer to its login.
    before: Vec<u8>,
}

impl LoginDialogue for Imap {
    fn before_starttls(&mut self, login: &mut LoginContext) {
        self.offers_id |= login.backend.capabilities.has("ID");
        let is_due = !self.is_identified && !self.is_logging_in && !login.quirks.is_stranger;
        if is_due && self.offers_id && !login.backend.expects_starttls() {
            self.is_identified = true;
            identify(login);
            if login.quirks.is_stepwise {
                login.backend.pause();
            }
        }
    }

    /// Only AUTHENTICATE can go ahead of the list, which may forbid LOGIN. An ID that is still due must come first.
    fn anticipate(&mut self, login: &mut LoginContext) {
        let awaits_id = !self.is_identified && !login.quirks.is_stranger;
        let is_id_known = self.offers_id || !awaits_id;
        if login.backend.is_secured() && is_id_known && !login.quirks.wants_login {
            if awaits_id {
                self.is_identified = true;
                identify(login);
            }
            let method = LoginMethod::Sasl(login.credentials.backend_mechanism());
            login.tried.push(method);
            self.log_in(login, method);
        }
    }

    fn line(&mut self, login: &mut LoginContext, line: &[u8]) -> Option<Outcome> {
        let line = &*one_line(line);
        if line.starts_with(b"+") && self.is_logging_in {
            self.is_list_final = false;
            return self.challenge(login, &line[1..]);
        }
        let (tag, rest) = split_word(line);
        let (rest, list) = (rest.unwrap_or_default(), &mut login.backend.capabilities);
        // A tagged OK or NO to the login takes its own alert to the client.
        let is_bad = strip_word(rest, b"BAD").is_some();
        if tag == b"I" || tag == b"L" && is_bad {
            note_alert(rest, list);
        }
        match (tag, self.is_logging_in) {
            (b"*", _) => self.untagged(line, rest, list),
            // Whether it has understood ID makes no difference.
            (b"I", false) => login.backend.resume(),
            (b"I", true) => self.is_list_final = false,
            (b"L", true) => {
                login.is_method_refused = self.is_form_unusual && is_bad;
                return Some(self.completed(rest, list));
            }
            _ => return Some(Outcome::unexpected(line)),
        }
        None
    }

    fn log_in(&mut self, login: &mut LoginContext, method: LoginMethod) {
        (self.is_logging_in, self.is_list_final) = (true, false);
        let LoginMethod::Sasl(mechanism) = method else {
            let lines = login_lines("L LOGIN", &login.name(), login.credentials.password());
            self.is_form_unusual = lines.len() > 1;
            return login.send_login(lines);
        };
        self.is_form_unusual = mechanism.is_translated();
        let list = &login.backend.capabilities;
        let has_room = list.has("SASL-IR") || !list.is_listed && list.greets_as_dovecot;
        let room = if has_room { usize::MAX } else { 0 };
        login.authenticate("L AUTHENTICATE", mechanism, room);
    }
}

impl Imap {
    fn untagged(&mut self, line: &[u8], rest: &[u8], capabilities: &mut Capabilities) {
        let alerts = capabilities.alerts.len();
        if note_untagged(rest, capabilities) {
            self.is_list_final = self.is_logging_in;
        } else if self.is_logging_in
            && capabilities.alerts.len() == alerts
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
        let mut before = std::mem::take(&mut self.before);
        let Some(words) = strip_word(rest, b"OK") else {
            return refused(rest);
        };
        before.splice(..0, capabilities.alerts.iter().copied());
        let (code, text) = code_and_text(words);
        let mut welcome = Welcome {
            before,
            ..Welcome::default()
        };
        let in_code = strip_word(code, b"CAPABILITY");
        if let Some(list) = in_code {
            capabilities.replace(list);
        } else if !self.is_list_final {
            // The login may have changed the list. A client that gets none asks for it.
            capabilities.clear();
        }
        let lacks_unauthenticate = capabilities.is_listed && !capabilities.has("UNAUTHENTICATE");
        welcome.extensions.lacks_unauthenticate = lacks_unauthenticate;
        let list = after_login(capabilities, lacks_unauthenticate);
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
}

/// The list without what the scanner of the session refuses.
fn after_login(capabilities: &Capabilities, may_compress: bool) -> Vec<u8> {
    let is_usable = |word: &&[u8]| {
        let name = word.split(|&byte| byte == b'=').next().unwrap_or_default();
        let is = |it: &str| name.eq_ignore_ascii_case(it.as_bytes());
        !is("UNAUTHENTICATE") && (may_compress || !is("COMPRESS"))
    };
    let words = capabilities.entries().filter(is_usable);
    words.collect::<Vec<_>>().join(&b' ')
}

/// What a refusal means for the client. `rest` begins with `NO` or `BAD`.
fn refused(rest: &[u8]) -> Outcome {
    let Some(words) = strip_word(rest, b"NO") else {
        // The command was not understood, so the password was not checked.
        return Outcome::Refused(Refusal::Broken, rest.to_vec());
    };
    let (code, text) = code_and_text(words);
    let name = split_word(code).0;
    let refusal = match name.to_ascii_uppercase().as_slice() {
        b"" | b"AUTHENTICATIONFAILED" | b"AUTHORIZATIONFAILED" | b"NONEXISTENT" => {
            Refusal::Credentials
        }
        b"UNAVAILABLE" => Refusal::Temporary(Some(text.to_vec())),
        // To follow a referral would bring the user to a second backend. Privacy is missing between proxy and backend.
        b"SERVERBUG" | b"REFERRAL" | b"PRIVACYREQUIRED" => Refusal::Broken,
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
    line.push_str(r#"I ID ("x-session-id" ""#);
    line.push_str(&origin.session);
    line.push_str(r#"" "x-originating-ip" ""#);
    push_ip(&mut line, origin.client.ip());
    if let Some(port) = origin.client_port() {
        line.push_str(r#"" "x-originating-port" ""#);
        push_number(&mut line, port);
    }
    line.push_str(r#"" "x-connected-ip" ""#);
    push_ip(&mut line, origin.local.ip());
    line.push_str(r#"" "x-connected-port" ""#);
    push_number(&mut line, origin.local.port());
    line.push_str(r#"" "x-proxy-ttl" ""#);
    push_number(&mut line, origin.ttl);
    line.push_str(r#"" "x-client-transport" ""#);
    line.push_str(origin.transport());
    line.push('"');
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

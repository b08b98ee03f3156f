//! The login at a submission backend. It reads no command of the client's before it has accepted the login: many trust
//! the proxy's address, and would send whatever comes from there.

use std::collections::VecDeque;
use std::fmt::Write;
use std::net::IpAddr;

use super::{Reply, SYNTAX};
use crate::Refusal;
use crate::backend_dialogue::{Awaited, Capabilities, LoginMethod};
use crate::check::AUTH_IS_KEPT;
use crate::denial::other;
use crate::dialogue::backend::{LoginContext, LoginDialogue, Outcome};
use crate::dialogue::{BackendExtensions, Welcome};
use crate::text::{clean, is_one_of, shown};

/// Longest command with its line end (RFC 5321, section 4.5.3.1.4).
const MAX_COMMAND: usize = 512;

/// What is waited for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The answers to this many XCLIENT.
    Origin(usize),
    /// The answer to AUTH.
    #[default]
    Login,
}

/// The login at a submission backend.
#[derive(Debug, Default)]
pub struct Submission {
    stage: Stage,
    /// The backend has been told who the client is. Many offer XCLIENT again after that.
    is_told: bool,
    /// The backend has been given the user's name by it.
    is_named: bool,
    /// XCLIENTs that wait for the answer to the one before.
    held: VecDeque<String>,
    /// Whole lines that came before the last one of the answer to AUTH.
    before: Vec<u8>,
    /// The texts of such lines of a refusal, each with a blank behind it.
    reason: Vec<u8>,
}

impl LoginDialogue for Submission {
    fn line(&mut self, login: &mut LoginContext, line: &[u8]) -> Option<Outcome> {
        let Some(reply) = Reply::of(line) else {
            return Some(Outcome::unexpected(line));
        };
        match (self.stage, reply.code) {
            (Stage::Login, b"235") if !reply.is_last => {
                self.before.extend(clean(line));
                self.before.extend_from_slice(b"\r\n");
                None
            }
            (Stage::Login, _) if !reply.is_last => {
                self.reason.extend(clean(reply.enhanced().1));
                self.reason.push(b' ');
                None
            }
            _ if !reply.is_last => None,
            (Stage::Origin(1), [b'2', ..]) => {
                // The backend now takes this connection for the client's. In Postfix the last EHLO overrides HELO=.
                login.backend.speak_as_client();
                login.backend.ask_for_capabilities();
                None
            }
            (Stage::Origin(count), [b'2', ..]) => {
                self.stage = Stage::Origin(count - 1);
                if let Some(command) = self.held.pop_front() {
                    login.say(&[command.as_bytes()]);
                }
                None
            }
            // Postfix responds to the last XCLIENT with its greeting for that client. A milter's has no enhanced code.
            (Stage::Origin(1), code)
                if is_client_policy(reply) || code == b"554" && reply.enhanced().0.is_empty() =>
            {
                Some(passed_on(reply, line))
            }
            (Stage::Origin(_), _) => Some(xclient_failed(login.origin.client.ip(), reply, line)),
            (Stage::Login, b"235") => Some(self.accepted(login, reply.text)),
            (Stage::Login, b"334") => self.challenge(login, reply.text),
            (Stage::Login, code) => {
                login.is_method_refused = code == b"504" && login.next_method().is_some();
                Some(refused(reply, std::mem::take(&mut self.reason)))
            }
        }
    }

    /// A policy about the client's name or address would refuse every further try too.
    fn client_refused(&self, awaited: Awaited, line: &[u8]) -> Option<Outcome> {
        let reply = Reply::of(line)?;
        if awaited == Awaited::Greeting {
            return is_client_policy(reply).then(|| passed_on(reply, line));
        }
        match reply.code {
            // Homing's own name was tried too.
            b"500" | b"501" => Some(Outcome::broken(format!("EHLO failed: {}", shown(line)))),
            b"450" | [b'5', ..] => Some(passed_on(reply, line)),
            _ => None,
        }
    }

    fn begin(&mut self, login: &mut LoginContext) -> Option<Outcome> {
        let list = &login.backend.capabilities;
        let has_auth =
            list.has("AUTH") || list.mechanism_names(SYNTAX.mechanism_prefixes).count() > 0;
        let needs_no_login =
            login.quirks.needs_no_login || login.quirks.may_need_no_login && !has_auth;
        let about = fields(login, needs_no_login);
        if !std::mem::replace(&mut self.is_told, true) && !about.is_empty() {
            self.is_named = about.iter().any(|field| field.starts_with("LOGIN="));
            let commands = xclient(&about);
            self.stage = Stage::Origin(commands.len());
            self.held = commands.into();
            let at_once = if login.quirks.is_stepwise {
                1
            } else {
                self.held.len()
            };
            for command in self.held.drain(..at_once) {
                login.say(&[command.as_bytes()]);
            }
            return None;
        }
        if login.quirks.needs_no_login && !self.is_named {
            // It would take mail from anybody who comes from the proxy's address.
            return Some(Outcome::broken(
                "it accepts no LOGIN by XCLIENT, which proxy_noauth needs, as does mail_backend_smtp_auth = false. In \
                 Postfix add this proxy to smtpd_authorized_xclient_hosts",
            ));
        }
        // XCLIENT has logged the user in. AUTH may be offered now, since that can depend on the client's address.
        if self.is_named {
            return Some(self.accepted(login, b"2.7.0 Logged in."));
        }
        if !has_auth {
            let mut outcome = login.no_mechanism("it offers no AUTH");
            if let (true, Outcome::Failed { why, .. }) = (login.is_auth_kept, &mut outcome) {
                *why = format!("{why}. {AUTH_IS_KEPT}");
            }
            return Some(outcome);
        }
        self.try_next_method(login)
    }

    fn log_in(&mut self, login: &mut LoginContext, method: LoginMethod) {
        let LoginMethod::Sasl(mechanism) = method else {
            unreachable!("SMTP has no login command");
        };
        self.stage = Stage::Login;
        login.authenticate("AUTH", mechanism, MAX_COMMAND);
    }
}

impl Submission {
    fn accepted(&mut self, login: &LoginContext, text: &[u8]) -> Outcome {
        let welcome = Welcome {
            before: std::mem::take(&mut self.before),
            text: clean(text),
            extensions: BackendExtensions {
                has_chunking: login.backend.capabilities.has("CHUNKING"),
                has_chunking_after_helo: login.backend.capabilities.greets_as_dovecot,
                ..BackendExtensions::default()
            },
            ..Welcome::default()
        };
        Outcome::Accepted(welcome, Default::default())
    }
}

/// Whether a greeting rejects this one client by policy: its enhanced code is X.7.Y (RFC 3463). With 5.7.0 Postfix, and
/// with 5.7.14 Dovecot, deny XCLIENT to the proxy, which is no fault of the client.
fn is_client_policy(reply: Reply<'_>) -> bool {
    let detail = reply
        .enhanced()
        .0
        .get(1..)
        .and_then(|rest| rest.strip_prefix(b".7."));
    matches!(reply.code, b"450" | [b'5', b'2' | b'5', _])
        && detail.is_some_and(|detail| !matches!(detail, b"0" | b"14"))
}

/// A rejection that the client reads with the backend's own codes and text.
fn passed_on(reply: Reply<'_>, line: &[u8]) -> Outcome {
    let (enhanced, text) = reply.enhanced();
    let code = [reply.code, enhanced].join(&b' ');
    Outcome::Refused(other(code.trim_ascii_end(), text), line.to_vec())
}

/// The login must not go on: the backend would give the client the rights of the proxy's address.
fn xclient_failed(client: IpAddr, reply: Reply<'_>, line: &[u8]) -> Outcome {
    let mut why = format!("XCLIENT failed: {}", shown(line));
    if reply.code == b"501" && client.to_canonical().is_ipv6() {
        why.push_str(". Postfix accepts an IPv6 client only with inet_protocols = all");
    }
    Outcome::broken(why)
}

/// What the backend takes of what there is to tell, in Dovecot's order.
fn fields(login: &LoginContext, needs_no_login: bool) -> Vec<String> {
    if login.quirks.is_stranger {
        return Vec::new();
    }
    let origin = &login.origin;
    let address = address_field(origin.client.ip());
    let hello = &origin.hello;
    let spoken = if hello.is_extended { "ESMTP" } else { "SMTP" };
    // Otherwise AUTH names the user.
    let user = match needs_no_login {
        true => login.credentials.mailbox(),
        false => b"",
    };
    let ttl = origin.ttl.to_string();
    let port = origin
        .client_port()
        .map_or_else(String::new, |port| port.to_string());
    let forwarded = login.forwarded();
    let all = [
        ("HELO", hello.xclient_name().as_bytes()),
        ("PROTO", spoken.as_bytes()),
        ("LOGIN", user),
        ("TTL", ttl.as_bytes()),
        ("PORT", port.as_bytes()),
        ("ADDR", address.as_bytes()),
        // Nobody has looked for it. Without a word Postfix takes the client for a machine with the proxy's name.
        ("NAME", b"[UNAVAILABLE]"),
        ("SESSION", origin.session.as_bytes()),
        ("CLIENT-TRANSPORT", origin.transport().as_bytes()),
        ("FORWARD", forwarded.as_bytes()),
    ];
    xclient_fields(&login.backend.capabilities, &all)
}

/// An address as XCLIENT has it.
pub(crate) fn address_field(client: IpAddr) -> String {
    match client.to_canonical() {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("IPV6:{ip}"),
    }
}

/// `NAME=value` for each field that has a value, and that the backend lists.
pub(crate) fn xclient_fields(list: &Capabilities, all: &[(&str, &[u8])]) -> Vec<String> {
    let wanted = list.value("XCLIENT").unwrap_or_default();
    let is_wanted = |(name, value): &(&str, &[u8])| {
        !value.is_empty()
            && wanted
                .split(u8::is_ascii_whitespace)
                .any(|it| is_one_of(it, &[name]))
    };
    let known = all.iter().copied().filter(is_wanted);
    known
        .map(|(name, value)| format!("{name}={}", xtext(value)))
        .collect()
}

/// Packs the fields into as many XCLIENT commands as they need. Postfix forgets LOGIN with the next command, and takes
/// no further one once ADDR or NAME have made it another client: these three stand together in the last.
pub(crate) fn xclient(fields: &[String]) -> Vec<String> {
    let whole = format!("XCLIENT {}", fields.join(" "));
    if whole.len() + 2 <= MAX_COMMAND {
        return vec![whole];
    }
    let is_last = |field: &&str| {
        ["LOGIN=", "ADDR=", "NAME="]
            .iter()
            .any(|it| field.starts_with(it))
    };
    let (last, others): (Vec<_>, Vec<_>) = fields.iter().map(String::as_str).partition(is_last);
    let mut commands: Vec<String> = Vec::new();
    for part in others.into_iter().chain([last.join(" ").as_str()]) {
        match commands.last_mut() {
            _ if part.is_empty() => {}
            Some(command) if command.len() + part.len() + 3 <= MAX_COMMAND => {
                let _ = write!(command, " {part}");
            }
            _ => commands.push(format!("XCLIENT {part}")),
        }
    }
    commands
}

/// RFC 3461, section 4.
pub(crate) fn xtext(value: &[u8]) -> String {
    let mut out = String::with_capacity(value.len());
    for &byte in value {
        if byte.is_ascii_graphic() && !b"+=".contains(&byte) {
            out.push(char::from(byte));
        } else {
            let _ = write!(out, "+{byte:02X}");
        }
    }
    out
}

/// What a refusal means for the client. `text`: that of the lines before the last.
fn refused(reply: Reply<'_>, mut text: Vec<u8>) -> Outcome {
    let (enhanced, last) = reply.enhanced();
    text.extend(clean(last));
    let refusal = match reply.code {
        b"535" => Refusal::Credentials,
        [b'4', ..] => Refusal::Temporary(Some(text)),
        // It knows no such login, or wants TLS for it. A client would take these codes for its own fault.
        b"500" | b"502" | b"503" | b"504" | b"523" | b"530" | b"538" => Refusal::Broken,
        [b'5', ..] => Refusal::Other {
            code: [reply.code, enhanced].join(&b' ').trim_ascii_end().to_vec(),
            text,
        },
        _ => return Outcome::unexpected(reply.code),
    };
    Outcome::Refused(refusal, reply.text.to_vec())
}

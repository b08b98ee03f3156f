//! The login at a submission backend. It reads no command of the client's before it has accepted the login: many trust
//! the proxy's address, and would send whatever comes from there.

use std::collections::VecDeque;
use std::fmt::Write;
use std::net::IpAddr;

use super::Reply;
use crate::Refusal;
use crate::dialogue::backend::{LoginContext, LoginDialogue, Outcome};
use crate::dialogue::{BackendExtensions, Welcome};
use crate::text::{is_one_of, shown};

/// Longest command with its line end (RFC 5321, section 4.5.3.1.4).
const MAX_COMMAND: usize = 512;

/// What is waited for.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Stage {
    /// The answers to this many XCLIENT.
    Origin(usize),
    /// That of AUTH.
    #[default]
    Login,
}

/// The dialogue.
#[derive(Debug, Default)]
pub struct Submission {
    stage: Stage,
    /// It knows the client. Many offer XCLIENT again after that.
    is_told: bool,
    /// The backend has been given the user's name by it.
    is_named: bool,
    /// XCLIENTs that wait for the answer to the one before.
    held: VecDeque<String>,
    /// Whole lines that came before the last one of the answer to AUTH.
    before: Vec<u8>,
}

impl LoginDialogue for Submission {
    fn line(&mut self, login: &mut LoginContext, line: &[u8]) -> Option<Outcome> {
        let Some(reply) = Reply::of(line) else {
            return Some(Outcome::unexpected(line));
        };
        match (self.stage, reply.code) {
            (Stage::Login, b"235") if !reply.is_last => {
                self.before.extend_from_slice(line);
                self.before.extend_from_slice(b"\r\n");
                None
            }
            _ if !reply.is_last => None,
            (Stage::Origin(1), [b'2', ..]) => {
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
            (Stage::Origin(_), _) => {
                Some(Outcome::broken(format!("XCLIENT failed: {}", shown(line))))
            }
            (Stage::Login, b"235") => Some(self.accepted(login, reply.text)),
            (Stage::Login, b"334") => self.challenge(login, reply.text),
            (Stage::Login, _) => Some(refused(reply)),
        }
    }

    fn begin(&mut self, login: &mut LoginContext) -> Option<Outcome> {
        let has_auth = login.backend.capabilities.has("AUTH");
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
                "it takes no LOGIN by XCLIENT, which proxy_noauth needs",
            ));
        }
        // XCLIENT has logged the user in. AUTH may be offered now, since that can depend on the client's address.
        if self.is_named {
            return Some(self.accepted(login, b"2.7.0 Logged in."));
        }
        if !has_auth {
            return Some(login.no_mechanism("it offers no AUTH"));
        }
        self.log_in(login);
        None
    }

    fn log_in(&mut self, login: &mut LoginContext) {
        self.stage = Stage::Login;
        if login.begins_login() {
            return login.say(&[b"AUTH LOGIN"]);
        }
        login.authenticate(MAX_COMMAND);
    }
}

impl Submission {
    fn accepted(&mut self, login: &LoginContext, text: &[u8]) -> Outcome {
        let welcome = Welcome {
            before: std::mem::take(&mut self.before),
            text: text.to_vec(),
            extensions: BackendExtensions {
                has_chunking: login.backend.capabilities.has("CHUNKING"),
                ..BackendExtensions::default()
            },
            ..Welcome::default()
        };
        Outcome::Accepted(welcome, Default::default())
    }
}

/// What the backend takes of what there is to tell, in Dovecot's order.
fn fields(login: &LoginContext, needs_no_login: bool) -> Vec<String> {
    if login.quirks.is_stranger {
        return Vec::new();
    }
    let origin = &login.origin;
    let client = origin.client.ip().to_canonical();
    let address = match client {
        IpAddr::V4(ip) => ip.to_string(),
        IpAddr::V6(ip) => format!("IPV6:{ip}"),
    };
    let hello = &origin.hello;
    let spoken = if hello.is_extended { "ESMTP" } else { "SMTP" };
    // Otherwise AUTH names the user.
    let user = match needs_no_login {
        true => String::from_utf8_lossy(login.credentials.mailbox()).into_owned(),
        false => String::new(),
    };
    let all = [
        ("HELO", hello.client.to_string()),
        ("PROTO", spoken.to_owned()),
        ("LOGIN", user),
        ("TTL", origin.ttl.to_string()),
        ("PORT", origin.client.port().to_string()),
        ("ADDR", address),
        // Nobody has looked for it. Without a word Postfix takes the client for a machine with the proxy's name.
        ("NAME", "[UNAVAILABLE]".to_owned()),
        ("SESSION", origin.session.to_string()),
        ("CLIENT-TRANSPORT", origin.transport().to_owned()),
        ("FORWARD", login.forwarded()),
    ];
    let wanted = login
        .backend
        .capabilities
        .value("XCLIENT")
        .unwrap_or_default();
    let is_wanted = |(name, value): &(&str, String)| {
        !value.is_empty()
            && wanted
                .split(u8::is_ascii_whitespace)
                .any(|it| is_one_of(it, &[name]))
    };
    let known = all.into_iter().filter(is_wanted);
    known
        .map(|(name, value)| format!("{name}={}", xtext(&value)))
        .collect()
}

/// As many commands as it takes. Postfix forgets the name of a command when the next one has none: it is in the last.
fn xclient(fields: &[String]) -> Vec<String> {
    let mut fields: Vec<&String> = fields.iter().collect();
    let length: usize = fields.iter().map(|field| field.len() + 1).sum();
    if length + 10 > MAX_COMMAND {
        fields.sort_by_key(|field| field.starts_with("LOGIN="));
    }
    let mut commands = vec!["XCLIENT".to_owned()];
    for field in fields {
        let last = commands.len() - 1;
        if commands[last].len() + field.len() + 3 > MAX_COMMAND {
            commands.push("XCLIENT".to_owned());
        }
        let last = commands.len() - 1;
        let _ = write!(commands[last], " {field}");
    }
    commands
}

/// RFC 3461, section 4.
fn xtext(value: &str) -> String {
    let mut out = String::with_capacity(value.len());
    for byte in value.bytes() {
        if byte.is_ascii_graphic() && !b"+=".contains(&byte) {
            out.push(char::from(byte));
        } else {
            let _ = write!(out, "+{byte:02X}");
        }
    }
    out
}

/// What a refusal means for the client.
fn refused(reply: Reply<'_>) -> Outcome {
    let (enhanced, text) = reply.enhanced();
    let refusal = match reply.code {
        b"535" => Refusal::Credentials,
        [b'4', ..] => Refusal::Temporary(Some(text.to_vec())),
        // It knows no such login, or wants TLS for it.
        b"504" | b"538" => Refusal::Broken,
        [b'5', ..] => Refusal::Other {
            code: [reply.code, enhanced].join(&b' ').trim_ascii_end().to_vec(),
            text: text.to_vec(),
        },
        _ => return Outcome::unexpected(reply.code),
    };
    Outcome::Refused(refusal, reply.text.to_vec())
}

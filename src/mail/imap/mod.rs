//! IMAP, as far as a login needs it (RFC 3501).

pub mod back;
pub mod command;
pub mod front;

use std::borrow::Cow;
use std::time::Duration;

use homing_wire::wiping::{append, make_room};

use self::command::{announced_literal, push_quoted};
use crate::backend_dialogue::{
    Awaited, BackendSyntax, Capabilities, CapabilitySource, CheckCommand, LoginCommand,
    LoginMethod, Response, sasl_lines, sasl_messages,
};
use crate::capability_probe::{Offered, Trust, TrustQuery};
use crate::denial::other;
use crate::protocol::Descriptor;
use crate::sasl::Credentials;
use crate::scanner::{Framing, UNAUTHENTICATE};
use crate::text::{
    begins, clean, code_and_text, is_one_of, names_dovecot, split_word, strip_prefix_ignore_case,
};
use crate::{Protocol, Secret};

/// Longest command that Dovecot takes before the login, with its line end. SASL messages may be longer.
const MAX_LOGIN_LINE: usize = 1024;
/// Bytes that the command `LOGIN` usually has at most.
const USUAL_LOGIN: usize = 128;
/// What Dovecot 2.4 offers before the login, in its order.
const USUAL: [(&str, &str); 6] = [
    ("IMAP4rev1", ""),
    ("LOGIN-REFERRALS", ""),
    ("ID", ""),
    ("ENABLE", ""),
    ("IDLE", ""),
    ("LITERAL+", ""),
];
/// Capabilities, up to any `=`, that are Homing's own before the login, or that it may refuse after it.
const NOT_PASSED_ON: [&str; 6] = [
    "AUTH",
    "COMPRESS",
    "LOGINDISABLED",
    "SASL-IR",
    "STARTTLS",
    UNAUTHENTICATE,
];

pub(crate) static DESCRIPTOR: Descriptor = Descriptor {
    title: "IMAP",
    service: "imap",
    process: "imap-login",
    alpn: &["imap"],
    greet: |client| Box::new(front::Imap::greet(client)),
    login: || Box::new(back::Imap::default()),
    advertised: |name| {
        let stem = name.split(|&byte| byte == b'=').next().unwrap_or_default();
        let is_atom = |byte: &u8| byte.is_ascii_graphic() && !b"(){%*\"\\]".contains(byte);
        !is_one_of(stem, &NOT_PASSED_ON) && name.iter().all(is_atom)
    },
    usual_features: &USUAL,
    full: "* BYE [UNAVAILABLE] Too many connections. Try again later.\r\n",
    // A text may begin with a code of its own.
    refusal_code: |code, text| if text.starts_with(b"[") { b"" } else { code },
    limit_code: b"LIMIT",
    referral: |user, place, reason| {
        let url = [b"REFERRAL imap://", user, b";AUTH=PLAIN@", place, b"/"];
        other(&url.concat(), reason)
    },
    framing: |backend| Framing::commands(Protocol::Imap, !backend.lacks_unauthenticate),
    forbidden: &[UNAUTHENTICATE],
    pause: Duration::from_millis(200),
};

pub(crate) static SYNTAX: BackendSyntax = BackendSyntax {
    name: "imap",
    port: 143,
    tls_port: Some(993),
    capabilities: CapabilitySource::Command("C CAPABILITY"),
    mechanism_prefixes: &["AUTH="],
    login_command: Some(LoginCommand {
        is_offered: |list| !list.has("LOGINDISABLED"),
        is_last_try: |_| false,
        fits: |user, password| {
            let length = "L LOGIN \"\" \"\"\r\n".len() + user.len() + password.len();
            user.is_ascii() && password.is_ascii() && length <= MAX_LOGIN_LINE
        },
    }),
    literal,
    starttls: "S STARTTLS",
    logout: "Q LOGOUT",
    parse,
    parse_check,
    check_tag: "h ",
    check,
    trust_query: Some(TrustQuery {
        capability: "ID",
        command: "I ID (\"name\" \"Homing\")",
        parse: parse_id,
    }),
};

/// The text of a status response or a continuation has no literals, though it may end as if it had. A code may have some.
fn literal(response: &[u8], line: &[u8]) -> Option<usize> {
    let (size, _) = announced_literal(line)?;
    let (tag, rest) = split_word(response);
    match status_words(rest.unwrap_or_default()) {
        // The code was still open before this line. A bracket within a literal does not close it.
        Some(words) => (words.starts_with(b"[") && !line.contains(&b']')).then_some(size),
        None => (tag == b"*").then_some(size),
    }
}

/// What follows OK, NO, BAD, BYE or PREAUTH. `None`: the response, without its tag, is of another kind.
fn status_words(response: &[u8]) -> Option<&[u8]> {
    let (status, words) = split_word(response);
    is_one_of(status, &["OK", "NO", "BAD", "BYE", "PREAUTH"]).then(|| words.unwrap_or_default())
}

/// A response without control characters, fit for clients. A code with literals keeps only its name.
fn one_line(response: &[u8]) -> Cow<'_, [u8]> {
    // Without an early end the compiler looks at many bytes at once.
    let has_controls = |any, byte: &u8| any | byte.is_ascii_control();
    if !response.iter().fold(false, has_controls) {
        return Cow::Borrowed(response);
    }
    let words = status_words(split_word(response).1.unwrap_or_default());
    let Some([b'[', code @ ..]) = words.filter(|it| it.contains(&b'\n')) else {
        return Cow::Owned(clean(response));
    };
    let mut rest = code;
    while let Some(end) = memchr::memchr(b'\n', rest) {
        let size = announced_literal(rest[..end].trim_ascii_end()).map_or(0, |it| it.0);
        rest = rest[end + 1..].get(size..).unwrap_or_default();
    }
    let text = memchr::memchr(b']', rest).map_or(&b"]"[..], |end| &rest[end..]);
    let name = code
        .iter()
        .take_while(|byte| !b" ({".contains(byte))
        .count();
    let start = &response[..response.len() - code.len() + name];
    Cow::Owned(clean(&[start, text].concat()))
}

/// Keeps an alert for the client. `response` is one line, without its tag.
fn note_alert(response: &[u8], capabilities: &mut Capabilities) {
    let is_alert = |words: &&[u8]| is_one_of(code_and_text(words).0, &["ALERT"]);
    if let Some(words) = status_words(response).filter(is_alert) {
        // BYE would end the client's connection, which may try again.
        let is_ok = strip_word(response, b"OK").is_some();
        let start: &[u8] = if is_ok { b"* OK " } else { b"* NO " };
        capabilities.alerts.extend([start, words, b"\r\n"].concat());
    }
}

/// Notes an alert, a list or Dovecot's name in a response without its tag. Returns whether it had a list.
fn note_untagged(response: &[u8], capabilities: &mut Capabilities) -> bool {
    let code = status_words(response).map(|words| code_and_text(words).0);
    if code.is_some_and(|code| is_one_of(code, &["ALERT"])) {
        note_alert(response, capabilities);
    }
    capabilities.greets_as_dovecot |= strip_word(response, b"ID").is_some_and(names_dovecot);
    let list = strip_word(code.unwrap_or(response), b"CAPABILITY");
    list.inspect(|list| capabilities.replace(list)).is_some()
}

fn parse(awaited: Awaited, line: &[u8], capabilities: &mut Capabilities) -> Response {
    let line = &*one_line(line);
    if awaited == Awaited::Greeting {
        return parse_greeting(line, capabilities);
    }
    let (tag, rest) = split_word(line);
    let rest = rest.unwrap_or_default();
    match (tag, awaited) {
        (b"*", _) => {
            note_untagged(rest, capabilities);
            Response::Pending
        }
        (b"C", Awaited::Capabilities) => {
            note_untagged(rest, capabilities);
            Response::Ok
        }
        (b"S", Awaited::StartTls) => Response::complete(strip_word(rest, b"OK").is_some()),
        // A login sends ID before STARTTLS. Whether the backend has understood it makes no difference.
        (b"I", _) => {
            note_alert(rest, capabilities);
            Response::Pending
        }
        _ => Response::Unexpected,
    }
}

fn parse_check(awaited: Awaited, line: &[u8]) -> Response {
    match (
        awaited,
        line.strip_prefix(b"h ").map(|rest| begins(rest, "OK")),
    ) {
        (Awaited::Greeting, _) => {
            Response::complete(begins(line, "* OK") || begins(line, "* PREAUTH"))
        }
        _ if begins(line, "* BYE") => Response::Bye,
        (Awaited::Challenge, None) if line.starts_with(b"+") => Response::Ok,
        (Awaited::Challenge, Some(true)) => Response::Premature,
        (_, is_ok) => is_ok.map_or(Response::Pending, Response::complete),
    }
}

fn parse_greeting(line: &[u8], capabilities: &mut Capabilities) -> Response {
    let Some(response) = line.strip_prefix(b"* ") else {
        return Response::Refused;
    };
    note_untagged(response, capabilities);
    match strip_word(response, b"PREAUTH") {
        Some(_) => Response::Preauthenticated,
        None => Response::complete(strip_word(response, b"OK").is_some()),
    }
}

/// Dovecot says from 2.4 on whether it trusts the sender of ID.
fn parse_id(line: &[u8], capabilities: &Capabilities, offered: &mut Offered) -> Response {
    // Only 2.4 lists these in this order.
    let order_of_24: [&[u8]; 3] = [b"ENABLE", b"IDLE", b"SASL-IR"];
    let list: Vec<&[u8]> = capabilities.entries().collect();
    let would_say = offered.is_dovecot && list.windows(3).any(|it| it == order_of_24);
    let words: Vec<&[u8]> = line.split(|&byte| byte == b' ').collect();
    match words.as_slice() {
        [b"I", b"OK", b"Trusted", ..] => offered.trust = Trust::Yes,
        [b"I", b"OK", ..] if would_say => offered.trust = Trust::No,
        [b"I", ..] => {}
        [b"*", name, ..] => {
            offered.is_dovecot |= *name == b"ID" && names_dovecot(line);
            return Response::Pending;
        }
        _ => return Response::Unexpected,
    }
    Response::Ok
}

/// A check with a login also opens INBOX, read only.
fn check(login: Option<(&Credentials, LoginMethod)>) -> Vec<CheckCommand> {
    let Some((login, method)) = login else {
        return vec![CheckCommand::new(&[b"h NOOP"], Awaited::Noop)];
    };
    let mut commands = CheckCommand::login(match method {
        LoginMethod::Command => login_lines("h LOGIN", &login.user, login.password()),
        LoginMethod::Sasl(mechanism) => {
            let messages = sasl_messages(mechanism, &login.user, login);
            sasl_lines("h AUTHENTICATE", mechanism, messages, 0)
        }
    });
    commands.push(CheckCommand::new(&[b"h EXAMINE INBOX"], Awaited::Inbox));
    commands
}

/// LOGIN as lines, of which the backend asks for each but the first. What quotes cannot hold is a literal.
fn login_lines(command: &str, user: &[u8], password: &[u8]) -> Vec<Secret> {
    let (mut lines, mut line) = (Vec::with_capacity(1), Secret::default());
    make_room(&mut line, USUAL_LOGIN);
    append(&mut line, command.as_bytes());
    for text in [user, password] {
        if text.is_ascii() && text.len() <= MAX_LOGIN_LINE {
            append(&mut line, b" ");
            push_quoted(&mut line, text);
        } else {
            let size = format!(" {{{}}}", text.len());
            lines.push(Secret::new([&line[..], size.as_bytes()].concat()));
            line = Secret::new(text.to_vec());
        }
    }
    lines.push(line);
    lines
}

/// What follows `word` and a blank, if `text` begins with it, in any letter case.
fn strip_word<'a>(text: &'a [u8], word: &[u8]) -> Option<&'a [u8]> {
    match strip_prefix_ignore_case(text, word)? {
        [] => Some(b""),
        [b' ', rest @ ..] => Some(rest),
        _ => None,
    }
}

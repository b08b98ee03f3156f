//! IMAP, as far as a login needs it (RFC 3501).

pub mod back;
pub mod command;
pub mod front;

use std::time::Duration;

use self::command::quoted;
use crate::backend_dialogue::{
    Awaited, BackendSyntax, Capabilities, CapabilitySource, CheckCommand, Response,
};
use crate::capability_probe::{Offered, Trust, TrustQuery};
use crate::denial::other;
use crate::protocol::Descriptor;
use crate::sasl::{Credentials, Mechanism};
use crate::scanner::{Framing, UNAUTHENTICATE};
use crate::text::{
    begins, code_and_text, is_one_of, names_dovecot, split_word, strip_prefix_ignore_case,
};
use crate::{Protocol, ResponseState};

pub(crate) static DESCRIPTOR: Descriptor = Descriptor {
    title: "IMAP",
    service: "imap",
    process: "imap-login",
    alpn: &["imap"],
    greet: |client| Box::new(front::Imap::greet(client)),
    login: || Box::new(back::Imap::default()),
    advertised: &[],
    usual_features: &[],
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
    response_state,
    pause: Duration::from_millis(200),
};

pub(crate) static SYNTAX: BackendSyntax = BackendSyntax {
    name: "imap",
    port: 143,
    tls_port: Some(993),
    capabilities: CapabilitySource::Command("C CAPABILITY"),
    mechanism_prefix: "AUTH=",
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

fn parse(awaited: Awaited, line: &[u8], capabilities: &mut Capabilities) -> Response {
    if awaited == Awaited::Greeting {
        return parse_greeting(line, capabilities);
    }
    let (tag, rest) = split_word(line);
    let rest = rest.unwrap_or_default();
    match (tag, awaited) {
        (b"*", _) => {
            if let Some(list) = strip_word(rest, b"CAPABILITY") {
                capabilities.replace(list);
            }
            Response::Pending
        }
        (b"C", Awaited::Capabilities) => Response::Ok,
        (b"S", Awaited::StartTls) => Response::complete(strip_word(rest, b"OK").is_some()),
        // A login sends ID before STARTTLS. Whether the backend has understood it makes no difference.
        (b"I", _) => Response::Pending,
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
    let Some(words) = strip_word(line, b"* OK") else {
        return strip_word(line, b"* PREAUTH")
            .map_or(Response::Refused, |_| Response::Preauthenticated);
    };
    if let Some(list) = strip_word(code_and_text(words).0, b"CAPABILITY") {
        capabilities.replace(list);
    }
    Response::Ok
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
fn check(login: Option<&Credentials>) -> Vec<CheckCommand> {
    let Some(login) = login else {
        return vec![CheckCommand::new(&[b"h NOOP"], Awaited::Noop)];
    };
    let inbox = CheckCommand::new(&[b"h EXAMINE INBOX"], Awaited::Inbox);
    if login.mechanism == Mechanism::Login {
        let (user, password) = (quoted(&login.user), quoted(login.password()));
        return vec![
            CheckCommand::new(&[b"h LOGIN ", &user, b" ", &password], Awaited::Login),
            inbox,
        ];
    }
    vec![
        CheckCommand::new(&[b"h AUTHENTICATE PLAIN"], Awaited::Challenge),
        CheckCommand::new(&[&login.initial_response()], Awaited::Login),
        inbox,
    ]
}

fn response_state(line: &[u8]) -> ResponseState {
    let is_status = |rest| is_one_of(split_word(rest).0, &["OK", "NO", "BAD"]);
    match split_word(line) {
        (b"*", _) => ResponseState::Untagged,
        (b"+", _) => ResponseState::Complete,
        (tag, rest) => ResponseState::complete_if(!tag.is_empty() && rest.is_some_and(is_status)),
    }
}

/// What follows `word` and a blank, if `text` begins with it, in any letter case.
fn strip_word<'a>(text: &'a [u8], word: &[u8]) -> Option<&'a [u8]> {
    match strip_prefix_ignore_case(text, word)? {
        [] => Some(b""),
        [b' ', rest @ ..] => Some(rest),
        _ => None,
    }
}

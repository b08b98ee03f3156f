//! POP3, as far as a login needs it (RFC 1939, RFC 2449).

pub mod back;
pub mod front;

use std::time::Duration;

use crate::Protocol;
use crate::backend_dialogue::{
    Awaited, BackendSyntax, Capabilities, CapabilitySource, CheckCommand, LoginCommand,
    LoginMethod, Response, sasl_lines, sasl_messages,
};
use crate::denial::other;
use crate::protocol::Descriptor;
use crate::sasl::{Credentials, Mechanism};
use crate::scanner::Framing;
use crate::text::{begins, code_and_text, is_one_of};

/// Longest command with its line end (RFC 2449, section 4).
const MAX_COMMAND: usize = 255;
/// What Dovecot offers, in its order.
const USUAL: [(&str, &str); 6] = [
    ("CAPA", ""),
    ("TOP", ""),
    ("UIDL", ""),
    ("RESP-CODES", ""),
    ("PIPELINING", ""),
    ("AUTH-RESP-CODE", ""),
];
/// Further capabilities that clients are told. UTF8 and LANG would be commands before the login.
const POLICIES: [&str; 2] = ["EXPIRE", "LOGIN-DELAY"];

pub(crate) static DESCRIPTOR: Descriptor = Descriptor {
    title: "POP3",
    service: "pop3",
    process: "pop3-login",
    alpn: &["pop3"],
    greet: |client| Box::new(front::Pop3::greet(client)),
    login: || Box::new(back::Pop3::default()),
    advertised: |name| is_one_of(name, &USUAL.map(|it| it.0)) || is_one_of(name, &POLICIES),
    usual_features: &USUAL,
    full: "-ERR [SYS/TEMP] Too many connections. Try again later.\r\n",
    // A text may begin with a code of its own.
    refusal_code: |_, text| if text.starts_with(b"[") { b"" } else { b"AUTH" },
    limit_code: b"LIMIT",
    referral: |user, place, _| other(&[b"REFERRAL/", user, b"@", place].concat(), b"Referral"),
    framing: |_| Framing::commands(Protocol::Pop3, false),
    forbidden: &["XCLIENT", "XOIP", "STLS"],
    // Without QUIT a client's deletions do not count.
    pause: Duration::from_secs(5),
};

pub(crate) static SYNTAX: BackendSyntax = BackendSyntax {
    name: "pop3",
    port: 110,
    tls_port: Some(995),
    capabilities: CapabilitySource::Command("CAPA"),
    mechanism_prefixes: &["SASL "],
    login_command: Some(LoginCommand {
        is_offered: offers_user,
        is_last_try: omits_user,
        fits: |user, password| {
            // Only PASS may have blanks (RFC 1939, section 7), and some servers drop those at its ends.
            let fits = |text: &[u8]| text.is_ascii() && text.len() + 7 <= MAX_COMMAND;
            let has_bad_blanks = user.contains(&b' ') || password.trim_ascii() != password;
            fits(user) && fits(password) && !has_bad_blanks
        },
    }),
    literal: |_, _| None,
    starttls: "STLS",
    logout: "QUIT",
    parse,
    parse_check,
    check_tag: "",
    check,
    trust_query: None,
};

/// A list with neither USER nor SASL tells nothing.
fn omits_user(list: &Capabilities) -> bool {
    list.has("SASL") && !list.has("USER")
}

/// Dovecot lists USER also where it lacks PLAIN, which USER needs there. Other servers may take USER without listing
/// it, and a refused USER gives away no password.
fn offers_user(list: &Capabilities) -> bool {
    let mechanisms = list.mechanisms(SYNTAX.mechanism_prefixes);
    let has_login_alone =
        mechanisms.contains(&Mechanism::Login) && !mechanisms.contains(&Mechanism::Plain);
    !list.seems_dovecot() || !omits_user(list) && !has_login_alone
}

fn parse(awaited: Awaited, line: &[u8], capabilities: &mut Capabilities) -> Response {
    match (awaited, line.strip_prefix(b"+OK")) {
        (Awaited::Greeting, Some(words)) => {
            capabilities.has_offered_xclient =
                code_and_text(words.trim_ascii_start()).0 == b"XCLIENT";
            Response::Ok
        }
        (Awaited::Capabilities, _) if capabilities.is_listed && line != b"." => {
            capabilities.add(&[line.trim_ascii_end()]);
            Response::Pending
        }
        (Awaited::Capabilities, Some(_)) => {
            capabilities.is_listed = true;
            Response::Pending
        }
        // The list has ended, or the backend knows no CAPA.
        (Awaited::Capabilities, None) => Response::Ok,
        (_, ok) => Response::complete(ok.is_some()),
    }
}

fn parse_check(awaited: Awaited, line: &[u8]) -> Response {
    match (awaited, begins(line, "+OK")) {
        (Awaited::Challenge, true) => Response::Premature,
        (Awaited::Challenge, false) => Response::complete(line.starts_with(b"+")),
        // Some know no NOOP before the login. That they answer is enough.
        (Awaited::Noop, false) => Response::complete(begins(line, "-ERR")),
        (_, is_ok) => Response::complete(is_ok),
    }
}

/// Dovecot accepts a login before it opens INBOX, so STAT follows.
fn check(login: Option<(&Credentials, LoginMethod)>) -> Vec<CheckCommand> {
    let mut commands = match login {
        None => return CheckCommand::noop(None),
        Some((login, LoginMethod::Command)) => vec![
            CheckCommand::new(&[b"USER ", &login.user], Awaited::Login),
            CheckCommand::new(&[b"PASS ", login.password()], Awaited::Login),
        ],
        Some((login, LoginMethod::Sasl(mechanism))) => {
            let messages = sasl_messages(mechanism, &login.user, login);
            CheckCommand::login(sasl_lines("AUTH", mechanism, messages, 0))
        }
    };
    commands.push(CheckCommand::new(&[b"STAT"], Awaited::Inbox));
    commands
}

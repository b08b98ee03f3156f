//! ManageSieve, as far as a login needs it (RFC 5804).

pub mod back;
pub mod front;

use std::time::Duration;

use crate::Protocol;
use crate::backend_dialogue::{
    Awaited, BackendSyntax, Capabilities, CapabilitySource, CheckCommand, Response,
};
use crate::denial::other;
use crate::features::{HOMING, IMPLEMENTATION};
use crate::imap::command::{announced_literal, text};
use crate::protocol::Descriptor;
use crate::scanner::{Framing, UNAUTHENTICATE};
use crate::text::{clean, is_one_of};

/// What Pigeonhole has if nothing is set.
const SIEVE: &str = "fileinto reject envelope encoded-character vacation subaddress comparator-i;ascii-numeric relational \
regex imap4flags copy include body variables enotify environment mailbox date index ihave duplicate mime foreverypart \
extracttext";

/// Capabilities that clients are told, in this order. VERSION follows Homing's own.
const ADVERTISED: [&str; 5] = [
    IMPLEMENTATION,
    "SIEVE",
    "NOTIFY",
    "EXTLISTS",
    "MAXREDIRECTS",
];

pub(crate) static DESCRIPTOR: Descriptor = Descriptor {
    title: "ManageSieve",
    service: "sieve",
    process: "managesieve-login",
    alpn: &["managesieve", "sieve"],
    greet: |client| Box::new(front::ManageSieve::greet(client)),
    login: || Box::new(back::ManageSieve::default()),
    advertised: |name| is_one_of(name, &ADVERTISED) || is_one_of(name, &["VERSION"]),
    usual_features: &[
        (IMPLEMENTATION, HOMING),
        ("SIEVE", SIEVE),
        ("VERSION", "1.0"),
    ],
    full: "BYE (TRYLATER) \"Too many connections. Try again later.\"\r\n",
    refusal_code: |_, _| b"",
    limit_code: b"TRYLATER",
    referral: |user, place, reason| {
        other(&[b"REFERRAL sieve://", user, b"@", place].concat(), reason)
    },
    // RFC 5804 has UNAUTHENTICATE, and servers need not list it before the login.
    framing: |_| Framing::commands(Protocol::ManageSieve, true),
    forbidden: &[UNAUTHENTICATE, "XCLIENT", "STARTTLS"],
    pause: Duration::from_millis(200),
};

pub(crate) static SYNTAX: BackendSyntax = BackendSyntax {
    name: "managesieve",
    port: 4190,
    tls_port: None,
    capabilities: CapabilitySource::Greeting,
    mechanism_prefixes: &["SASL "],
    login_command: None,
    literal: |_, line| announced_literal(line).map(|(size, _)| size),
    starttls: "STARTTLS",
    logout: "LOGOUT",
    parse,
    parse_check,
    check_tag: "",
    check: CheckCommand::noop,
    trust_query: None,
};

fn parse(awaited: Awaited, line: &[u8], capabilities: &mut Capabilities) -> Response {
    match (status(line), capability(line)) {
        (Some((status, _)), _) => Response::complete(status == Status::Ok),
        _ if awaited == Awaited::StartTls => Response::Unexpected,
        (None, None) => Response::Unknown,
        (None, Some((name, value))) => {
            capabilities.has_offered_xclient |= name == b"XCLIENT";
            capabilities.add(&[&name, b" ", &value]);
            Response::Pending
        }
    }
}

fn parse_check(awaited: Awaited, line: &[u8]) -> Response {
    match (awaited, status(line)) {
        // Some know no NOOP before the login. That they answer is enough.
        (_, Some((Status::Ok, _))) | (Awaited::Noop, Some((Status::No, _))) => Response::Ok,
        _ if is_string(line) => Response::Pending,
        _ => Response::Refused,
    }
}

/// `"NAME" "value"`, or `"NAME"` alone: the name in upper case, and the value. `None`: the line is none of a list.
fn capability(line: &[u8]) -> Option<(Vec<u8>, Vec<u8>)> {
    let (name, rest) = text(line).ok().filter(|_| is_string(line))?;
    let value = rest.strip_prefix(b" ").and_then(|it| text(it).ok());
    let value = value.map_or(Vec::new(), |(value, _)| clean(&value));
    Some((clean(&name).to_ascii_uppercase(), value))
}

/// Whether a quoted string or a literal begins here.
fn is_string(text: &[u8]) -> bool {
    matches!(text, [b'"' | b'{', ..])
}

/// The line that ends an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The command has succeeded.
    Ok,
    /// The command has failed.
    No,
    /// The server closes the connection.
    Bye,
}

/// The end of an answer, and what stands behind its first word. `None`: the answer goes on.
pub fn status(line: &[u8]) -> Option<(Status, &[u8])> {
    let end = memchr::memchr(b' ', line).unwrap_or(line.len());
    let status = match line[..end].to_ascii_uppercase().as_slice() {
        b"OK" => Status::Ok,
        b"NO" => Status::No,
        b"BYE" => Status::Bye,
        _ => return None,
    };
    Some((status, line[end..].trim_ascii_start()))
}

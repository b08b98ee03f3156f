//! Submission, as far as a login needs it (RFC 6409, RFC 4954).

pub mod back;
pub mod front;

use std::time::Duration;

use crate::backend_dialogue::{
    Awaited, BackendSyntax, Capabilities, CapabilitySource, CheckCommand, Response,
};
use crate::denial::other;
use crate::protocol::Descriptor;
use crate::scanner::Framing;
use crate::text::{is_one_of, split_word};

/// Extensions that clients are told.
const ADVERTISED: [&str; 12] = [
    "8BITMIME",
    "BINARYMIME",
    "BURL",
    "CHUNKING",
    "DELIVERBY",
    "DSN",
    "ENHANCEDSTATUSCODES",
    "FUTURERELEASE",
    "MT-PRIORITY",
    "PIPELINING",
    "SIZE",
    "SMTPUTF8",
];

pub(crate) static DESCRIPTOR: Descriptor = Descriptor {
    title: "submission",
    service: "submission",
    process: "submission-login",
    alpn: &["smtp", "submission"],
    greet: |client| Box::new(front::Submission::greet(client)),
    login: || Box::new(back::Submission::default()),
    advertised: |name| is_one_of(name, &ADVERTISED),
    usual_features: &[("ENHANCEDSTATUSCODES", ""), ("PIPELINING", "")],
    full: "421 4.3.2 Too many connections. Try again later.\r\n",
    refusal_code: |_, _| b"535 5.7.8",
    limit_code: b"454 4.7.0",
    referral: |user, place, _| other(b"550 5.2.900", &[user, b"@", place, b" Referral"].concat()),
    framing: Framing::smtp,
    forbidden: &[],
    // The message comes after an answer.
    pause: Duration::from_secs(5),
};

pub(crate) static SYNTAX: BackendSyntax = BackendSyntax {
    name: "submission",
    port: 587,
    tls_port: Some(465),
    capabilities: CapabilitySource::Hello("EHLO"),
    // Some servers have only the form of an early draft.
    mechanism_prefixes: &["AUTH ", "AUTH="],
    login_command: None,
    literal: |_, _| None,
    starttls: "STARTTLS",
    logout: "QUIT",
    parse,
    parse_check: |_, line| match Reply::of(line) {
        Some(reply) if !reply.is_last => Response::Pending,
        _ => Response::complete(line.starts_with(b"2")),
    },
    check_tag: "",
    check: CheckCommand::noop,
    trust_query: None,
};

fn parse(awaited: Awaited, line: &[u8], capabilities: &mut Capabilities) -> Response {
    let Some(reply) = Reply::of(line) else {
        return Response::Unexpected;
    };
    if awaited == Awaited::Capabilities && reply.code == b"250" {
        capabilities.add(&[reply.text.trim_ascii()]);
        capabilities.has_offered_xclient |= is_one_of(split_word(reply.text).0, &["XCLIENT"]);
    }
    match (awaited, reply.code) {
        _ if !reply.is_last => Response::Pending,
        (Awaited::Greeting | Awaited::StartTls, b"220") | (Awaited::Capabilities, b"250") => {
            Response::Ok
        }
        (Awaited::StartTls, _) => Response::Refused,
        _ => Response::Unexpected,
    }
}

/// One line of an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Reply<'a> {
    /// The reply code: three digits.
    pub code: &'a [u8],
    /// No line of this answer follows.
    pub is_last: bool,
    /// Words behind the code.
    pub text: &'a [u8],
}

impl<'a> Reply<'a> {
    /// Parses one line of a reply. `None`: it is no such line.
    pub fn of(line: &'a [u8]) -> Option<Reply<'a>> {
        let (code, rest) = line.split_at_checked(3)?;
        let (is_last, text) = match rest {
            [] => (true, rest),
            [b' ', text @ ..] => (true, text),
            [b'-', text @ ..] => (false, text),
            _ => return None,
        };
        code.iter().all(u8::is_ascii_digit).then_some(Reply {
            code,
            is_last,
            text,
        })
    }

    /// The enhanced code, as `5.7.8`, and the words behind it. The code is empty where there is none (RFC 2034).
    pub fn enhanced(&self) -> (&'a [u8], &'a [u8]) {
        let end = memchr::memchr(b' ', self.text).unwrap_or(self.text.len());
        let (code, text) = self.text.split_at(end);
        let parts: Vec<&[u8]> = code.split(|&byte| byte == b'.').collect();
        let is_number = |part: &&[u8]| !part.is_empty() && part.iter().all(u8::is_ascii_digit);
        match parts.len() == 3 && parts.iter().all(is_number) {
            true => (code, text.trim_ascii_start()),
            false => (b"", self.text),
        }
    }
}

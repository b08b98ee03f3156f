//! What a protocol tells [`BackendDialogue`](super::BackendDialogue) about its commands and responses.

use super::{Capabilities, LoginCommand, LoginMethod};
use crate::Secret;
use crate::capability_probe::TrustQuery;
use crate::sasl::Credentials;

/// How one protocol is spoken to a backend. Commands have their tag, and no line end.
#[derive(Debug)]
pub(crate) struct BackendSyntax {
    /// The protocol's name, as in settings, logs and metrics.
    pub name: &'static str,
    /// The usual port without TLS from the first byte.
    pub port: u16,
    /// The usual port with it.
    pub tls_port: Option<u16>,
    pub capabilities: CapabilitySource,
    /// What stands before SASL mechanisms in a capability.
    pub mechanism_prefixes: &'static [&'static str],
    /// The protocol's own login command. `None`: the protocol logs in by SASL alone.
    pub login_command: Option<LoginCommand>,
    /// The size of the literal that follows a line. It gets the response so far, and its last line without the end.
    pub literal: fn(&[u8], &[u8]) -> Option<usize>,
    pub starttls: &'static str,
    pub logout: &'static str,
    /// Judges one line, with its literals, for a login or a probe, and notes the capabilities in it.
    pub parse: fn(Awaited, &[u8], &mut Capabilities) -> Response,
    /// Judges one line for a health check, which tolerates more: any sign of a working server is enough.
    pub parse_check: fn(Awaited, &[u8]) -> Response,
    /// What a health check sends before `starttls` and `logout`, instead of their own tags.
    pub check_tag: &'static str,
    /// The commands of a health check, with a login if there are credentials.
    pub check: fn(Option<(&Credentials, LoginMethod)>) -> Vec<CheckCommand>,
    /// How to ask whether a backend trusts this proxy. `None`: a backend that trusts the proxy offers XCLIENT.
    pub trust_query: Option<TrustQuery>,
}

/// How a backend comes to list its capabilities.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CapabilitySource {
    /// The capabilities are the backend's greeting, which it repeats after STARTTLS.
    Greeting,
    /// The capabilities answer this command. Every client must send it, with its name, and again after STARTTLS.
    Hello(&'static str),
    /// The capabilities answer this command. A login needs them.
    Command(&'static str),
}

/// The response that a dialogue waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Awaited {
    /// The greeting.
    Greeting,
    /// The list of capabilities.
    Capabilities,
    /// The answer to STARTTLS.
    StartTls,
    /// The answer to NOOP.
    Noop,
    /// The request for credentials.
    Challenge,
    /// The answer to a login command.
    Login,
    /// The answer to the command that opens INBOX.
    Inbox,
}

/// What one line of a backend means for the awaited response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    /// The response goes on.
    Pending,
    /// The response is complete and positive.
    Ok,
    /// The response is complete and negative.
    Refused,
    /// The line cannot stand here.
    Unexpected,
    /// A positive answer where a challenge was due.
    Premature,
    /// A line of a list that is not understood. A login skips it.
    Unknown,
    /// The backend announces that it will close.
    Bye,
    /// The greeting says that a user is logged in already.
    Preauthenticated,
}

impl Response {
    /// The end of a response.
    pub(crate) fn complete(is_positive: bool) -> Response {
        if is_positive {
            Response::Ok
        } else {
            Response::Refused
        }
    }
}

/// One command of a health check. It may hold a password.
#[derive(Debug)]
pub(crate) struct CheckCommand {
    pub line: Secret,
    pub awaits: Awaited,
}

impl CheckCommand {
    pub fn new(parts: &[&[u8]], awaits: Awaited) -> CheckCommand {
        CheckCommand {
            line: Secret::new(parts.concat()),
            awaits,
        }
    }

    /// The lines of a login. The backend asks for each but the first.
    pub fn login(lines: Vec<Secret>) -> Vec<CheckCommand> {
        let count = lines.len();
        let command = |(line, number)| CheckCommand {
            line,
            awaits: match number == count {
                true => Awaited::Login,
                false => Awaited::Challenge,
            },
        };
        lines.into_iter().zip(1..).map(command).collect()
    }

    /// The check of a protocol without tags, if it has no login.
    pub fn noop(_: Option<(&Credentials, LoginMethod)>) -> Vec<CheckCommand> {
        vec![CheckCommand::new(&[b"NOOP"], Awaited::Noop)]
    }
}

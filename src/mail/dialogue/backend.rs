//! What the dialogues with backends of all protocols have in common.

use std::borrow::Cow;
use std::collections::VecDeque;
use std::fmt::Debug;
use std::sync::Arc;

use super::Welcome;
use crate::backend_dialogue::{
    Awaited, BackendDialogue, LoginMethod, master_name, sasl_lines, sasl_messages,
};
use crate::forwarded::joined;
use crate::log::BackendFailureKind;
use crate::origin::Origin;
use crate::sasl::{Credentials, Mechanism, encode};
use crate::text::{clean, shown, without_password};
use crate::{Refusal, Secret};

/// Whether TLS begins after the greeting.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartTls {
    /// No STARTTLS: the connection has TLS already, or TLS is not wanted.
    Never,
    /// Where the backend offers it.
    IfOffered,
    /// No password is told without it.
    Required,
}

/// What is special about the login at a backend.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BackendQuirks {
    /// The backend is told nothing of where the client comes from.
    pub is_stranger: bool,
    /// The backend reads one command at a time.
    pub is_stepwise: bool,
    /// The backend wants SASL where the protocol has a simpler command too.
    pub wants_sasl: bool,
    /// The backend wants SASL's LOGIN where the protocol has no simpler command.
    pub wants_login: bool,
    /// The auth service has named the mechanism, which is tried also without an offer.
    pub names_mechanism: bool,
    /// The backend takes a master login as one name, with this byte between the mailbox and the master user.
    pub master_separator: Option<u8>,
    /// A submission backend that takes the user's name without a password.
    pub needs_no_login: bool,
    /// A submission backend takes the user's name without a password if it offers no AUTH.
    pub may_need_no_login: bool,
}

/// What became of a login.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Begin TLS once all output is sent, then call [`BackendLogin::secured`](crate::back::BackendLogin::secured).
    StartTls,
    /// The backend asks the client this, in base64. The answer goes to
    /// [`BackendLogin::answer`](crate::back::BackendLogin::answer).
    Challenge(Vec<u8>),
    /// The user is in. The bytes came behind the answer and belong to the client.
    Accepted(Welcome, Secret),
    /// The backend has refused the user: what the client reads, and what the backend has said.
    Refused(Refusal, Vec<u8>),
    /// The backend offers no way to log in with these credentials: what is wrong, and the same for the log.
    NoMethod(BackendFailureKind, String),
    /// The connection is of no use: why, and whether another one may be.
    Failed {
        /// The kind of failure.
        trouble: BackendFailureKind,
        /// The failure in words, for the log.
        why: String,
        /// Whether the login is worth another try.
        again: bool,
    },
}

impl Outcome {
    fn failure(trouble: BackendFailureKind, why: impl Into<String>, again: bool) -> Outcome {
        let why = why.into();
        Outcome::Failed {
            trouble,
            why,
            again,
        }
    }

    /// Another try may succeed.
    pub(crate) fn failed(why: impl Into<String>) -> Outcome {
        Outcome::failure(BackendFailureKind::Other, why, true)
    }

    /// For the log, where no password may stand: without what the backend has said.
    pub(crate) fn without_words(mut self) -> Outcome {
        match &mut self {
            Outcome::Refused(_, words) => *words = without_password(words).into(),
            Outcome::Failed { why, .. } => *why = without_password(why.as_bytes()),
            _ => {}
        }
        self
    }

    /// The failure of a login for which TLS cannot begin.
    pub(crate) fn without_tls(why: impl Into<String>, again: bool) -> Outcome {
        Outcome::failure(BackendFailureKind::NoTls, why, again)
    }

    /// The backend has sent a line that cannot stand there.
    pub(crate) fn unexpected(line: &[u8]) -> Outcome {
        Outcome::failed(format!("unexpected: {}", shown(line)))
    }

    /// Another try would end the same way.
    pub(crate) fn broken(why: impl Into<String>) -> Outcome {
        Outcome::failure(BackendFailureKind::Other, why, false)
    }
}

/// What all protocols need to talk.
#[derive(Debug)]
pub(crate) struct LoginContext {
    pub credentials: Arc<Credentials>,
    pub origin: Arc<Origin>,
    pub backend: BackendDialogue,
    /// What a service has said for backends that trust the proxy: names and values.
    pub forward: Vec<(Vec<u8>, Vec<u8>)>,
    pub quirks: BackendQuirks,
    /// Messages in base64, or literals, for which the backend will ask.
    pub owed: VecDeque<Secret>,
    /// The methods so far. The last one is under way.
    pub tried: Vec<LoginMethod>,
    /// The backend has had credentials by that method. A refusal before that is about the method.
    pub has_credentials: bool,
    /// The backend's refusal is about the method, whatever it was sent.
    pub is_method_refused: bool,
    /// The command had an initial response, and no challenge has followed yet.
    pub has_initial_response: bool,
    /// `mail_backend_smtp_auth` is false, but the auth service may have left the password to the backend.
    pub is_auth_kept: bool,
}

impl LoginContext {
    /// The XCLIENT command outside SMTP, which says where the login comes from.
    pub fn xclient(&self) -> String {
        let forwarded = self.forwarded();
        let more = if forwarded.is_empty() {
            ""
        } else {
            " FORWARD="
        };
        format!("{}{more}{forwarded}", self.origin.xclient())
    }

    /// [`joined`] in base64; empty: there are none.
    pub fn forwarded(&self) -> String {
        String::from_utf8_lossy(&encode(&joined(&self.forward))).into_owned()
    }

    /// The user, for methods that have room for one name.
    pub fn name(&self) -> Cow<'_, [u8]> {
        master_name(&self.credentials, self.quirks)
            .map_or(Cow::Borrowed(&self.credentials.user), Cow::Owned)
    }

    /// Sends the first line of a login, and keeps the others until the backend asks for them.
    pub fn send_login(&mut self, lines: Vec<Secret>) {
        self.owed = lines.into();
        if let Some(line) = self.owed.pop_front() {
            self.say(&[&line]);
        }
        self.has_credentials = self.owed.is_empty();
    }

    /// Begins a SASL login. The first message waits for leave if the command would be longer than `room` bytes.
    pub fn authenticate(&mut self, command: &str, mechanism: Mechanism, room: usize) {
        let messages = sasl_messages(mechanism, &self.name(), &self.credentials);
        self.send_login(sasl_lines(command, mechanism, messages, room));
        self.has_initial_response = self.owed.is_empty();
    }

    /// The best method that is left.
    pub fn next_method(&self) -> Option<LoginMethod> {
        self.backend
            .login_method(&self.credentials, self.quirks, &self.tried)
    }

    /// The backend offers no way to log in, as `why` says. Without TLS that may be the reason.
    pub fn no_mechanism(&self, why: &str) -> Outcome {
        match self.backend.lacks_tls() {
            false => Outcome::broken(why),
            true => Outcome::without_tls(format!("{why} without TLS"), false),
        }
    }

    /// No method is left for these credentials.
    fn no_method(&self) -> Outcome {
        let why = self.backend.explain_no_method(&self.credentials);
        let list = &self.backend.capabilities;
        let mut names = list.mechanism_names(self.backend.syntax.mechanism_prefixes);
        // Servers hide their mechanisms until TLS has begun.
        if !self.backend.lacks_tls() || names.next().is_some() {
            return Outcome::NoMethod(BackendFailureKind::Other, format!("it offers {why}"));
        }
        let start = match list.has("LOGINDISABLED") {
            true => "LOGINDISABLED advertised, but SSL/TLS not enabled",
            false => "it has no TLS",
        };
        let why = format!("{start}, and it offers {why}, or TLS");
        Outcome::NoMethod(BackendFailureKind::NoTls, why)
    }

    /// Writes a line. One with CR, LF or NUL in it fails the login.
    pub fn say(&mut self, parts: &[&[u8]]) {
        self.backend.say(parts);
    }
}

/// The login in the words of one protocol. [`BackendDialogue`] does what comes before it.
pub(crate) trait LoginDialogue: Debug + Send {
    /// The capabilities are known, and STARTTLS has not been sent.
    fn before_starttls(&mut self, _: &mut LoginContext) {}

    /// A Dovecot's last list is still due. It takes a login right behind the question, which saves a round trip. If the
    /// list lacks the method, the refusal leads to the next one.
    fn anticipate(&mut self, _: &mut LoginContext) {}

    /// The backend has listed its capabilities, and waits for the login.
    fn begin(&mut self, login: &mut LoginContext) -> Option<Outcome> {
        match login.tried.is_empty() {
            true => self.try_next_method(login),
            false => None,
        }
    }

    /// Logs in by the best method that is left.
    fn try_next_method(&mut self, login: &mut LoginContext) -> Option<Outcome> {
        let Some(method) = login.next_method() else {
            return Some(login.no_method());
        };
        login.tried.push(method);
        login.owed.clear();
        (login.is_method_refused, login.has_initial_response) = (false, false);
        self.log_in(login, method);
        None
    }

    /// Sends the first command of the login. Only a protocol that has one gets [`LoginMethod::Command`].
    fn log_in(&mut self, login: &mut LoginContext, method: LoginMethod);

    /// Takes one line of the backend.
    fn line(&mut self, login: &mut LoginContext, line: &[u8]) -> Option<Outcome>;

    /// What the `line` means by which a backend that knows the client refuses to greet, or to list its
    /// capabilities. `None`: it is a failure like any other.
    fn client_refused(&self, _awaited: Awaited, _line: &[u8]) -> Option<Outcome> {
        None
    }

    /// Sends a message of the login, in base64.
    fn answer(&mut self, login: &mut LoginContext, message: &[u8]) {
        login.say(&[message]);
    }

    /// What a backend is sent that has said, as a question, why a login with a token fails (RFC 7628, section 3.2.3).
    fn dummy(&self, mechanism: Mechanism) -> &'static [u8] {
        match mechanism {
            Mechanism::OauthBearer => b"AQ==",
            _ => b"",
        }
    }

    /// The backend asks for a message, in base64: one that is owed, one of the client's, or the last one of a failed
    /// login with a token.
    fn challenge(&mut self, login: &mut LoginContext, text: &[u8]) -> Option<Outcome> {
        let mechanism = login.credentials.backend_mechanism();
        // Some backends ignore an initial response, and ask for it.
        if std::mem::take(&mut login.has_initial_response) && text.trim_ascii().is_empty() {
            login.owed.push_back(login.credentials.initial_response());
        }
        if let Some(message) = login.owed.pop_front() {
            login.has_credentials = true;
            self.answer(login, &message);
        } else if mechanism.is_proof() {
            return Some(Outcome::Challenge(clean(text.trim_ascii())));
        } else {
            self.answer(login, self.dummy(mechanism));
        }
        None
    }
}

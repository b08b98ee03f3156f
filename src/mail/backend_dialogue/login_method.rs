//! Which way to log in a backend offers for given credentials.

use super::{BackendDialogue, Capabilities};
use crate::Secret;
use crate::dialogue::backend::BackendQuirks;
use crate::sasl::{Credentials, Mechanism, Proof, encode};
use crate::text::shown;

/// A way to log in at a backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum LoginMethod {
    /// IMAP's LOGIN, or POP3's USER and PASS.
    Command,
    Sasl(Mechanism),
}

const PLAIN: LoginMethod = LoginMethod::Sasl(Mechanism::Plain);
const LOGIN: LoginMethod = LoginMethod::Sasl(Mechanism::Login);

/// A protocol's own command for a name and a password.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LoginCommand {
    /// Whether a backend with this list takes it.
    pub is_offered: fn(&Capabilities) -> bool,
    /// Whether the list omits it, so that all other methods come first.
    pub is_last_try: fn(&Capabilities) -> bool,
    /// Whether every backend reads this name and password in its simplest form. If not, PLAIN is preferred.
    pub fits: fn(&[u8], &[u8]) -> bool,
}

impl BackendDialogue {
    /// Whether the latest list has this method. Without a list all methods but the LOGIN mechanism are worth a try.
    pub(crate) fn offers(&self, method: LoginMethod) -> bool {
        let (list, syntax) = (&self.capabilities, self.syntax);
        match method {
            LoginMethod::Command => syntax.login_command.is_some_and(|it| (it.is_offered)(list)),
            _ if !list.is_listed => method != LOGIN,
            LoginMethod::Sasl(it) => list.mechanisms(syntax.mechanism_prefixes).contains(&it),
        }
    }

    /// The best method that can carry the credentials, is offered, and was not `tried`. A method that the auth service
    /// has named comes first, also without an offer.
    pub(crate) fn login_method(
        &self,
        credentials: &Credentials,
        quirks: BackendQuirks,
        tried: &[LoginMethod],
    ) -> Option<LoginMethod> {
        let (list, command) = (&self.capabilities, self.syntax.login_command);
        let is_master = !credentials.mailbox.is_empty();
        // A backend without CAPA is too old for SASL.
        let is_old = !list.is_listed && !list.greets_as_dovecot;
        let fits = |password| command.is_some_and(|it| (it.fits)(&credentials.user, password));
        let order: &[LoginMethod] = match &credentials.proof {
            Proof::Password(_) if is_master && master_name(credentials, quirks).is_none() => {
                &[PLAIN]
            }
            Proof::Password(_) if is_master || quirks.wants_sasl => {
                &[PLAIN, LoginMethod::Command, LOGIN]
            }
            Proof::Password(_) if quirks.wants_login && command.is_none() => &[LOGIN, PLAIN],
            Proof::Password(password) if is_old || fits(password) => {
                &[LoginMethod::Command, PLAIN, LOGIN]
            }
            Proof::Password(_) => &[PLAIN, LoginMethod::Command, LOGIN],
            _ => &[LoginMethod::Sasl(credentials.backend_mechanism())],
        };
        let is_named = |it| quirks.names_mechanism && it == order[0] && it != LoginMethod::Command;
        let is_last_try = command.is_some_and(|it| (it.is_last_try)(list));
        let untried = order.iter().copied().filter(|it| !tried.contains(it));
        let mut usable = untried.filter(|it| is_named(*it) || self.offers(*it));
        let is_postponed = |it: &LoginMethod| is_last_try && *it == LoginMethod::Command;
        let first = usable.clone().find(|it| !is_postponed(it));
        first.or_else(|| usable.find(is_postponed))
    }

    /// For the log: why [`BackendDialogue::login_method`] has found none, and the remedy.
    pub(crate) fn explain_no_method(&self, credentials: &Credentials) -> String {
        let list = &self.capabilities;
        let names = list.mechanism_names(self.syntax.mechanism_prefixes);
        let mut offered = shown(&names.collect::<Vec<_>>().join(&b' '));
        if offered.is_empty() {
            offered.push_str("none");
        }
        if list.has("LOGINDISABLED") {
            offered.push_str(", and LOGINDISABLED");
        }
        let (what, remedy) = match (&credentials.proof, credentials.mailbox.is_empty()) {
            (Proof::Password(_), true) => ("a password", "PLAIN or LOGIN there"),
            (Proof::Password(_), false) => (
                "a master login",
                "PLAIN there, or set auth_master_user_separator",
            ),
            _ => (credentials.backend_mechanism().name(), "it there"),
        };
        format!("no way to log in with {what} (its mechanisms: {offered}): enable {remedy}")
    }
}

/// `MAILBOX*MASTER`, for methods that have room for one name. `None`: it is no master login, or the backend might split
/// the name elsewhere.
pub(crate) fn master_name(credentials: &Credentials, quirks: BackendQuirks) -> Option<Vec<u8>> {
    let names = [credentials.mailbox.as_slice(), &credentials.user];
    let separator = quirks.master_separator?;
    let is_clear = |name: &&[u8]| !name.is_empty() && !name.contains(&separator);
    names.iter().all(is_clear).then(|| names.join(&separator))
}

/// The messages with which a SASL login begins, in base64. `name`: the one name that the LOGIN mechanism has.
pub(crate) fn sasl_messages(
    mechanism: Mechanism,
    name: &[u8],
    credentials: &Credentials,
) -> Vec<Secret> {
    match mechanism {
        Mechanism::Login => vec![encode(name), encode(credentials.password())],
        _ => vec![credentials.initial_response()],
    }
}

/// `command` with the mechanism, and the messages for which the backend asks. The first one stands in the command if that
/// has at most `room` bytes then. The LOGIN mechanism has no initial response.
pub(crate) fn sasl_lines(
    command: &str,
    mechanism: Mechanism,
    mut messages: Vec<Secret>,
    room: usize,
) -> Vec<Secret> {
    let start = [command, " ", mechanism.name()].concat().into_bytes();
    match messages.as_mut_slice() {
        [message] if start.len() + message.len() + 3 <= room => {
            *message = Secret::new([&start[..], b" ", message].concat());
        }
        _ => messages.insert(0, Secret::new(start)),
    }
    messages
}

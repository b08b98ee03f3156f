//! One fault at one backend or proxy: what the rules find, before it is merged into findings.

use super::document::{Answer, Cause, Culprit, CulpritKind};
use super::evidence::ProxyWarning;
use homing_core::findings::{self, Statement};
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{Fault, UserSample};

/// Where a fault is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Place<'a> {
    Tier,
    Backend(BackendId),
    Proxy(&'a str),
}

impl Place<'_> {
    pub fn culprit(self) -> Option<Culprit> {
        let (kind, name) = match self {
            Place::Tier => return None,
            Place::Backend(backend) => (CulpritKind::Backend, backend.to_string()),
            Place::Proxy(proxy) => (CulpritKind::Proxy, proxy.to_owned()),
        };
        Some(Culprit { kind, name })
    }
}

#[derive(Clone, Debug)]
pub(super) struct Symptom<'a> {
    pub place: Place<'a>,
    /// The answer for this place alone: `No` if nobody can log in here.
    pub answer: Answer,
    pub cause: Cause,
    pub code: &'a str,
    /// The first words, with `{}` for the culprits. Symptoms with the same ones become one finding.
    pub heading: &'static str,
    /// Text that follows the heading. A rule may put an example here. Empty: none.
    pub detail: String,
    /// The protocol whose users were seen to fail.
    pub protocol: Option<&'a str>,
    /// The users who were seen to fail.
    pub failing: UserSample,
    /// The users who live at a backend that cannot serve them.
    pub stranded: u64,
    /// The logins that the backend accepts give their users no mail.
    pub voids_logins: bool,
    pub since: Option<u64>,
    pub next_command: String,
}

impl<'a> Symptom<'a> {
    /// A symptom without users and time.
    pub fn new(place: Place<'a>, statement: Statement) -> Symptom<'a> {
        Symptom {
            place,
            answer: statement.answer,
            cause: statement.cause,
            code: statement.code,
            heading: statement.heading,
            detail: statement.text,
            protocol: None,
            failing: UserSample::default(),
            stranded: 0,
            voids_logins: false,
            since: None,
            next_command: statement.next_command,
        }
    }

    /// The symptom of a warning that the proxy at `place` has sent.
    pub fn of_warning(place: Place<'a>, warning: &'a ProxyWarning) -> Symptom<'a> {
        let cause = warning.cause.unwrap_or(Cause::ProxyWarning);
        let mut statement = Statement::new(
            cause.word(),
            cause,
            warning.answer,
            warning.next_command.clone(),
        );
        statement.text.clone_from(&warning.text);
        Symptom {
            code: warning.code.as_deref().unwrap_or(statement.code),
            ..Symptom::new(place, statement)
        }
    }

    /// The symptom of a `fault` that clients have met `since` then.
    pub fn of_fault(place: Place<'a>, answer: Answer, fault: Fault, since: u64) -> Symptom<'a> {
        Symptom {
            since: Some(since),
            ..Symptom::new(place, statement_of(fault, place).at_most(answer))
        }
    }
}

/// The finding of users who have the `fault` at `place`.
pub(super) fn statement_of(fault: Fault, place: Place<'_>) -> Statement {
    // Without a backend to show, the failed logins tell most.
    let of_backend = |state: fn(String) -> Statement| match place {
        Place::Backend(backend) => state(backend.to_string()),
        Place::Proxy(_) | Place::Tier => Statement {
            next_command: "homing user failures".to_owned(),
            ..state(String::new())
        },
    };
    let is_proxy = matches!(place, Place::Proxy(_));
    match fault {
        Fault::BackendTls if is_proxy => findings::proxy_backend_tls(),
        Fault::BackendTls => findings::backend_tls(),
        Fault::BackendUnreachable if is_proxy => findings::proxy_backends_unreachable(),
        Fault::BackendUnreachable => of_backend(findings::backend_unreachable),
        Fault::BackendError => of_backend(findings::logins_fail),
        Fault::Deferred => of_backend(findings::deliveries_deferred),
        Fault::Slow => of_backend(findings::logins_slow),
        Fault::Auth => findings::auth_fails(),
        Fault::UserMap => findings::user_map_fails(),
        Fault::NoBackend => findings::users_without_backend(),
        Fault::Ring => findings::ring_stalled(),
        Fault::Fenced => findings::proxy_fenced(),
        Fault::Limit => findings::proxy_full(),
        Fault::Spool => findings::spool_fails(),
        Fault::Unknown => findings::unknown_failures(),
    }
}

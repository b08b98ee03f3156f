//! One fault at one backend or proxy: what the rules find, before it is merged into findings.

use super::document::{Answer, Cause, Culprit, CulpritKind};
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{Fault, UserSample};

pub(super) const PROXIES: &str = "homing proxy list";
pub(super) const BACKENDS: &str = "homing backend list";
pub(super) const HEALTH: &str = "homing backend health";
pub(super) const CERTIFICATES: &str = "homing proxy certificates";
pub(super) const FAILURES: &str = "homing user failures";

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
    /// The sentence, with `{}` for the culprits. Symptoms with the same one become one finding.
    pub template: &'static str,
    /// Text that follows the sentence. Empty: none.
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
    /// A symptom without users, time and detail.
    pub fn new(
        place: Place<'a>,
        answer: Answer,
        cause: Cause,
        template: &'static str,
        next_command: &str,
    ) -> Symptom<'a> {
        Symptom {
            place,
            answer,
            cause,
            template,
            detail: String::new(),
            protocol: None,
            failing: UserSample::default(),
            stranded: 0,
            voids_logins: false,
            since: None,
            next_command: next_command.to_owned(),
        }
    }

    /// The symptom of a `fault` that clients have met `since` then.
    pub fn of_fault(place: Place<'a>, answer: Answer, fault: Fault, since: u64) -> Symptom<'a> {
        let is_proxy = matches!(place, Place::Proxy(_));
        let (template, command) = match fault {
            Fault::BackendTls if is_proxy => ("TLS with backends fails at {}", CERTIFICATES),
            Fault::BackendTls => ("TLS with {} fails", CERTIFICATES),
            Fault::BackendUnreachable if is_proxy => ("backends cannot be reached from {}", HEALTH),
            Fault::BackendUnreachable => ("connections to {} fail or hang", HEALTH),
            Fault::BackendError => ("logins fail with a temporary error at {}", FAILURES),
            Fault::Deferred => ("mail is deferred by {}", FAILURES),
            Fault::Slow => ("logins take over 5 s at {}", FAILURES),
            Fault::Auth => ("the auth service fails at {}", FAILURES),
            Fault::UserMap => ("user_map gives no homes at {}", FAILURES),
            Fault::NoBackend => ("no backend takes the users of {}", BACKENDS),
            Fault::Ring => ("users wait for the ring at {}", PROXIES),
            Fault::Fenced => ("fencing has stopped {}", PROXIES),
            Fault::Limit => ("a limit turns clients away at {}", PROXIES),
            Fault::Spool => (
                "mail is deferred because the spool is full or broken at {}",
                FAILURES,
            ),
        };
        let command = match place {
            Place::Backend(backend) if fault != Fault::BackendTls => {
                format!("homing backend show {backend}")
            }
            _ => command.to_owned(),
        };
        Symptom {
            since: Some(since),
            ..Symptom::new(place, answer, fault.into(), template, &command)
        }
    }
}

impl From<Fault> for Cause {
    fn from(fault: Fault) -> Cause {
        match fault {
            Fault::BackendTls => Cause::BackendTls,
            Fault::BackendUnreachable => Cause::BackendUnreachable,
            Fault::BackendError => Cause::LoginsFail,
            Fault::Deferred => Cause::DeliveriesDeferred,
            Fault::Slow => Cause::LoginsSlow,
            Fault::Auth | Fault::UserMap => Cause::AuthFails,
            Fault::NoBackend => Cause::NoBackend,
            Fault::Ring => Cause::RingStalled,
            Fault::Fenced => Cause::ProxyFenced,
            Fault::Limit => Cause::ProxyFull,
            Fault::Spool => Cause::SpoolFails,
        }
    }
}

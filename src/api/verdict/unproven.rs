//! The rules for failures that a stranger can cause: with invented names, or at a port that a backend does not serve.
//!
//! Both may also be an outage that began before the proxies did, so they are reported as a risk.

use std::collections::{BTreeMap, BTreeSet};

use super::evidence::{CheckResult, TierEvidence};
use super::outcomes::is_delivery;
use super::symptom::Place;
use homing_wire::outcomes::{Fault, HOLD, UserOutcome};

/// A login within this many seconds, in any protocol, refutes the failures of unknown names.
const PAUSE: u64 = 2 * HOLD;

/// What shows that a backend or proxy works.
#[derive(Default)]
pub(super) struct SignsOfLife<'a> {
    /// The seconds since the last successful login.
    last_login: BTreeMap<Place<'a>, u64>,
    /// The backends that have saved a message within [`PAUSE`].
    delivering: BTreeSet<Place<'a>>,
    /// The protocols that have ever served somebody, for each backend that has one or passes its checks.
    protocols: BTreeMap<Place<'a>, BTreeSet<&'a str>>,
}

impl<'a> SignsOfLife<'a> {
    pub fn of(tier: &'a TierEvidence) -> SignsOfLife<'a> {
        let mut signs = SignsOfLife::default();
        let served = tier
            .outcomes()
            .filter(|(_, row)| row.outcome == UserOutcome::Served);
        for (proxy, row) in served {
            let age = row
                .users
                .ages()
                .map(|(_, age)| age)
                .fold(u64::MAX, u64::min);
            if is_delivery(&row.protocol) {
                signs
                    .delivering
                    .extend(row.backend.filter(|_| age < PAUSE).map(Place::Backend));
                continue;
            }
            for place in row
                .backend
                .map(Place::Backend)
                .into_iter()
                .chain([Place::Proxy(proxy)])
            {
                let lowest = signs.last_login.entry(place).or_insert(age);
                *lowest = age.min(*lowest);
            }
        }
        for (_, evidence) in &tier.proxies {
            for (backend, protocol) in &evidence.proven_services {
                let protocols = signs.protocols.entry(Place::Backend(*backend)).or_default();
                protocols.insert(protocol);
            }
            for backend in &evidence.backends {
                if backend.check == CheckResult::Passes {
                    signs
                        .protocols
                        .entry(Place::Backend(backend.id))
                        .or_default();
                }
            }
        }
        signs
    }

    /// Whether the `fault` may only mean that a working backend does not offer the `protocol`.
    pub fn is_unused_port(&self, place: Place<'a>, protocol: &str, fault: Fault) -> bool {
        matches!(fault, Fault::BackendUnreachable | Fault::BackendTls)
            && self
                .protocols
                .get(&place)
                .is_some_and(|served| !served.contains(protocol))
    }

    /// Whether unknown names with a fault of this `duration` may be real users, since nobody else is served.
    pub fn counts_unknown_names(&self, place: Place<'a>, fault: Fault, duration: u64) -> bool {
        let last_login = self.last_login.get(&place);
        match fault {
            // Invented names fill queues and limits.
            Fault::Slow | Fault::Limit => false,
            // A backend whose userdb is down defers at RCPT, before a recipient is entered into the table.
            Fault::Deferred => !self.delivering.contains(&place),
            _ if is_independent_of_name(fault) => last_login.is_none_or(|age| *age >= duration),
            _ => last_login.is_none_or(|age| *age >= PAUSE),
        }
    }
}

/// Whether no name can cause the `fault`. An odd one can make a passdb fail or hang, and its backend with it.
pub(super) fn is_independent_of_name(fault: Fault) -> bool {
    matches!(fault, Fault::BackendTls | Fault::Fenced)
}

//! The rules for failures that a stranger can cause: with invented names, or at a port that a backend does not serve.
//!
//! Both may also be an outage that began before the proxies did, so they are reported as a risk.

use std::collections::{BTreeMap, BTreeSet};

use super::evidence::{CheckResult, TierEvidence};
use super::silence::Silences;
use super::symptom::Place;
use homing_wire::outcomes::{Fault, QUIET, WINDOW};

/// What shows that a backend or proxy works.
pub(super) struct SignsOfLife<'a> {
    silences: Silences<'a>,
    /// The protocols that have ever served somebody, for each backend that has one or passes its checks.
    protocols: BTreeMap<Place<'a>, BTreeSet<&'a str>>,
}

impl<'a> SignsOfLife<'a> {
    pub fn of(tier: &'a TierEvidence) -> SignsOfLife<'a> {
        let mut signs = SignsOfLife {
            silences: Silences::of(tier),
            protocols: BTreeMap::new(),
        };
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
        let last_login = self.silences.of_logins(place);
        match fault {
            // Invented names fill queues and limits.
            Fault::Slow | Fault::Limit => false,
            // A backend whose userdb is down defers at RCPT, before a recipient is entered into the table.
            Fault::Deferred => self.silences.of_deliveries(place) >= QUIET,
            _ if is_independent_of_name(fault) => last_login >= duration.min(WINDOW),
            _ => last_login >= QUIET,
        }
    }
}

/// Whether no name can cause the `fault`. An odd one can make a passdb fail or hang, and its backend with it.
pub(super) fn is_independent_of_name(fault: Fault) -> bool {
    matches!(fault, Fault::BackendTls | Fault::Fenced)
}

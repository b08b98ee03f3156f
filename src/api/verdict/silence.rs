//! The rules for a backend or proxy that has not served anybody since its last failures. Silence is no repair.

use std::collections::BTreeMap;

use super::evidence::{BackendUse, CheckResult, ProxyEvidence, TierEvidence};
use super::outcomes::is_delivery;
use super::symptom::Place;
use homing_wire::outcomes::{Fault, OutcomeRow, UserOutcome, WINDOW};

/// The seconds since the last success at each place, for deliveries (`true`) and for logins.
///
/// All protocols of logins count as one. A rare one would otherwise keep up a fault long after its repair.
pub(super) struct Silences<'a>(BTreeMap<(Place<'a>, bool), u64>);

impl<'a> Silences<'a> {
    pub fn of(tier: &'a TierEvidence) -> Silences<'a> {
        let mut ages = BTreeMap::new();
        for (proxy, evidence) in &tier.proxies {
            let rows = evidence.outcomes.iter().chain(&evidence.earlier_outcomes);
            for row in rows.filter(|row| row.outcome == UserOutcome::Served) {
                let age = row
                    .users
                    .ages()
                    .map(|(_, age)| age)
                    .fold(u64::MAX, u64::min);
                let backend = row.backend.map(Place::Backend);
                for place in backend.into_iter().chain([Place::Proxy(proxy)]) {
                    let lowest = ages
                        .entry((place, is_delivery(&row.protocol)))
                        .or_insert(age);
                    *lowest = age.min(*lowest);
                }
            }
        }
        Silences(ages)
    }

    /// For how many seconds nobody was served at `place`. Zero if somebody was within [`WINDOW`].
    pub fn at(&self, place: Place<'a>, protocol: &str) -> u64 {
        match self.0.get(&(place, is_delivery(protocol))) {
            None => u64::MAX,
            Some(..WINDOW) => 0,
            Some(age) => *age,
        }
    }
}

/// Whether nothing but a success can show the repair of an earlier failure, which `reporter` has seen.
pub(super) fn awaits_success(row: &OutcomeRow, reporter: &ProxyEvidence) -> bool {
    let backend = || {
        reporter
            .backends
            .iter()
            .find(|backend| Some(backend.id) == row.backend)
    };
    let is_in_use = || backend().is_none_or(|backend| backend.usage == BackendUse::InUse);
    let passes_check = || {
        reporter.checked_protocols.contains(&row.protocol)
            && backend().is_some_and(|backend| backend.check == CheckResult::Passes)
    };
    row.outcome.fault().is_some_and(|fault| match fault {
        Fault::BackendError | Fault::Deferred => is_in_use(),
        Fault::BackendUnreachable => is_in_use() && !passes_check(),
        Fault::Auth | Fault::UserMap | Fault::Spool => reporter.accepts_clients(),
        // The TLS checks and the state of the proxies show these for as long as they last.
        Fault::BackendTls | Fault::NoBackend | Fault::Ring | Fault::Fenced => false,
        // These end with the load.
        Fault::Slow | Fault::Limit => false,
    })
}

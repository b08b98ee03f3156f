//! The rules for a backend or proxy that has not served anybody since its last failures.
//!
//! The first silence counts as a repair. A fault that returns after it has relapsed, and lasts through further silence.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::document::Culprit;
use super::evidence::{BackendUse, CheckResult, ProxyEvidence, TierEvidence};
use super::outcomes::is_delivery;
use super::symptom::Place;
use homing_wire::outcomes::{Fault, OutcomeRow, UserOutcome, WINDOW};

/// A fault whose failures have stopped for [`WINDOW`], at a backend or proxy that has served nobody since.
///
/// Outcomes have only the last failure of each user, so each verdict hands its pauses to the next.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pause {
    culprit: Culprit,
    fault: Fault,
    /// A user has failed again after the pause.
    has_relapsed: bool,
}

impl Pause {
    /// Whether the `fault` at `place` counts as repaired, although no success has shown that.
    pub(super) fn clears(&self, place: Place<'_>, fault: Fault) -> bool {
        !self.has_relapsed && self.fault == fault && place.culprit().as_ref() == Some(&self.culprit)
    }
}

/// The pauses now, given the `rows` of all places where nobody is served, and the `earlier` pauses.
///
/// A failure that a stranger may have caused is no relapse.
pub(super) fn pauses<'a>(
    rows: impl Iterator<Item = (Place<'a>, &'a OutcomeRow)>,
    earlier: impl Iterator<Item = &'a Pause>,
) -> Vec<Pause> {
    let mut relapsed = BTreeMap::<_, bool>::new();
    for pause in earlier {
        *relapsed
            .entry((pause.culprit.clone(), pause.fault))
            .or_default() |= pause.has_relapsed;
    }
    let mut failing = BTreeMap::<_, bool>::new();
    for (place, row) in rows {
        if let (Some(culprit), UserOutcome::Failed(fault)) = (place.culprit(), row.outcome) {
            *failing.entry((culprit, fault)).or_default() |= !row.users.within(WINDOW).is_empty();
        }
    }
    let pauses = failing.into_iter().filter_map(|(key, is_failing)| {
        let has_relapsed = match relapsed.get(&key) {
            Some(had_relapsed) => *had_relapsed || is_failing,
            None if is_failing => return None,
            None => false,
        };
        let (culprit, fault) = key;
        Some(Pause {
            culprit,
            fault,
            has_relapsed,
        })
    });
    pauses.collect()
}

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
                let age = row.users.lowest_age();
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

    /// The seconds since the last login at `place`, or `u64::MAX`.
    pub fn of_logins(&self, place: Place<'a>) -> u64 {
        self.0.get(&(place, false)).copied().unwrap_or(u64::MAX)
    }

    /// The seconds since the last delivery at `place`, or `u64::MAX`.
    pub fn of_deliveries(&self, place: Place<'a>) -> u64 {
        self.0.get(&(place, true)).copied().unwrap_or(u64::MAX)
    }

    /// For how many seconds nobody was served at `place`. Zero if somebody was within [`WINDOW`].
    pub fn at(&self, place: Place<'a>, protocol: &str) -> u64 {
        let age = if is_delivery(protocol) {
            self.of_deliveries(place)
        } else {
            self.of_logins(place)
        };
        if age < WINDOW { 0 } else { age }
    }
}

/// Whether nothing but a success can prove the repair of an earlier failure, which `reporter` has seen.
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
        Fault::Unknown => false,
    })
}

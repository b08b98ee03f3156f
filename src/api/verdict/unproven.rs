//! The rules for failures of names that the user table does not know.
//!
//! A stranger can invent such names, and a passdb may respond to an odd one with a temporary failure. But after a
//! restart, or in a long outage, the table knows nobody. So these names count only where nobody logs in.

use std::collections::{BTreeMap, BTreeSet};

use super::document::Answer;
use super::evidence::TierEvidence;
use super::outcomes::is_delivery;
use super::symptom::Place;
use homing_wire::outcomes::{Fault, HOLD, UserOutcome};

/// A login within this many seconds, in any protocol, refutes the failures of unknown names.
const PAUSE: u64 = 2 * HOLD;
/// Among this many users somebody logs in within [`PAUSE`], unless there is an outage.
const STEADY_USERS: u64 = 500;

/// What shows that a backend or proxy works.
#[derive(Default)]
pub(super) struct SignsOfLife<'a> {
    /// The seconds since the last successful login.
    last_login: BTreeMap<Place<'a>, u64>,
    /// The backends that have saved a message within [`PAUSE`].
    delivering: BTreeSet<Place<'a>>,
    /// The users in the user table: those of a backend, or all for a proxy.
    users: BTreeMap<Place<'a>, u64>,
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
        for (proxy, evidence) in tier.members() {
            let backends = evidence.backends.iter();
            let all = backends
                .clone()
                .map(|backend| backend.users)
                .fold(0, u64::saturating_add);
            signs.users.insert(Place::Proxy(proxy), all);
            signs
                .users
                .extend(backends.map(|backend| (Place::Backend(backend.id), backend.users)));
        }
        signs
    }

    /// The worst answer that unknown names alone can cause by a fault of this `duration`. `None`: they do not count.
    pub fn worst_answer(&self, place: Place<'a>, fault: Fault, duration: u64) -> Option<Answer> {
        let has_login_within = |seconds| {
            self.last_login
                .get(&place)
                .is_some_and(|age| *age < seconds)
        };
        let may_be_quiet = self
            .users
            .get(&place)
            .is_some_and(|users| (1..STEADY_USERS).contains(users));
        match fault {
            // Invented names fill queues and limits.
            Fault::Slow | Fault::Limit => None,
            // A backend whose userdb is down defers at RCPT, before a recipient is entered into the table.
            Fault::Deferred => (!self.delivering.contains(&place)).then_some(Answer::AtRisk),
            // No name can cause these.
            Fault::BackendTls | Fault::Fenced => {
                (!has_login_within(duration)).then_some(Answer::No)
            }
            _ if has_login_within(PAUSE) => None,
            _ if may_be_quiet => Some(Answer::AtRisk),
            _ => Some(Answer::No),
        }
    }
}

//! A backend that is down returns only when it would get passwords (docs/guides/backend-tls.md).
//!
//! A reinstalled host passes a check that reads only the greeting, and has a new key. Its return would fail the logins
//! of its share of the users. So a proxy votes for the return only after it has tried the backend's TLS. It abstains
//! otherwise, and a proxy that alone lacks a pin does not keep the backend from the others.

use std::collections::BTreeMap;

use super::Health;
use super::condition::Condition;
use homing_wire::identity::BackendId;

/// Why this proxy does not trust a backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Distrust {
    /// Its TLS has not been tried yet.
    Untried,
    /// It has no TLS, or no trusted certificate. The text has the cause and the remedy.
    Proven(String),
}

impl Health {
    /// The backends that are down and pass their checks. The driver must try their TLS, and call
    /// [`Health::set_distrust`] before the next look.
    pub fn returning_backends(&self) -> impl Iterator<Item = BackendId> {
        let all = self.view.iter().flat_map(|view| &view.backends);
        let down = all.filter(|(_, backend)| backend.down).map(|(&id, _)| id);
        down.filter(|&id| self.condition_by_checks(id) == Condition::Good)
    }

    /// Names those of the [`Health::returning_backends`] for which this proxy must not vote.
    pub fn set_distrust(&mut self, distrust: BTreeMap<BackendId, Distrust>) {
        if self.distrust != distrust {
            self.distrust = distrust;
            self.news += 1;
        }
    }

    /// Why a backend would get no password after its return.
    pub(super) fn proven_distrust(&self, backend: BackendId) -> Option<&str> {
        match self.distrust.get(&backend)? {
            Distrust::Untried => None,
            Distrust::Proven(why) => Some(why),
        }
    }
}

//! The search of one backend for all users who live elsewhere: at its return, and after kicks that could not be made.

use std::collections::BTreeSet;
use std::time::Duration;

use homing_core::Mono;
use homing_mail::doveadm::UserList;
use homing_os::clock::nanos;

use super::places::{ListedPlace, Places};
use super::returns::ReturnGuard;

/// How long a sweep goes on after the first list. A process that survives its kick for so long needs an operator.
const SWEEP_LIMIT: Duration = Duration::from_secs(60);
/// A younger session has begun since the backend's return. An older one shows that the backend was in use all along.
const NEW_SESSION_AGE: Duration = Duration::from_secs(2);

/// A sweep that is due or under way. The default spares all users that the user table does not have.
#[derive(Default)]
pub(super) struct Sweep {
    /// The backend has been out of service, and its doveadm has not listed its users since.
    is_unchecked_return: bool,
    has_failed: bool,
    guard: Option<ReturnGuard>,
    /// `None` until the first list.
    until: Option<Mono>,
    /// The users of the first list who had no entry. Later ones have logged in since the return.
    expired: BTreeSet<Vec<u8>>,
    /// How many users the sweep has kicked.
    pub kicked: usize,
}

impl Sweep {
    pub fn for_return(guard: Option<ReturnGuard>) -> Sweep {
        Sweep {
            is_unchecked_return: true,
            guard,
            ..Sweep::default()
        }
    }

    /// Takes a list of the backend's users.
    pub fn listed(&mut self, list: &UserList, places: &Places<'_>, now: Mono) {
        self.until.get_or_insert(now.after(nanos(SWEEP_LIMIT)));
        self.expired.retain(|name| list.contains(name));
        // A backend in use may know its users by other names than the user table does.
        let recently = Mono(now.0.saturating_sub(nanos(NEW_SESSION_AGE)));
        if std::mem::take(&mut self.is_unchecked_return) && !places.has_session_before(recently) {
            let may_have_expired = |name: &&[u8]| {
                let place = places.of_listed(name);
                place == ListedPlace::WouldBeElsewhere || place == ListedPlace::Undecided
            };
            let names = list.names().filter(may_have_expired);
            self.expired = names.map(<[u8]>::to_vec).collect();
        }
    }

    /// Whether a listed user must be kicked. `None`: that is not decided yet.
    pub fn must_kick(&self, name: &[u8], places: &Places<'_>) -> Option<bool> {
        match places.of_listed(name) {
            ListedPlace::Here => Some(false),
            ListedPlace::Elsewhere => Some(true),
            ListedPlace::WouldBeElsewhere => Some(self.expired.contains(name)),
            ListedPlace::Undecided => None,
        }
    }

    /// The backend's doveadm has failed, which must not keep the backend out of service. Returns whether that is the
    /// first failure at a return.
    pub fn fail(&mut self) -> bool {
        self.guard = None;
        let had_failed = std::mem::replace(&mut self.has_failed, true);
        self.is_unchecked_return && !had_failed
    }

    pub fn is_overdue(&self, now: Mono) -> bool {
        self.until.is_some_and(|until| now >= until)
    }
}

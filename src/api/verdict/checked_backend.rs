//! Makes a backend's evidence from the results of this proxy's health checks.

use std::collections::BTreeSet;

use super::evidence::{BackendEvidence, BackendUse, CheckResult};
use homing_core::health::{Decision, Row, State};
use homing_core::pairs::PairRole;
use homing_core::snapshot::{BackendState, BackendView};
use homing_core::{Mono, Wall};
use homing_mail::Protocol;
use homing_mail::routed::RoutedProtocol;

/// All checks of a backend pass within this many seconds of its return: three probes of the manual's storage check.
const RETURN_TIME: u64 = 60;

/// What one proxy knows of a backend.
#[derive(Clone, Copy, Debug)]
pub struct CheckedBackend<'a> {
    /// The backend, as the ring has it.
    pub backend: &'a BackendView,
    /// The users whom the user table has there.
    pub users: u64,
    /// The rows of the backend's checks.
    pub checks: &'a [&'a Row],
}

impl CheckedBackend<'_> {
    /// The backend's part in the verdict at the time `now`.
    ///
    /// `failing_users` is called only if a check is rejected, and is told whether a backend of the tag passes that check.
    pub fn evidence(
        self,
        failing_users: impl FnOnce(bool) -> BTreeSet<u32>,
        date_of: impl Fn(Mono) -> Wall,
        now: Wall,
    ) -> BackendEvidence {
        let CheckedBackend {
            backend,
            users,
            checks,
        } = self;
        let shown = backend.shown;
        let is_down_by_health = checks.iter().any(|row| row.mark.is_down_by_health());
        let rejected = checks
            .iter()
            .filter(|row| row.is_failing && row.is_rejected);
        let passes_elsewhere = rejected.map(|row| row.passes_somewhere).max();
        let unchanged_for = now.0.saturating_sub(shown.last_updown_change.0);
        BackendEvidence {
            id: backend.id,
            usage: usage(shown, users, is_down_by_health),
            users,
            check: check_result(checks, date_of),
            exception: checks.iter().find_map(|row| row.exception),
            fenced_for: checks.iter().find_map(|row| match &row.decision {
                Decision::Fenced(error) => Some(error.clone()),
                _ => None,
            }),
            up_for: (!shown.down && unchanged_for < RETURN_TIME).then_some(unchanged_for),
            failing_users: passes_elsewhere.map(failing_users).unwrap_or_default(),
        }
    }
}

/// The `users` of a backend that is being evacuated do not depend on it: each is moved at its next login. The ring
/// stops announcing an evacuation that leaves logins waiting.
fn usage(shown: BackendState, users: u64, is_down_by_health: bool) -> BackendUse {
    let takes_users = !shown.down && shown.weight > 0;
    let keeps_users = users > 0 && !shown.is_evacuating;
    if PairRole::serves(shown.role) && (takes_users || keeps_users) {
        BackendUse::InUse
    } else if is_down_by_health {
        BackendUse::FailedOver
    } else {
        BackendUse::Unused
    }
}

fn check_result(checks: &[&Row], date_of: impl Fn(Mono) -> Wall) -> CheckResult {
    // A check that is not made has a warning of its own.
    let checks = Vec::from_iter(checks.iter().copied().filter(|row| !row.is_unusable));
    let passes = |row: &&Row| row.state == State::Up && !row.is_failing;
    let has_login = |name: &str| Protocol::ALL.iter().any(|protocol| protocol.name() == name);
    let failing = checks
        .iter()
        .copied()
        .filter(|row| row.state == State::Down && row.is_failing);
    // A rejected check says nothing of users, so it must neither hide nor widen another failure.
    let is_rejected = failing.clone().all(|row| row.is_rejected);
    let failing = failing.filter(|row| row.is_rejected == is_rejected);
    let mut protocols = Vec::from_iter(failing.clone().map(|row| row.protocol));
    protocols.retain(|name| has_login(name) || *name == RoutedProtocol::Lmtp.name());
    let mut passing = checks
        .iter()
        .copied()
        .filter(passes)
        .map(|row| row.protocol);
    match failing.min_by_key(|row| (!row.fails_after_login, row.since)) {
        Some(row) => CheckResult::Fails {
            since: row.changed.map_or(row.since, date_of).0,
            why: format!(
                "{}: {}",
                row.check,
                row.error.as_deref().unwrap_or("too many probes fail")
            ),
            is_full: matches!(row.decision, Decision::NotAccepting { .. }),
            is_after_login: row.fails_after_login,
            is_rejected,
            other_logins_pass: passing.any(|name| has_login(name) && !protocols.contains(&name)),
            protocols: protocols.into_iter().map(str::to_owned).collect(),
        },
        None if !checks.is_empty() && checks.iter().all(passes) => CheckResult::Passes,
        None if checks.iter().any(|row| row.is_failing) => CheckResult::BeginsToFail,
        None => CheckResult::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_depend_on_a_backend_that_is_down_unless_it_is_being_evacuated() {
        let down = BackendState {
            down: true,
            weight: 100,
            ..BackendState::default()
        };
        let evacuating = BackendState {
            is_evacuating: true,
            ..down
        };
        assert_eq!(usage(down, 5000, true), BackendUse::InUse);
        assert_eq!(usage(evacuating, 5000, true), BackendUse::FailedOver);
        assert_eq!(usage(evacuating, 5000, false), BackendUse::Unused);
    }
}

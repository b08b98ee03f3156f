//! This proxy's part in the verdict of the tier.

use std::collections::BTreeSet;

use super::verdict::CONTINUITY;
use super::watched;
use crate::DaemonHandles;
use homing_api::verdict::{
    BackendEvidence, BackendUse, CheckResult, ProxyEvidence, ProxyWarning, Standing, Unchecked,
};
use homing_core::availability::{Facts, Tag};
use homing_core::health::{Decision, Row, State};
use homing_core::pairs::PairRole;
use homing_core::snapshot::BackendState;
use homing_core::wording::Wording;
use homing_mail::Protocol;
use homing_mail::routed::RoutedProtocol;
use homing_os::clock;
use homing_settings::Config;
use homing_wire::outcomes::Fault;

/// A ring that is not synced for this many seconds fails new users. Their lookups time out only much later.
const STALLED: u64 = 10;
/// A new process joins its ring and gets a lease within this many seconds. It searches for the others for 20.
const START_TIME: u64 = 30;
/// All checks of a backend pass within this many seconds of its return: three probes of the manual's storage check.
const RETURN_TIME: u64 = 60;

/// Also leaves this proxy's objections in the cache, for the notes of its next verdict.
///
/// Waits for the ring thread, so it is not for the admin thread.
pub(super) fn gather(daemon: &DaemonHandles) -> ProxyEvidence {
    let view = daemon.ring_view();
    let is_new = daemon.process.uptime().as_secs() < START_TIME;
    let watched = watched::gather(daemon, view.as_ref(), is_new);
    let mut facts = daemon.login_facts_by(view);
    watched::drop_watched(&mut facts.certificates, &daemon.mail.tls);
    daemon
        .verdict
        .store_objections(facts.objections(Wording::Current));
    let objections = facts.objections(Wording::Released).into_iter();
    let config = daemon.user_table.config().current();
    let outcomes = &daemon.user_table.outcomes;
    let mut rejections = outcomes.rejections.lock().lasting(clock::mono());
    if facts.ring.handshaked && facts.ring.unsynced >= STALLED {
        rejections.push((Fault::Ring, facts.ring.unsynced));
    }
    let verdict = daemon.verdict.younger_than(CONTINUITY, clock::mono());
    let listener_faults = outcomes.listener_faults.lock().current(clock::mono());
    let of_listeners = listener_faults.into_iter().map(ProxyWarning::from);
    let delayed_address = outcomes.delayed_logins.lock().worst(clock::mono());
    let waiting_since = facts.ring.rules.waiting_since;
    let evidence = ProxyEvidence {
        standing: standing(&facts, is_new),
        awaits_rules: facts.ring.rules.obstacle.is_some(),
        awaits_rules_for: waiting_since.map(|since| clock::mono().duration_since(since).as_secs()),
        is_witness: config.is_witness(),
        has_fencing: facts.ring.fencing.is_some(),
        outcomes: outcomes.rows(clock::mono()),
        earlier_outcomes: outcomes.earlier_rows(clock::mono()),
        rejected_logins: outcomes.rejected_logins(clock::mono()),
        quiet_backends: outcomes.quiet_backends(clock::mono()),
        pauses: verdict.map_or_else(Vec::new, |verdict| verdict.pauses.clone()),
        knows_clients: !outcomes.clients.is_empty(),
        checked_protocols: config
            .health_checks
            .iter()
            .map(|check| check.protocol.name().to_owned())
            .collect(),
        unchecked: unchecked(&config),
        proven_services: outcomes.proven_services(),
        rejections,
        backends: backends(daemon, &config),
        closed_tags: closed_tags(&facts.tags),
        warnings: of_listeners
            .chain(objections.filter_map(ProxyWarning::of))
            .chain(delayed_address.map(ProxyWarning::from))
            .collect(),
        watched,
    };
    evidence.fit(clock::real().0)
}

fn unchecked(config: &Config) -> Option<Unchecked> {
    if !config.serves_dovecot() || !config.health_checks.is_empty() {
        None
    } else if config.expects_failover() {
        Some(Unchecked::WithListener)
    } else {
        Some(Unchecked::WithoutListener)
    }
}

fn standing(facts: &Facts, is_new: bool) -> Standing {
    if is_new && !facts.ring.handshaked {
        Standing::Starting
    } else if facts.ring.is_fenced() {
        Standing::Fenced
    } else if !facts.ring.handshaked {
        Standing::Outside
    } else if facts.has_left && !facts.serves_lookups || facts.ring.rules.obstacle.is_some() {
        Standing::Draining
    } else {
        Standing::Serving
    }
}

fn backends(daemon: &DaemonHandles, config: &Config) -> Vec<BackendEvidence> {
    let snapshot = daemon.user_table.snapshot();
    let users = daemon
        .user_table
        .counted_per_backend(snapshot.backends.len());
    let rows = daemon.health.rows();
    let backends = snapshot
        .backends
        .iter()
        .zip(users)
        .filter_map(|(backend, users)| {
            let backend = backend.as_ref()?;
            let shown = backend.shown;
            let checks = Vec::from_iter(rows.iter().filter(|row| row.backend == backend.id));
            let is_down_by_health = checks.iter().any(|row| row.mark.is_down_by_health());
            let is_rejected = checks.iter().any(|row| row.is_failing && row.is_rejected);
            let unchanged_for = clock::wall().0.saturating_sub(shown.last_updown_change.0);
            Some(BackendEvidence {
                id: backend.id,
                usage: usage(shown, users, is_down_by_health),
                users,
                check: check_result(&checks, config),
                exception: checks.iter().find_map(|row| row.exception),
                fenced_for: checks.iter().find_map(|row| match &row.decision {
                    Decision::Fenced(error) => Some(error.clone()),
                    _ => None,
                }),
                up_for: (!shown.down && unchanged_for < RETURN_TIME).then_some(unchanged_for),
                failing_users: if is_rejected {
                    daemon
                        .user_table
                        .outcomes
                        .failing_users(backend.id, clock::mono())
                } else {
                    BTreeSet::new()
                },
            })
        });
    backends.collect()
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

fn check_result(checks: &[&Row], config: &Config) -> CheckResult {
    let passes = |row: &&Row| row.state == State::Up && !row.is_failing;
    let protocol = |row: &Row| {
        let check = config
            .health_checks
            .iter()
            .find(|check| check.name == row.check);
        check.map(|check| check.protocol.name())
    };
    let has_login = |name: &str| Protocol::ALL.iter().any(|protocol| protocol.name() == name);
    let failing = checks
        .iter()
        .copied()
        .filter(|row| row.state == State::Down && row.is_failing);
    // A rejected check says nothing of users, so it must neither hide nor widen another failure.
    let is_rejected = failing.clone().all(|row| row.is_rejected);
    let failing = failing.filter(|row| row.is_rejected == is_rejected);
    let mut protocols = Vec::from_iter(failing.clone().filter_map(protocol));
    protocols.retain(|name| has_login(name) || *name == RoutedProtocol::Lmtp.name());
    let mut passing = checks.iter().copied().filter(passes).filter_map(protocol);
    match failing.min_by_key(|row| (!row.fails_after_login, row.since)) {
        Some(row) => CheckResult::Fails {
            since: row.changed.map_or(row.since, clock::date_of).0,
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

/// A tag whose backends all have no weight is being given up, unless it is the last one.
fn closed_tags(tags: &[Tag]) -> Vec<String> {
    if !tags.iter().any(|tag| tag.is_wanted) {
        return vec![String::new()];
    }
    let closed = tags.iter().filter(|tag| tag.is_wanted && tag.taking == 0);
    closed.map(|tag| tag.name.clone()).collect()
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

//! This proxy's part in the verdict of the tier.

use super::verdict::CONTINUITY;
use super::watched;
use crate::DaemonHandles;
use homing_api::verdict::{
    BackendEvidence, BackendUse, CheckedBackend, ProxyEvidence, ProxyWarning, Standing, Unchecked,
};
use homing_core::availability::{Facts, Tag};
use homing_core::findings;
use homing_core::health::Row;
use homing_os::clock;
use homing_settings::Config;
use homing_wire::identity::BackendId;
use homing_wire::outcomes::Fault;

/// A ring that is not synced for this many seconds fails new users. Their lookups time out only much later.
const STALLED: u64 = 10;
/// A new process joins its ring and gets a lease within this many seconds. It searches for the others for 20.
const START_TIME: u64 = 30;

/// Also leaves this proxy's objections in the cache, for the notes of its next verdict.
///
/// Waits for the ring thread, so it is not for the admin thread.
pub(super) fn gather(daemon: &DaemonHandles) -> ProxyEvidence {
    let view = daemon.ring_view();
    let is_new = daemon.process.uptime().as_secs() < START_TIME;
    let watched = watched::gather(daemon, view.as_ref(), is_new);
    let mut facts = daemon.login_facts_by(view);
    watched::drop_watched(&mut facts.certificates, &daemon.mail.tls);
    let objections = facts.objections();
    daemon.verdict.store_objections(objections.clone());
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
    let programs = daemon.process.program_faults();
    let rows = daemon.health.rows();
    let pending = daemon.process.pending_settings();
    let without_source = daemon.mail.unreachable.without_source(clock::mono());
    let backends = backends(daemon, &rows);
    let without_ipv6 = without_ipv6(daemon, &backends, &config);
    let evidence = ProxyEvidence {
        standing: standing(&facts, is_new),
        awaits_rules: facts.ring.rules.obstacle.is_some(),
        awaits_rules_for: waiting_since.map(|since| clock::mono().duration_since(since).as_secs()),
        is_witness: config.is_witness(),
        has_fencing: facts.ring.fencing.is_some(),
        may_be_half: facts.ring.fencing.is_some() && facts.ring.proxies == 2,
        outcomes: outcomes.rows(clock::mono()),
        earlier_outcomes: outcomes.earlier_rows(clock::mono()),
        rejected_logins: outcomes.rejected_logins(clock::mono()),
        quiet_backends: outcomes.quiet_backends(clock::mono()),
        regular_users: outcomes.regular_users(clock::mono()),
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
        waits_for_moves: outcomes.waits_for_moves(),
        backends,
        closed_tags: closed_tags(&facts.tags),
        warnings: of_listeners
            .chain(objections.into_iter().filter_map(ProxyWarning::of))
            .chain(
                programs
                    .iter()
                    .map(|fault| findings::program_unusable(fault).into()),
            )
            .chain(ProxyWarning::of_unusable_checks(&rows))
            .chain(ProxyWarning::of_missing_ipv6(&without_ipv6))
            .chain(without_source.map(|backend| findings::source_ports_exhausted(backend).into()))
            .chain(delayed_address.map(ProxyWarning::from))
            .chain(ProxyWarning::of_pending_settings(&pending))
            .collect(),
        watched,
    };
    evidence.fit(clock::real().0)
}

/// The backends in use that this proxy's clients cannot reach, because its host has IPv6 switched off.
fn without_ipv6(
    daemon: &DaemonHandles,
    backends: &[BackendEvidence],
    config: &Config,
) -> Vec<BackendId> {
    let locators = &daemon.user_table.snapshot().locators;
    let in_use = backends
        .iter()
        .filter(|backend| backend.usage == BackendUse::InUse);
    let located = in_use.filter_map(|backend| Some((backend.id, locators.of(backend.id)?)));
    let (ids, addresses): (Vec<_>, Vec<_>) = located.filter(|(_, ip)| ip.is_ipv6()).unzip();
    let is_off = addresses
        .first()
        .copied()
        .is_some_and(homing_os::lacks_family);
    match is_off && !config.is_witness() {
        true => ids,
        false => Vec::new(),
    }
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

fn backends(daemon: &DaemonHandles, rows: &[Row]) -> Vec<BackendEvidence> {
    let snapshot = daemon.user_table.snapshot();
    let users = daemon
        .user_table
        .counted_per_backend(snapshot.backends.len());
    let backends = snapshot
        .backends
        .iter()
        .zip(users)
        .filter_map(|(backend, users)| {
            let backend = backend.as_ref()?;
            let checks = Vec::from_iter(rows.iter().filter(|row| row.backend == backend.id));
            let failing_users = |passes_elsewhere| {
                let outcomes = &daemon.user_table.outcomes;
                outcomes.failing_users(backend.id, passes_elsewhere, clock::mono())
            };
            let checked = CheckedBackend {
                backend,
                users,
                checks: &checks,
            };
            Some(checked.evidence(failing_users, clock::date_of, clock::wall()))
        });
    backends.collect()
}

/// A tag whose backends all have no weight is being given up, unless it is the last one.
fn closed_tags(tags: &[Tag]) -> Vec<String> {
    if !tags.iter().any(|tag| tag.is_wanted) {
        return vec![String::new()];
    }
    let closed = tags.iter().filter(|tag| tag.is_wanted && tag.taking == 0);
    closed.map(|tag| tag.name.clone()).collect()
}

//! The rules for checks that use TLS as logins and deliveries do.

use std::collections::{BTreeMap, BTreeSet};

use super::document::Answer;
use super::evidence::{ProxyEvidence, TierEvidence};
use super::outcomes::is_delivery;
use super::symptom::{Place, Symptom};
use super::watched::{CheckedService, FailureKind, TlsCheckFailure};
use homing_core::findings;
use homing_wire::outcomes::{Fault, OutcomeRow, UserOutcome};

/// The servers with which TLS fails. A proxy is at fault if most others have no such failure.
pub(super) fn symptoms(tier: &TierEvidence) -> Vec<Symptom<'_>> {
    let checkers = Vec::from_iter(tier.members().filter(|(_, evidence)| !evidence.is_witness));
    let vacated = tier.backends(false);
    let mut by_server = BTreeMap::<_, Vec<_>>::new();
    for (proxy, evidence) in checkers.iter().copied() {
        for failure in &evidence.watched.tls_failures {
            by_server
                .entry((failure.backend, failure.service, &failure.protocol))
                .or_default()
                .push((proxy.as_str(), evidence, failure));
        }
    }
    let mut found = Vec::new();
    for ((server, ..), reports) in by_server {
        let reporters = BTreeSet::from_iter(reports.iter().map(|(proxy, ..)| proxy));
        let is_local = 2 * reporters.len() < checkers.len();
        let is_harmless = vacated.contains(&server)
            || reports
                .iter()
                .any(|(_, evidence, failure)| is_refuted(failure, evidence, tier.now));
        for (proxy, evidence, failure) in reports {
            let mut symptom = symptom(failure, proxy, is_local);
            let backend = evidence
                .backends
                .iter()
                .find(|backend| backend.id == server);
            let duration = tier.now.saturating_sub(failure.since);
            let is_old = backend.is_some_and(|backend| backend.is_old_failure(duration));
            if is_harmless
                || is_old
                || failure.kind == FailureKind::Bypassed
                || !evidence.accepts_clients()
            {
                symptom.answer = Answer::AtRisk;
            } else if symptom.place == Place::Backend(server) && symptom.answer >= Answer::Partly {
                symptom.stranded = backend.map_or(0, |backend| backend.users);
            }
            found.push(symptom);
        }
    }
    found
}

fn symptom<'a>(failure: &TlsCheckFailure, proxy: &'a str, is_local: bool) -> Symptom<'a> {
    let TlsCheckFailure {
        backend,
        service,
        kind,
        since,
        why,
        ..
    } = failure;
    let (answer, fault) = match service {
        CheckedService::AuthServer => (Answer::No, Fault::Auth),
        _ if *kind != FailureKind::Tls => (Answer::Partly, Fault::BackendUnreachable),
        CheckedService::Logins if !is_local => (Answer::No, Fault::BackendTls),
        CheckedService::Logins | CheckedService::Deliveries => (Answer::Partly, Fault::BackendTls),
        // Clients go to another relay of the pool. If none is left, their logins show that.
        CheckedService::Relay | CheckedService::Doveadm => (Answer::AtRisk, Fault::BackendTls),
    };
    let (place, detail) = match is_local || fault == Fault::Auth {
        true => (Place::Proxy(proxy), format!("{backend}: {why}")),
        false => (Place::Backend(*backend), why.clone()),
    };
    Symptom {
        detail,
        // The same command shows every failed check of TLS, whatever its fault.
        next_command: findings::backend_tls().next_command,
        ..Symptom::of_fault(place, answer, fault, *since)
    }
}

/// Whether users were served although the check fails. An auth service may route them with other TLS settings.
fn is_refuted(failure: &TlsCheckFailure, evidence: &ProxyEvidence, now: u64) -> bool {
    let needs_server = |row: &&OutcomeRow| {
        (row.backend == Some(failure.backend) || failure.service == CheckedService::AuthServer)
            && failure
                .protocol
                .as_ref()
                .is_none_or(|protocol| *protocol == row.protocol)
            && is_delivery(&row.protocol) == (failure.service == CheckedService::Deliveries)
    };
    let duration = now.saturating_sub(failure.since);
    let mut rows = evidence.outcomes.iter().filter(needs_server);
    rows.any(|row| row.outcome == UserOutcome::Served && !row.users.within(duration).is_empty())
}

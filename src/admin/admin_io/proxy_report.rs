//! This proxy's part in the report of the tier.

use std::cmp::Reverse;

use crate::DaemonHandles;
use homing_api::disabled::Disabled;
use homing_api::rows;
use homing_api::tier::{CertificateRow, LoginTime, ProxyReport, ProxyState};
use homing_certificates::watch::{CertificateInUse, Impact, Purpose};
use homing_core::Wall;
use homing_core::availability::Facts;
use homing_os::clock;
use homing_proxy::capacity::LimitUsage;
use homing_settings::mail::serves_mail;
use homing_wire::identity::BackendId;

/// Failures, and deliveries, that a report has.
const RECENT: usize = 20;

/// Waits for the ring thread, so it is not for the admin thread.
pub(super) fn make(daemon: &DaemonHandles) -> ProxyReport {
    let mail = &daemon.mail;
    let mut failures = Vec::from_iter(daemon.user_table.failures.lock().last().cloned());
    failures.sort_by_key(|kept| Reverse(kept.last));
    let failures_kept = failures.len();
    failures.truncate(RECENT);
    let login_time = |(backend, took): (_, homing_core::times::Took)| LoginTime {
        backend,
        p99_us: took.p99,
    };
    let commands = daemon.ring_history.lock().last_commands();
    let unreachable = daemon.unreachable_proxies();
    let report = ProxyReport {
        state: state(daemon),
        traffic: mail.traffic.report(&mail.registry.sessions, clock::mono()),
        login_times: mail.counts.times().into_iter().map(login_time).collect(),
        failures: rows::failures(&failures),
        failures_kept,
        deliveries: mail
            .traffic
            .deliveries(&mail.registry.sessions, None, RECENT),
        unreachable: unreachable
            .into_iter()
            .map(|(proxy, since)| (proxy.wire_form().to_string(), since.0))
            .collect(),
        drain_operators: commands.drains().collect(),
        disabled: disabled(daemon),
        limit_warnings: mail
            .limit_usage()
            .iter()
            .filter_map(LimitUsage::warning)
            .collect(),
        is_truncated: false,
    };
    report.fit()
}

fn disabled(daemon: &DaemonHandles) -> Vec<(BackendId, Disabled)> {
    let (snapshot, behind) = (daemon.user_table.snapshot(), clock::behind());
    let history = daemon.ring_history.lock();
    let backends = snapshot.backends.iter().flatten();
    let down = backends.filter(|backend| backend.shown.down);
    down.filter_map(|backend| {
        let stamp = backend.shown.last_updown_change;
        let since = Wall(stamp.0.saturating_add_signed(behind));
        let disabled = history.disabled().of(backend.id, since)?;
        Some((backend.id, disabled.clone()))
    })
    .collect()
}

fn state(daemon: &DaemonHandles) -> ProxyState {
    let (config, process) = (
        daemon.user_table.config().current(),
        daemon.process.status(),
    );
    let facts = daemon.login_facts();
    // The threads publish their connections once a second.
    let connections = daemon
        .mail
        .counts
        .connections()
        .max(daemon.mail.registry.sessions.len());
    ProxyState {
        version: process.version,
        commit: process.commit,
        started: process.started,
        state: state_word(&facts, connections).to_owned(),
        serves_mail: serves_mail(&config),
        serves_dovecot: config.serves_dovecot(),
        reaches_no_backend: facts.reaches_no_backend,
        says_goodbye: facts.ring.fencing.is_some(),
        rebalance_backends_left: rebalance_backends_left(daemon),
        connections: connections as u64,
        connection_limit: daemon.mail.host_limits.connection_limit() as u64,
        summary: facts.availability().to_string(),
        has_encrypted_ring: config.has_encrypted_ring(),
        certificates: certificates(daemon),
        tls_faults: daemon
            .mail
            .tls
            .faults
            .load()
            .iter()
            .take(RECENT)
            .map(ToString::to_string)
            .collect(),
    }
}

/// A flush of a backend that is down is a failover, or `backend disable`.
fn rebalance_backends_left(daemon: &DaemonHandles) -> Option<u64> {
    let snapshot = daemon.user_table.snapshot();
    let backends = snapshot.backends.iter().flatten();
    let left = backends.filter(|it| !it.shown.down && snapshot.flushing.contains(&it.id));
    Some(left.count() as u64).filter(|&count| count > 0)
}

fn state_word(facts: &Facts, connections: usize) -> &'static str {
    match connections {
        0 if facts.has_left => "drained",
        _ if facts.has_left => "draining",
        _ if !facts.ring.handshaked => ProxyState::STARTING,
        _ if facts.ring.is_fenced() => "fenced",
        _ if facts.ring.rules.obstacle.is_some() => "waiting",
        _ => ProxyState::SERVING,
    }
}

/// Customers' certificates come last, since a report that is too long loses its last rows.
fn certificates(daemon: &DaemonHandles) -> Vec<CertificateRow> {
    let is_of_site =
        |one: &&CertificateInUse| one.purpose != Purpose::Mail || one.impact == Impact::Logins;
    let watched = daemon.mail.tls.watch.list();
    let status = daemon.mail.tls.certificates.load();
    let of_site = Vec::from_iter(watched.iter().filter(is_of_site));
    let others = status.files().filter(|one| !of_site.contains(&one));
    of_site
        .iter()
        .copied()
        .map(certificate_row)
        .chain(others.map(|one| certificate_row(&one)))
        .collect()
}

fn certificate_row(certificate: &CertificateInUse) -> CertificateRow {
    let CertificateInUse {
        purpose,
        impact,
        expiry,
        file,
        servers,
        hidden,
    } = certificate.clone();
    CertificateRow {
        purpose: purpose.name().to_owned(),
        file: file.unwrap_or_default().display().to_string(),
        // The ring's certificate names the proxy, which stands beside the row.
        names: if purpose == Purpose::Ring {
            Vec::new()
        } else {
            expiry.names
        },
        expires: expiry.expires.0,
        renew_by: Some(expiry.renew_by.0),
        impact: Some(impact.name().to_owned()),
        has_unreadable_dates: expiry.has_unreadable_dates,
        hidden_by: hidden.map(|hidden| hidden.by.display().to_string()),
        intermediate: expiry.intermediate,
        servers: servers.iter().map(ToString::to_string).collect(),
    }
}

//! This proxy's part in the report of the tier.

use std::cmp::Reverse;

use crate::DaemonHandles;
use homing_api::ring_report::proxy_name;
use homing_api::rows;
use homing_api::tier::{CertificateRow, LoginTime, ProxyReport, ProxyState};
use homing_core::Wall;
use homing_core::availability::Facts;
use homing_os::clock;
use homing_proxy::capacity::LimitUsage;
use homing_settings::Config;
use homing_settings::mail::serves_mail;

/// Failures, and deliveries, that a report has.
const RECENT: usize = 20;
/// Host names that a report has of a certificate. A hoster's may have a hundred.
const CERTIFICATE_NAMES: usize = 3;

/// Waits for the ring thread, so it is not for the admin thread.
pub(super) fn make(daemon: &DaemonHandles) -> ProxyReport {
    let mail = &daemon.mail;
    let mut failures = Vec::from_iter(daemon.user_table.failures.lock().last().cloned());
    failures.sort_by_key(|kept| Reverse(kept.last));
    failures.truncate(RECENT);
    let login_time = |(backend, took): (_, homing_core::times::Took)| LoginTime {
        backend,
        p99_us: took.p99,
    };
    let (commands, unreachable) = {
        let history = daemon.ring_history.lock();
        (history.last_commands(), history.unreachable().clone())
    };
    let report = ProxyReport {
        state: state(daemon),
        traffic: mail.traffic.report(&mail.registry.sessions, clock::mono()),
        login_times: mail.counts.times().into_iter().map(login_time).collect(),
        failures: rows::failures(&failures),
        deliveries: mail
            .traffic
            .deliveries(&mail.registry.sessions, None, RECENT),
        spellings: mail.spellings(clock::mono()),
        unreachable: unreachable
            .into_iter()
            .map(|(proxy, since)| (proxy_name(proxy), since.0))
            .collect(),
        drain_operators: commands.drains().collect(),
        limit_warnings: mail
            .limit_usage()
            .iter()
            .filter_map(LimitUsage::warning)
            .collect(),
        is_truncated: false,
    };
    report.fit()
}

fn state(daemon: &DaemonHandles) -> ProxyState {
    let (config, process) = (
        daemon.user_table.config().current(),
        daemon.process.status(),
    );
    let view = daemon.ring_view();
    let ring_expiry = view.as_ref().and_then(|view| view.certificate_expires);
    let (facts, availability) = daemon.login_status_by(view);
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
        connections: connections as u64,
        connection_limit: daemon.mail.host_limits.connection_limit() as u64,
        summary: availability.to_string(),
        has_encrypted_ring: config.has_encrypted_ring(),
        certificates: certificates(daemon, &config, ring_expiry),
    }
}

fn state_word(facts: &Facts, connections: usize) -> &'static str {
    let is_fenced = facts
        .ring
        .fencing
        .as_ref()
        .is_some_and(|fencing| fencing.lease_secs == 0);
    match connections {
        0 if facts.has_left => "drained",
        _ if facts.has_left => "draining",
        _ if !facts.ring.handshaked => "starting",
        _ if is_fenced || facts.ring.split.is_excluded => "fenced",
        _ => ProxyState::SERVING,
    }
}

fn certificates(
    daemon: &DaemonHandles,
    config: &Config,
    ring_expiry: Option<Wall>,
) -> Vec<CertificateRow> {
    let of_ring = config
        .director_ring_tls_cert
        .as_ref()
        .zip(ring_expiry)
        .map(|(file, expires)| CertificateRow {
            purpose: "ring".to_owned(),
            file: file.display().to_string(),
            names: Vec::new(),
            expires: expires.0,
        });
    let status = daemon.mail.tls.certificates.load();
    let for_clients = status.files.iter().map(|certificate| CertificateRow {
        purpose: "mail".to_owned(),
        file: certificate.file.display().to_string(),
        names: certificate
            .names
            .iter()
            .take(CERTIFICATE_NAMES)
            .cloned()
            .collect(),
        expires: certificate.expires.0,
    });
    of_ring.into_iter().chain(for_clients).collect()
}

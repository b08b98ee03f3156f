//! Mail readers at Homing itself.

use std::collections::BTreeMap;

use super::BACKENDS_MAX;
use crate::http::exposition::{Exposition, Kind};

/// What was counted of them.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MailFacts {
    /// Whether readers are accepted; `None`: they are no affair of this process.
    pub accepts: Option<bool>,
    /// When the first certificate for readers ends, seconds since 1970.
    pub certificate_end: Option<u64>,
    /// Live sessions by protocol.
    pub sessions: BTreeMap<&'static str, u64>,
    /// Logins by protocol and result.
    pub logins: BTreeMap<(&'static str, &'static str), u64>,
    /// Logins that were refused, by protocol and reason.
    pub refusals: BTreeMap<(&'static str, &'static str), u64>,
    /// Tries at backends that have failed, by protocol and reason.
    pub failures: BTreeMap<(&'static str, &'static str), u64>,
    /// Backends, and whether they take readers' addresses from this proxy: yes, no or unknown.
    pub trust: Vec<(String, &'static str)>,
    /// Backends, and how long logins there take: the last one, and 99 of a hundred; microseconds.
    pub times: Vec<(String, [u64; 2])>,
    /// Failed handshakes by protocol, newest version that the reader offered, and reason.
    pub handshakes: BTreeMap<(&'static str, &'static str, &'static str), u64>,
    /// Connections of clients, by core.
    pub connections: BTreeMap<usize, usize>,
    /// Clients that wait for their greeting.
    pub waiting: usize,
    /// Bytes that buffers count as, and their budget.
    pub buffers: [usize; 2],
    /// Clients that were refused or closed for lack of room, by reason.
    pub turned_away: Vec<(&'static str, u64)>,
}

pub(super) fn mail(facts: &MailFacts, out: &mut Exposition) {
    if let Some(accepts) = facts.accepts {
        out.family(
            "homing_mail_accepts",
            Kind::Gauge,
            "1 if mail readers are accepted, 0 after `homing leave`.",
        );
        out.sample(&[], f64::from(u8::from(accepts)));
    }
    out.family(
        "homing_mail_certificate_expiry_seconds",
        Kind::Gauge,
        "When the first certificate for mail readers ends, seconds since 1970.",
    );
    if let Some(end) = facts.certificate_end {
        out.sample(&[], end as f64);
    }
    out.family(
        "homing_mail_sessions",
        Kind::Gauge,
        "Mail readers that are logged in through this proxy.",
    );
    for (protocol, count) in &facts.sessions {
        out.sample(&[("protocol", protocol)], *count as f64);
    }
    logins(facts, out);
    load(facts, out);
    out.family(
        "homing_mail_backend_trust",
        Kind::Gauge,
        "1 for each backend, with whether it takes readers' addresses from this proxy.",
    );
    for (backend, trust) in &facts.trust {
        out.sample(&[("backend", backend), ("trust", trust)], 1.0);
    }
    out.family(
        "homing_mail_backend_login_seconds",
        Kind::Gauge,
        "From the password to the backend's OK: the last login there, and 99 of a hundred.",
    );
    for (backend, times) in facts.times.iter().take(BACKENDS_MAX) {
        for (of, micros) in ["last", "p99"].into_iter().zip(times) {
            out.sample(&[("backend", backend), ("of", of)], *micros as f64 / 1e6);
        }
    }
    out.family(
        "homing_mail_tls_failures",
        Kind::Counter,
        "Mail readers with whom TLS has failed, by the newest version that they offered.",
    );
    for ((protocol, version, reason), count) in &facts.handshakes {
        let labels = [
            ("protocol", *protocol),
            ("version", *version),
            ("reason", *reason),
        ];
        out.sample(&labels, *count as f64);
    }
}

/// What has become of them.
fn logins(facts: &MailFacts, out: &mut Exposition) {
    let mut counter = |name, help, label, counts: &BTreeMap<(&'static str, &'static str), u64>| {
        out.family(name, Kind::Counter, help);
        for ((protocol, value), count) in counts {
            out.sample(&[("protocol", protocol), (label, value)], *count as f64);
        }
    };
    counter(
        "homing_mail_logins",
        "Logins of mail readers: ok, refused by the backend, or failed since the backend did.",
        "result",
        &facts.logins,
    );
    counter(
        "homing_mail_refusals",
        "Logins of mail readers that were refused: for their credentials, a limit, or another reason.",
        "reason",
        &facts.refusals,
    );
    counter(
        "homing_mail_backend_failures",
        "Tries to log a mail reader in that have failed since the backend did.",
        "reason",
        &facts.failures,
    );
}

/// How near the proxy is to its limits.
fn load(facts: &MailFacts, out: &mut Exposition) {
    out.family(
        "homing_mail_connections",
        Kind::Gauge,
        "Client connections of a core, with or without a login.",
    );
    for (core, count) in &facts.connections {
        out.sample(&[("core", &core.to_string())], *count as f64);
    }
    let [used, limit] = facts.buffers;
    for (name, help, value) in [
        (
            "homing_mail_clients_waiting",
            "Clients that wait for their greeting.",
            facts.waiting,
        ),
        (
            "homing_mail_buffer_bytes",
            "Memory for the buffers of logins and busy sessions, with the kernel's part.",
            used,
        ),
        (
            "homing_mail_buffer_limit_bytes",
            "The budget for those buffers.",
            limit,
        ),
    ] {
        out.family(name, Kind::Gauge, help);
        out.sample(&[], value as f64);
    }
    out.family(
        "homing_mail_turned_away",
        Kind::Counter,
        "Clients that were refused or closed before their login for lack of room.",
    );
    for (reason, count) in &facts.turned_away {
        out.sample(&[("reason", reason)], *count as f64);
    }
}

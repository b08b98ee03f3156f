//! The proxies, backends and heaviest users of the tier, joined from the reports of all proxies.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::proxy_report::{ProxyReport, ProxyState};
use super::stop::stop_obstacles;
use crate::disabled::Disabled;
use crate::ring_report::{NoAnswer, RingDelivery, RingFailure, Unanswered};
use homing_mail::penalty::network_text;
use homing_wire::identity::BackendId;
use homing_wire::traffic::{BackendTraffic, ConsumerTraffic, TrafficCounts};

/// Asks all proxies how they are, and what passes through them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ShowTier {
    /// Ask only this proxy.
    #[serde(default)]
    pub local: bool,
}

/// Averages of the last 20 to 30 seconds, per second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TrafficRates {
    /// Successful logins.
    pub logins: f64,
    /// Logins, deliveries and doveadm commands that were rejected or have failed.
    pub failures: f64,
    /// Recipients whose mail a backend has accepted.
    pub deliveries: f64,
    /// Bytes from clients to backends.
    pub bytes_to_backend: f64,
    /// Bytes from backends to clients.
    pub bytes_to_client: f64,
}

impl TrafficRates {
    /// Bytes in both directions.
    pub fn bytes(&self) -> f64 {
        self.bytes_to_backend + self.bytes_to_client
    }

    fn add(&mut self, counts: TrafficCounts, seconds: f64) {
        let rate = |count: u64| count as f64 / seconds.max(1.0);
        self.logins += rate(counts.logins);
        self.failures += rate(counts.failures);
        self.deliveries += rate(counts.deliveries);
        self.bytes_to_backend += rate(counts.bytes_to_backend);
        self.bytes_to_client += rate(counts.bytes_to_client);
    }
}

/// The traffic of the tier, a proxy, a backend or a protocol.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TrafficSummary {
    /// Sessions, deliveries and commands in progress.
    pub sessions: u64,
    /// The counts since the start or the upgrade of each proxy.
    pub total: TrafficCounts,
    /// The recent rates, per second.
    pub per_second: TrafficRates,
}

impl TrafficSummary {
    fn add(&mut self, row: &BackendTraffic, seconds: f64) {
        self.sessions = self.sessions.saturating_add(row.sessions);
        self.total += row.total;
        self.per_second.add(row.recent, seconds);
    }
}

/// A proxy that has responded.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProxySummary {
    /// The proxy's ring address and port.
    pub proxy: String,
    /// The proxy's state.
    #[serde(flatten)]
    pub state: ProxyState,
    /// What passes through the proxy.
    pub traffic: TrafficSummary,
    /// Why the others could not do without the proxy. Empty: it may be stopped. null: the others were not asked.
    pub stop_obstacles: Option<Vec<String>>,
}

/// A proxy that has not responded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SilentProxy {
    /// The proxy's ring address and port.
    pub proxy: String,
    /// Why the proxy has not responded.
    pub reason: NoAnswer,
    /// Since when the other proxies have not reached it, seconds since 1970; null: none of them misses it.
    pub unreachable_since: Option<u64>,
}

/// The traffic of one backend, at all proxies.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct BackendSummary {
    /// The backend's address, or its name.
    pub backend: BackendId,
    /// The traffic of all protocols.
    pub traffic: TrafficSummary,
    /// The traffic of each protocol that the backend has served.
    pub protocols: Vec<ProtocolSummary>,
    /// The 99th percentile of the time from a password to its OK, at the proxy where that is highest.
    pub login_p99_us: Option<u64>,
    /// Who has begun its last drain, if no other command has changed it since.
    pub drained_by: Option<String>,
    /// Who has taken the backend down. Absent if it is up, or no proxy knows of such a command.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disabled: Option<Disabled>,
}

/// The traffic of one protocol at one backend.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProtocolSummary {
    /// `imap`, `lmtp` and so on.
    pub protocol: String,
    /// The protocol's traffic.
    pub traffic: TrafficSummary,
}

/// One of the heaviest users or client addresses. The figures are sums over the proxies at which it is among those.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Consumer {
    /// The mailbox, or the address. An IPv6 address stands for its /64.
    pub name: String,
    /// Only for a client: its address or its IPv6 /64, in the form that a ban takes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<String>,
    /// Logins that are open. For an address it is an estimate at a proxy with many thousand sessions.
    pub sessions: u64,
    /// The recent rates, per second.
    pub per_second: TrafficRates,
}

/// The tier.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TierReport {
    /// The proxy that was asked.
    pub asked: String,
    /// The sum of the proxies that have responded.
    pub traffic: TrafficSummary,
    /// The proxies that have responded.
    pub proxies: Vec<ProxySummary>,
    /// The proxies that have not responded.
    pub unanswered: Vec<SilentProxy>,
    /// The proxies whose responses had no room for all backends or certificates.
    pub truncated: Vec<String>,
    /// The backends that have had traffic, are being drained, or were disabled.
    pub backends: Vec<BackendSummary>,
    /// The heaviest users by bytes, sessions and logins. The one with the most bytes comes first.
    pub users: Vec<Consumer>,
    /// The heaviest client addresses by bytes, sessions and logins. The one with the most bytes comes first.
    pub clients: Vec<Consumer>,
    /// The last failed logins and deliveries, the newest first.
    pub failures: Vec<RingFailure>,
    /// How many failures the proxies remember, of which `failures` has the newest. Repetitions count as one.
    #[serde(default)]
    pub failures_total: usize,
    /// The last deliveries, the newest first.
    pub deliveries: Vec<RingDelivery>,
    /// What only the reports of several proxies together may show, and limits that a proxy has nearly reached.
    pub warnings: Vec<String>,
}

impl TierReport {
    /// Whether any proxy serves Dovecot's login processes, whose sessions no figure counts.
    pub fn serves_dovecot(&self) -> bool {
        self.proxies.iter().any(|proxy| proxy.state.serves_dovecot)
    }

    /// Joins the `reports` of the proxies. `asked`: the one that has asked them.
    pub fn join(
        request: &ShowTier,
        asked: String,
        reports: Vec<(String, ProxyReport)>,
        unanswered: Vec<Unanswered>,
    ) -> TierReport {
        let all = || reports.iter().map(|(_, report)| report);
        let mut tier = TierReport {
            asked,
            unanswered: unanswered
                .into_iter()
                .map(|missing| silent_proxy(missing, all()))
                .collect(),
            backends: join_backends(all()),
            users: join_consumers(all(), |report| &report.traffic.users),
            clients: join_clients(all()),
            ..TierReport::default()
        };
        for (proxy, report) in reports {
            tier.add_proxy(proxy, report);
        }
        tier.failures
            .sort_by_key(|failure| Reverse(failure.row.last));
        tier.deliveries
            .sort_by_key(|delivery| Reverse(delivery.row.at));
        if !request.local {
            for index in 0..tier.proxies.len() {
                tier.proxies[index].stop_obstacles =
                    Some(stop_obstacles(&tier, &tier.proxies[index]));
            }
        }
        tier
    }

    /// The proxy that was asked. `None`: it has not answered its own question in time.
    pub fn own_proxy(&self) -> Option<&ProxySummary> {
        self.proxies
            .iter()
            .find(|summary| summary.proxy == self.asked)
    }

    /// The summary of one backend, which is empty if the backend has had no traffic.
    pub fn backend(&self, id: BackendId) -> BackendSummary {
        let summary = self.backends.iter().find(|summary| summary.backend == id);
        summary.cloned().unwrap_or_else(|| without_traffic(&id))
    }

    fn add_proxy(&mut self, proxy: String, report: ProxyReport) {
        let mut traffic = TrafficSummary::default();
        for row in &report.traffic.backends {
            traffic.add(row, report.traffic.seconds);
            self.traffic.add(row, report.traffic.seconds);
        }
        let kept = report.failures_kept.max(report.failures.len());
        self.failures_total = self.failures_total.saturating_add(kept);
        let failures = report.failures.into_iter();
        self.failures.extend(failures.map(|row| RingFailure {
            proxy: proxy.clone(),
            row,
        }));
        let deliveries = report.deliveries.into_iter();
        self.deliveries.extend(deliveries.map(|row| RingDelivery {
            proxy: proxy.clone(),
            row,
        }));
        let limits = report.limit_warnings.iter();
        self.warnings
            .extend(limits.map(|warning| format!("proxy {proxy} {warning}")));
        self.truncated
            .extend(report.is_truncated.then(|| proxy.clone()));
        self.proxies.push(ProxySummary {
            proxy,
            state: report.state,
            traffic,
            stop_obstacles: None,
        });
    }
}

/// The proxy that has missed it longest knows best: another one may have started later.
fn silent_proxy<'r>(
    missing: Unanswered,
    reports: impl Iterator<Item = &'r ProxyReport>,
) -> SilentProxy {
    let noticed = reports.flat_map(|report| &report.unreachable);
    SilentProxy {
        unreachable_since: noticed
            .filter(|(proxy, _)| *proxy == missing.proxy)
            .map(|(_, since)| *since)
            .min(),
        proxy: missing.proxy,
        reason: missing.reason,
    }
}

fn without_traffic(backend: &BackendId) -> BackendSummary {
    BackendSummary {
        backend: *backend,
        traffic: TrafficSummary::default(),
        protocols: Vec::new(),
        login_p99_us: None,
        drained_by: None,
        disabled: None,
    }
}

fn join_backends<'r>(reports: impl Iterator<Item = &'r ProxyReport>) -> Vec<BackendSummary> {
    let mut backends = BTreeMap::<BackendId, BackendSummary>::new();
    let mut protocols = BTreeMap::<(BackendId, &str), TrafficSummary>::new();
    for report in reports {
        for row in &report.traffic.backends {
            if let Some(backend) = row.backend {
                backends
                    .entry(backend)
                    .or_insert_with_key(without_traffic)
                    .traffic
                    .add(row, report.traffic.seconds);
                protocols
                    .entry((backend, &row.protocol))
                    .or_default()
                    .add(row, report.traffic.seconds);
            }
        }
        for time in &report.login_times {
            let highest = &mut backends
                .entry(time.backend)
                .or_insert_with_key(without_traffic)
                .login_p99_us;
            *highest = Some(time.p99_us).max(*highest);
        }
        for (backend, operator) in &report.drain_operators {
            backends
                .entry(*backend)
                .or_insert_with_key(without_traffic)
                .drained_by = Some(operator.clone());
        }
        for (backend, disabled) in &report.disabled {
            let newest = &mut backends
                .entry(*backend)
                .or_insert_with_key(without_traffic)
                .disabled;
            // A proxy may have missed a command.
            if newest.as_ref().is_none_or(|known| known.at < disabled.at) {
                *newest = Some(disabled.clone());
            }
        }
    }
    for ((backend, protocol), traffic) in protocols {
        let protocol = protocol.to_owned();
        backends
            .entry(backend)
            .or_insert_with_key(without_traffic)
            .protocols
            .push(ProtocolSummary { protocol, traffic });
    }
    backends.into_values().collect()
}

fn join_clients<'r>(reports: impl Iterator<Item = &'r ProxyReport>) -> Vec<Consumer> {
    let mut clients = join_consumers(reports, |report| &report.traffic.clients);
    for client in &mut clients {
        client.network = client.name.parse().ok().map(network_text);
    }
    clients
}

fn join_consumers<'r>(
    reports: impl Iterator<Item = &'r ProxyReport>,
    rows: impl Fn(&'r ProxyReport) -> &'r Vec<ConsumerTraffic>,
) -> Vec<Consumer> {
    let mut by_name = BTreeMap::<&str, Consumer>::new();
    for report in reports {
        for row in rows(report) {
            let consumer = by_name.entry(&row.name).or_default();
            consumer.name.clone_from(&row.name);
            consumer.sessions = consumer.sessions.saturating_add(row.sessions);
            consumer.per_second.add(row.recent, report.traffic.seconds);
        }
    }
    let mut consumers = Vec::from_iter(by_name.into_values());
    consumers.sort_by(|one, other| other.per_second.bytes().total_cmp(&one.per_second.bytes()));
    consumers
}

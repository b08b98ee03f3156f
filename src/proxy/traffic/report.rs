//! The traffic of all mail threads together. Its cost does not depend on the number of sessions.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use homing_core::Mono;
use homing_core::ip_text::ip_text;
use homing_mail::log::shown;
use homing_mail::name::MailboxName;
use homing_os::clock;
use homing_wire::identity::BackendId;
use homing_wire::metrics::{BACKENDS_MAX, Exposition, Kind};
use homing_wire::traffic::{
    BackendTraffic, ConsumerTraffic, DeliveryRow, ProxyTraffic, TrafficCounts,
};

use super::Traffic;
use super::heaviest::count_requests;
use super::thread_traffic::start_of_recent;
use crate::registry::{SessionIndex, SessionProtocol};

/// Users, and addresses, that a report names for each of bytes, requests and sessions.
const TOP: usize = 20;

impl Traffic {
    /// What this proxy's backends, heaviest users and heaviest clients are doing.
    pub fn report(&self, index: &SessionIndex, now: Mono) -> ProxyTraffic {
        let naming = index.naming();
        let mut typed_names = BTreeMap::<Box<[u8]>, TrafficCounts>::new();
        let mut clients = BTreeMap::<IpAddr, TrafficCounts>::new();
        for stripe in &self.stripes {
            for slice in stripe.lock().traffic.recent_slices(now) {
                add_all(
                    &mut typed_names,
                    slice
                        .users
                        .iter()
                        .map(|(name, counts)| (name.clone(), *counts)),
                );
                add_all(
                    &mut clients,
                    slice
                        .clients
                        .iter()
                        .map(|(client, counts)| (*client, *counts)),
                );
            }
        }
        let mut users = BTreeMap::new();
        add_all(
            &mut users,
            typed_names
                .into_iter()
                .map(|(name, counts)| (naming.rules.mailbox(&name), counts)),
        );

        let busiest = index.users_with_most_sessions(TOP);
        let users = heaviest(
            &users,
            busiest.iter().map(|name| naming.rules.mailbox(name)),
        );
        let user_row = |(mailbox, recent): (MailboxName, _)| ConsumerTraffic {
            name: shown(&mailbox),
            sessions: index.count_logins_of(&mailbox),
            recent,
        };
        let clients = heaviest(&clients, index.clients_with_most_sessions(TOP).into_iter());
        let client_row = |(client, recent)| ConsumerTraffic {
            name: ip_text(client),
            sessions: index.estimate_logins_from(client),
            recent,
        };
        let nanos = now.since(start_of_recent(now).max(self.started));
        ProxyTraffic {
            seconds: nanos.max(Mono::SECOND) as f64 / Mono::SECOND as f64,
            backends: self.backend_traffic(index, now),
            users: users.into_iter().map(user_row).collect(),
            clients: clients.into_iter().map(client_row).collect(),
        }
    }

    /// The last `limit` deliveries to a mailbox, or to all. The newest comes first.
    pub fn deliveries(
        &self,
        index: &SessionIndex,
        user: Option<&[u8]>,
        limit: usize,
    ) -> Vec<DeliveryRow> {
        let naming = index.naming();
        let (hash, mailbox) = user
            .map(|name| (naming.hash(name), naming.rules.mailbox(name)))
            .unzip();
        let is_meant = |row: &&DeliveryRow| {
            mailbox
                .as_ref()
                .is_none_or(|name| *name == naming.rules.mailbox(row.user.as_bytes()))
        };
        let mut rows = Vec::new();
        for stripe in &self.stripes {
            rows.extend(
                stripe
                    .lock()
                    .deliveries
                    .of(hash)
                    .filter(is_meant)
                    .take(limit)
                    .cloned(),
            );
        }
        rows.sort_by_key(|row| Reverse(row.at));
        rows.truncate(limit);
        rows
    }

    fn backend_traffic(&self, index: &SessionIndex, now: Mono) -> Vec<BackendTraffic> {
        let mut rows = BackendRows::default();
        for (backend, protocol, sessions) in index.counts_by_backend() {
            rows.of(Some(backend), protocol).sessions += sessions;
        }
        for stripe in &self.stripes {
            stripe
                .lock()
                .traffic
                .visit_backends(now, |backend, protocol, total, recent| {
                    let row = rows.of(backend, protocol);
                    row.total += total;
                    row.recent += recent;
                });
        }
        rows.0.into_values().collect()
    }

    pub(crate) fn write_metrics(&self, index: &SessionIndex, out: &mut Exposition) {
        let mut rows = self.backend_traffic(index, clock::mono());
        rows.truncate(BACKENDS_MAX);
        let backend = |row: &BackendTraffic| match row.backend {
            Some(backend) => backend.to_string(),
            None => "none".to_owned(),
        };
        let mut family = |name, kind, help, value: fn(&BackendTraffic) -> u64| {
            out.family(name, kind, help);
            for row in &rows {
                out.sample(
                    &[("backend", &backend(row)), ("protocol", &row.protocol)],
                    value(row),
                );
            }
        };
        let help = "Sessions, deliveries and commands in progress, by backend and protocol.";
        family("homing_traffic_sessions", Kind::Gauge, help, |row| {
            row.sessions
        });
        let help = "Successful logins, by backend and protocol.";
        family("homing_traffic_logins", Kind::Counter, help, |row| {
            row.total.logins
        });
        let help = "Logins, deliveries and commands that were rejected or have failed, by backend and protocol.";
        family("homing_traffic_failures", Kind::Counter, help, |row| {
            row.total.failures
        });
        let help = "Recipients whose mail a backend has accepted.";
        family("homing_traffic_deliveries", Kind::Counter, help, |row| {
            row.total.deliveries
        });
        let help = "Bytes from clients to backends, by backend and protocol.";
        family(
            "homing_traffic_to_backend_bytes",
            Kind::Counter,
            help,
            |row| row.total.bytes_to_backend,
        );
        let help = "Bytes from backends to clients, by backend and protocol.";
        family(
            "homing_traffic_to_client_bytes",
            Kind::Counter,
            help,
            |row| row.total.bytes_to_client,
        );
    }
}

#[derive(Default)]
struct BackendRows(BTreeMap<(Option<BackendId>, &'static str), BackendTraffic>);

impl BackendRows {
    fn of(&mut self, backend: Option<BackendId>, protocol: SessionProtocol) -> &mut BackendTraffic {
        self.0
            .entry((backend, protocol.name()))
            .or_insert_with(|| BackendTraffic {
                backend,
                protocol: protocol.name().to_owned(),
                sessions: 0,
                total: TrafficCounts::default(),
                recent: TrafficCounts::default(),
            })
    }
}

fn add_all<K: Ord>(
    sums: &mut BTreeMap<K, TrafficCounts>,
    more: impl Iterator<Item = (K, TrafficCounts)>,
) {
    for (key, counts) in more {
        *sums.entry(key).or_default() += counts;
    }
}

/// The keys with the most bytes and with the most requests, and those with the `most_sessions`, each with its counts.
fn heaviest<K: Ord + Clone>(
    all: &BTreeMap<K, TrafficCounts>,
    most_sessions: impl Iterator<Item = K>,
) -> Vec<(K, TrafficCounts)> {
    let mut chosen = BTreeSet::from_iter(most_sessions);
    let mut ranked = Vec::from_iter(all);
    for measure in [TrafficCounts::bytes, count_requests] {
        ranked.sort_by_key(|(_, counts)| Reverse(measure(counts)));
        chosen.extend(ranked.iter().take(TOP).map(|(key, _)| (*key).clone()));
    }
    let with_counts = |key: K| {
        let counts = all.get(&key).copied().unwrap_or_default();
        (key, counts)
    };
    chosen.into_iter().map(with_counts).collect()
}

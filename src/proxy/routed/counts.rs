//! What the routed clients of all threads share: the limits of the spool and of each backend, and the metrics.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use homing_core::Mono;
use homing_core::ip_text::ip_text;
use homing_mail::routed::{Outcome, RoutedProtocol};
use homing_wire::metrics::{BACKENDS_MAX, Exposition, Kind};
use parking_lot::Mutex;

/// `result` in metrics, in the order of [`Outcome`].
const RESULTS: [&str; 5] = ["ok", "refused", "failed", "in_doubt", "cancelled"];

/// Deliveries to one backend without `lmtp_backend_max_connections`, and to one that may hang. The second is half of
/// Postfix's default concurrency.
const DEFAULT_CAP: usize = 50;
const SILENT_CAP: usize = 10;
/// A backend may hang if it has completed none of its deliveries for this long.
const SILENCE: u64 = Mono::SECOND;

/// The deliveries in progress at one backend.
#[derive(Debug, Default)]
struct BackendLoad {
    count: usize,
    /// Those that wait for its answer. The others wait for their clients, which says nothing about the backend.
    unanswered: usize,
    /// Since then it has had deliveries, and has completed none. `None`: the last one was completed.
    owes_since: Option<Mono>,
}

/// The limits and counters of LMTP, doveadm and quota-status that all mail threads share.
#[derive(Debug, Default)]
pub(crate) struct RoutedCounts {
    requests: [[AtomicU64; RESULTS.len()]; RoutedProtocol::ALL.len()],
    duplicates: AtomicU64,
    spool_failures: AtomicU64,
    /// Transactions that have found their backend at its limit.
    capped: AtomicU64,
    /// Bytes of all messages, and of those in memory.
    spooled: AtomicU64,
    in_memory: AtomicU64,
    /// LMTP connections by backend.
    connections: Mutex<BTreeMap<IpAddr, BackendLoad>>,
}

impl RoutedCounts {
    pub(super) fn count(&self, protocol: RoutedProtocol, outcome: Outcome) {
        self.requests[protocol as usize][outcome as usize].fetch_add(1, Relaxed);
    }

    pub(super) fn count_duplicate(&self) {
        self.duplicates.fetch_add(1, Relaxed);
    }

    pub(super) fn count_spool_failure(&self) {
        self.spool_failures.fetch_add(1, Relaxed);
    }

    /// `None`: the backend has `most` connections already. With 0 that depends on whether it answers.
    pub(super) fn take_slot(
        self: &Arc<Self>,
        backend: IpAddr,
        most: usize,
        now: Mono,
    ) -> Option<BackendSlot> {
        let mut connections = self.connections.lock();
        let load = connections.entry(backend).or_default();
        let is_full = match (most, now.since(*load.owes_since.get_or_insert(now))) {
            (0, SILENCE..) if load.unanswered >= SILENT_CAP => true,
            (0, _) => load.count >= DEFAULT_CAP,
            _ => load.count >= most,
        };
        if is_full {
            self.capped.fetch_add(1, Relaxed);
            return None;
        }
        load.count += 1;
        load.unanswered += 1;
        Some(BackendSlot {
            counts: Arc::clone(self),
            backend,
            is_unanswered: true,
        })
    }

    pub fn write_metrics(&self, out: &mut Exposition) {
        let help = "LMTP recipients, doveadm commands and quota checks, by how they have ended.";
        out.family("homing_mail_requests", Kind::Counter, help);
        for (protocol, counts) in RoutedProtocol::ALL.into_iter().zip(&self.requests) {
            for (result, count) in RESULTS.into_iter().zip(counts) {
                out.sample(
                    &[("protocol", protocol.name()), ("result", result)],
                    count.load(Relaxed),
                );
            }
        }
        let help = "Recipients whose mail a backend may have saved without the client knowing.";
        out.counter(
            "homing_lmtp_possible_duplicates",
            help,
            self.duplicates.load(Relaxed),
        );
        let help = "Messages that the spool could not hold: its limit, or the disk.";
        out.counter(
            "homing_lmtp_spool_failures",
            help,
            self.spool_failures.load(Relaxed),
        );
        let help = "Deliveries that were deferred by lmtp_backend_max_connections.";
        out.counter("homing_lmtp_backend_busy", help, self.capped.load(Relaxed));
        let (all, memory) = (self.spooled.load(Relaxed), self.in_memory.load(Relaxed));
        out.family(
            "homing_lmtp_spool_bytes",
            Kind::Gauge,
            "Messages that wait for their backends.",
        );
        out.samples(
            "place",
            [("memory", memory), ("file", all.saturating_sub(memory))],
        );
        out.family(
            "homing_lmtp_backend_connections",
            Kind::Gauge,
            "Deliveries in progress at a backend.",
        );
        let connections = self.connections.lock();
        let busy = connections.iter().filter(|(_, load)| load.count > 0);
        for (ip, load) in busy.take(BACKENDS_MAX) {
            out.sample(&[("backend", &ip_text(*ip))], load.count);
        }
    }
}

/// One connection's share of `lmtp_backend_max_connections`.
pub(super) struct BackendSlot {
    counts: Arc<RoutedCounts>,
    backend: IpAddr,
    is_unanswered: bool,
}

impl BackendSlot {
    /// `true`: something was sent to the backend. `false`: something came from it.
    pub fn set_unanswered(&mut self, is_unanswered: bool) {
        if std::mem::replace(&mut self.is_unanswered, is_unanswered) == is_unanswered {
            return;
        }
        if let Some(load) = self.counts.connections.lock().get_mut(&self.backend) {
            load.unanswered += usize::from(is_unanswered);
            load.unanswered -= usize::from(!is_unanswered);
        }
    }

    /// The backend has answered all.
    pub fn complete(self, now: Mono) {
        if let Some(load) = self.counts.connections.lock().get_mut(&self.backend) {
            load.owes_since = (load.count > 1).then_some(now);
        }
    }
}

impl Drop for BackendSlot {
    fn drop(&mut self) {
        if let Some(load) = self.counts.connections.lock().get_mut(&self.backend) {
            load.count -= 1;
            load.unanswered -= usize::from(self.is_unanswered);
        }
    }
}

/// One message's share of `lmtp_spool_limit` and `lmtp_spool_memory`.
pub(super) struct SpoolShare {
    counts: Arc<RoutedCounts>,
    bytes: u64,
    is_in_memory: bool,
}

impl SpoolShare {
    pub fn new(counts: &Arc<RoutedCounts>) -> SpoolShare {
        SpoolShare {
            counts: Arc::clone(counts),
            bytes: 0,
            is_in_memory: true,
        }
    }

    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Takes `more` bytes, and returns how many all messages have in memory. `None`: all together exceed `most`.
    pub fn grow(&mut self, more: u64, most: u64) -> Option<u64> {
        self.bytes += more;
        let own = if self.is_in_memory { more } else { 0 };
        let in_memory = self.counts.in_memory.fetch_add(own, Relaxed) + own;
        (self.counts.spooled.fetch_add(more, Relaxed) + more <= most).then_some(in_memory)
    }

    pub fn move_to_file(&mut self) {
        if std::mem::take(&mut self.is_in_memory) {
            self.counts.in_memory.fetch_sub(self.bytes, Relaxed);
        }
    }

    pub fn clear(&mut self) {
        self.move_to_file();
        self.counts
            .spooled
            .fetch_sub(std::mem::take(&mut self.bytes), Relaxed);
    }
}

impl Drop for SpoolShare {
    fn drop(&mut self) {
        self.clear();
    }
}

#[test]
fn by_default_a_silent_backend_gets_fewer_deliveries_than_postfix_has_slots() {
    let (counts, backend) = (Arc::new(RoutedCounts::default()), [10, 0, 0, 1].into());
    let take_all = |most, seconds: u64| {
        let take = || counts.take_slot(backend, most, Mono(seconds * Mono::SECOND));
        Vec::from_iter(std::iter::from_fn(take).take(1000))
    };
    assert_eq!(take_all(0, 0).len(), DEFAULT_CAP);
    // They have timed out, and so do the next ones.
    assert_eq!(take_all(0, 125).len(), SILENT_CAP);
    assert_eq!(take_all(30, 250).len(), 30, "the setting is exact");
    for slot in take_all(0, 300) {
        slot.complete(Mono(300 * Mono::SECOND));
    }
    let mut slow_clients = take_all(0, 900);
    assert_eq!(slow_clients.len(), DEFAULT_CAP);
    slow_clients.truncate(20);
    for slot in &mut slow_clients {
        slot.set_unanswered(false);
    }
    assert_eq!(take_all(0, 960).len(), SILENT_CAP, "they do not count");
}

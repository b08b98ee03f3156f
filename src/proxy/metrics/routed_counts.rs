//! What the routed clients of all threads share: the limits of the spool and of each backend, and the metrics.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use homing_mail::routed::{FailureSource, Outcome, RoutedProtocol};
use homing_wire::metrics::{Exposition, Kind};

use crate::limits::backend_slots::BackendSlots;

/// `result` in metrics, in the order of [`Outcome`].
pub(crate) const RESULTS: [&str; 5] = ["ok", "refused", "failed", "in_doubt", "cancelled"];

/// The limits and counters of LMTP, doveadm and quota-status that all mail threads share.
#[derive(Debug, Default)]
pub(crate) struct RoutedCounts {
    requests: [[AtomicU64; RESULTS.len()]; RoutedProtocol::ALL.len()],
    duplicates: AtomicU64,
    reuses: AtomicU64,
    replacements: AtomicU64,
    spool_failures: AtomicU64,
    deferred_by_backend: AtomicU64,
    deferred_for_quota: AtomicU64,
    /// Bytes of all messages, and of those in memory.
    spooled: AtomicU64,
    in_memory: AtomicU64,
    pub(crate) backend_slots: Arc<BackendSlots>,
}

impl RoutedCounts {
    pub(crate) fn count(&self, protocol: RoutedProtocol, outcome: Outcome) {
        self.requests[protocol as usize][outcome as usize].fetch_add(1, Relaxed);
    }

    /// Counts recipients whose mail a backend may have saved without the client knowing.
    pub fn count_duplicates(&self, count: u64) {
        self.duplicates.fetch_add(count, Relaxed);
    }

    /// The sum of [`RoutedCounts::count_duplicates`].
    pub fn duplicates(&self) -> u64 {
        self.duplicates.load(Relaxed)
    }

    /// Counts a delivery if its `source` of failure says that a backend has deferred it.
    pub(crate) fn count_deferral(&self, source: Option<FailureSource>) {
        let counter = match source {
            Some(FailureSource::Backend) => &self.deferred_by_backend,
            Some(FailureSource::Mailbox) => &self.deferred_for_quota,
            Some(
                FailureSource::Request
                | FailureSource::Spool
                | FailureSource::Tls
                | FailureSource::Socket,
            )
            | None => {
                return;
            }
        };
        counter.fetch_add(1, Relaxed);
    }

    /// Counts a delivery that has got an idle connection.
    pub(crate) fn count_reuse(&self) {
        self.reuses.fetch_add(1, Relaxed);
    }

    /// Counts a reused connection that a new one had to replace.
    pub(crate) fn count_replacement(&self) {
        self.replacements.fetch_add(1, Relaxed);
    }

    pub(crate) fn count_spool_failure(&self) {
        self.spool_failures.fetch_add(1, Relaxed);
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
        let help = "Recipients whom a backend has deferred, for its own fault or for a limit of the mailbox.";
        out.family("homing_mail_deliveries_deferred", Kind::Counter, help);
        out.samples(
            "cause",
            [
                ("backend", self.deferred_by_backend.load(Relaxed)),
                ("quota", self.deferred_for_quota.load(Relaxed)),
            ],
        );
        let help = "Recipients whose mail a backend may have saved without the client knowing.";
        out.counter("homing_lmtp_possible_duplicates", help, self.duplicates());
        let help = "Messages that the spool could not hold: its limit, or the disk.";
        out.counter(
            "homing_lmtp_spool_failures",
            help,
            self.spool_failures.load(Relaxed),
        );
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
        let help = "Deliveries that began on an idle connection to their backend.";
        out.counter(
            "homing_lmtp_backend_reuses",
            help,
            self.reuses.load(Relaxed),
        );
        let help = "Reused connections that failed before the message, and were replaced.";
        out.counter(
            "homing_lmtp_backend_replacements",
            help,
            self.replacements.load(Relaxed),
        );
        self.backend_slots.write_metrics(out);
    }
}

/// One message's share of `lmtp_spool_limit` and `lmtp_spool_memory`.
pub(crate) struct SpoolShare {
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

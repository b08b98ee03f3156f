//! The outcomes of logins, deliveries and lookups, from all threads.

use std::net::IpAddr;

use crossbeam::utils::CachePadded;
use homing_core::Mono;
use homing_core::outcomes::{Attempt, OutcomeLog, Rejections, SampleGate};
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{Fault, OutcomeRow, StoredOnset, UserOutcome};
use homing_wire::upgrade_state::{RawSection, SectionWriter, Stage, Transfer};
use parking_lot::Mutex;

use crate::proven::{Proven, TableEntry};

/// Logs are divided by backend, so that their memory does not grow with the number of threads.
const SHARDS: usize = 61;

/// What this proxy has lately done for users.
pub struct Outcomes {
    shards: Box<[CachePadded<Mutex<OutcomeLog>>]>,
    proven: Mutex<Proven>,
    /// Clients that were turned away before they named a user.
    pub rejections: Mutex<Rejections>,
}

impl Default for Outcomes {
    fn default() -> Outcomes {
        Outcomes {
            shards: (0..SHARDS).map(|_| CachePadded::default()).collect(),
            proven: Mutex::default(),
            rejections: Mutex::default(),
        }
    }
}

impl Outcomes {
    /// Records an outcome. The gate holds for further attempts with the same backend, protocol and outcome.
    pub fn record(&self, attempt: Attempt, outcome: UserOutcome, now: Mono) -> SampleGate {
        self.shard(attempt.backend)
            .lock()
            .record(attempt, outcome, now)
    }

    /// Records a failure as that of a real user, or of a name that anybody may have invented.
    pub fn record_failure(&self, attempt: Attempt, fault: Fault, entry: TableEntry, now: Mono) {
        let outcome = match self.proven.lock().confirm(attempt, fault, entry) {
            true => UserOutcome::Failed(fault),
            false => UserOutcome::FailedUnproven(fault),
        };
        self.record(attempt, outcome, now);
    }

    /// The backends and protocols in which [`Outcomes::rows`] has ever shown a success.
    pub fn proven_services(&self) -> Vec<(BackendId, String)> {
        self.proven.lock().services.iter().cloned().collect()
    }

    /// The outcomes that count at `now`. Logins wait only while a shard is copied.
    ///
    /// The served names and services are remembered as proven, so call this every few seconds.
    pub fn rows(&self, now: Mono) -> Vec<OutcomeRow> {
        let copies = self.shards.iter().map(|shard| {
            let mut log = shard.lock();
            log.forget_idle(now);
            log.clone()
        });
        let rows = Vec::from_iter(copies.flat_map(|log| log.rows(now)));
        rows.iter().for_each(|row| self.proven.lock().learn(row));
        rows
    }

    /// Goes on with the faults that the process before has seen begin.
    pub fn resume(&self, onsets: &[StoredOnset]) {
        for onset in onsets {
            self.shard(onset.backend).lock().resume(onset);
        }
    }

    fn shard(&self, backend: Option<BackendId>) -> &Mutex<OutcomeLog> {
        let low_bits = match backend.map(BackendId::released_form) {
            Some(IpAddr::V4(address)) => address.to_bits(),
            Some(IpAddr::V6(address)) => address.to_bits() as u32,
            None => 0,
        };
        &self.shards[low_bits as usize % SHARDS]
    }
}

/// Only the beginning of an outage is transferred. The new process sees the users within seconds.
impl Transfer for Outcomes {
    type Restored = Vec<StoredOnset>;
    const STAGES: &'static [Stage] = &[Stage::Serving];

    fn save(&self, writer: &mut SectionWriter<'_>) {
        let Outcomes {
            shards,
            proven: _,
            rejections: _,
        } = self;
        for shard in shards {
            let onsets = shard.lock().onsets();
            if !onsets.is_empty() {
                writer.write(&onsets);
                writer.end_frame();
            }
        }
    }

    fn restore(restored: &mut Vec<StoredOnset>, section: RawSection<'_>) -> bool {
        section.read_with(|onsets: Vec<StoredOnset>| restored.extend(onsets))
    }
}

//! What the threads of one run share. Each has its own connections and histograms, and every n-th login of the schedule.

use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};

use parking_lot::Mutex;

use crate::delivery::ledger::Ledger;
use crate::ended::Ended;
use crate::interval::Interval;
use crate::placements::Placements;
use crate::workload::Phase;

/// A thread that waits for the others looks this often, in nanoseconds.
pub(crate) const BARRIER_POLL: u64 = 1_000_000;
/// The measured part begins this long after the last thread is ready, so that no thread learns of it too late.
const NOTICE: u64 = 5 * BARRIER_POLL;

/// One thread's part of the work.
#[derive(Clone, Copy)]
pub(crate) struct Share {
    pub(crate) index: u32,
    pub(crate) threads: u32,
}

impl Share {
    pub(crate) const WHOLE: Self = Self {
        index: 0,
        threads: 1,
    };

    /// The first thread also serves as stub auth server, runs `--exec`, and measures the target's processes.
    pub(crate) fn is_first(self) -> bool {
        self.index == 0
    }

    /// How many of `total` things this thread gets if they are dealt in turn.
    pub(crate) fn of(self, total: u64) -> u64 {
        let threads = u64::from(self.threads);
        total / threads + u64::from(u64::from(self.index) < total % threads)
    }

    /// The numbers of this thread's connections. They are consecutive, so that each thread reaches all targets.
    pub(crate) fn connections(self, total: u32) -> Range<u32> {
        let first = self.index * (total / self.threads) + self.index.min(total % self.threads);
        first..first + self.of(total.into()) as u32
    }
}

/// Lets all threads begin a phase at one time. It does not block, since a thread that waits still serves its sessions.
#[derive(Default)]
struct Barrier {
    arrived: AtomicU32,
    opens_at: OnceLock<u64>,
}

/// How far a thread has come.
#[derive(Clone, Default)]
pub(crate) struct ThreadProgress {
    pub(crate) replies: u64,
    pub(crate) measured: u64,
    pub(crate) errors: u64,
    pub(crate) last_interval: Option<Interval>,
}

/// The shared state of a run's threads.
pub(crate) struct Team {
    threads: u32,
    barriers: [Barrier; Phase::Drain as usize + 1],
    cut_short: OnceLock<Ended>,
    progress: Mutex<Vec<ThreadProgress>>,
    pub(crate) placements: Placements,
    /// Mail sessions that are logged in.
    pub(crate) sessions: AtomicU64,
    pub(crate) has_exec_begun: AtomicBool,
    /// `Some` if the run is a part of a mixed day.
    pub(crate) ledger: Option<Arc<Ledger>>,
}

impl Team {
    pub(crate) fn new(threads: u32) -> Self {
        Self {
            threads,
            barriers: Default::default(),
            cut_short: OnceLock::new(),
            progress: Mutex::new(vec![ThreadProgress::default(); threads as usize]),
            placements: Placements::new(),
            sessions: AtomicU64::new(0),
            has_exec_begun: AtomicBool::new(false),
            ledger: None,
        }
    }

    /// The calling thread is ready for `phase`. Each thread says so once.
    pub(crate) fn arrive(&self, phase: Phase, now: u64) {
        let barrier = &self.barriers[phase as usize];
        if barrier.arrived.fetch_add(1, Ordering::AcqRel) + 1 == self.threads {
            let needs_notice = phase == Phase::Measure && self.threads > 1;
            barrier
                .opens_at
                .get_or_init(|| if needs_notice { now + NOTICE } else { now });
        }
    }

    /// When `phase` begins. `None`: some thread is not ready.
    pub(crate) fn start_of(&self, phase: Phase) -> Option<u64> {
        self.barriers[phase as usize].opens_at.get().copied()
    }

    /// Ends the run in all threads. The first reason counts.
    pub(crate) fn cut_short(&self, reason: Ended) {
        self.cut_short.get_or_init(|| reason);
    }

    /// Why a thread has cut the run short, if one has.
    pub(crate) fn early_end(&self) -> Option<Ended> {
        self.cut_short.get().cloned()
    }

    pub(crate) fn publish(&self, share: Share, progress: ThreadProgress) {
        self.progress.lock()[share.index as usize] = progress;
    }

    /// One count of all threads, as they have last published it.
    pub(crate) fn total(&self, count: fn(&ThreadProgress) -> u64) -> u64 {
        self.progress.lock().iter().map(count).sum()
    }

    /// The last interval of all threads together, if all have published it and it began later than `known`.
    pub(crate) fn interval_after(&self, known: Option<f64>) -> Option<Interval> {
        let threads = self.progress.lock().clone();
        let mut intervals = threads.into_iter().map(|thread| thread.last_interval);
        let mut sum = intervals.next()?.filter(|first| Some(first.at) > known)?;
        for interval in intervals {
            sum.add(&interval.filter(|other| other.at == sum.at)?)
                .ok()?;
        }
        Some(sum)
    }
}

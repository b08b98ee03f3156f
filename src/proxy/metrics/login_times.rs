//! How long logins and deliveries take, for each thread. Each costs one atomic addition: no lock and no allocation.

use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use hdrhistogram::Histogram;
use homing_core::stats::{self, LONGEST_NANOS, LoginTimes};
use homing_mail::Protocol;
use homing_os::clock;

/// Each doubling of the time has 2^7 steps, as in [`stats::histogram`].
const STEP_BITS: u32 = 7;
const STEPS: usize = step_of(LONGEST_NANOS) + 1;

const fn step_of(nanos: u64) -> usize {
    let shift = (nanos | 1).ilog2().saturating_sub(STEP_BITS);
    ((shift as usize) << STEP_BITS) + (nanos >> shift) as usize
}

/// The shortest time of a step.
fn nanos_of(step: usize) -> u64 {
    let shift = (step >> STEP_BITS).saturating_sub(1);
    ((step - (shift << STEP_BITS)) as u64) << shift
}

/// One histogram. Each thread has its own counts of the steps.
#[derive(Debug, Default)]
pub struct Timer(OnceLock<Vec<Box<[AtomicU64]>>>);

impl Timer {
    /// Makes room for this many threads, before they start. Only the first call counts.
    pub(crate) fn prepare(&self, threads: usize) {
        let steps = |_| (0..STEPS).map(|_| AtomicU64::new(0)).collect();
        self.0.get_or_init(|| (0..threads).map(steps).collect());
    }

    pub(crate) fn record(&self, thread: usize, took: Duration) {
        let step = step_of(clock::nanos(took).min(LONGEST_NANOS));
        if let Some(own) = self.0.get().and_then(|all| all.get(thread)) {
            own[step].fetch_add(1, Ordering::Relaxed);
        }
    }

    /// The times since the start at the thread of one core, or at all. `None`: no mail is served.
    pub fn read(&self, core: Option<usize>) -> Option<Histogram<u64>> {
        let threads = self.0.get().filter(|threads| !threads.is_empty())?;
        let mut histogram = stats::histogram();
        let chosen = threads.iter().enumerate();
        for (_, own) in chosen.filter(|(at, _)| core.is_none_or(|core| core == *at)) {
            let counts = own.iter().map(|it| it.load(Ordering::Relaxed)).enumerate();
            for (step, count) in counts.filter(|(_, count)| *count > 0) {
                histogram.saturating_record_n(nanos_of(step), count);
            }
        }
        Some(histogram)
    }
}

/// A histogram for each protocol of logins.
#[derive(Debug, Default)]
pub struct LoginTimer([Timer; Protocol::ALL.len()]);

impl LoginTimer {
    pub(crate) fn prepare(&self, threads: usize) {
        self.0.iter().for_each(|timer| timer.prepare(threads));
    }

    /// Records the time of one login.
    pub(crate) fn record(&self, thread: usize, protocol: Protocol, took: Duration) {
        self.0[protocol as usize].record(thread, took);
    }

    /// The times since the start at the thread of one core, or at all.
    pub fn read(&self, core: Option<usize>) -> LoginTimes {
        let of =
            |protocol: Protocol| Some((protocol.name(), self.0[protocol as usize].read(core)?));
        Protocol::ALL.into_iter().filter_map(of).collect()
    }
}

#[test]
fn the_steps_are_those_of_the_other_histograms() {
    let (timer, mut expected) = (LoginTimer::default(), stats::histogram());
    assert!(timer.read(None).is_empty());
    timer.prepare(2);
    let times = (0..120).map(|power| 1.23_f64.powi(power) as u64);
    for nanos in times.chain([0, 255, 256, 257, LONGEST_NANOS]) {
        timer.record(1, Protocol::Pop3, Duration::from_nanos(nanos));
        expected.saturating_record(nanos);
    }
    let pop3 = |core| timer.read(core).swap_remove(Protocol::Pop3 as usize);
    assert_eq!(pop3(Some(1)), ("pop3", expected.clone()));
    timer.record(0, Protocol::Pop3, Duration::from_secs(3600));
    assert_eq!(pop3(Some(0)).1.len(), 1);
    assert_eq!(pop3(None).1.len(), expected.len() + 1);
}

//! How long the last logins at one backend took. All threads write to it, without a lock.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use homing_core::times::{Times, Took};
use homing_os::clock;

const KEPT: usize = 100;

#[derive(Debug)]
pub(super) struct RecentTimes {
    /// The latest durations in nanoseconds, over and over from the first place on. 0: the place is not written yet.
    kept: [AtomicU64; KEPT],
    added: AtomicUsize,
}

impl Default for RecentTimes {
    fn default() -> RecentTimes {
        RecentTimes {
            kept: [const { AtomicU64::new(0) }; KEPT],
            added: AtomicUsize::new(0),
        }
    }
}

impl RecentTimes {
    pub fn add(&self, took: Duration) {
        let place = self.added.fetch_add(1, Relaxed) % KEPT;
        self.kept[place].store(clock::nanos(took).max(1), Relaxed);
    }

    /// How long recent logins took. `None`: there has been no login.
    pub fn took(&self) -> Option<Took> {
        let (newer, older) = self.kept.split_at(self.added.load(Relaxed) % KEPT);
        let mut times = Times::default();
        for nanos in older.iter().chain(newer).map(|it| it.load(Relaxed)) {
            if nanos > 0 {
                times.add(nanos);
            }
        }
        times.took()
    }
}

#[test]
fn it_has_what_one_thread_would_have_counted() {
    let (shared, mut plain) = (RecentTimes::default(), Times::default());
    assert_eq!(shared.took(), None);
    for micros in (1..250).map(|number| number * 7919 % 1000 + 1) {
        shared.add(Duration::from_micros(micros));
        plain.add(micros * 1000);
        assert_eq!(shared.took(), plain.took());
    }
}

//! Adds up the periods in which a condition holds.

use std::time::Duration;

use homing_core::Mono;

#[derive(Default)]
pub(super) struct Stopwatch {
    /// In nanoseconds, which take half the room of a `Duration` in each login.
    total: u64,
    running_since: Option<Mono>,
}

impl Stopwatch {
    /// Starts or stops the stopwatch, unless it is in that state already.
    pub fn set_running(&mut self, is_running: bool, now: Mono) {
        if is_running {
            self.running_since.get_or_insert(now);
        } else if let Some(since) = self.running_since.take() {
            self.total += now.since(since);
        }
    }

    pub fn elapsed(&self, now: Mono) -> Duration {
        let running = self.running_since.map(|since| now.since(since));
        Duration::from_nanos(self.total + running.unwrap_or_default())
    }

    /// Returns the time so far, and resets the stopwatch.
    pub fn take(&mut self, now: Mono) -> Duration {
        std::mem::take(self).elapsed(now)
    }
}

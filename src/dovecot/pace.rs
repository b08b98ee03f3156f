//! How fast lookups come.

use homing_core::Mono;

/// Over how long they are counted, nanoseconds.
const WINDOW: u64 = Mono::SECOND / 100;
/// From this many a second on a core is busy. Sites do not reach it.
const BUSY: u64 = 30_000;

/// Counts lookups of one core.
#[derive(Debug)]
pub(super) struct Pace {
    since: Mono,
    answered: u64,
    busy: bool,
}

impl Pace {
    /// Begins to count.
    pub(super) fn new(now: Mono) -> Pace {
        Pace {
            since: now,
            answered: 0,
            busy: false,
        }
    }

    /// Whether the core was busy in the last window. `answered`: all lookups since the start.
    pub(super) fn is_busy(&mut self, answered: u64, now: Mono) -> bool {
        let nanos = now.since(self.since);
        if nanos >= WINDOW {
            let count = answered - std::mem::replace(&mut self.answered, answered);
            self.busy = count.saturating_mul(Mono::SECOND) >= BUSY.saturating_mul(nanos);
            self.since = now;
        }
        self.busy
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_core_is_busy_from_thirty_thousand_a_second_on() {
        let mut pace = Pace::new(Mono(0));
        let window = |at: u64| Mono(at * WINDOW);
        assert!(!pace.is_busy(0, window(1)));
        assert!(
            !pace.is_busy(400, Mono(window(1).0 + WINDOW / 2)),
            "too early"
        );
        assert!(pace.is_busy(400, window(2)));
        assert!(!pace.is_busy(400 + 299, window(3)));
        // A core that has slept for long has answered few in that time.
        assert!(!pace.is_busy(400 + 299 + 5000, window(103)));
    }
}

//! The rule for a time in the future (docs/protocol/ring-extensions.md, times in the future).
//!
//! Such a time comes from a clock that was ahead, so its event has happened at an unknown moment before now. It counts
//! as now, so that it outlives nothing. If clocks that count as equal cannot explain it, it is also no evidence against
//! what others know: the event may be older than all of that.
//!
//! The rule is for the times of users, of flushes and of saved commands. It is not for deadlines, nor for stamps that
//! only order the changes in a running ring.

use crate::Wall;

/// Clocks that differ by fewer seconds count as equal, and the times of their proxies are not corrected.
pub(crate) const CLOCK_TOLERANCE: u64 = 10;

/// The latest moment at which an event with this time can have happened.
pub(crate) fn at_most_now(time: Wall, now: Wall) -> Wall {
    time.min(now)
}

/// Whether a time may void what others know.
pub(crate) fn is_evidence(time: Wall, now: Wall) -> bool {
    time.0 < now.0.saturating_add(CLOCK_TOLERANCE)
}

/// The time itself if it [`is_evidence`], and else 0, which stands for never.
pub(crate) fn as_evidence(time: Wall, now: Wall) -> Wall {
    if is_evidence(time, now) {
        time
    } else {
        Wall(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_in_the_future_counts_as_now_and_beyond_the_tolerance_is_no_evidence() {
        let times = [0, 99, 100, 109, 110, u64::MAX].map(Wall);
        let counted = times.map(|time| at_most_now(time, Wall(100)).0);
        assert_eq!(counted, [0, 99, 100, 100, 100, 100]);
        let evidence = times.map(|time| as_evidence(time, Wall(100)).0);
        assert_eq!(evidence, [0, 99, 100, 109, 0, 0]);
    }
}

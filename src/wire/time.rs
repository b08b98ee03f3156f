//! Points in time, as values. Only `homing_os::clock` reads a clock.

use std::ops::{Add, Sub};
use std::time::Duration;

/// Wall clock, whole seconds since 1970. For time stamps only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Wall(pub u64);

/// Monotonic clock, nanoseconds since an arbitrary start. For timeouts only.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Mono(pub u64);

impl Mono {
    /// Nanoseconds of a second.
    pub const SECOND: u64 = 1_000_000_000;

    /// This many nanoseconds later.
    #[must_use]
    pub fn after(self, nanos: u64) -> Mono {
        Mono(self.0.saturating_add(nanos))
    }

    /// Nanoseconds from `earlier` to `self`, 0 when the order is the other way round.
    pub fn since(self, earlier: Mono) -> u64 {
        self.0.saturating_sub(earlier.0)
    }

    /// The time from `earlier` to `self`. It is zero if `earlier` is later.
    pub fn duration_since(self, earlier: Mono) -> Duration {
        Duration::from_nanos(self.since(earlier))
    }
}

/// A duration in the unit of [`Mono`]. One of more than 584 years is cut.
pub fn nanos(duration: Duration) -> u64 {
    u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)
}

impl Add<Duration> for Mono {
    type Output = Mono;

    /// Saturates at the end of the clock.
    fn add(self, duration: Duration) -> Mono {
        self.after(nanos(duration))
    }
}

impl Sub<Duration> for Mono {
    type Output = Mono;

    /// Saturates at the start of the clock.
    fn sub(self, duration: Duration) -> Mono {
        Mono(self.0.saturating_sub(nanos(duration)))
    }
}

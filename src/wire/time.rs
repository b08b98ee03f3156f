//! Points in time, as values. Only `homing_net::clock` reads a clock.

/// Wall clock, whole seconds since 1970. For user time stamps only.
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
}

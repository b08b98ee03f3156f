//! Hybrid logical clocks, which order the changes of all proxies where the last writer wins.

use crate::Wall;

/// The position of a change among others: its second by the wall clock, above a counter of `COUNTER_BITS` bits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Stamp<const COUNTER_BITS: u32>(pub u64);

/// For moves, records and logins. A million changes fit into one second.
pub(crate) type FineStamp = Stamp<20>;
/// For backends, drains, voters and commands. A second change within one second runs ahead of the clock.
pub(crate) type CoarseStamp = Stamp<0>;

impl<const COUNTER_BITS: u32> Stamp<COUNTER_BITS> {
    /// The stamp of a change that follows the one stamped `last`.
    ///
    /// The result is above `last` whatever the clocks say. It is also never behind the clock, so a process that has
    /// forgotten `last` continues above its predecessor.
    pub fn after(last: u64, now: Wall) -> Self {
        Stamp((now.0 << COUNTER_BITS).max(last.saturating_add(1)))
    }

    /// The second in which the change with this stamp counts as made.
    pub fn second_of(stamp: u64) -> Wall {
        Wall(stamp >> COUNTER_BITS)
    }
}

impl CoarseStamp {
    /// For lines whose field has 32 bits. Saturates.
    pub fn to_u32(self) -> u32 {
        u32::try_from(self.0).unwrap_or(u32::MAX)
    }

    /// For backends, whose stamps are compared with times.
    pub fn to_wall(self) -> Wall {
        Wall(self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stamp_follows_the_clock_and_never_goes_back() {
        let first = FineStamp::after(0, Wall(100)).0;
        assert_eq!(FineStamp::after(first, Wall(7)).0, first + 1);
        assert_eq!(FineStamp::second_of(first + 1), Wall(100));
        assert_eq!(CoarseStamp::after(100, Wall(100)).to_wall(), Wall(101));
        assert_eq!(CoarseStamp::after(u64::MAX, Wall(100)).to_u32(), u32::MAX);
    }
}

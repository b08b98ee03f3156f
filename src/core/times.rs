//! How long something took, the last hundred times or so.

/// How many durations are kept; four bytes each.
const KEPT: usize = 100;

/// The latest durations of a recurring event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Times {
    /// In microseconds, over and over from the first place on.
    kept: Vec<u32>,
    /// Where the next one goes.
    next: usize,
}

/// The last time and the 99th percentile, in microseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Took {
    /// The last duration, in microseconds.
    pub last: u64,
    /// 99 of a hundred took at most so long.
    pub p99: u64,
}

impl Times {
    /// One more, in nanoseconds; more than an hour counts as an hour.
    pub fn add(&mut self, nanos: u64) {
        let micros = u32::try_from(nanos / 1000).unwrap_or(u32::MAX);
        match self.kept.get_mut(self.next) {
            Some(place) => *place = micros,
            None => self.kept.push(micros),
        }
        self.next = (self.next + 1) % KEPT;
    }

    /// The last duration and the 99th percentile; `None`: none was recorded.
    pub fn took(&self) -> Option<Took> {
        let last = self.kept.get((self.next + KEPT - 1) % KEPT)?;
        let mut sorted = self.kept.clone();
        sorted.sort_unstable();
        let p99 = sorted[(sorted.len() * 99).div_ceil(100) - 1];
        Some(Took {
            last: u64::from(*last),
            p99: u64::from(p99),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_last_and_all_but_one_of_a_hundred() {
        let mut times = Times::default();
        assert_eq!(times.took(), None);
        let mut add = |millis: u64| {
            times.add(millis * 1_000_000);
            times.took().map(|it| (it.last / 1000, it.p99 / 1000))
        };
        assert_eq!(add(7), Some((7, 7)));
        assert_eq!(add(3), Some((3, 7)));
        for millis in 1..=1000 {
            add(millis);
        }
        // Of 902 to 1001.
        assert_eq!(add(1001), Some((1001, 1000)));
        assert_eq!(add(u64::MAX / 1_000_000).map(|it| it.0), Some(4_294_967));
    }
}

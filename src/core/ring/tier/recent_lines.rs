//! Lines about users that came a moment ago. In a ring most news come twice, from either side; the second time is known
//! without a look into the user table, most of whose cost is waiting for memory.
//!
//! What is remembered is that a user was told to live on a backend with a time, and that a line which
//! says the same, or the same with an older time, changes nothing. Lookups cannot make that untrue: they
//! only move times forward. Everything else that changes users goes through the machine, which forgets all
//! of this then ([`RecentLines::forget`]). A user may also be forgotten because its time is over; a line with that
//! time is void then, unless the clock has been set back ([`RecentLines::at`]).

use crate::users::Entry;
use crate::{BackendSlot, UserHash, Wall};

/// Bits of a hash that choose a place. There are more places than users that a busy ring reports while
/// news go round.
const PLACE_BITS: u32 = 12;

/// One user.
#[derive(Clone, Copy, Debug, Default)]
struct Duplicate {
    hash: u32,
    seconds: u32,
    slot: u16,
    /// 0 is never the present one.
    generation: u32,
}

#[derive(Debug)]
pub(crate) struct RecentLines {
    places: Box<[Duplicate]>,
    generation: u32,
    now: Wall,
}

impl Default for RecentLines {
    fn default() -> RecentLines {
        RecentLines {
            places: vec![Duplicate::default(); 1 << PLACE_BITS].into(),
            generation: 1,
            now: Wall(0),
        }
    }
}

impl RecentLines {
    fn place(hash: u32) -> usize {
        hash as usize % (1 << PLACE_BITS)
    }

    /// Whether a line has nothing new to say: it is not weak, and the user lives on this backend.
    #[inline]
    pub fn has(&self, hash: UserHash, slot: BackendSlot, time: Wall) -> bool {
        let echo = &self.places[RecentLines::place(hash.0)];
        echo.generation == self.generation
            && echo.hash == hash.0
            && echo.slot == slot.0
            && Wall(echo.seconds.into()) >= time
    }

    /// A line has been followed, and the user is this now.
    #[inline]
    pub fn note(&mut self, entry: &Entry) {
        let hash = entry.key().hash.0;
        // One that is weak, moving or only remembered hears more in a line than where it lives.
        let settled = !entry.is_weak() && !entry.is_killing() && !entry.is_remembered();
        let seconds = u32::try_from(entry.announced().0).ok();
        self.places[RecentLines::place(hash)] = match seconds.filter(|_| settled) {
            Some(seconds) => Duplicate {
                hash,
                seconds,
                slot: entry.backend().0,
                generation: self.generation,
            },
            None => Duplicate::default(),
        };
    }

    /// What the clock says.
    pub fn at(&mut self, now: Wall) {
        if now < self.now {
            self.forget();
        }
        self.now = now;
    }

    /// Users may be other than they were.
    pub fn forget(&mut self) {
        self.generation = self.generation.wrapping_add(1);
        if self.generation == 0 {
            *self = RecentLines::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{TagId, UserKey};

    const TIME: u64 = 1_790_000_000;

    fn entry(hash: u32, slot: u16, time: u64) -> Entry {
        let key = UserKey {
            tag: TagId(0),
            hash: UserHash(hash),
        };
        Entry::new(key, BackendSlot(slot), Wall(time))
    }

    fn has(recent_lines: &RecentLines, hash: u32, slot: u16, time: u64) -> bool {
        recent_lines.has(UserHash(hash), BackendSlot(slot), Wall(time))
    }

    #[test]
    fn what_says_the_same_or_is_older_says_nothing_new() {
        let mut recent_lines = RecentLines::default();
        assert!(!has(&recent_lines, 7, 2, TIME));
        recent_lines.note(&entry(7, 2, TIME));
        assert!(has(&recent_lines, 7, 2, TIME) && has(&recent_lines, 7, 2, TIME - 1));
        assert!(!has(&recent_lines, 7, 2, TIME + 1), "newer");
        assert!(!has(&recent_lines, 7, 3, TIME), "another backend");
        assert!(
            !has(&recent_lines, 7 + (1 << PLACE_BITS), 2, TIME),
            "another user"
        );
    }

    #[test]
    fn users_that_wait_are_not_remembered() {
        let mut recent_lines = RecentLines::default();
        let mut weak = entry(7, 2, TIME);
        recent_lines.note(&weak);
        weak.set_weak(true);
        recent_lines.note(&weak);
        assert!(!has(&recent_lines, 7, 2, TIME));
    }

    #[test]
    fn what_is_forgotten_stays_forgotten() {
        let mut recent_lines = RecentLines::default();
        recent_lines.note(&entry(7, 2, TIME));
        recent_lines.generation = u32::MAX;
        recent_lines.note(&entry(8, 2, TIME));
        recent_lines.forget();
        assert!(!has(&recent_lines, 7, 2, TIME) && !has(&recent_lines, 8, 2, TIME));
        assert!(!has(&recent_lines, 0xFFFF, 0, 0));
    }

    #[test]
    fn a_clock_that_is_set_back_makes_old_times_count_again() {
        let mut recent_lines = RecentLines::default();
        recent_lines.at(Wall(TIME + 5));
        recent_lines.note(&entry(7, 2, TIME));
        recent_lines.at(Wall(TIME + 5000));
        assert!(has(&recent_lines, 7, 2, TIME), "the line would be void");
        recent_lines.at(Wall(TIME + 6));
        assert!(!has(&recent_lines, 7, 2, TIME));
    }
}

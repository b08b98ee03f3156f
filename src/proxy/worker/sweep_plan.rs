//! Which sessions a mail thread still has to check, and in which order.

use std::collections::BTreeSet;
use std::mem::replace;
use std::sync::Arc;

use homing_core::Mono;
use homing_core::snapshot::Snapshot;
use homing_os::clock;
use homing_wire::identity::BackendId;

use crate::registry::ListPosition;
use crate::timers::TICK;

/// Sessions that the sweep visits in a second. That takes about a quarter of a percent of a core.
const RATE: u64 = 5000;
/// A larger change of the system clock, in seconds, is a step.
const CLOCK_STEP: u64 = 2;
/// A sweep takes at most this part of `director_user_expire`, so that no user's refresh is late.
const PARTS_OF_EXPIRY: u64 = 8;

/// One step of the plan. Keys are those of the thread's table of connections.
pub(super) enum PlannedCheck {
    /// A change may have touched this session.
    Session(usize),
    /// The next sessions of a backend whose users are forgotten.
    Backend {
        backend: BackendId,
        after: ListPosition,
    },
    /// The slow sweep has come to this connection.
    Routine(usize),
}

/// What a thread still has to check. All positions are keys of its table of connections.
pub(super) struct SweepPlan {
    /// The snapshot that the sessions were checked against.
    snapshot: Arc<Snapshot>,
    /// The version of the rules for names that the sessions were checked against.
    renames: u32,
    /// Backends whose users are forgotten, each with the last of its sessions that was fetched.
    forgotten: Vec<(BackendId, ListPosition)>,
    /// The fetched sessions that are still to be checked.
    touched: Vec<usize>,
    /// A change has touched all sessions. Those below this key are still to be checked.
    all_below: usize,
    /// Sessions below this key are still to be checked against new rules for names. That pass pauses while too many
    /// sessions end for it.
    renamed_below: usize,
    /// The system clock minus the monotonic one, in seconds. Users expire by the first.
    clock_offset: u64,
    /// Where the slow sweep stands.
    next: usize,
    /// How far the slow sweep is to go in this tick.
    end: usize,
    /// The slow sweep begins again no sooner than this.
    restart: Mono,
    /// When the slow sweep last got its share.
    advanced: Mono,
}

impl SweepPlan {
    pub fn new(snapshot: Arc<Snapshot>, renames: u32) -> SweepPlan {
        SweepPlan {
            snapshot,
            renames,
            forgotten: Vec::new(),
            touched: Vec::new(),
            all_below: 0,
            renamed_below: 0,
            clock_offset: clock_offset(clock::mono()),
            next: 0,
            end: 0,
            restart: Mono::default(),
            advanced: Mono::default(),
        }
    }

    /// Plans the checks for what has changed since the last call. `keys`: the size of the table.
    pub fn update(&mut self, new: Arc<Snapshot>, renames: u32, keys: usize, now: Mono) {
        let old = replace(&mut self.snapshot, Arc::clone(&new));
        let offset = replace(&mut self.clock_offset, clock_offset(now));
        if new.has_closed_since(&old) || offset.abs_diff(self.clock_offset) > CLOCK_STEP {
            self.add_all(keys);
        }
        if replace(&mut self.renames, renames) != renames {
            self.renamed_below = keys;
        }
        if !Arc::ptr_eq(&old.backends, &new.backends) {
            for backend in forgotten(&old, &new) {
                self.add_backend(backend, ListPosition::default());
            }
        }
        self.advance(keys, new.expiry.seconds() * Mono::SECOND, now);
    }

    pub fn add(&mut self, key: usize) {
        self.touched.push(key);
    }

    pub fn add_all(&mut self, keys: usize) {
        self.all_below = keys;
    }

    /// Plans the sessions of `backend` that the index lists behind `after`.
    pub fn add_backend(&mut self, backend: BackendId, after: ListPosition) {
        self.forgotten.push((backend, after));
    }

    /// Whether the pass for new rules for names is unfinished.
    pub fn has_renamed(&self) -> bool {
        self.renamed_below > 0
    }

    /// Whether the slow sweep needs further ticks to reach the last of `keys`.
    #[inline]
    pub fn is_under_way(&self, keys: usize) -> bool {
        self.next < keys
    }

    /// Whether a check is due, apart from the pass for new rules for names.
    pub fn has_checks(&self) -> bool {
        let has_some = !self.touched.is_empty() || !self.forgotten.is_empty();
        has_some || self.all_below > 0 || self.next < self.end
    }

    /// Takes the most urgent check. `may_rename`: the pass for new rules for names is not paused.
    pub fn next_check(&mut self, may_rename: bool) -> Option<PlannedCheck> {
        if let Some(key) = self.touched.pop() {
            Some(PlannedCheck::Session(key))
        } else if let Some((backend, after)) = self.forgotten.pop() {
            Some(PlannedCheck::Backend { backend, after })
        } else if self.all_below > 0 {
            self.all_below -= 1;
            Some(PlannedCheck::Session(self.all_below))
        } else if may_rename && self.has_renamed() {
            self.renamed_below -= 1;
            Some(PlannedCheck::Session(self.renamed_below))
        } else if self.next < self.end {
            self.next += 1;
            Some(PlannedCheck::Routine(self.next - 1))
        } else {
            None
        }
    }

    /// Gives the slow sweep its share of the ticks since the last call. `keys`: the size of the table; `expiry`: in nanoseconds.
    fn advance(&mut self, keys: usize, expiry: u64, now: Mono) {
        let mut passed = now.since(replace(&mut self.advanced, now)) / TICK;
        if self.next >= keys && now >= self.restart {
            self.next = 0;
            self.end = 0;
            self.restart = now.after(Mono::SECOND);
            passed = 1;
        }
        let ticks = (expiry / PARTS_OF_EXPIRY / TICK).max(1);
        let share = (RATE * TICK / Mono::SECOND).max((keys as u64).div_ceil(ticks));
        self.end = keys.min(self.end + (share * passed.max(1)) as usize);
    }
}

fn clock_offset(now: Mono) -> u64 {
    clock::wall().0.wrapping_sub(now.0 / Mono::SECOND)
}

/// Backends whose users the table has forgotten between two snapshots, as after `homing remove`.
fn forgotten(old: &Snapshot, new: &Snapshot) -> BTreeSet<BackendId> {
    let lost = old.backends.iter().enumerate().filter_map(|(slot, was)| {
        let was = was.as_ref()?;
        let is = new.backends.get(slot).and_then(Option::as_ref);
        let is_same = is.is_some_and(|is| is.id == was.id && is.shown.emptied == was.shown.emptied);
        (!is_same).then_some(was.id)
    });
    lost.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ticks of one sweep, and its largest share.
    fn one_sweep(keys: usize, expiry_seconds: u64) -> (u64, usize) {
        let mut sweep = SweepPlan::new(homing_kit::user_table::with_backends(1).snapshot(), 0);
        let mut ticks = 0;
        let mut largest = 0;
        while sweep.next < keys {
            sweep.advance(keys, expiry_seconds * Mono::SECOND, Mono(ticks * TICK));
            largest = largest.max(sweep.end - sweep.next);
            sweep.next = sweep.end;
            ticks += 1;
        }
        (ticks, largest)
    }

    #[test]
    fn the_sweep_is_slow_but_ends_long_before_a_user_expires() {
        assert_eq!(one_sweep(300, 900), (1, 300));
        assert_eq!(one_sweep(100_000, 900), (200, 500));
        assert_eq!(one_sweep(1_000_000, 900), (1125, 889));
    }

    #[test]
    fn the_sweep_makes_up_for_late_ticks_and_unfinished_shares() {
        let mut sweep = SweepPlan::new(homing_kit::user_table::with_backends(1).snapshot(), 0);
        for tick in [0, 1, 10] {
            sweep.advance(100_000, 900 * Mono::SECOND, Mono(tick * TICK));
        }
        assert_eq!((sweep.next, sweep.end), (0, 11 * 500));
    }
}

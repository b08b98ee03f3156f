//! Finds the sessions that are not where their user lives.
//!
//! A move reaches its sessions as a kick, and the ring names users that it has displaced without one. Four more changes
//! are noticed here: a backend's users are forgotten, the ring closes again, the clock is set, and the rules for names
//! change. The slow sweep is the safety net behind all of that, for logins too. It also refreshes the users of idle sessions.

use std::collections::BTreeSet;
use std::sync::Arc;

use homing_core::Mono;
use homing_core::snapshot::Snapshot;
use homing_net::clock;
use homing_wire::identity::BackendId;

use super::Worker;
use super::token::Token;
use crate::registry::{ListPosition, LiveSession, SessionOwner};
use crate::relay::Relay;
use crate::worker::timers::TICK;

/// Sessions that the sweep visits in a second. That takes about a quarter of a percent of a core.
const RATE: u64 = 5000;
/// Sessions of a backend that are fetched from the index at a time.
const PAGE: usize = 256;
/// A larger change of the system clock, in seconds, is a step.
const CLOCK_STEP: u64 = 2;
/// A sweep takes at most this part of `director_user_expire`, so that no user's refresh is late.
const PARTS_OF_EXPIRY: u64 = 8;

/// What a thread still has to check. All positions are keys of its table of connections.
pub(super) struct Sweep {
    /// The snapshot and the rules for names that the sessions were checked against.
    snapshot: Arc<Snapshot>,
    renames: u32,
    /// Backends whose users are forgotten, each with the last of its sessions that was fetched.
    forgotten: Vec<(BackendId, ListPosition)>,
    /// The fetched sessions that are still to be checked.
    touched: Vec<usize>,
    /// A change has touched all sessions. Those below this key are still to be checked.
    all_below: usize,
    /// The same for new rules for names. That pass pauses while too many sessions end for it.
    renamed_below: usize,
    /// The system clock minus the monotonic one, in seconds. Users expire by the first.
    clock_offset: u64,
    /// Where the slow sweep stands, and how far it is to go in this tick.
    next: usize,
    end: usize,
    /// It begins again no sooner than this.
    restart: Mono,
    /// When it last got its share.
    advanced: Mono,
}

impl Sweep {
    pub fn new(snapshot: Arc<Snapshot>, renames: u32) -> Sweep {
        Sweep {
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

    /// Gives the slow sweep its share of the ticks since the last call. `keys`: the size of the table; `expiry`: in nanoseconds.
    fn advance(&mut self, keys: usize, expiry: u64, now: Mono) {
        let mut passed = now.since(std::mem::replace(&mut self.advanced, now)) / TICK;
        if self.next >= keys && now >= self.restart {
            (self.next, self.end, passed) = (0, 0, 1);
            self.restart = now.after(Mono::SECOND);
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
        let (was, is) = (
            was.as_ref()?,
            new.backends.get(slot).and_then(Option::as_ref),
        );
        let is_same = is.is_some_and(|is| is.ip == was.ip && is.shown.emptied == was.shown.emptied);
        (!is_same).then_some(was.ip)
    });
    lost.collect()
}

impl Worker {
    /// Once a tick: looks what has changed, and plans the checks.
    pub(super) fn plan_checks(&mut self, now: Mono) {
        let (new, sweep) = (self.thread.placement.snapshot(), &mut self.sweep);
        let renames = self.thread.link.registry.sessions.naming().version;
        let old = std::mem::replace(&mut sweep.snapshot, Arc::clone(&new));
        let has_closed = old.open && !new.open || !old.handshaked && new.handshaked;
        let offset = std::mem::replace(&mut sweep.clock_offset, clock_offset(now));
        if has_closed || offset.abs_diff(sweep.clock_offset) > CLOCK_STEP {
            sweep.all_below = self.keys_used;
        }
        if std::mem::replace(&mut sweep.renames, renames) != renames {
            sweep.renamed_below = self.keys_used;
        }
        if !Arc::ptr_eq(&old.backends, &new.backends) {
            let from_start = |backend| (backend, ListPosition::default());
            sweep
                .forgotten
                .extend(forgotten(&old, &new).into_iter().map(from_start));
        }
        sweep.advance(self.keys_used, new.expiry.seconds() * Mono::SECOND, now);
    }

    /// Plans the check of one session, or of all.
    pub(super) fn plan_check(&mut self, key: Option<usize>) {
        match key {
            _ if !self.thread.knows_homes => {}
            Some(key) => self.sweep.touched.push(key),
            None => self.sweep.all_below = self.keys_used,
        }
    }

    fn may_rename(&self) -> bool {
        self.sweep.renamed_below > 0 && self.thread.placement.may_rename()
    }

    pub(super) fn has_checks(&self) -> bool {
        let sweep = &self.sweep;
        let has_some = !sweep.touched.is_empty() || !sweep.forgotten.is_empty();
        let has_pass = sweep.all_below > 0 || sweep.next < sweep.end || self.may_rename();
        self.thread.knows_homes && (has_some || has_pass)
    }

    /// Does the next planned check. False: there is none.
    pub(super) fn check_next(&mut self, now: Mono) -> bool {
        if !self.has_checks() {
            return false;
        }
        let (may_rename, sweep) = (self.may_rename(), &mut self.sweep);
        if let Some(key) = sweep.touched.pop() {
            self.with_relay(key, now, Relay::check_for_event);
        } else if let Some((backend, after)) = sweep.forgotten.pop() {
            let link = &self.thread.link;
            let page = link
                .registry
                .sessions
                .page((None, Some(backend)), &after, PAGE);
            let own_key = |live: &Arc<LiveSession>| match live.owner() {
                SessionOwner::Thread {
                    thread,
                    client: Token::Client(key),
                } if thread == link.thread => Some(key),
                _ => None,
            };
            sweep.touched.extend(page.iter().filter_map(own_key));
            sweep
                .forgotten
                .extend(page.last().map(|last| (backend, last.position.clone())));
        } else if sweep.all_below > 0 {
            sweep.all_below -= 1;
            sweep.touched.push(sweep.all_below);
        } else if may_rename {
            sweep.renamed_below -= 1;
            sweep.touched.push(sweep.renamed_below);
        } else {
            let key = sweep.next;
            sweep.next += 1;
            // Nothing of a session in its place changes, so its sockets are left alone.
            let conn = self.conns.get_mut(key);
            if conn.is_some_and(|conn| conn.sweep(&mut self.thread.context(now))) {
                self.settle(key, now);
            }
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The ticks of one sweep, and its largest share.
    fn one_sweep(keys: usize, expiry_seconds: u64) -> (u64, usize) {
        let mut sweep = Sweep::new(homing_kit::user_table::with_backends(1).snapshot(), 0);
        let (mut ticks, mut largest) = (0, 0);
        while sweep.next < keys {
            sweep.advance(keys, expiry_seconds * Mono::SECOND, Mono(ticks * TICK));
            largest = largest.max(sweep.end - sweep.next);
            (sweep.next, ticks) = (sweep.end, ticks + 1);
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
        let mut sweep = Sweep::new(homing_kit::user_table::with_backends(1).snapshot(), 0);
        for tick in [0, 1, 10] {
            sweep.advance(100_000, 900 * Mono::SECOND, Mono(tick * TICK));
        }
        assert_eq!((sweep.next, sweep.end), (0, 11 * 500));
    }
}

//! Lookup cores: they read snapshots that may be a little old, decide under the lock of one shard,
//! leave notes for the control core, and let lookups wait.

use std::sync::Arc;

use homing_core::parking::{Parked, ParkedId};
use homing_core::ring::Input;
use homing_core::snapshot::Snapshot;
use homing_core::users::{Decision, Note, Refreshed, shard_of};
use homing_core::{DelayReason, Mono, UserHash, UserKey, Via};

use crate::beside::Found;
use crate::bugs::Bug;
use crate::node::Waiting;
use crate::options::SECOND;
use crate::trace::say;
use crate::world::{Event, World};

/// `lookup_timeout`.
pub const LOOKUP_TIMEOUT: u64 = 25 * SECOND;

/// How long shards whose notes were lost are looked through at most: a few in each turn.
const VISIT: u64 = SECOND / 5;

impl World {
    /// A login asks one core of one proxy.
    pub fn login(&mut self, n: usize, core: usize, user: usize) {
        self.stats.logins += 1;
        let mono = self.nodes[n].clocks(self.now).mono;
        let found = self.decide(n, core, user);
        self.go_on(n, (core, user), &found, mono);
        self.check_spread(user);
    }

    /// A login that came while the machine was at work.
    pub fn login_beside(&mut self, n: usize, who: (usize, usize), found: &Found, mono: Mono) {
        self.stats.logins += 1;
        self.stats.beside += 1;
        self.note(n, found);
        self.go_on(n, who, found, mono);
    }

    fn go_on(&mut self, n: usize, (core, user): (usize, usize), found: &Found, mono: Mono) {
        self.check_placed(n, user, found);
        match found.decision {
            Decision::Wait(reason) => self.park(n, (core, user), found.key, reason, mono),
            decision => self.answer(n, user, decision, &found.snapshot),
        }
    }

    fn park(
        &mut self,
        n: usize,
        (core, user): (usize, usize),
        key: Option<UserKey>,
        reason: DelayReason,
        since: Mono,
    ) {
        let deadline = Mono(since.0 + LOOKUP_TIMEOUT);
        let parked = Parked {
            reason,
            since,
            deadline,
            key,
            bytes: 0,
            lookup: Waiting { user },
        };
        let at = self.nodes[n].at(n);
        say!(self, "[{n}.{core}] user {user} waits: {reason}");
        if let Some(process) = self.nodes[n].process.as_mut() {
            let _ = process.cores[core].parking.park(parked);
            self.after(LOOKUP_TIMEOUT, Event::Deadline(at, core));
        }
    }

    pub fn decide(&mut self, n: usize, core: usize, user: usize) -> Found {
        let wall = self.nodes[n].clocks(self.now).wall;
        let Some(process) = self.nodes[n].process.as_mut() else {
            unreachable!("a login at a process that is not there");
        };
        let found = process.table.login(core, self.users[user], wall);
        self.note(n, &found);
        self.inspect(n);
        found
    }

    fn note(&mut self, n: usize, found: &Found) {
        self.stats.move_requests += u64::from(found.note == Note::MoveFirst);
        if let Some(key) = found.key.filter(|_| found.note != Note::None) {
            self.post(n, key);
        }
    }

    fn answer(&mut self, n: usize, user: usize, decision: Decision, snapshot: &Snapshot) {
        match decision {
            Decision::Go(slot) => {
                self.stats.answered += 1;
                match snapshot.backend(slot) {
                    Some(backend) => self.open_session(n, user, backend.id),
                    None => self.fail(
                        "S6",
                        format!("[{n}] user {user} sent to {slot:?}, which is nobody's"),
                    ),
                }
            }
            Decision::Refuse(_) => self.stats.refused += 1,
            Decision::Wait(_) => unreachable!("it waits"),
        }
    }

    /// A note for the control core; when the queue is full, the shard is remembered instead.
    pub fn post(&mut self, n: usize, key: UserKey) {
        let at = self.nodes[n].at(n);
        let (capacity, delay) = (self.options.note_capacity, self.options.note_delay);
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        if process.notes.len() < capacity {
            process.notes.push_back(key);
            if !std::mem::replace(&mut process.draining, true) {
                let late = self.rng.below(delay + 1);
                self.after(late, Event::Drain(at));
            }
            return;
        }
        self.stats.notes_lost += 1;
        if self.bug == Some(Bug::NotesForgotten) {
            return;
        }
        let is_first = process.lost.is_empty();
        process.lost.insert(shard_of(key.hash));
        if is_first {
            let late = self.rng.below(VISIT);
            self.after(late, Event::Visit(at));
        }
    }

    pub fn drain(&mut self, n: usize) {
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        process.draining = false;
        let keys = Vec::from(std::mem::take(&mut process.notes));
        process.table.behind &= !process.lost.is_empty();
        self.feed(n, Input::Notes(&keys));
    }

    /// Notes are looked at soon after a snapshot was published: SYNCs wait for that.
    pub fn catch_up(&mut self, n: usize) {
        let (at, delay) = (self.nodes[n].at(n), self.options.note_delay);
        let process = self.nodes[n].process.as_mut();
        let behind = process.filter(|process| process.table.behind && process.lost.is_empty());
        if let Some(process) = behind
            && !std::mem::replace(&mut process.draining, true)
        {
            let late = self.rng.below(delay + 1);
            self.after(late, Event::Drain(at));
        }
    }

    pub fn visit_lost(&mut self, n: usize) {
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        for shard in process.lost.clone() {
            if let Some(process) = self.nodes[n].process.as_mut() {
                process.lost.remove(&shard);
            }
            self.feed(n, Input::NotesLost(shard));
        }
        // Lookups beside the machine may have lost notes again.
        let process = self.nodes[n].process.as_ref();
        if process.is_some_and(|process| !process.lost.is_empty()) {
            let (at, late) = (self.nodes[n].at(n), self.rng.below(VISIT));
            self.after(late, Event::Visit(at));
        }
        self.drain(n);
        // What lookups wait for may have been in a note that is lost.
        for core in 0..self.options.cores {
            self.try_waiting(n, core, None);
        }
    }

    pub fn core_sees(&mut self, n: usize, core: usize) {
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        let snapshot = Arc::clone(&process.table.snapshot);
        let generation = snapshot.generation;
        let before = std::mem::replace(&mut process.table.read[core], snapshot).generation;
        if generation < before {
            return self.fail("S6", format!("[{n}.{core}] {generation} after {before}"));
        }
        let own = &mut process.cores[core];
        if own.tried != generation {
            own.tried = generation;
            self.try_waiting(n, core, None);
        }
    }

    pub fn wake(&mut self, n: usize, core: usize, key: UserKey) {
        self.try_waiting(n, core, Some(key));
    }

    /// Tries lookups that wait, in order of arrival: all, or those of one user.
    fn try_waiting(&mut self, n: usize, core: usize, only: Option<UserKey>) {
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        let parking = &mut process.cores[core].parking;
        match only {
            Some(key) => parking.wake(key),
            None => parking.wake_all(),
        }
        let mut woken: Vec<(ParkedId, usize, Mono)> = Vec::new();
        while let Some((place, parked)) = parking.next_woken() {
            woken.push((place, parked.lookup.user, parked.since));
        }
        for (place, user, since) in woken {
            let found = self.decide(n, core, user);
            self.check_placed(n, user, &found);
            let Found {
                key,
                decision,
                snapshot,
                ..
            } = found;
            let Some(process) = self.nodes[n].process.as_mut() else {
                return;
            };
            let parking = &mut process.cores[core].parking;
            match decision {
                Decision::Wait(reason) => parking.waits_on(place, reason, key),
                _ => {
                    parking.remove(place);
                    let waited = self.now - self.nodes[n].simulated(since);
                    self.stats.longest_wait = self.stats.longest_wait.max(waited);
                    self.answer(n, user, decision, &snapshot);
                    self.check_spread(user);
                }
            }
        }
    }

    pub fn deadline(&mut self, n: usize, core: usize) {
        let mono = self.nodes[n].clocks(self.now).mono;
        loop {
            let Some(process) = self.nodes[n].process.as_mut() else {
                return;
            };
            let Some((_, parked)) = process.cores[core].parking.pop_expired(mono) else {
                return;
            };
            self.stats.timed_out += 1;
            let (user, reason) = (parked.lookup.user, parked.reason);
            say!(self, "[{n}.{core}] user {user} waited too long: {reason}");
            self.timed_out(n, user, reason, parked.since);
        }
    }

    /// A session's proxy says that it is alive.
    pub fn refresh(&mut self, n: usize, user: usize) {
        let wall = self.nodes[n].clocks(self.now).wall;
        let core = self.rng.index(self.options.cores);
        let hash = UserHash(self.users[user].hash);
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        let snapshot = Arc::clone(&process.table.read[core]);
        let mut notes = Vec::new();
        for tag in 0..u16::try_from(snapshot.tag_count()).unwrap() {
            let key = UserKey {
                tag: homing_core::TagId(tag),
                hash,
            };
            let seen = process.table.touch(shard_of(hash), |shard| {
                shard.keep_alive(Via::Proxy, key, wall, &snapshot)
            });
            // S5: who was refreshed is there.
            let weak = |entry: &homing_core::users::Entry| entry.is_weak() || entry.stamp() >= wall;
            let shard = &process.table.shards[shard_of(hash)];
            let is_there = shard.peek(key, wall, &snapshot).is_some_and(weak);
            if matches!(seen, Refreshed::Known(_)) && !is_there {
                let text = format!("[{n}] {key:?} was refreshed and is not there");
                return self.fail("S5 expiry", text);
            }
            if let Refreshed::Known(Note::Announce | Note::Confirm) = seen {
                notes.push(key);
            }
        }
        for key in notes {
            self.post(n, key);
        }
        self.inspect(n);
    }
}

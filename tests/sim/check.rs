//! What must hold after every event.

use homing_core::ring::RingState;
use homing_core::users::shard_of;

use crate::beside::Found;
use crate::node::{Flags, Process};
use crate::options::{Fault, SECOND};
use crate::sessions::{FORCED, User};
use crate::world::World;

/// L3: a weak flag lives for 30 s, a kill for 30 s and the delay of 2 s; the driver is a little late.
const WEAK: u64 = 32 * SECOND;
const KILL: u64 = 34 * SECOND;
/// S2: as long as news of a user may be under way, in seconds.
const ON_ITS_WAY: u64 = 5;
/// A queue of bytes that the machine handed over; it closes what does not take its bytes.
const QUEUE_SLACK: usize = 300 << 10;
/// A ring whose connections are behind by so much together, half round it, is too narrow for what it has to say. News
/// of users come when they have expired, and rounds take as long as commands may.
const CLOGGED: u64 = 2 * SECOND;
/// For how long a ring is not judged after it was clogged, or after a fault.
const RECOVERED: u64 = 60 * SECOND;

impl World {
    /// Looks at the shards that an event touched.
    pub fn inspect(&mut self, n: usize) {
        let now = self.now;
        let node = &mut self.nodes[n];
        let resumed = node.paused_until;
        let clocks = node.clocks(now);
        let Some(process) = node.process.as_mut() else {
            return;
        };
        let mut found = follow_touched_shards(n, process, now);
        let old = |since: Option<u64>, limit: u64| {
            since.is_some_and(|since| now > since.max(resumed) + limit)
        };
        for (key, flags) in &process.flags {
            if old(flags.weak, WEAK) {
                found = Some((
                    "L3 weak",
                    format!("[{n}] {key:?} is weak since {:?}", flags.weak),
                ));
            }
            // A move that is learnt of by MOVED is held. If its USER-MOVE comes meanwhile, that has its own time.
            let has_late_user_move = |since: u64| {
                let moving = process
                    .ring
                    .whereabouts(*key, clocks, &mut process.table)
                    .moving;
                let begun = moving.map(|(moving, _)| now - clocks.mono.since(moving.since));
                process.conflicts.contains(&(key.hash, since))
                    && begun.is_some()
                    && !old(begun, KILL)
            };
            // With fencing a move waits for as long as a fault lasts. The end of a seed looks for leftovers.
            if old(flags.killing, KILL)
                && !self.options.fencing
                && !flags.killing.is_some_and(has_late_user_move)
            {
                found = Some((
                    "L3 kill",
                    format!("[{n}] {key:?} is killed since {:?}", flags.killing),
                ));
            }
        }
        let shown = RingState::of(&process.table.snapshot);
        if shown != process.ring.standing() {
            let text = format!(
                "[{n}] lookups see {shown:?}, but it is {:?}",
                process.ring.standing()
            );
            found = Some(("S6 standing", text));
        }
        if let Some((name, text)) = found
            && self.bug.is_none()
        {
            return self.fail(name, text);
        }
        self.check_queues(n);
    }

    /// S2: nobody places a user again whom another proxy of the same whole ring holds as fresh. What was
    /// refreshed a moment ago may still be on its way.
    pub fn check_placed(&mut self, n: usize, user: usize, found: &Found) {
        if !found.created || self.bug.is_some() || !self.is_calm() || !self.is_whole() {
            return;
        }
        // Old versions say no times, and without one a user who was refreshed lately is not refreshed again.
        if self.options.old.is_some() {
            return;
        }
        // A proxy without room for a user does not pass on news of it either.
        if self.options.user_limit <= self.users.len() as u64 {
            return;
        }
        let User { hash, tag } = self.users[user];
        // Forgotten by a command that crossed news of the user: some still have it.
        let forced = self.forced.values().map(|when| when + FORCED);
        let forced = forced.chain(self.forced_users.get(&hash).copied());
        // News were lost with the connections that carried them, and come with the next refresh.
        let torn = (!self.options.strict).then_some(self.disturbed + RECOVERED);
        let lost = forced.chain(torn).max();
        let mut others = self.nodes.iter().take(self.options.proxies).enumerate();
        let fresh = others.find_map(|(other, node)| {
            let (process, wall) = (node.process.as_ref()?, node.clocks(self.now).wall);
            let snapshot = &process.table.snapshot;
            let key = Process::key(snapshot, hash, tag)?;
            let entry = process.table.shards[shard_of(key.hash)].peek(key, wall, snapshot)?;
            let age = wall.0.saturating_sub(entry.stamp().0);
            let fresh = age >= ON_ITS_WAY && !snapshot.expiry.is_near(entry.stamp(), wall);
            let is_lost = lost.is_some_and(|until| self.now <= until + age * SECOND);
            let is_running = node.paused_until <= self.now;
            (other != n
                && is_running
                && fresh
                && !is_lost
                && !entry.is_weak()
                && !entry.is_killing())
            .then_some((other, *entry))
        });
        if let Some((other, entry)) = fresh {
            let text = format!("[{n}] places user {user} anew, and [{other}] has {entry:?}");
            self.fail("S2 near expiry", text);
        }
    }

    /// S5, after a sweep of all shards: who was not refreshed is gone. A pass takes 10 s; a user that is
    /// being confirmed stays for 30 s, one that is being moved for 32 s. One of two proxies expires nobody beyond their last contact.
    pub fn check_expiry(&mut self, n: usize) {
        // Who stands still does not sweep.
        let has_paused = self.now < self.nodes[n].paused_until + 20 * SECOND;
        if self.bug.is_some() || self.options.faults.contains(&Fault::Pause) || has_paused {
            return;
        }
        let wall = self.nodes[n].clocks(self.now).wall.0;
        let most = u64::from(self.options.expire_secs) + 12 + 30 + 32;
        let Some(process) = self.nodes[n].process.as_ref() else {
            return;
        };
        let wall = wall.min(process.sweep_horizon.0);
        let entries = process
            .table
            .shards
            .iter()
            .flat_map(|shard| shard.entries());
        let late = entries
            .filter(|entry| !entry.is_weak() && !entry.is_killing())
            .find(|entry| entry.stamp().0 + most < wall && self.skewed == 0);
        if let Some(entry) = late {
            let text = format!(
                "[{n}] {:?} of {} is there still at {wall}",
                entry.key(),
                entry.stamp().0
            );
            self.fail("S5 expiry", text);
        }
    }

    /// S7: what waits for a slow reader is bounded.
    fn check_queues(&mut self, n: usize) {
        let Some(process) = self.nodes[n].process.as_ref() else {
            return;
        };
        let most = self.options.output_buffer + QUEUE_SLACK;
        let a_second = self.options.window as u64 * SECOND / self.options.latency.1;
        let queue = |(id, side): &(u64, usize)| {
            self.links
                .get(id)
                .map_or(0, |link| link.pipes[*side].queue.len())
        };
        let longest = process.links.values().map(queue).max().unwrap_or(0);
        let hops = (self.options.proxies as u64 / 2).max(1);
        if longest as u64 * hops > a_second * CLOGGED / SECOND {
            self.clogged = Some(self.now);
        }
        if longest > most {
            self.fail(
                "S7 bounds",
                format!("[{n}] {longest} bytes wait on one connection"),
            );
        }
    }

    /// The ring has been told more than its connections carry, a moment ago.
    pub fn is_clogged(&self) -> bool {
        self.clogged.is_some_and(|at| self.now < at + RECOVERED)
    }
}

/// Notes since when the users of the touched shards are weak or being killed. Returns a violation of S4.
fn follow_touched_shards(
    n: usize,
    process: &mut Process,
    now: u64,
) -> Option<(&'static str, String)> {
    if process.table.touched.is_empty() {
        return None;
    }
    let mut touched = std::mem::take(&mut process.table.touched);
    touched.sort_unstable();
    touched.dedup();
    let is_touched =
        |key: &homing_core::UserKey| touched.binary_search(&shard_of(key.hash)).is_ok();
    let mut before = std::mem::take(&mut process.flags);
    let mut found = None;
    for shard in &touched {
        for entry in process.table.shards[*shard].entries() {
            let key = entry.key();
            if entry.is_queued() && !process.notes.contains(&key) && !process.lost.contains(shard) {
                found = Some((
                    "S4 notes",
                    format!("[{n}] {key:?} waits for a note that is nowhere"),
                ));
            }
            // Gone with its backend, and not swept yet.
            let is_dead = !process.table.snapshot.serves(entry.backend());
            if is_dead || !entry.is_weak() && !entry.is_killing() {
                continue;
            }
            let was = before.get(&entry.key()).copied().unwrap_or_default();
            let flags = Flags {
                weak: entry.is_weak().then(|| was.weak.unwrap_or(now)),
                killing: entry.is_killing().then(|| was.killing.unwrap_or(now)),
            };
            process.flags.insert(entry.key(), flags);
        }
    }
    before.retain(|key, _| !is_touched(key));
    process.flags.extend(before);
    found
}

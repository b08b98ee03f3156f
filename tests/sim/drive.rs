//! What `shell` does around the machine: it hands over one input, then carries out what came of it.

use std::mem;
use std::sync::Arc;

use homing_core::expiry::Horizon;
use homing_core::ring::{ConnId, Event as RingEvent, Input, Kick, Output};
use homing_core::users::SHARDS;
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

use crate::bugs::{Before, Bug};
use crate::node::{Process, SWEEP_STEPS};
use crate::options::{MS, Options, SECOND};
use crate::trace::say;
use crate::world::{Event, World};

/// A machine that wants to be called again at once more often than this does not come to an end.
const MOST_TICKS: usize = 2000;
/// A flush may take this many more for each backend: it looks through all users, 16 shards in a turn.
const FLUSH_TICKS: usize = SHARDS / 16;

impl World {
    pub fn boot(&mut self, n: usize) {
        self.boot_with(n, |_| {});
    }

    /// `prepare` gets the process before its first input.
    pub fn boot_with(&mut self, n: usize, prepare: impl FnOnce(&mut Process)) {
        let me = self.nodes[n].id;
        let mut others: Vec<MemberId> = self.nodes.iter().map(|node| node.id).collect();
        if let Some(pod) = &self.nodes[n].pod {
            others.clone_from(&pod.list);
        }
        others.retain(|id| *id != me);
        others.sort();
        others.dedup();
        let node = &mut self.nodes[n];
        node.boot += 1;
        node.booted_at = self.now;
        node.dark = false;
        let clocks = node.clocks(self.now);
        let mut memory = node.memory.take();
        if self.bug == Some(Bug::SavedTimesTrusted) {
            memory = memory.map(|file| file.trusted(clocks.wall));
        }
        let disk = crate::node::Disk {
            memory: memory.as_ref(),
            partner: node.saved_partner,
            records: node.records_file.as_deref(),
            homes: node.homes_file.as_deref(),
        };
        let options = Options {
            fencing: self.options.is_fenced(n),
            lacks_standby: self
                .rules
                .as_ref()
                .is_some_and(|files| files.lacks_standby(n)),
            ..self.options.clone()
        };
        let mut process = Process::new(&options, me, &others, disk, clocks);
        if let Some(pod) = &mut node.pod {
            World::recall_pod(pod, me, self.more.next(), &mut process);
        }
        self.read_rules(n, &mut process);
        let processes = &self.processes;
        process.table.unclosed.doveadm = processes.are_kept.then_some(processes.has_doveadm);
        prepare(&mut process);
        if let Some(memory) = memory {
            memory.recall(&mut process, clocks.wall);
        }
        if self.bug == Some(Bug::DoneAtOnce) {
            // Only the successor in an upgrade holds no DONE back.
            process.ring.restore_commands(Vec::new(), false);
        }
        self.nodes[n].process = Some(process);
        say!(self, "[{n}] starts as {me:?}");
        self.adopt_sessions(n);
        let at = self.nodes[n].at(n);
        self.after(SECOND, Event::SweepStep(at));
        self.feed(n, Input::Start);
    }

    pub fn feed(&mut self, n: usize, input: Input<'_>) {
        let clocks = self.nodes[n].clocks(self.now);
        self.update_registry(n);
        let beside = self.plan_lookups(clocks.wall);
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        if self.bug.is_some_and(Bug::looks_before) {
            Before::look(process, clocks);
        }
        process.table.beside = beside;
        let has = |process: &Process, backend: &BackendId| {
            process.ring.backends().find(*backend).is_some()
        };
        let removed: Vec<BackendId> = self
            .forced
            .keys()
            .copied()
            .filter(|backend| has(process, backend))
            .collect();
        process.ring.handle(input, clocks, &mut process.table);
        // A proxy that was away learns of a removal late, and forgets the users then.
        for backend in removed
            .into_iter()
            .filter(|backend| !self.options.strict && !has(process, backend))
        {
            self.forced.insert(backend, self.now);
        }
        self.follow_lease(n);
        self.follow_pod(n);
        let users = self.end_lookups(n);
        self.settle(n);
        for user in users {
            self.check_spread(user);
        }
    }

    /// Carries out what the machine wants, until it wants nothing.
    pub fn settle(&mut self, n: usize) {
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        for output in process.ring.take_outputs() {
            self.act(n, output);
        }
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        let taken: Vec<(ConnId, Vec<u8>)> = process
            .ring
            .unwritten()
            .map(|(conn, bytes)| (conn, mem::take(bytes)))
            .filter(|(_, bytes)| !bytes.is_empty())
            .collect();
        for (conn, bytes) in taken {
            let process = self.nodes[n].process.as_ref();
            let link = process.and_then(|process| process.links.get(&conn).copied());
            match link {
                Some((id, side)) => {
                    say!(self, "[{n}] {conn:?} writes {}", bytes.escape_ascii());
                    self.send(id, side, bytes);
                }
                None => self.fail(
                    "S7 panic",
                    format!("[{n}] bytes for {conn:?}, which is not there"),
                ),
            }
        }
        self.tell_cores(n);
        self.follow_records(n);
        self.follow_homes(n);
        self.follow_switches(n);
        self.wake_mail_threads(n);
        self.catch_up(n);
        self.set_timer(n);
        self.inspect(n);
    }

    pub fn act(&mut self, n: usize, output: Output) {
        let at = self.nodes[n].at(n);
        match output {
            Output::Dial(conn, to, locator) => {
                say!(self, "[{n}] dials {to:?} as {conn:?}");
                self.dialled = self.now;
                self.dial(n, conn, MemberId::new(locator.ip(), locator.port()));
            }
            Output::Close(conn, rest) => {
                say!(self, "[{n}] closes {conn:?} with {}", rest.escape_ascii());
                self.close(n, conn, rest);
            }
            Output::Secure(conn) => {
                self.fail("S7 panic", format!("[{n}] TLS for {conn:?}, which is off"));
            }
            Output::Query(event) => {
                self.fail("L4 silence", format!("[{n}] nobody asked: {event:?}"))
            }
            Output::SaveVotes(serial, votes) => self.begin_saving_votes(at, serial, votes),
            Output::Promote(promote) => self.fail(
                "S7 panic",
                format!("[{n}] no tag has a command: {promote:?}"),
            ),
            Output::Kick(kick) => self.begin_kick(n, kick),
            Output::AbortKick(key) => {
                if let Some(process) = self.nodes[n].process.as_mut() {
                    process.kicks.remove(&key);
                    process.table.registry.abort_kick(key);
                }
            }
            Output::Flush(flush) => self.run_flush(at, &flush),
            Output::AbortFlush(key) => {
                if let Some(process) = self.nodes[n].process.as_mut() {
                    process.flushes.remove(&key);
                }
            }
            Output::Wake(key) => {
                if self.bug == Some(Bug::NoWakes) {
                    return;
                }
                for core in 0..self.options.cores {
                    let late = self.lag();
                    self.after(late, Event::Wake(at, core, key));
                }
            }
            Output::Answer(ticket, answer) => self.replied(n, ticket, &answer),
            Output::Event(event) => {
                say!(self, "[{n}] {event:?}");
                self.trace.bytes(event.to_string().as_bytes());
                if matches!(event, RingEvent::Ordered(_)) {
                    self.ordered_while_healing();
                }
                if let RingEvent::TwoBackends { hash, .. } = event
                    && let Some(process) = self.nodes[n].process.as_mut()
                {
                    process.conflicts.insert((hash, self.now));
                }
            }
        }
    }

    fn begin_kick(&mut self, n: usize, kick: Kick) {
        say!(self, "[{n}] {kick:?}");
        self.stats.kicks += 1;
        let serial = self.next_kick;
        self.next_kick += 1;
        if let (Kick::Moved(key), Some(process)) = (&kick, self.nodes[n].process.as_mut()) {
            process.kicks.insert(*key, serial);
            // A move may follow in the moment in which the last one ends.
            if let Some(flags) = process.flags.get_mut(key) {
                flags.killing = flags.killing.map(|_| self.now);
            }
        }
        if !self.is_left_out(&kick) {
            self.doom(n, &kick);
        }
        if let Kick::Moved(key) = kick {
            self.doom_moving(Some(key.hash.0));
        }
        let mut time = self.rng.below(self.options.kick_time + 1);
        if self.options.late_kicks > 0 && self.more.percent(self.options.late_kicks) {
            time = self.more.below(45 * SECOND);
            self.late_kicks_end = self.late_kicks_end.max(self.now + time);
            if let (Kick::Moved(key), Some(process)) = (&kick, self.nodes[n].process.as_mut()) {
                process.table.ending.insert(serial, key.hash);
            }
        }
        let at = self.nodes[n].at(n);
        self.after(time, Event::Kick(at, kick, serial));
    }

    /// A bug: the kick is said to be over, and nothing was done.
    pub fn is_left_out(&self, kick: &Kick) -> bool {
        self.bug == Some(Bug::NoConflictKick) && matches!(kick, Kick::Hash(..))
    }

    /// How long a lookup core takes to begin its next turn.
    pub fn lag(&mut self) -> u64 {
        self.rng.below(self.options.snapshot_lag + 1)
    }

    fn tell_cores(&mut self, n: usize) {
        let at = self.nodes[n].at(n);
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        if let Some(generation) = process.table.stale {
            let now = process.table.snapshot.generation;
            self.fail(
                "S6",
                format!("[{n}] generation {generation} published after {now}"),
            );
            return;
        }
        if let Some(text) = process.table.misfiled.take() {
            return self.fail("S6 slots", format!("[{n}] {text}"));
        }
        if !mem::take(&mut process.table.fresh) {
            return;
        }
        let snapshot = Arc::clone(&process.table.snapshot);
        self.trace.number(snapshot.generation);
        for core in 0..self.options.cores {
            let late = self.lag();
            self.after(late, Event::CoreSees(at, core));
        }
    }

    /// The machine is called when it wants to be, or a little later.
    fn set_timer(&mut self, n: usize) {
        let late = self.rng.below(2 * MS);
        let at = self.nodes[n].at(n);
        let node = &mut self.nodes[n];
        let deadline = match node.process.as_ref().and_then(|p| p.ring.next_deadline()) {
            Some(deadline) => node.simulated(deadline).max(self.now),
            None => return,
        };
        let Some(process) = node.process.as_mut() else {
            return;
        };
        if process
            .tick_at
            .is_some_and(|tick| tick <= deadline + 2 * MS && tick >= self.now)
        {
            return;
        }
        process.tick_at = Some(deadline + late);
        self.at(deadline + late, Event::Tick(at));
    }

    pub fn tick(&mut self, n: usize) {
        let clocks = self.nodes[n].clocks(self.now);
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        let is_replaced = process.tick_at.is_none_or(|at| at > self.now);
        if is_replaced && !self.options.keeps_replaced_timers {
            return;
        }
        process.tick_at = None;
        self.feed(n, Input::Tick);
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        let again = process
            .ring
            .next_deadline()
            .is_some_and(|next| next <= clocks.mono);
        process.ticks = if again { process.ticks + 1 } else { 0 };
        let flushes = self
            .asked
            .values()
            .filter(|asked| asked.is_flush && asked.at.node == n);
        let passes = flushes.count() * (self.options.backends + 1) * self.options.tags;
        if process.ticks as usize > MOST_TICKS + passes * FLUSH_TICKS {
            self.fail(
                "S7 busy",
                format!("[{n}] wants to be called again and again"),
            );
        }
    }

    pub fn sweep_step(&mut self, n: usize) {
        let at = self.nodes[n].at(n);
        let wall = self.nodes[n].clocks(self.now).wall;
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        let mut snapshot = Arc::clone(&process.table.snapshot);
        if self.bug == Some(Bug::HalfExpiresUser) {
            let expiry = snapshot.expiry.until(Horizon::NONE);
            Arc::make_mut(&mut snapshot).expiry = expiry;
        }
        let step = process.sweep_at;
        if step == 0 {
            process.sweep_horizon = snapshot.expiry.horizon().expiry;
        }
        process.sweep_at = (step + 1) % SWEEP_STEPS;
        // Every pass has an order of its own.
        let later = step + self.beside.index(SWEEP_STEPS - step);
        process.sweep_order.swap(step, later);
        let part = process.sweep_order[step];
        let mut overdue = Vec::new();
        if self.bug != Some(Bug::NoSweep) {
            for shard in (0..SHARDS / SWEEP_STEPS).map(|shard| shard * SWEEP_STEPS + part) {
                if !process.table.shards[shard].is_empty() {
                    process.table.touch(shard, |shard| {
                        shard.sweep(wall, &snapshot, |user| overdue.push(user))
                    });
                }
            }
        }
        for user in overdue {
            self.post(n, user);
        }
        self.after(SECOND + n as u64 * MS, Event::SweepStep(at));
        if step + 1 == SWEEP_STEPS {
            self.check_expiry(n);
            self.feed(n, Input::Swept);
        } else {
            self.inspect(n);
        }
    }
}

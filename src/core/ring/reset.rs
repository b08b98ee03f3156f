//! Bulk resets: the users of a backend are moved to where the hash ring would place them, a bounded
//! number at a time (docs/protocol/ring.md, moves).

use std::collections::VecDeque;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use super::gentle::Purpose;
use super::grace::{Backlog, GracePeriod};
use super::planned::Plan;
use super::waitlist::Waitlist;
use super::{Event, Kick, OrderError, RequestError, Ring, Staying, Table, Ticket};
use crate::backends::BackendError;
use crate::moves::{Begin, Old};
use crate::users::{Entry, SHARDS, shard_of};
use crate::{Mono, UserHash, UserKey};
use homing_wire::carry_over::{GracefulAction, WaitingCommand};
use homing_wire::ring::{Command, Hash, Order, Task};

/// Shards that are looked through in one turn: at ten million users some 160,000 entries, a few
/// milliseconds in which the ring has to wait.
const SHARDS_PER_TURN: usize = 16;

/// Most bulk resets at a time. An operator runs one; each holds the users of a shard.
pub(super) const MAX_RESETS: usize = 16;

/// Users of a backend whose sessions are ended when it is flushed, since no other can take them: some
/// 60 bytes for each neighbour, which are written at once. Those of more are ended when they are found.
const MAX_STRANDED: usize = 10_000;

/// Somebody who is being confirmed on a backend that is emptied is looked at again after this long.
const CONFIRMING: u64 = Mono::SECOND / 2;
/// So long is waited for what other directors may still say of users, if a SYNC of ours is lost.
const HEARD_ALL: u64 = 5 * Mono::SECOND;

/// Users who had something under way are looked at again after this long.
const QUIET_PAUSE: u64 = Mono::SECOND;

/// What USER-KICK-HASH spares there: no backend.
pub(super) const NOWHERE: IpAddr = IpAddr::V4(Ipv4Addr::UNSPECIFIED);

/// One under way.
#[derive(Debug)]
pub(super) struct Reset {
    /// Whom to answer.
    pub(super) ticket: Ticket,
    /// Backends whose users are still to be looked at, the first one just now.
    hosts: VecDeque<IpAddr>,
    /// Most users that move at a time, those of others included.
    max: usize,
    /// How far the backends had changed when the first shard was.
    list: u64,
    /// The next shard to be looked through.
    shard: usize,
    /// Users that were found there.
    found: Vec<UserKey>,
    /// Those who had nowhere to go.
    stranded: Vec<UserHash>,
    pub(super) moved: u64,
    /// Somebody was there in this pass through the shards.
    occupied: bool,
    /// And is being confirmed there.
    confirming: bool,
    /// The backend was looked at after everybody had heard that it must be empty.
    checked: bool,
    /// Not looked at before the first time, nor before our SYNC is home or the second time has come.
    rests: Option<(Mono, Mono)>,
    begun: Mono,
    count: usize,
    /// Users move when their sessions are quiet, and then in any case.
    until: Option<Mono>,
    /// Some did not move in this pass.
    busy: bool,
    /// Some did not move in the last pass. The other backends have their turn before the next one.
    yields: bool,
    backlog: Backlog,
    /// How many users have stayed when their wait was over, on the backends that it is done with.
    staying: usize,
    /// Those of the backends that still have such users.
    not_emptied: Vec<IpAddr>,
    /// The task of one of them, if a proxy has named one.
    task: Option<Task>,
}

impl Reset {
    /// Backends that it is not done with.
    pub(super) fn hosts(&self) -> impl Iterator<Item = IpAddr> {
        self.hosts.iter().copied()
    }

    /// Goes on with the next backend if this one has only active users left. They may stay until the time is nearly over.
    fn take_turns(&mut self) {
        if std::mem::take(&mut self.yields) && self.hosts.len() > 1 && self.stranded.is_empty() {
            self.hosts.rotate_left(1);
            self.occupied = false;
            self.confirming = false;
            self.checked = false;
        }
    }

    /// The time of a graceful flush. It is nearly over when the users who are left on all its backends just fit in.
    fn grace(&self, kick_delay: u64) -> Option<GracePeriod> {
        let per_backend = self
            .backlog
            .time(self.max, kick_delay)
            .saturating_add(QUIET_PAUSE);
        let lead = per_backend.saturating_mul(self.hosts.len() as u64);
        Some(GracePeriod::new(self.begun, self.until?).with_lead(lead))
    }
}

impl Ring {
    /// Begins to move the users of a backend, or of all, to where they belong. The first step comes at the end of the
    /// input.
    pub(super) fn begin_reset(
        &mut self,
        ticket: Ticket,
        host: Option<IpAddr>,
        max: usize,
        until: Option<Mono>,
    ) -> Result<(), RequestError> {
        let backends = self.director.backends();
        let hosts: VecDeque<IpAddr> = match host {
            Some(ip) if backends.find(ip).is_none() => {
                return Err(OrderError::from(BackendError::Unknown(ip)).into());
            }
            Some(ip) => [ip].into(),
            None => backends.iter().map(|backend| backend.ip).collect(),
        };
        self.reset_backends(ticket, hosts, max, until)
    }

    /// Ends operators' flushes without an answer, and returns what is left of each. Health and host names begin theirs
    /// again by themselves.
    pub(super) fn take_flushes(&mut self) -> Vec<WaitingCommand> {
        // Stranded users are half done: their kicks are still to be sent.
        let can_wait = |reset: &mut Reset| {
            reset.ticket < Ticket::FIRST_OF_HOST_NAMES && reset.stranded.is_empty()
        };
        let rest = |reset: Reset| {
            // Otherwise the result would not name the users who have stayed.
            let hosts = reset.hosts.into_iter().chain(reset.not_emptied);
            WaitingCommand {
                ticket: reset.ticket.0,
                action: GracefulAction::Flush(hosts.collect(), reset.max),
                until: reset.until.map(|until| until.0),
                wait_left: Duration::ZERO,
            }
        };
        let taken = self.resets.extract_if(.., can_wait).map(rest).collect();
        if self.resets.is_empty() {
            self.timers.reset = None;
        }
        taken
    }

    /// As [`Ring::begin_reset`]. A backend that is not there has no users.
    pub(super) fn reset_backends(
        &mut self,
        ticket: Ticket,
        hosts: VecDeque<IpAddr>,
        max: usize,
        until: Option<Mono>,
    ) -> Result<(), RequestError> {
        if self.resets.len() + self.gentle.carried.flushes() >= MAX_RESETS {
            return Err(RequestError::Busy);
        }
        let count = hosts.len();
        self.resets.push(Reset {
            ticket,
            hosts,
            max: max.max(1),
            list: 0,
            shard: 0,
            found: Vec::new(),
            stranded: Vec::new(),
            moved: 0,
            occupied: false,
            confirming: false,
            checked: false,
            rests: None,
            begun: self.now.mono,
            count,
            until,
            busy: false,
            yields: false,
            backlog: Backlog::default(),
            staying: 0,
            not_emptied: Vec::new(),
            task: None,
        });
        // A gentle one may begin between two inputs.
        self.timers.reset = Some(self.now.mono);
        Ok(())
    }

    /// A turn of every reset.
    pub(super) fn go_on_resetting<T: Table>(&mut self, table: &mut T) {
        self.timers.reset = None;
        if !self.standing.synced {
            // It would wait for as long as the partition lasts.
            if self.is_fenced() {
                for reset in std::mem::take(&mut self.resets) {
                    self.answer(reset.ticket, Err(OrderError::NoMajority.into()));
                }
            }
            return;
        }
        let mut shards = SHARDS_PER_TURN;
        for mut reset in std::mem::take(&mut self.resets) {
            if self.reset_some(&mut reset, &mut shards, table) {
                let took = self.now.mono.since(reset.begun);
                self.say(Event::ResetOver(reset.moved, reset.count, took));
                let failure = match (reset.staying, reset.task) {
                    (0, _) => None,
                    (count, Some(task)) => {
                        Some(OrderError::Stays(Box::new(Staying { count, task })))
                    }
                    (_, None) => Some(OrderError::TasksUnknown),
                };
                self.answer(reset.ticket, failure.map_or(Ok(()), |it| Err(it.into())));
            } else {
                self.resets.push(reset);
            }
        }
        if !self.resets.is_empty() {
            // Another one comes first in the next turn.
            self.resets.rotate_left(1);
        }
    }

    /// Looks through this many shards at most. `true`: it is over.
    fn reset_some<T: Table>(
        &mut self,
        reset: &mut Reset,
        shards: &mut usize,
        table: &mut T,
    ) -> bool {
        self.put_down_backends_first(reset);
        self.reset_free_users(reset, table);
        if self.is_resting(reset) {
            return false;
        }
        reset.take_turns();
        while *shards > 0 {
            *shards -= 1;
            let Some(&host) = reset.hosts.front() else {
                return true;
            };
            if !self.reset_found_users(reset, host, table) {
                return false;
            }
            let list = self.planned.get(Plan::Reset(reset.ticket, host));
            if reset.shard < SHARDS {
                self.find_users(reset, host, table);
            } else if !reset.busy && list.is_some_and(|it| it.waiting() > 0) {
                // Each answer brings a turn, but a question may be lost.
                self.timers
                    .reset
                    .get_or_insert(self.now.mono.after(QUIET_PAUSE));
                return false;
            } else {
                self.host_is_reset(reset, host);
                if self.is_resting(reset) {
                    return false;
                }
            }
        }
        self.timers.reset = Some(self.now.mono);
        false
    }

    /// Users of a backend that is down must not wait for a task on another. That other one is begun again afterwards.
    /// A ring without tasks keeps the order of its backends.
    fn put_down_backends_first(&mut self, reset: &mut Reset) {
        let backends = self.director.backends();
        let is_up = |ip: &IpAddr| backends.find(*ip).is_none_or(|it| !it.down);
        let Some(&host) = reset.hosts.front() else {
            return;
        };
        // Stranded users are half done: their kicks are still to be sent.
        if !self.waits_for_tasks(host)
            || !reset.stranded.is_empty()
            || reset.hosts.iter().all(is_up)
        {
            return;
        }
        reset.hosts.make_contiguous().sort_by_key(is_up);
        self.planned.remove(Plan::Reset(reset.ticket, host));
        reset.found.clear();
        (reset.shard, reset.rests, reset.busy) = (0, None, false);
        (reset.occupied, reset.confirming, reset.checked) = (false, false, false);
    }

    /// False: it goes on when a move ends, or an answer comes.
    fn reset_found_users<T: Table>(
        &mut self,
        reset: &mut Reset,
        host: IpAddr,
        table: &mut T,
    ) -> bool {
        let grace = reset.grace(self.limits.kick_delay);
        let grace = grace.filter(|grace| !grace.is_over(self.now.mono));
        let waits = grace.is_none() && self.waits_for_tasks(host);
        while let Some(&key) = reset.found.last() {
            if waits {
                let until = self.end_of_wait();
                let list = self.planned.list(Plan::Reset(reset.ticket, host));
                // They are asked for while others move, so the question costs no time.
                if list.is_full(reset.max) {
                    return false;
                }
                list.add(key, Some(until));
            } else if self.moves.moving() >= reset.max && self.moves.state(key).is_none() {
                return false;
            } else if let Some(grace) = grace {
                // Whether it has gone is seen in the next pass.
                reset.busy = true;
                self.propose(key, Purpose::Reset(reset.ticket, host), &grace, table);
            } else {
                self.reset_one(reset, host, key, table);
            }
            reset.found.pop();
        }
        true
    }

    /// Moves the users whose tasks have ended. If the backend has gone down, none waits any longer.
    fn reset_free_users<T: Table>(&mut self, reset: &mut Reset, table: &mut T) {
        let Some(&host) = reset.hosts.front() else {
            return;
        };
        let plan = Plan::Reset(reset.ticket, host);
        if !self.waits_for_tasks(host)
            && let Some(list) = self.planned.remove(plan)
        {
            reset.found.extend(list.into_users());
        }
        while self.moves.moving() < reset.max
            && let Some(key) = self.planned.take_free(plan, reset.max, self.now.mono)
        {
            self.reset_one(reset, host, key, table);
        }
    }

    /// Whether it waits for what others may still say of its backend's users.
    fn is_resting(&mut self, reset: &mut Reset) -> bool {
        let now = self.now.mono;
        let Some((from, until)) = reset.rests else {
            return false;
        };
        // It goes on when the ring is synced.
        if !self.standing.synced {
            return true;
        }
        let next = if now < from { from } else { until };
        if now >= until || now >= from && !self.round.has_further() {
            reset.rests = None;
            return false;
        }
        let timer = self.timers.reset.map_or(next, |at| at.min(next));
        self.timers.reset = Some(timer);
        true
    }

    fn find_users<T: Table>(&mut self, reset: &mut Reset, host: IpAddr, table: &mut T) {
        if reset.shard == 0 {
            reset.list = self.director.backends().changes();
        }
        let snapshot = self.fresh(table);
        let wanted = |entry: &Entry, slot| snapshot.choose(entry.key()) != Some(slot);
        reset.found = self.users_of(host, reset.shard, wanted, table);
        reset.backlog.found(reset.found.len());
        reset.shard += 1;
    }

    fn reset_one<T: Table>(
        &mut self,
        reset: &mut Reset,
        host: IpAddr,
        key: UserKey,
        table: &mut T,
    ) {
        // It may have gone, or come elsewhere, since it was found.
        let Some(entry) = self.still_on(host, key, table) else {
            return;
        };
        let snapshot = self.fresh(table);
        let choice = snapshot.choose(key).and_then(|slot| snapshot.backend(slot));
        match choice.map(|backend| backend.ip) {
            Some(ip) if ip == host => {}
            // Its confirmation would bring it back.
            Some(_) if entry.is_weak() && self.right.is_some() => {
                reset.occupied = true;
                reset.confirming = true;
            }
            // One that is being moved there goes on to where it belongs.
            Some(ip) => {
                reset.occupied = true;
                reset.moved += 1;
                self.start_move(key, ip, table);
            }
            None => {
                reset.moved += 1;
                // Also one that is being moved there: others may have let it in already.
                if reset.stranded.len() == MAX_STRANDED {
                    self.kick_everywhere(key.hash);
                } else {
                    reset.stranded.push(key.hash);
                }
                self.kill_stranded(key, host, table);
            }
        }
    }

    /// Ends the sessions of a user that no backend can take, a bounded number of them at a time. The
    /// others are told nothing of it before HOST-FLUSH, and have the user on its backend until then.
    fn kill_stranded<T: Table>(&mut self, key: UserKey, host: IpAddr, table: &mut T) {
        let snapshot = self.fresh(table);
        let now = self.now.wall;
        self.recent_lines.forget();
        let started = table.with(shard_of(key.hash), |shard| {
            shard.start_kill(key, now, &snapshot)
        });
        let Some(backend) = self
            .director
            .backends()
            .find(host)
            .filter(|_| started.is_some())
        else {
            return;
        };
        let begin = Begin {
            key,
            ours: true,
            old: Some(Old {
                ip: host,
                down: backend.down,
                vhosts: backend.vhosts,
            }),
            new: host,
            kick: true,
            alone: true,
        };
        self.begin_move(begin, table);
    }

    /// Most users that may move at a time for this reset.
    pub(super) fn most_moves(&self, ticket: Ticket) -> usize {
        let reset = self.resets.iter().find(|it| it.ticket == ticket);
        reset.map_or(0, |reset| reset.max)
    }

    fn host_is_reset(&mut self, reset: &mut Reset, host: IpAddr) {
        reset.shard = 0;
        reset.backlog.passed(reset.moved);
        if std::mem::take(&mut reset.busy) {
            reset.yields = true;
            let next = self.now.mono.after(QUIET_PAUSE);
            reset.rests = Some((next, next));
            return;
        }
        let stranded = std::mem::take(&mut reset.stranded);
        if !stranded.is_empty() && reset.list != self.director.backends().changes() {
            // Others may have stayed while the backend could take users, and would be forgotten with their
            // sessions: all are looked at once more.
            return;
        }
        let plan = Plan::Reset(reset.ticket, host);
        let staying = self.planned.get(plan).map_or(0, Waitlist::staying);
        if !stranded.is_empty() {
            // Sessions elsewhere, and new ones here, would be left behind when the user is forgotten; and
            // before SYNC, after which it may be placed again.
            self.round.frozen = true;
            // With fencing they stay: a user that is forgotten would be placed again without waiting for its sessions.
            // The same holds for a user with a task.
            if self.lease.is_none() && staying == 0 {
                let _ = self.drop_backend(host, false);
            }
            for hash in stranded {
                self.kick_everywhere(hash);
            }
            self.thaw();
        }
        if !self.must_look_again(reset, host) {
            reset.checked = false;
            reset.hosts.pop_front();
            let task = self.planned.remove(plan).and_then(|it| it.staying_task);
            reset.staying += staying;
            reset.not_emptied.extend((staying > 0).then_some(host));
            reset.task = task.or(reset.task.take());
        }
    }

    /// Whether somebody may have come to a backend that must be empty since it was looked through: by a move, a
    /// confirmation, or news that were on their way. When our SYNC is home, all lines that others have sent before it
    /// passed them are here too.
    fn must_look_again(&mut self, reset: &mut Reset, host: IpAddr) -> bool {
        let occupied = std::mem::take(&mut reset.occupied);
        let confirming = std::mem::take(&mut reset.confirming);
        let backend = self.director.backends().find(host);
        let is_emptied = backend.is_some_and(|backend| backend.down || backend.vhosts == 0);
        let in_ring = self.right.is_some();
        let is_first = in_ring && !std::mem::replace(&mut reset.checked, true);
        if !is_emptied || !occupied && !is_first {
            return false;
        }
        if in_ring && self.standing.synced {
            self.begin_further_rounds();
        }
        let pause = if confirming { CONFIRMING } else { 0 };
        let now = self.now.mono;
        reset.rests = Some((now.after(pause), now.after(HEARD_ALL)));
        true
    }

    /// Ends all sessions of a user hash, at all directors.
    fn kick_everywhere(&mut self, hash: UserHash) {
        let Some(on_wire) = Hash::new(hash.0) else {
            return;
        };
        let origin = self.own_origin();
        let order = Order::UserKickHash {
            hash: on_wire,
            except: NOWHERE,
        };
        self.broadcast(&Command::Order(origin, order), None);
        self.begin_kick(Kick::Hash(hash, NOWHERE));
    }
}

//! Drains: a backend's users leave it, this many a second, until none is left
//! (docs/protocol/admin.md, drains).
//!
//! Nothing but a clock moves a drain on: no input of the ring costs more because one is under way.

use std::net::IpAddr;
use std::num::NonZeroU32;

use super::gentle::Purpose;
use super::grace::{Backlog, GracePeriod};
use super::moving::MoveStart;
use super::planned::Plan;
use super::waitlist::Waitlist;
use super::{Change, Event, Now, OrderError, Ring, Table};
use crate::backends::{Backend, BackendError};
use crate::moves::Moving;
use crate::users::SHARDS;
use crate::{Mono, UserKey, Wall};
use homing_wire::ring::MemberId;

/// Most drains that are remembered, those that are over included. An operator empties a machine or a
/// rack; each holds the users of a shard.
pub const MAX_DRAINS: usize = 16;

/// Most users a second that can be asked for: more than `director_max_parallel_moves` lets through
/// anywhere, and far from what a nanosecond clock cannot tell apart.
pub const MAX_RATE: u32 = 100_000;

/// Shards that are looked through in one turn, as for bulk resets.
const SHARDS_PER_TURN: usize = 16;

/// Users that could have left while the ring was busy elsewhere are made up for, those of so long at
/// most: after a long wait they must not all leave at once.
const CATCH_UP: u64 = Mono::SECOND / 10;

/// When too many users are moving, how soon is looked again whether one has arrived. A move takes
/// `director_user_kick_delay` at least, seconds as a rule.
const ROOM_PAUSE: u64 = Mono::SECOND / 100;

/// How soon is looked again at everything else that must change first.
const PAUSE: u64 = Mono::SECOND;

/// A user whose task has outlasted the wait is left alone for this many times as long, so that its mail is delivered.
const REST: u64 = 2;

/// How long a drain may be known before the weight of its backend is.
const NEWS: u64 = 30 * Mono::SECOND;

/// How a drain is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DrainState {
    /// Users leave at the rate that was asked for.
    Draining,
    /// They leave as others arrive: `director_max_parallel_moves` users are moving.
    Full,
    /// The ring is not synced: nobody leaves.
    Unsynced,
    /// No backend can take the next user: nobody leaves, and no session is ended.
    Nowhere,
    /// No user is left; sessions of the last ones are still being ended.
    Ending,
    /// No user is left.
    Done,
    /// Nobody leaves: the director that does it has said nothing for a while.
    Waiting,
}

/// A drain, for those who look at it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Draining {
    /// The backend.
    pub ip: IpAddr,
    /// Users a second.
    pub rate: NonZeroU32,
    /// How it is.
    pub state: DrainState,
    /// Users that have left, or are leaving.
    pub moved: u64,
    /// The backend's weight before; `None`: it had none then.
    pub vhosts: Option<u32>,
    /// When it began.
    pub begun: Wall,
    /// The director that does it.
    pub director: MemberId,
    /// Users leave when their sessions are quiet, and then in any case; `None`: they do not wait.
    pub until: Option<Wall>,
}

/// One under way, or over.
#[derive(Debug)]
pub(super) struct Drain {
    pub(super) shown: Draining,
    /// Of the last line about it.
    pub(super) number: u32,
    /// It was cancelled, or its backend has gone or has a weight again. It is kept, so that older lines are recognised.
    pub(super) is_over: bool,
    /// The backend's weight was 0 since it was heard about.
    pub(super) emptied: bool,
    /// When the last line about it came, or was written.
    pub(super) heard: Mono,
    /// When the next user may leave.
    next: Mono,
    /// Others do not know yet that it is done.
    pub(super) untold: bool,
    /// When this director goes on with it; `None`: it is over, or another director does it.
    pub(super) look: Option<Mono>,
    /// The next shard to be looked through.
    shard: usize,
    /// Users that were found there.
    found: Vec<UserKey>,
    backlog: Backlog,
    /// Some were found since the first shard.
    occupied: bool,
    /// It is done. This director only looks whether somebody has come back, or is known to nobody else.
    pub(super) looks_again: bool,
}

impl Drain {
    pub(super) fn new(shown: Draining, now: Mono) -> Drain {
        Drain {
            shown,
            number: 0,
            is_over: false,
            emptied: false,
            heard: now,
            untold: false,
            next: now,
            look: None,
            shard: 0,
            found: Vec::new(),
            backlog: Backlog::default(),
            occupied: false,
            looks_again: false,
        }
    }

    /// From the first user on, at this time.
    pub(super) fn begin(&mut self, at: Mono) {
        self.next = at;
        self.look = Some(at);
        self.shard = 0;
        self.found.clear();
        self.occupied = false;
    }

    fn is_done(&self) -> bool {
        self.is_over || self.shown.state == DrainState::Done
    }
}

impl Ring {
    /// Takes a backend's weight away, and has its users leave; or changes how they do. `until`: as in [`Draining`].
    pub(super) fn begin_drain(
        &mut self,
        ip: IpAddr,
        rate: NonZeroU32,
        until: Option<Wall>,
    ) -> Result<(), OrderError> {
        let rate = rate.min(NonZeroU32::new(MAX_RATE).unwrap_or(rate));
        let backends = self.director.backends();
        let backend = backends.find(ip).ok_or(BackendError::Unknown(ip))?;
        let (vhosts, tag) = (backend.vhosts, backend.tag);
        let usable = |it: &&Backend| !it.down && it.vhosts > 0;
        let others = backends.iter().filter(usable);
        let others = others.filter(|other| other.ip != ip && other.tag == tag);
        // Any one that serves will do. If none does, its refusal names the command that switches the tag.
        let takes = others.map(|it| self.must_serve(it)).reduce(Result::or);
        takes.unwrap_or(Err(OrderError::NobodyElse(ip)))?;
        self.end_void_drains();
        let me = self.members.me();
        let known = self.drains.iter().position(|it| it.shown.ip == ip);
        if let Some(at) = known.filter(|&at| !self.drains[at].is_done()) {
            let now = self.now.mono;
            let drain = &mut self.drains[at];
            (drain.shown.rate, drain.shown.until) = (rate, until);
            if drain.shown.director == me {
                (drain.next, drain.look) = (now, Some(now));
            } else {
                drain.shown.director = me;
                drain.shown.state = DrainState::Draining;
                drain.begin(now);
            }
            self.say(Event::Ordered(Change::Drains { ip, rate }));
            self.tell_drain(at);
            self.arm_drains();
            return Ok(());
        }
        let (mut before, mut number) = (None, 0);
        if let Some(at) = known {
            let known = self.drains.remove(at);
            before = known.shown.vhosts.filter(|_| !known.is_over);
            number = known.number;
        } else if !self.has_room_for_drain() {
            return Err(OrderError::TooManyDrains);
        }
        if vhosts > 0 {
            before = Some(vhosts);
            self.set_backend(ip, None, Some(0), false)?;
        }
        self.say(Event::Ordered(Change::Drains { ip, rate }));
        let shown = Draining {
            ip,
            rate,
            state: DrainState::Draining,
            moved: 0,
            vhosts: before,
            begun: self.now.wall,
            director: me,
            until,
        };
        let mut drain = Drain::new(shown, self.now.mono);
        (drain.number, drain.emptied) = (number, true);
        drain.begin(self.now.mono);
        self.drains.push(drain);
        self.tell_drain(self.drains.len() - 1);
        self.arm_drains();
        Ok(())
    }

    /// Forgets one that is over, if there is no room for another one.
    pub(super) fn has_room_for_drain(&mut self) -> bool {
        if self.drains.len() == MAX_DRAINS {
            let over = self.drains.iter().position(|it| it.is_over);
            let done = || self.drains.iter().position(Drain::is_done);
            let Some(at) = over.or_else(done) else {
                return false;
            };
            self.drains.remove(at);
        }
        true
    }

    /// Ends a drain, and gives the backend the weight that it had. Users who have left stay away.
    pub(super) fn cancel_drain(&mut self, ip: IpAddr) -> Result<(), OrderError> {
        self.end_void_drains();
        let is_it = |it: &Drain| it.shown.ip == ip && !it.is_over;
        let at = self.drains.iter().position(is_it);
        let at = at.ok_or(OrderError::NotDraining(ip))?;
        let vhosts = self.drains[at].shown.vhosts;
        if vhosts.is_some() {
            self.changeable(ip)?;
        }
        // Before the weight: the director that does it would take that for the order of somebody else.
        self.drains[at].is_over = true;
        self.drains[at].look = None;
        self.tell_drain(at);
        if vhosts.is_some() {
            self.set_backend(ip, None, vhosts, false)?;
        }
        self.say(Event::Ordered(Change::DrainCancelled { ip, vhosts }));
        Ok(())
    }

    /// Ends drains whose backend has gone, or gets users again: somebody else wants it so.
    pub(super) fn end_void_drains(&mut self) {
        let backends = self.director.backends();
        let now = self.now.mono;
        let mut ended = Vec::new();
        for drain in self.drains.iter_mut().filter(|it| !it.is_over) {
            let backend = backends.find(drain.shown.ip);
            let is_empty = backend.is_some_and(|backend| backend.vhosts == 0);
            // The weight of a drain that is news may still be on its way.
            let is_news = now.since(drain.heard) < NEWS;
            drain.emptied |= is_empty && is_news;
            if is_empty && drain.emptied || backend.is_some() && !drain.emptied && is_news {
                continue;
            }
            drain.is_over = true;
            drain.look = None;
            if drain.shown.state != DrainState::Done && drain.shown.director == self.members.me() {
                ended.push(Event::DrainEnded(drain.shown.ip, drain.shown.moved));
            }
        }
        ended.into_iter().for_each(|event| self.say(event));
    }

    /// The ring is whole again. Another director may have had users where they were drained, and conflicts bring them back.
    pub(super) fn look_at_drained(&mut self) {
        let at = self.now.mono.after(PAUSE);
        let is_done = |it: &&mut Drain| it.is_done() && !it.is_over && it.look.is_none();
        for drain in self.drains.iter_mut().filter(is_done) {
            drain.begin(at);
            drain.looks_again = true;
        }
        self.arm_drains();
    }

    pub(super) fn arm_drains(&mut self) {
        self.timers.drain = self.drains.iter().filter_map(|it| it.look).min();
    }

    /// A turn of every drain that is due.
    pub(super) fn go_on_draining<T: Table>(&mut self, table: &mut T) {
        let now = self.now.mono;
        if self.timers.drain.is_none_or(|at| at > now) {
            return;
        }
        self.end_void_drains();
        if self.drains.is_empty() {
            self.timers.drain = None;
            return;
        }
        let mut shards = SHARDS_PER_TURN;
        for mut drain in std::mem::take(&mut self.drains) {
            if drain.look.is_some_and(|at| at <= now) {
                drain.look = self.drain_some(&mut drain, &mut shards, table);
                drain.untold = drain.look.is_none() && !drain.looks_again;
            }
            self.drains.push(drain);
        }
        self.tell_progress();
        // Another one comes first in the next turn.
        self.drains.rotate_left(1);
        self.arm_drains();
    }

    /// Has as many users leave as may. Returns when there is more to do; `None`: it is over.
    fn drain_some<T: Table>(
        &mut self,
        drain: &mut Drain,
        shards: &mut usize,
        table: &mut T,
    ) -> Option<Mono> {
        let now = self.now.mono;
        let again = Some(now.after(PAUSE));
        // The next process would not know of a move that begins now. It goes on with the drain.
        if self.gentle.carried.is_upgrading() {
            return again;
        }
        if !self.standing.synced {
            if !drain.looks_again {
                drain.shown.state = DrainState::Unsynced;
            }
            return again;
        }
        if !self.move_free_users(drain, table) {
            drain.shown.state = DrainState::Full;
            return Some(now.after(ROOM_PAUSE));
        }
        drain.next = drain.next.max(Mono(now.0.saturating_sub(CATCH_UP)));
        let grace = self.grace_of_drain(drain);
        // The time for quiet sessions is nearly over: nobody who is left waits for a turn.
        let is_late = grace.is_some_and(|grace| grace.is_nearly_over(now));
        let grace = grace.filter(|grace| !grace.is_over(now));
        loop {
            if let Some(&key) = drain.found.last() {
                if drain.next > now && !is_late {
                    drain.shown.state = DrainState::Draining;
                    return Some(drain.next);
                }
                if self.moves.moving() >= self.limits.max_parallel_moves {
                    drain.shown.state = DrainState::Full;
                    return Some(now.after(ROOM_PAUSE));
                }
                let left = self.drain_one(drain.shown.ip, key, grace, table);
                match left {
                    MoveStart::Moves | MoveStart::Asked => {
                        drain.shown.moved += u64::from(left == MoveStart::Moves);
                        let pause = Mono::SECOND / u64::from(drain.shown.rate.get());
                        drain.next = drain.next.after(if is_late { 0 } else { pause });
                    }
                    MoveStart::Passed => {}
                    MoveStart::Full => {
                        drain.shown.state = DrainState::Draining;
                        return Some(now.after(ROOM_PAUSE));
                    }
                    MoveStart::Nowhere => {
                        drain.shown.state = DrainState::Nowhere;
                        return again;
                    }
                }
                drain.found.pop();
            } else if drain.shard == SHARDS {
                let is_over = self.is_drained(drain);
                return again.filter(|_| !is_over);
            } else if *shards == 0 {
                return Some(now);
            } else {
                *shards -= 1;
                drain.found = self.users_of(drain.shown.ip, drain.shard, |_, _| true, table);
                drain.backlog.found(drain.found.len());
                drain.occupied |= !drain.found.is_empty();
                drain.looks_again &= !drain.occupied;
                drain.shard += 1;
            }
        }
    }

    /// The time of a graceful drain on this director's clock. It is nearly over when the users who are left just fit in.
    fn grace_of_drain(&self, drain: &Drain) -> Option<GracePeriod> {
        let Now { mono, wall, .. } = self.now;
        let nanos = |from: Wall, to: Wall| to.0.saturating_sub(from.0).saturating_mul(Mono::SECOND);
        let since = Mono(mono.0.saturating_sub(nanos(drain.shown.begun, wall)));
        let until = mono.after(nanos(wall, drain.shown.until?));
        let backlog = drain
            .backlog
            .time(self.limits.max_parallel_moves, self.limits.kick_delay);
        Some(GracePeriod::new(since, until).with_lead(backlog.saturating_add(PAUSE)))
    }

    fn drain_one<T: Table>(
        &mut self,
        ip: IpAddr,
        key: UserKey,
        grace: Option<GracePeriod>,
        table: &mut T,
    ) -> MoveStart {
        if let Some(grace) = grace {
            self.propose(key, Purpose::Drain(ip), &grace, table)
        } else if self.waits_for_tasks(ip) {
            self.ask_to_leave(ip, key, Some(self.end_of_wait()), table)
        } else {
            self.leave_backend(ip, key, table)
        }
    }

    /// Has a user wait for its tasks. `until`: `None` asks once.
    pub(super) fn ask_to_leave<T: Table>(
        &mut self,
        ip: IpAddr,
        key: UserKey,
        until: Option<Mono>,
        table: &mut T,
    ) -> MoveStart {
        if let Err(why_not) = self.next_backend(ip, key, table) {
            return why_not;
        }
        let rest = REST * self.longest_wait();
        let list = self.planned.list(Plan::Drain(ip));
        list.release_staying(rest, self.now.mono);
        if list.is_full(self.limits.max_parallel_moves) {
            MoveStart::Full
        } else if list.add(key, until) {
            MoveStart::Asked
        } else {
            MoveStart::Passed
        }
    }

    /// Moves the users whose tasks have ended. False: there is no room for all.
    fn move_free_users<T: Table>(&mut self, drain: &mut Drain, table: &mut T) -> bool {
        let (ip, most) = (drain.shown.ip, self.limits.max_parallel_moves);
        while self.moves.moving() < most {
            let Some(key) = self.planned.take_free(Plan::Drain(ip), most, self.now.mono) else {
                return true;
            };
            drain.shown.moved += u64::from(self.leave_backend(ip, key, table) == MoveStart::Moves);
        }
        !self
            .planned
            .get(Plan::Drain(ip))
            .is_some_and(Waitlist::has_free)
    }

    /// All shards were looked through. `true`: nobody is there any more, nor has sessions there; `false`:
    /// they must be looked through once more.
    fn is_drained(&mut self, drain: &mut Drain) -> bool {
        let ip = drain.shown.ip;
        let ends = |moving: Moving| moving.ours && moving.old == Some(ip);
        let ending = self.moves.iter().any(ends);
        drain.shard = 0;
        drain.backlog.passed(drain.shown.moved);
        drain.shown.state = match (std::mem::take(&mut drain.occupied), ending) {
            // Somebody has come since, e.g. by a move.
            (true, _) => DrainState::Draining,
            (false, true) => DrainState::Ending,
            (false, false) => DrainState::Done,
        };
        if drain.shown.state != DrainState::Done {
            return false;
        }
        if drain.looks_again {
            return true;
        }
        let seconds = self.now.wall.0.saturating_sub(drain.shown.begun.0);
        self.say(Event::DrainOver(ip, drain.shown.moved, seconds));
        true
    }
}

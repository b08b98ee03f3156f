//! Flushes: the users of a backend are moved to where the hash ring would place them, a bounded number at a time
//! (docs/protocol/ring.md, moves). `evacuating` has what is special about backends that are down, and `pacing` how fast
//! users leave the others. `closing` forgets, with fencing, the users who have nowhere to go, `holding` counts those
//! who must stay, and `disabling` refuses their logins at a disabled backend.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::num::NonZeroU32;
use std::time::Duration;

use super::evacuations::Evacuations;
use super::grace::Backlog;
use super::mover::{Mover, ROOM_PAUSE, SHARDS_PER_TURN};
use super::pace::Spread;
use super::replies::Replies;
use super::urgent::{UrgentPace, UrgentQueue};
use super::waitlist::Waitlist;
use crate::ring::backends::{BackendLines, Fate};
use crate::ring::driver::{
    Asker, CommandError, Event, Kick, NOWHERE, RequestError, Staying, Table, Ticket,
};
use crate::ring::mesh::Mesh;
use crate::ring::moves::leaving::{MoveStart, hashed_backend, still_on, users_of};
use crate::ring::tier::questions::{Plan, QuietPurpose};
use crate::ring::tier::{TierState, takes_users};
use crate::ring::timers::Timer;
use crate::users::{Entry, SHARDS};
use crate::{Mono, UserHash, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Broadcast, Hash, Task};
use homing_wire::upgrade_state::{FlushPace, GracefulAction, WaitingCommand};

mod closing;
mod disabling;
mod evacuating;
mod holding;
mod last_check;
mod pacing;

use closing::Closing;
use holding::Holding;

/// Most flushes that look through the table at a time. An operator runs one, and each holds the users of a shard.
const MAX_FLUSHES: usize = 16;

/// Most users without another backend whose kicks are sent together at the end: some 60 bytes each for each neighbour,
/// which are written at once. Further ones are kicked when they are found.
const MAX_STRANDED: usize = 10_000;

/// A user who is being confirmed on a backend that is emptied is looked at again after this long.
const CONFIRMING: Duration = Duration::from_millis(500);
/// The wait for what other proxies may still say of users, if a SYNC of ours is lost.
const HEARD_ALL: Duration = Duration::from_secs(5);
/// Users who had something under way are looked at again after this long.
const QUIET_PAUSE: Duration = Duration::from_secs(1);

/// What a flush is asked to do.
#[derive(Debug)]
pub(crate) struct FlushCommand {
    pub ticket: Ticket,
    /// A backend that is not there has no users.
    pub backends: Vec<BackendId>,
    /// The command has named these backends, and is no flush of all.
    pub is_named: bool,
    /// Most users that move at a time, those of others included.
    pub max_moves: usize,
    /// The command has named `max_moves`, so it binds the moves of waiting users too.
    pub has_own_limit: bool,
    /// Users move when their sessions are quiet, and at this time in any case. `None`: they do not wait.
    pub until: Option<Mono>,
    /// Users a second, if the operator has set the pace.
    pub rate: Option<NonZeroU32>,
}

/// The flushes under way.
#[derive(Debug, Default)]
pub(crate) struct Flushes {
    active: Vec<BackendFlush>,
    /// Health's flushes beyond [`MAX_FLUSHES`], one for a backend at most. They move only users who wait.
    deferred: Vec<BackendFlush>,
    pace: UrgentPace,
    /// How many backends each flush had left when they were last put into a snapshot.
    shown: BTreeMap<Ticket, usize>,
}

impl Flushes {
    /// Begins a flush. Its first step comes at the end of the input. `set_aside`: how many an upgrade has interrupted.
    pub fn begin(
        &mut self,
        command: FlushCommand,
        set_aside: usize,
        mesh: &mut Mesh,
    ) -> Result<(), RequestError> {
        let now = mesh.now().mono;
        let flush = BackendFlush::new(command, now);
        let is_repeated = self
            .deferred
            .iter()
            .any(|other| other.backends == flush.backends);
        if self.active.len() + set_aside < MAX_FLUSHES {
            self.active.push(flush);
        } else if flush.ticket.asker() == Asker::Health && !is_repeated {
            self.deferred.push(flush);
        } else {
            return Err(RequestError::Busy);
        }
        self.pace.restrain_bulk(now);
        // A graceful one may begin behind the turn of this input.
        self.wake(mesh);
        Ok(())
    }

    /// Gives the flushes a turn at once, if there are any.
    pub fn wake(&self, mesh: &mut Mesh) {
        let now = mesh.now().mono;
        if !self.active.is_empty() {
            mesh.timers_mut().set(Timer::Flushes, now);
        }
    }

    fn find(&self, ticket: Ticket) -> Option<&BackendFlush> {
        self.active.iter().find(|flush| flush.ticket == ticket)
    }

    fn closings(&mut self) -> impl Iterator<Item = &mut Closing> {
        let active = self.active.iter_mut();
        active.filter_map(|flush| flush.closing.as_mut())
    }

    /// Whether a flush waits for the confirmation of its kicks.
    pub fn is_closing(&self) -> bool {
        self.active.iter().any(|flush| flush.closing.is_some())
    }

    /// Whether the flush of this ticket is at this backend now.
    pub fn is_at(&self, ticket: Ticket, backend: BackendId) -> bool {
        self.find(ticket)
            .is_some_and(|flush| flush.backends.front() == Some(&backend))
    }

    /// One more user of a graceful flush is on its way.
    pub fn count_moved(&mut self, ticket: Ticket) {
        if let Some(flush) = self.active.iter_mut().find(|flush| flush.ticket == ticket) {
            flush.moved += 1;
        }
    }

    /// Ends operators' flushes without an answer, and returns what is left of each. The others begin again by
    /// themselves.
    pub fn take_for_upgrade(&mut self, mesh: &mut Mesh) -> Vec<WaitingCommand> {
        // Stranded users are half done: their kicks must still be sent. But an upgrade cancels their departures, without
        // which they must not be forgotten.
        let can_wait = |flush: &mut BackendFlush| {
            flush.ticket < Ticket::UNAWAITED
                && (flush.stranded.is_empty() || flush.holding.has_departures())
        };
        let taken = self
            .active
            .extract_if(.., can_wait)
            .map(BackendFlush::into_rest)
            .collect();
        if self.active.is_empty() {
            mesh.timers_mut().stop(Timer::Flushes);
        }
        taken
    }

    /// Puts the backends that are being flushed into the next snapshot. They are saved with it, and the next process says
    /// that they were.
    ///
    /// Making the list again after each backend would be quadratic in a long range, so an eighth of it may be finished.
    pub fn show(&mut self, tier: &mut TierState) {
        let all = || self.active.iter().filter(|flush| !flush.is_retry());
        let left = BTreeMap::from_iter(all().map(|flush| (flush.ticket, flush.backends.len())));
        let is_outdated = |(left, shown): (&usize, &usize)| *left < shown - shown / 8;
        let mut counts = left.values().zip(self.shown.values());
        if !left.keys().eq(self.shown.keys()) || counts.any(is_outdated) {
            tier.show_flushing(all().flat_map(|flush| &flush.backends).copied().collect());
            self.shown = left;
        }
    }

    /// Gives every flush a turn, and answers those that are over.
    pub fn advance<T: Table>(
        &mut self,
        lines: &mut BackendLines,
        replies: &mut Replies,
        evacuations: &mut Evacuations,
        mover: &mut Mover<'_, T>,
    ) {
        self.review(replies, mover.tier);
        let tier = &mut *mover.tier;
        tier.mesh.timers_mut().stop(Timer::Flushes);
        if self.active.is_empty() {
            return;
        }
        if !tier.is_synced() {
            self.closings().for_each(Closing::ring_is_unsynced);
            // They would wait for as long as the partition lasts.
            let leases = tier.leases();
            let fenced = leases
                .is_fenced(&tier.mesh)
                .then_some(CommandError::NoMajority);
            if let Some(error) = leases.half_of().map(CommandError::Half).or(fenced) {
                let all = self.active.drain(..).chain(self.deferred.drain(..));
                let tickets = all.map(|flush| flush.ticket);
                replies.fail_all(tickets, error, &mut tier.mesh);
            }
            return;
        }
        self.pace
            .update_bulk(mover.moves.running(), tier.now().mono);
        self.move_waiting_users(mover);
        if !self.is_room_reserved(mover.tier) {
            self.take_turns(lines, replies, mover);
        }
        self.announce(evacuations, mover);
    }

    fn take_turns<T: Table>(
        &mut self,
        lines: &mut BackendLines,
        replies: &mut Replies,
        mover: &mut Mover<'_, T>,
    ) {
        let mut shards = SHARDS_PER_TURN;
        for mut flush in std::mem::take(&mut self.active) {
            if flush.take_turn(&mut shards, lines, &mut self.pace, mover) {
                flush.finish(replies, &mut mover.tier.mesh);
            } else {
                self.active.push(flush);
            }
        }
        if !self.active.is_empty() {
            // Another one comes first in the next turn.
            self.active.rotate_left(1);
        }
    }
}

/// A pause of a flush. It ends between the two times, as soon as our SYNC is home.
#[derive(Clone, Copy, Debug)]
struct FlushPause {
    earliest: Mono,
    latest: Mono,
}

impl FlushPause {
    fn until(end: Mono) -> FlushPause {
        FlushPause {
            earliest: end,
            latest: end,
        }
    }
}

/// What the passes through the shards have found at the present backend.
#[derive(Debug, Default)]
struct Findings {
    /// Somebody was there in this pass.
    is_occupied: bool,
    /// Somebody is being confirmed there.
    is_confirming: bool,
    /// The backend was looked at after all proxies had learnt that it must be empty.
    is_checked: bool,
    /// Logins may have got through, since EVACUATE was not repeated in time.
    has_missed_announcement: bool,
    /// Until when the flush waits for confirmations. `None`: it has not begun to close the backend.
    closing_deadline: Option<Mono>,
}

#[derive(Debug)]
struct BackendFlush {
    ticket: Ticket,
    /// Backends whose users must still be looked at, the first one just now.
    backends: VecDeque<BackendId>,
    /// How many backends it began with.
    backend_count: usize,
    is_named: bool,
    max_moves: usize,
    has_own_limit: bool,
    urgent: UrgentQueue,
    /// When EVACUATE is due again. `None`: the flush has not fallen behind at a backend that is down.
    next_announcement: Option<Mono>,
    /// How often EVACUATE was sent.
    announcements: u32,
    begun: Mono,
    until: Option<Mono>,
    rate: Option<NonZeroU32>,
    spread: Spread,
    /// [`crate::backends::Backends::changes`] at the beginning of this pass, or of the one that found the first of
    /// `stranded`.
    changes_before: u64,
    /// The next shard to be looked through.
    shard: usize,
    /// Users that were found in the last shard.
    found: Vec<UserKey>,
    /// Users who had nowhere to go.
    stranded: Vec<UserHash>,
    closing: Option<Closing>,
    /// A backend that was not closed, since confirmations were missing. The flush closes no further one.
    unconfirmed: Option<BackendId>,
    moved: u64,
    findings: Findings,
    holding: Holding,
    pause: Option<FlushPause>,
    /// Some users were only asked for in this pass.
    has_active_users: bool,
    /// The last pass had such users. The other backends have their turn before the next one.
    yields: bool,
    backlog: Backlog,
    /// How many users have stayed when their wait was over, on the backends that it is done with.
    staying: usize,
    /// The backends that have such users, or were not closed.
    not_emptied: Vec<BackendId>,
    /// The task of one such user, if a proxy has named one.
    staying_task: Option<Task>,
    /// Users have stayed at a disabled backend, which refuses their logins.
    has_locked_out: bool,
}

impl BackendFlush {
    fn new(command: FlushCommand, now: Mono) -> BackendFlush {
        BackendFlush {
            ticket: command.ticket,
            backend_count: command.backends.len(),
            backends: command.backends.into(),
            is_named: command.is_named,
            max_moves: command.max_moves.max(1),
            has_own_limit: command.has_own_limit,
            urgent: UrgentQueue::default(),
            next_announcement: None,
            announcements: 0,
            begun: now,
            until: command.until,
            rate: command.rate,
            spread: Spread::starting(now),
            changes_before: 0,
            shard: 0,
            found: Vec::new(),
            stranded: Vec::new(),
            closing: None,
            unconfirmed: None,
            moved: 0,
            findings: Findings::default(),
            holding: Holding::default(),
            pause: None,
            has_active_users: false,
            yields: false,
            backlog: Backlog::default(),
            staying: 0,
            not_emptied: Vec::new(),
            staying_task: None,
            has_locked_out: false,
        }
    }

    /// What is left of it, for the next process.
    fn into_rest(self) -> WaitingCommand {
        // Otherwise the result would not name the users who have stayed.
        let backends = self.backends.into_iter().chain(self.not_emptied);
        WaitingCommand {
            ticket: self.ticket.0,
            action: GracefulAction::Flush(backends.collect(), self.max_moves),
            until: self.until.map(|until| until.0),
            wait_left: Duration::ZERO,
            pace: self.rate.map(|rate| FlushPace {
                ticket: self.ticket.0,
                rate,
                has_own_limit: self.has_own_limit,
            }),
        }
    }

    fn finish(self, replies: &mut Replies, mesh: &mut Mesh) {
        let took = mesh.now().mono.since(self.begun);
        if self.moved > 0 || !self.is_retry() {
            mesh.log(Event::ResetOver(self.moved, self.backend_count, took));
        }
        let result = match (self.unconfirmed, self.staying, self.staying_task) {
            (Some(backend), ..) => Err(CommandError::NotClosed(backend)),
            (None, 0, _) => self.holding.into_result(),
            (None, count, Some(task)) => {
                Err(CommandError::Stays(Box::new(Staying { count, task })))
            }
            (None, _, None) => Err(CommandError::TasksUnknown),
        };
        let result = match result {
            Err(cause) if self.has_locked_out => Err(CommandError::Disabling(Box::new(cause))),
            other => other,
        };
        replies.send(self.ticket, result.map_err(RequestError::Command), mesh);
    }

    /// Looks through at most `shards`. Returns whether the flush is over.
    fn take_turn<T: Table>(
        &mut self,
        shards: &mut usize,
        lines: &mut BackendLines,
        pace: &mut UrgentPace,
        mover: &mut Mover<'_, T>,
    ) -> bool {
        let now = mover.tier.now().mono;
        if self.awaits_closing(lines, mover) {
            return false;
        }
        // Stranded users are half done: their kicks must still be sent.
        if mover.is_paused() && self.stranded.is_empty() && !self.is_evacuation(mover.tier) {
            return false;
        }
        self.put_down_backends_first(mover);
        self.move_free_users(mover);
        if self.is_paused(mover.tier) {
            return false;
        }
        // A backend with only active users left waits. They may stay until the time is nearly over.
        if std::mem::take(&mut self.yields) && self.backends.len() > 1 && self.stranded.is_empty() {
            self.backends.rotate_left(1);
            self.findings = Findings::default();
        }
        while *shards > 0 {
            *shards -= 1;
            let Some(&backend) = self.backends.front() else {
                return true;
            };
            if !self.move_found_users(backend, pace, mover) {
                return false;
            }
            if self.shard == 0 && self.awaits_listing(backend, mover) {
                return false;
            }
            let list = mover.task_waits.get(Plan::Flush(self.ticket, backend));
            if self.shard < SHARDS {
                self.find_users(backend, mover);
            } else if self.awaits_departures(backend, mover) {
                // Each verdict brings a turn.
                return false;
            } else if !self.has_active_users && list.is_some_and(|list| list.waiting() > 0) {
                // Each answer brings a turn, but a question may be lost.
                mover
                    .tier
                    .mesh
                    .timers_mut()
                    .start(Timer::Flushes, now + QUIET_PAUSE);
                return false;
            } else {
                self.end_pass(backend, lines, mover);
                if self.awaits_closing(lines, mover) || self.is_paused(mover.tier) {
                    return false;
                }
            }
        }
        mover.tier.mesh.timers_mut().set(Timer::Flushes, now);
        false
    }

    /// Flushes the backends that are down before the current one, so that their users do not wait for a delivery there.
    /// The current backend begins again afterwards. Nothing changes if its moves wait for no task.
    fn put_down_backends_first<T: Table>(&mut self, mover: &mut Mover<'_, T>) {
        let is_up = |id: &BackendId| {
            mover
                .tier
                .backends()
                .find(*id)
                .is_none_or(|backend| !backend.down)
        };
        let Some(&backend) = self.backends.front() else {
            return;
        };
        // Stranded users are half done: their kicks must still be sent.
        if !mover.waits_for_tasks(backend)
            || !self.stranded.is_empty()
            || self.backends.iter().all(is_up)
        {
            return;
        }
        self.backends.make_contiguous().sort_by_key(is_up);
        mover
            .task_waits
            .remove(Plan::Flush(self.ticket, backend), mover.tier);
        self.found.clear();
        self.shard = 0;
        self.pause = None;
        self.has_active_users = false;
        self.findings = Findings::default();
    }

    /// Returns false if some users must wait until a move ends, or an answer comes.
    fn move_found_users<T: Table>(
        &mut self,
        backend: BackendId,
        pace: &mut UrgentPace,
        mover: &mut Mover<'_, T>,
    ) -> bool {
        let (now, limit) = (mover.tier.now().mono, self.limit(mover));
        let grace = self.grace(limit, mover.tier.limits().kick_delay);
        // The time for quiet sessions is nearly over, so nobody who is left waits for a turn.
        let rate = self
            .rate
            .filter(|_| !grace.is_some_and(|grace| grace.is_nearly_over(now)));
        let grace = grace.filter(|grace| !grace.is_over(now));
        let waits_for_tasks = grace.is_none() && mover.waits_for_tasks(backend);
        while let Some(&key) = self.found.last() {
            if let Some(turn) = self.next_turn(rate, limit, mover) {
                mover.tier.mesh.timers_mut().advance(Timer::Flushes, turn);
                return false;
            }
            if self.holding.contains(key) {
                // She has had her attempt.
            } else if mover.is_kept(key, backend, self.ticket.rules())
                || grace.is_some() && mover.is_held(key, backend)
            {
                self.holding.add(key, backend, mover.moves.departures());
            } else if waits_for_tasks {
                let until = mover.end_of_wait();
                let list = mover.task_waits.list(Plan::Flush(self.ticket, backend));
                // They are asked for while others move, so the question costs no time.
                if list.is_full(limit.most()) {
                    return false;
                }
                list.add(key, Some(until));
            } else if !mover.has_room(limit) && !mover.moves.contains(key) {
                return false;
            } else if let Some(grace) = grace {
                // Whether it has gone is seen in the next pass.
                self.has_active_users = true;
                match (
                    mover.propose(key, QuietPurpose::Flush(self.ticket, backend), &grace),
                    rate,
                ) {
                    (MoveStart::Full, _) => {
                        mover
                            .tier
                            .mesh
                            .timers_mut()
                            .advance(Timer::Flushes, now + ROOM_PAUSE);
                        return false;
                    }
                    (MoveStart::Asked, Some(rate)) => self.spread.count(rate),
                    _ => {}
                }
            } else if self.is_forced_at(backend, mover.tier) {
                if !pace.has_room_for_bulk() {
                    return false;
                }
                self.move_one(backend, key, mover);
                if mover.moves.running().state(key).is_some() {
                    pace.bulk_move_begun(key, mover.tier);
                }
            } else {
                self.move_one(backend, key, mover);
            }
            self.found.pop();
        }
        true
    }

    /// Moves the users whose tasks have ended. If the backend has gone down, none waits any longer.
    fn move_free_users<T: Table>(&mut self, mover: &mut Mover<'_, T>) {
        let Some(&backend) = self.backends.front() else {
            return;
        };
        let plan = Plan::Flush(self.ticket, backend);
        if !mover.waits_for_tasks(backend)
            && let Some(list) = mover.task_waits.take(plan, mover.tier)
        {
            self.found.extend(list.into_users());
        }
        let limit = self.limit(mover);
        while mover.has_room(limit)
            && let Some(key) = mover
                .task_waits
                .take_free(plan, limit.most(), mover.tier.now().mono)
        {
            self.move_one(backend, key, mover);
        }
    }

    /// Whether it waits for what others may still say of its backend's users. If so, its next turn is planned.
    fn is_paused(&mut self, tier: &mut TierState) -> bool {
        let now = tier.now().mono;
        let Some(pause) = self.pause else {
            return false;
        };
        // It goes on when the ring is synced.
        if !tier.is_synced() {
            return true;
        }
        if now >= pause.latest || now >= pause.earliest && !tier.rounds().has_further() {
            self.pause = None;
            return false;
        }
        let next = if now < pause.earliest {
            pause.earliest
        } else {
            pause.latest
        };
        tier.mesh.timers_mut().advance(Timer::Flushes, next);
        true
    }

    fn find_users<T: Table>(&mut self, backend: BackendId, mover: &mut Mover<'_, T>) {
        if self.shard == 0 && self.stranded.is_empty() {
            self.changes_before = mover.tier.backends().changes();
        }
        let snapshot = mover.tier.fresh(mover.table);
        let is_misplaced = |entry: &Entry, slot| snapshot.choose(entry.key()) != Some(slot);
        self.found = users_of(backend, self.shard, is_misplaced, mover.tier, mover.table);
        self.backlog.found(self.found.len());
        self.shard += 1;
    }

    fn move_one<T: Table>(&mut self, backend: BackendId, key: UserKey, mover: &mut Mover<'_, T>) {
        // It may have gone, or come elsewhere, since it was found.
        let Some(entry) = still_on(backend, key, mover.tier, mover.table) else {
            return;
        };
        match hashed_backend(key, mover.tier) {
            Some(to) if to == backend => {}
            // Its confirmation would bring it back.
            Some(_) if entry.is_weak() && mover.tier.mesh.right().is_some() => {
                self.findings.is_occupied = true;
                self.findings.is_confirming = true;
            }
            // One that is being moved there goes on to where it belongs.
            Some(to) => {
                self.findings.is_occupied = true;
                self.moved += 1;
                mover.start(key, backend, to, self.limit(mover), self.ticket.rules());
                if self.needs_evidence(backend, mover.tier) {
                    self.holding.follow(key, mover.moves.departures());
                }
            }
            None => {
                self.moved += 1;
                // Also one that is being moved there: others may have let it in already.
                if self.stranded.len() == MAX_STRANDED {
                    kick_everywhere(key.hash, mover.tier);
                } else {
                    self.stranded.push(key.hash);
                }
                mover
                    .moves
                    .end_stranded(key, backend, mover.tier, mover.table);
                self.ask_before_forgetting(key, backend, mover);
            }
        }
    }

    /// All shards were looked through. Goes on to the next backend, or plans another pass.
    fn end_pass<T: Table>(
        &mut self,
        backend: BackendId,
        lines: &mut BackendLines,
        mover: &mut Mover<'_, T>,
    ) {
        self.release_new_users(backend, mover);
        let of_new_users = self.obstacle_of_new_users(backend, mover);
        let tier = &mut *mover.tier;
        self.shard = 0;
        self.backlog.passed(self.moved);
        if std::mem::take(&mut self.has_active_users) {
            self.yields = true;
            let next = tier.now().mono + self.pause_between_passes();
            self.pause = Some(FlushPause::until(next));
            return;
        }
        let mut stranded = std::mem::take(&mut self.stranded);
        if !stranded.is_empty() && self.changes_before != tier.backends().changes() {
            // Others may have stayed while the backend could take users, and would be forgotten with their sessions. So
            // all are looked at once more.
            return;
        }
        let plan = Plan::Flush(self.ticket, backend);
        let staying = mover.task_waits.get(plan).map_or(0, Waitlist::staying);
        // HOST-FLUSH forgets all users, and the earlier places of new ones.
        let may_close =
            of_new_users.is_none() && !self.holding.has_held_users() && self.unconfirmed.is_none();
        if !stranded.is_empty() && may_close && self.closes(backend, tier) {
            return self.begin_closing(stranded, backend, mover);
        }
        // Otherwise the users stay: one who is forgotten would be placed again without waiting for her sessions or tasks.
        let forgets_at_once = !tier.requires_evidence() && staying == 0;
        let keeps_stranded = !stranded.is_empty() && !forgets_at_once;
        if !stranded.is_empty() {
            // The kicks come behind HOST-FLUSH, or new sessions would be left behind. They come before SYNC, after which
            // the users may be placed again.
            tier.begin_batch();
            if forgets_at_once {
                add_late_users(&mut stranded, backend, tier, mover.table);
                lines.drop_backend(backend, Fate::Emptied, None, None, tier);
            }
            for user in stranded {
                kick_everywhere(user, tier);
            }
            tier.end_batch();
        }
        if self.must_look_again(backend, tier) {
            return;
        }
        let keeps_new_users = of_new_users.is_some();
        if let Some((obstacle, _)) = of_new_users {
            self.holding.add_new_users(backend, obstacle);
        }
        if !self.tries_again(tier) {
            if forgets_at_once && self.must_note_closing(backend, tier) {
                lines.drop_backend(backend, Fate::Emptied, None, None, tier);
            }
            self.findings = Findings::default();
            self.backends.pop_front();
            let task = mover
                .task_waits
                .take(plan, tier)
                .and_then(|list| list.staying_task);
            self.staying += staying;
            let has_held_users = self.holding.end_backend() || keeps_new_users;
            self.not_emptied
                .extend((staying > 0 || has_held_users).then_some(backend));
            self.staying_task = task.or(self.staying_task.take());
            let has_users = staying > 0 || has_held_users || keeps_stranded;
            self.record_result(backend, has_users, mover);
        }
    }

    /// Whether a last backend that has no users here still needs HOST-FLUSH. A proxy that is away may remember users
    /// there, and only the time of that flush makes it forget them. With fencing it forgets them with its lease.
    fn must_note_closing(&self, backend: BackendId, tier: &TierState) -> bool {
        let known = tier.backends().find(backend);
        self.is_last_disabled(backend, tier) && known.is_some_and(|known| !known.is_closed())
    }

    /// Whether somebody may have come to a backend that must be empty since it was looked through: by a move, a
    /// confirmation, or news that were on their way. When our SYNC is home, all lines that others have sent before it
    /// passed them are here too.
    fn must_look_again(&mut self, backend: BackendId, tier: &mut TierState) -> bool {
        let is_occupied = std::mem::take(&mut self.findings.is_occupied);
        let is_confirming = std::mem::take(&mut self.findings.is_confirming);
        let must_be_empty = tier
            .backends()
            .find(backend)
            .is_some_and(|backend| !takes_users(backend));
        let is_in_ring = tier.mesh.right().is_some();
        let is_first = is_in_ring && !std::mem::replace(&mut self.findings.is_checked, true);
        if !must_be_empty || !is_occupied && !is_first {
            return false;
        }
        if is_in_ring && tier.is_synced() {
            tier.begin_further_rounds();
        }
        let now = tier.now().mono;
        self.pause = Some(FlushPause {
            earliest: if is_confirming { now + CONFIRMING } else { now },
            latest: now + HEARD_ALL,
        });
        true
    }
}

/// Adds the users who have come to `backend` since the pass looked through their shard, up to [`MAX_STRANDED`].
/// HOST-FLUSH forgets them too, so their sessions must end with it.
fn add_late_users<T: Table>(
    stranded: &mut Vec<UserHash>,
    backend: BackendId,
    tier: &mut TierState,
    table: &mut T,
) {
    let mut listed = BTreeSet::from_iter(stranded.iter().copied());
    let late = (0..SHARDS)
        .flat_map(|shard| users_of(backend, shard, |_, _| true, tier, table))
        .map(|key| key.hash)
        .filter(|user| listed.insert(*user))
        .take(MAX_STRANDED - stranded.len());
    stranded.extend(late);
}

/// Ends all sessions of a user hash, at all proxies.
fn kick_everywhere(user: UserHash, tier: &mut TierState) {
    if let Some(hash) = Hash::new(user.0) {
        tier.mesh.issue(Broadcast::UserKickHash {
            hash,
            except: NOWHERE,
        });
        tier.begin_kick(Kick::Hash(user, NOWHERE));
    }
}

//! Planned moves wait for tasks: deliveries and commands (docs/protocol/ring.md, deliveries and commands).
//!
//! A question goes round the ring before such a move. Each proxy leaves out the users who have a task there, and holds up
//! new tasks of all. Those who are left move at once. The others are asked for again, until their time is over.
//!
//! Nobody asks until a proxy has said that it serves tasks, nor for users of a backend that is down.
//!
//! A move of one user also waits here for an upgrade of this process, and with fencing until its ring has closed again.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::time::Duration;

use super::waitlist::Waitlist;
use super::{Conn, ConnId, Event, Order, OrderError, RequestError, Ring, Table, Ticket};
use crate::backends::Backend;
use crate::users::shard_of;
use crate::{Mono, TagId, UserHash, UserKey};
use homing_wire::carry_over::{GracefulAction, WaitingCommand};
use homing_wire::ring::{Command, HOMING_TASKS, Hash, MayMove, MemberId, Task};

/// A user is waited for as long as `move_timeout`, and at most this long: operators' tools wait 70 s for a reply.
const LONGEST_WAIT: u64 = 60 * Mono::SECOND;
/// A director that has lost its right lets nobody move for this long, unless that one is back. In an upgrade it is gone
/// for a moment, and its tasks go on.
const ABSENCE: u64 = 5 * Mono::SECOND;
/// A process that is about to end waits this long: for one answer.
const HURRIED_WAIT: u64 = Mono::SECOND / 20;
/// Most moves of single users that wait. Each is a connection of an operator's.
const MAX_SINGLE: usize = 1024;

/// What waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Plan {
    /// This request moves a user to a backend.
    Move(Ticket, UserHash, IpAddr),
    /// This request flushes a backend.
    Reset(Ticket, IpAddr),
    /// A backend is drained.
    Drain(IpAddr),
}

/// What this process knows of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalTask {
    /// The user's name.
    pub user: Vec<u8>,
    /// The protocol and the command.
    pub activity: String,
    /// For how long it has run.
    pub seconds: u32,
}

/// Users who have not moved, because their tasks did not end in time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Staying {
    /// How many.
    pub count: usize,
    /// The task of one of them.
    pub task: Task,
}

impl fmt::Display for Staying {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (task, user) = (&self.task, &self.task.user);
        match self.count {
            1 => write!(f, "user {user} was not moved")?,
            count => write!(f, "{count} users were not moved, among them {user}")?,
        }
        write!(
            f,
            ": `{}` has run for {} s at ",
            task.activity, task.seconds
        )?;
        match task.proxy.port {
            // A director without a ring has no address.
            0 => f.write_str("this proxy"),
            port => write!(f, "proxy {}", SocketAddr::new(task.proxy.ip, port)),
        }
    }
}

/// The planned moves of this director that wait.
#[derive(Debug, Default)]
pub(super) struct Planned {
    /// A proxy of the ring serves tasks, or has since this process began.
    pub is_needed: bool,
    lists: BTreeMap<Plan, Waitlist>,
    /// When each [`Plan::Move`] fails. One that is missing here belongs to a graceful command, which goes on waiting.
    deadlines: BTreeMap<Plan, Mono>,
    /// The number of the last question.
    asked: u32,
    /// The right at the end of the last input.
    right: Option<ConnId>,
    /// Until when a right that was lost may come back with tasks.
    absent_until: Mono,
    /// The process is about to end.
    pub is_hurried: bool,
}

impl Planned {
    /// `first` should be random: questions of the process before may still be under way.
    pub fn new(first: u32) -> Planned {
        Planned {
            asked: first,
            ..Planned::default()
        }
    }

    pub fn list(&mut self, plan: Plan) -> &mut Waitlist {
        self.lists.entry(plan).or_default()
    }

    pub fn get(&self, plan: Plan) -> Option<&Waitlist> {
        self.lists.get(&plan)
    }

    /// See [`Waitlist::take_free`].
    pub fn take_free(&mut self, plan: Plan, most: usize, now: Mono) -> Option<UserKey> {
        self.lists.get_mut(&plan)?.take_free(most, now)
    }

    pub fn remove(&mut self, plan: Plan) -> Option<Waitlist> {
        self.deadlines.remove(&plan);
        self.lists.remove(&plan)
    }

    /// Whether answers are waited for.
    pub fn is_asking(&self) -> bool {
        self.lists.values().any(Waitlist::is_asking)
    }

    /// The earliest time at which something is due.
    pub fn next_deadline(&self) -> Option<Mono> {
        let lists = self.lists.values().filter_map(Waitlist::next_deadline);
        lists.chain(self.deadlines.values().copied()).min()
    }

    fn single_moves(&self) -> Vec<(Ticket, UserHash, IpAddr)> {
        let single = |plan: &Plan| match *plan {
            Plan::Move(ticket, user, host) => Some((ticket, user, host)),
            Plan::Reset(..) | Plan::Drain(_) => None,
        };
        self.lists.keys().filter_map(single).collect()
    }
}

impl Ring {
    /// Whether users wait for their tasks before they leave this backend.
    pub(super) fn waits_for_tasks(&self, from: IpAddr) -> bool {
        let backends = self.director.backends();
        self.planned.is_needed && backends.find(from).is_some_and(|it| !it.down)
    }

    /// False: this process is being upgraded, or fencing does not know that the ring is a majority. The upgrade of any
    /// director opens the ring for a moment.
    pub(super) fn may_begin_move(&self) -> bool {
        !self.gentle.carried.is_upgrading() && self.require_majority(0, None).is_ok()
    }

    /// Whether the move of a user to `host` waits: for the user's tasks, or for [`Ring::may_begin_move`]. False also if
    /// the move is refused, or changes nothing.
    pub(super) fn move_waits<T: Table>(&self, hash: UserHash, host: IpAddr, table: &mut T) -> bool {
        let backends = self.director.backends();
        let is_possible = |to: &&Backend| !self.is_fenced() && self.must_serve(to).is_ok();
        let Some(to) = backends.find(host).filter(is_possible) else {
            return false;
        };
        if !self.may_begin_move() {
            return true;
        }
        if !self.planned.is_needed {
            return false;
        }
        let (key, snapshot) = (UserKey { tag: to.tag, hash }, &*self.snapshot);
        let known = table.with(shard_of(hash), |shard| {
            shard.peek(key, self.now.wall, snapshot).copied()
        });
        // An unknown user may be having its first delivery.
        known.is_none_or(|entry| {
            let from = backends.by_slot(entry.backend());
            !entry.is_killing() && from.is_some_and(|it| it.ip != host && !it.down)
        })
    }

    /// How long one user is waited for.
    pub(super) fn longest_wait(&self) -> u64 {
        self.limits.move_limit.min(LONGEST_WAIT)
    }

    /// Until when a user is waited for who begins to wait now.
    pub(super) fn end_of_wait(&self) -> Mono {
        self.now.mono.after(self.longest_wait())
    }

    /// The move of one user waits. It is answered when it begins, or fails.
    pub(super) fn plan_move(&mut self, ticket: Ticket, user: UserHash, host: IpAddr) {
        if self.planned.deadlines.len() + self.gentle.carried.len() >= MAX_SINGLE {
            return self.answer(ticket, Err(RequestError::Busy));
        }
        self.overtake(user);
        self.plan_move_until(ticket, user, host, self.end_of_wait());
    }

    /// As [`Ring::plan_move`], for a move that was accepted before. It fails at `until`.
    pub(super) fn plan_move_until(
        &mut self,
        ticket: Ticket,
        user: UserHash,
        host: IpAddr,
        until: Mono,
    ) {
        self.planned
            .deadlines
            .insert(Plan::Move(ticket, user, host), until);
        self.ask_for_move((ticket, user, host), Some(until));
    }

    /// Ends the moves of [`Ring::plan_move`] without an answer, and returns them.
    pub(super) fn take_planned_moves(&mut self) -> Vec<WaitingCommand> {
        let mut taken = Vec::new();
        for (plan, until) in std::mem::take(&mut self.planned.deadlines) {
            self.planned.remove(plan);
            if let Plan::Move(ticket, user, host) = plan {
                taken.push(WaitingCommand {
                    ticket: ticket.0,
                    action: GracefulAction::Move(user.0, host),
                    until: None,
                    wait_left: Duration::from_nanos(until.since(self.now.mono)),
                });
            }
        }
        taken
    }

    /// `until`: `None` asks once.
    pub(super) fn ask_for_move(
        &mut self,
        (ticket, hash, host): (Ticket, UserHash, IpAddr),
        until: Option<Mono>,
    ) {
        // Its tag does not matter: the backend says where it goes.
        let tag = TagId(0);
        let list = self.planned.list(Plan::Move(ticket, hash, host));
        list.add(UserKey { tag, hash }, until);
    }

    /// Forgets the waiting moves of a user. Returns those that must be answered.
    pub(super) fn drop_planned_moves(&mut self, user: UserHash) -> Vec<Ticket> {
        let mut dropped = Vec::new();
        for (ticket, hash, host) in self.planned.single_moves() {
            let plan = Plan::Move(ticket, hash, host);
            if hash == user {
                dropped.extend(self.planned.deadlines.contains_key(&plan).then_some(ticket));
                self.planned.remove(plan);
            }
        }
        dropped
    }

    /// The beginning of every input. A listener may have come with a reload.
    pub(super) fn look_for_tasks<T: Table>(&mut self, table: &T) {
        self.planned.is_needed = self.planned.is_needed || table.serves_tasks();
    }

    /// ASK-FIRST.
    pub(super) fn ask_first_received(&mut self, id: ConnId) {
        self.planned.is_needed = true;
        if let Some(conn) = self.conns.get_mut(id) {
            conn.asks_first = true;
        }
    }

    /// The end of every input, behind flushes, drains and graceful commands.
    pub(super) fn go_on_planning<T: Table>(&mut self, table: &mut T) {
        let (now, is_hurried) = (self.now.mono, std::mem::take(&mut self.planned.is_hurried));
        let before = std::mem::replace(&mut self.planned.right, self.right);
        if before.is_some() && self.right.is_none() {
            self.planned.absent_until = now.after(ABSENCE);
        }
        let is_needed = self.planned.is_needed;
        if !is_needed && self.planned.lists.is_empty() {
            return;
        }
        let is_untold = |conn: &Conn| is_needed && conn.established.is_some() && !conn.asks_first;
        for id in self.conns.ids(is_untold) {
            self.send(id, &Command::AskFirst);
            self.ask_first_received(id);
        }
        if is_hurried {
            let deadlines = self.planned.deadlines.values_mut();
            deadlines.for_each(|it| *it = now.after(HURRIED_WAIT).min(*it));
        }
        for plan in self.planned.lists.keys().copied().collect::<Vec<_>>() {
            if !self.is_wanted(plan) {
                self.planned.remove(plan);
            }
        }
        // First for answers that have come or expired, then for those of a director without a ring.
        self.finish_single_moves(table);
        if is_needed {
            self.send_questions(table);
            self.finish_single_moves(table);
        }
    }

    fn is_wanted(&self, plan: Plan) -> bool {
        match plan {
            Plan::Move(ticket, ..) => {
                self.planned.deadlines.contains_key(&plan) || self.gentle.has(ticket)
            }
            Plan::Reset(ticket, host) => {
                let mut resets = self.resets.iter();
                resets.any(|it| it.ticket == ticket && it.hosts().next() == Some(host))
            }
            Plan::Drain(ip) => {
                let mut drains = self.drains.iter();
                self.waits_for_tasks(ip) && drains.any(|it| it.shown.ip == ip && it.look.is_some())
            }
        }
    }

    fn finish_single_moves<T: Table>(&mut self, table: &mut T) {
        let now = self.now.mono;
        let may_begin = self.may_begin_move();
        for (ticket, user, host) in self.planned.single_moves() {
            let plan = Plan::Move(ticket, user, host);
            // A move before it in this loop may have overtaken it.
            let Some(list) = self.planned.lists.get_mut(&plan) else {
                continue;
            };
            let is_free = may_begin && list.take_free(1, now).is_some();
            if is_free || !self.move_waits(user, host, table) {
                self.planned.remove(plan);
                self.gentle.forget(ticket);
                let done = self.carry_out_order(&Order::Move(user, host), table);
                self.answer(ticket, done.map_err(RequestError::Order));
            } else if self
                .planned
                .deadlines
                .get(&plan)
                .is_some_and(|it| *it <= now)
            {
                let error = match self.planned.remove(plan).and_then(|it| it.last_task) {
                    Some(task) => OrderError::Stays(Box::new(Staying { count: 1, task })),
                    None if self.require_majority(0, None).is_err() => OrderError::NoMajority,
                    None => OrderError::TasksUnknown,
                };
                self.answer(ticket, Err(error.into()));
            }
        }
    }

    fn send_questions<T: Table>(&mut self, table: &mut T) {
        let (now, planned) = (self.now.mono, &mut self.planned);
        let lists = planned.lists.values_mut();
        let due = lists.flat_map(|list| list.questions(&mut planned.asked, now));
        for (number, users) in due.collect::<Vec<_>>() {
            let question = MayMove {
                asker: self.members.me(),
                number,
                turns: 0,
                hops: 0,
                users: users.iter().filter_map(|it| Hash::new(it.hash.0)).collect(),
                task: None,
            };
            self.pass_may_move(question, table);
        }
        let lists = self.planned.lists.iter_mut();
        let counts = lists.map(|(plan, it)| (*plan, std::mem::take(&mut it.unexplained)));
        for (plan, count) in counts.filter(|it| it.1 > 0).collect::<Vec<_>>() {
            // A single move says it in its reply.
            if let Plan::Reset(_, host) | Plan::Drain(host) = plan {
                self.say(Event::TasksUnknown(host, count));
                self.wake(plan);
            }
        }
    }

    /// Gives a flush or drain a turn.
    fn wake(&mut self, plan: Plan) {
        let now = self.now.mono;
        match plan {
            Plan::Reset(..) => self.timers.reset = Some(now),
            Plan::Drain(ip) => {
                for drain in self.drains.iter_mut().filter(|it| it.shown.ip == ip) {
                    drain.look = drain.look.map(|_| now);
                }
                self.arm_drains();
            }
            Plan::Move(..) => {}
        }
    }

    /// MAY-MOVE.
    pub(super) fn may_move_received<T: Table>(&mut self, question: &MayMove, table: &mut T) {
        // So the question of a director that has gone does not go round for ever.
        let is_stray = question.hops as usize > 3 * self.members.iter().len();
        if question.asker == self.members.me() && question.turns != 1 {
            self.may_move_is_home(question);
        } else if !is_stray && question.turns <= 2 {
            self.pass_may_move(question.clone(), table);
        }
    }

    /// Leaves out the users who are busy here, and sends the question on.
    fn pass_may_move<T: Table>(&mut self, mut question: MayMove, table: &mut T) {
        self.leave_out_busy(&mut question, table);
        question.hops += 1;
        match self.next_in_round(question.asker, &mut question.turns, HOMING_TASKS) {
            Some(next) => self.send(next, &Command::MayMove(question)),
            None if question.asker == self.members.me() => self.may_move_is_home(&question),
            None => {}
        }
    }

    /// Where a line goes next that is to pass all directors. It turns round at a gap, and before a director below `level`.
    /// So it reaches all that can be reached, and comes home from the left. `None`: it is home, or cannot get there.
    pub(super) fn next_in_round(
        &self,
        asker: MemberId,
        turns: &mut u32,
        level: u32,
    ) -> Option<ConnId> {
        let last = if asker == self.members.me() { 1 } else { 2 };
        while *turns <= last {
            let next = [self.right, self.left, self.right][*turns as usize];
            let knows = |id: &ConnId| self.conns.get(*id).is_some_and(|it| it.homing >= level);
            if let Some(next) = next.filter(knows) {
                return Some(next);
            }
            *turns += 1;
        }
        None
    }

    /// Whether the right has just gone. It may be in an upgrade, with sessions and tasks that go on.
    pub(super) fn misses_right(&self) -> bool {
        let has_lost_right = self.planned.right.is_some() && self.right.is_none()
            || self.now.mono < self.planned.absent_until;
        has_lost_right && self.right() != self.members.preferred_right()
    }

    fn leave_out_busy<T: Table>(&self, question: &mut MayMove, table: &mut T) {
        let is_sure = !self.misses_right() && self.standing.handshaked && table.knows_all_tasks();
        question.users.retain(|&hash| {
            let Some(local) = table.stop_new_tasks(UserHash(hash.get())) else {
                return is_sure;
            };
            question.task.get_or_insert_with(|| Task {
                proxy: self.members.me(),
                hash,
                seconds: local.seconds,
                activity: Task::text(local.activity.as_bytes()),
                user: Task::text(&local.user),
            });
            false
        });
    }

    fn may_move_is_home(&mut self, answer: &MayMove) {
        let now = self.now.mono;
        let mut lists = self.planned.lists.iter_mut();
        let found =
            lists.find_map(|(plan, it)| Some((*plan, it.answered(answer, now)?, it.has_free())));
        let Some((plan, stays, has_free)) = found else {
            return;
        };
        if has_free || matches!(plan, Plan::Reset(..)) {
            self.wake(plan);
        }
        if let Some(task) = answer.task.clone().filter(|_| stays) {
            let staying = Box::new(Staying { count: 1, task });
            self.say(Event::Stays(staying, matches!(plan, Plan::Drain(_))));
        }
    }
}

//! Gentle orders (docs/protocol/ring.md, between Homing directors): a user's sessions end together when nothing is under way in any of
//! them, or when the order's time is over. Until then the user stays where it is, and new logins go there too.
//!
//! A question goes round the ring: which of these users are quiet? Each director leaves out those who are busy there. The
//! ordinary order follows for those whom the question still names when it is home.

use std::net::IpAddr;

use super::carried::Carried;
use super::moving::MoveStart;
use super::planned::Plan;
use super::{ConnId, Gently, Order, OrderError, Request, RequestError, Ring, Table, Ticket};
use crate::backends::BackendError;
use crate::users::shard_of;
use crate::{Mono, UserHash, UserKey, Wall};
use homing_wire::ring::{Command, DirectorId, HOMING_QUIET, Hash, MAX_QUIET};

/// How often it is looked whether users who wait have become quiet.
const PAUSE: u64 = Mono::SECOND;
/// A question that is not home by then was lost with a connection, and is asked once more.
const ROUND_LIMIT: u64 = 2 * Mono::SECOND;
/// How long an order waits until it is known whether all directors understand the question.
const PROOF_LIMIT: u64 = 10 * Mono::SECOND;
/// Most gentle orders of single users. Each is a connection of an operator's.
const MAX_GENTLE: usize = 1024;
/// Most users who wait for the next questions: as many as go into some of them.
const MAX_PROPOSED: usize = 8 * MAX_QUIET;

/// The order that waits until a user is quiet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The order of this ticket.
    Order(Ticket),
    /// Its backend is drained.
    Drain(IpAddr),
    /// Its backend is flushed by this ticket.
    Reset(Ticket, IpAddr),
}

/// An order about one user.
#[derive(Debug)]
pub(super) struct Waiting {
    pub ticket: Ticket,
    pub request: Request,
    pub user: UserHash,
    pub until: Mono,
}

/// One that is not accepted yet.
#[derive(Debug)]
struct Unproven {
    ticket: Ticket,
    order: Gently,
    until: Mono,
}

/// What is under way round the ring.
#[derive(Debug)]
struct Question {
    number: u32,
    about: Vec<(UserKey, Purpose)>,
    until: Mono,
}

/// Gentle orders of this director.
#[derive(Debug, Default)]
pub(super) struct Gentle {
    unproven: Vec<Unproven>,
    pub waiting: Vec<Waiting>,
    pub carried: Carried,
    /// Users who are quiet here, and must be asked for.
    proposed: Vec<(UserKey, Purpose)>,
    question: Option<Question>,
    asked: u32,
    /// When `waiting` is looked through.
    pub look: Option<Mono>,
}

impl Gentle {
    /// `first`: the number before that of the first question. Others remember those of the process before.
    pub fn new(first: u32) -> Gentle {
        Gentle {
            asked: first,
            ..Gentle::default()
        }
    }

    /// The earliest time at which something is due.
    pub fn next_deadline(&self) -> Option<Mono> {
        let question = self.question.as_ref().map(|it| it.until);
        let unproven = self.unproven.iter().map(|it| it.until).min();
        let waiting = self.waiting.iter().map(|it| it.until).min();
        let look = self.look.filter(|_| !self.waiting.is_empty());
        [question, unproven, waiting, look, self.carried.look]
            .into_iter()
            .flatten()
            .min()
    }

    /// Whether this order about one user waits.
    pub fn has(&self, ticket: Ticket) -> bool {
        self.waiting.iter().any(|it| it.ticket == ticket)
    }

    /// It is carried out.
    pub fn forget(&mut self, ticket: Ticket) {
        self.waiting.retain(|it| it.ticket != ticket);
    }

    fn len(&self) -> usize {
        self.unproven.len() + self.waiting.len() + self.carried.len()
    }

    fn is_proposed(&self, key: UserKey) -> bool {
        let asked = self.question.iter().flat_map(|it| &it.about);
        asked.chain(&self.proposed).any(|(it, _)| *it == key)
    }
}

impl Ring {
    /// An operator has given a gentle order. It is refused if a director of the ring does not know the question.
    pub(super) fn begin_gently<T: Table>(&mut self, ticket: Ticket, order: &Gently, table: &mut T) {
        if self.gentle.len() >= MAX_GENTLE {
            return self.answer(ticket, Err(RequestError::Busy));
        }
        if let Request::Order(Order::Move(_, host)) = &*order.request
            && self.director.backends().find(*host).is_none()
        {
            // Nobody should wait for that.
            let error = OrderError::from(BackendError::Unknown(*host));
            return self.answer(ticket, Err(error.into()));
        }
        if self.right.is_none() {
            return self.accept_gently(ticket, order, table);
        }
        self.gentle.unproven.push(Unproven {
            ticket,
            order: order.clone(),
            until: self.now.mono.after(PROOF_LIMIT),
        });
    }

    fn accept_gently<T: Table>(&mut self, ticket: Ticket, order: &Gently, table: &mut T) {
        let time = u64::from(order.seconds);
        let until = self.now.mono.after(time * Mono::SECOND);
        match &*order.request {
            Request::Order(Order::Drain(ip, rate)) => {
                let until = Wall(self.now.wall.0 + time);
                let done = self.begin_drain(*ip, *rate, Some(until));
                self.answer_when_synced(ticket, &order.request, done.map_err(RequestError::Order));
            }
            Request::ResetUsers { host, max } => {
                let max = max.unwrap_or(self.limits.max_parallel_moves);
                if let Err(error) = self.begin_reset(ticket, *host, max, Some(until)) {
                    self.answer(ticket, Err(error));
                }
            }
            request => {
                self.overtake(order.user);
                self.gentle.waiting.push(Waiting {
                    ticket,
                    request: request.clone(),
                    user: order.user,
                    until,
                });
                self.gentle.look = Some(self.now.mono);
                self.look_through_waiting(table);
            }
        }
    }

    /// Another order about this user counts now.
    pub(super) fn overtake(&mut self, user: UserHash) {
        self.overtake_carried(user);
        let waiting = &mut self.gentle.waiting;
        let before = waiting.extract_if(.., |it| it.user == user);
        let before: Vec<Ticket> = before.map(|it| it.ticket).collect();
        for ticket in before.into_iter().chain(self.drop_planned_moves(user)) {
            self.answer(ticket, Err(OrderError::Overtaken.into()));
        }
    }

    /// Asks whether a user is quiet everywhere, if it is here.
    pub(super) fn propose<T: Table>(
        &mut self,
        key: UserKey,
        purpose: Purpose,
        table: &mut T,
    ) -> MoveStart {
        if self.gentle.proposed.len() == MAX_PROPOSED {
            return MoveStart::Full;
        }
        if self.gentle.is_proposed(key) || !self.is_quiet(key.hash, false, table) {
            return MoveStart::Passed;
        }
        self.gentle.proposed.push((key, purpose));
        MoveStart::Asked
    }

    /// Whether nothing is under way here in any session of a user. `ends`: they are about to end.
    fn is_quiet<T: Table>(&self, user: UserHash, ends: bool, table: &mut T) -> bool {
        let (now, snapshot) = (self.now.wall, &*self.snapshot);
        let is_unseen = table.with(shard_of(user), |shard| {
            shard.has_unseen_sessions(user, now, snapshot)
        });
        !is_unseen && table.is_quiet(user, ends)
    }

    /// The end of every input.
    pub(super) fn go_on_gently<T: Table>(&mut self, table: &mut T) {
        self.carry_commands(table);
        let now = self.now.mono;
        if self
            .gentle
            .question
            .as_ref()
            .is_some_and(|it| it.until <= now)
        {
            // Its users are proposed again.
            self.gentle.question = None;
        }
        self.refuse_unproven(|it| it.until <= now, &OrderError::Unanswered);
        if self.gentle.next_deadline().is_some_and(|at| at <= now) {
            self.look_through_waiting(table);
        }
        self.ask_who_is_quiet(table);
    }

    /// Nobody else knows of the orders about single users that wait here. Their time is over. Those that are not accepted
    /// yet never will be.
    pub(super) fn hurry(&mut self) {
        self.hurry_carried();
        let now = self.now.mono;
        self.gentle.waiting.iter_mut().for_each(|it| it.until = now);
        self.refuse_unproven(|_| true, &OrderError::Unanswered);
        self.planned.is_hurried = true;
    }

    fn look_through_waiting<T: Table>(&mut self, table: &mut T) {
        let now = self.now.mono;
        self.gentle.look = Some(now.after(PAUSE));
        let due = self.gentle.waiting.extract_if(.., |it| it.until <= now);
        let due: Vec<Waiting> = due.collect();
        for it in due {
            self.run(it.ticket, &it.request, table);
        }
        let waiting = self.gentle.waiting.iter();
        let waiting: Vec<(UserHash, Ticket)> = waiting.map(|it| (it.user, it.ticket)).collect();
        for (hash, ticket) in waiting {
            // Its tag does not matter: the order says where it goes.
            let key = UserKey {
                tag: crate::TagId(0),
                hash,
            };
            self.propose(key, Purpose::Order(ticket), table);
        }
    }

    /// One question at a time. Without others there is nobody to ask.
    fn ask_who_is_quiet<T: Table>(&mut self, table: &mut T) {
        let has_more = !self.gentle.proposed.is_empty() || !self.gentle.unproven.is_empty();
        if self.gentle.question.is_some() || !has_more {
            return;
        }
        let count = self.gentle.proposed.len().min(MAX_QUIET);
        let about: Vec<_> = self.gentle.proposed.drain(..count).collect();
        let Some(right) = self.right else {
            return self.are_quiet(about, table);
        };
        self.gentle.asked = self.gentle.asked.wrapping_add(1);
        let number = self.gentle.asked;
        let users = about.iter().filter_map(|(key, _)| Hash::new(key.hash.0));
        let users = users.collect();
        self.gentle.question = Some(Question {
            number,
            about,
            until: self.now.mono.after(ROUND_LIMIT),
        });
        self.pass_question(right, self.members.me(), number, users);
    }

    /// Gives a question to our right, or says to those who have passed it on that nobody can.
    fn pass_question(
        &mut self,
        right: ConnId,
        director: DirectorId,
        number: u32,
        users: Vec<Hash>,
    ) {
        let Some((knows, by)) = self
            .conns
            .get(right)
            .and_then(|conn| Some((conn.takes(0, HOMING_QUIET), conn.director?)))
        else {
            return;
        };
        if knows {
            let question = Command::Quiet {
                director,
                number,
                users,
            };
            self.send(right, &question);
        } else {
            self.not_asked(director, number, by);
        }
    }

    /// QUIET, from our left.
    pub(super) fn quiet_received<T: Table>(
        &mut self,
        id: ConnId,
        (director, number): (DirectorId, u32),
        users: &[Hash],
        table: &mut T,
    ) {
        if self.left != Some(id) {
            return;
        }
        if director == self.members.me() {
            let ours = |it: &mut Question| it.number == number;
            let Some(question) = self.gentle.question.take_if(ours) else {
                return;
            };
            let is_left = |key: UserKey| users.iter().any(|hash| hash.get() == key.hash.0);
            let mut about = question.about;
            about.retain(|(key, _)| is_left(*key));
            self.are_quiet(about, table);
            return;
        }
        let member = self.members.get_mut(director);
        // A question of a director that has gone ends here the second time.
        if !member.is_some_and(|member| member.has_asked(number)) {
            return;
        }
        let users = users.iter().copied();
        let quiet = users.filter(|hash| self.is_quiet(UserHash(hash.get()), true, table));
        let quiet: Vec<Hash> = quiet.collect();
        if let Some(right) = self.right {
            self.pass_question(right, director, number, quiet);
        }
    }

    /// NOT-ASKED, or our right does not know the question.
    pub(super) fn not_asked(&mut self, director: DirectorId, number: u32, by: DirectorId) {
        if director == self.members.me() {
            if self
                .gentle
                .question
                .take_if(|it| it.number == number)
                .is_some()
            {
                self.refuse_unproven(|_| true, &OrderError::NotGentle(by));
            }
            return;
        }
        if let Some(left) = self.left {
            let answer = Command::NotAsked {
                director,
                number,
                by,
            };
            self.send(left, &answer);
        }
    }

    fn refuse_unproven(&mut self, which: impl Fn(&Unproven) -> bool, why: &OrderError) {
        let refused = self.gentle.unproven.extract_if(.., |it| which(it));
        let refused: Vec<Ticket> = refused.map(|it| it.ticket).collect();
        for ticket in refused {
            self.answer(ticket, Err(why.clone().into()));
        }
    }

    /// Whether another user may move now.
    fn may_leave(&self, purpose: Purpose) -> bool {
        let most = match purpose {
            Purpose::Reset(ticket, _) => self.most_moves(ticket),
            _ => self.limits.max_parallel_moves,
        };
        self.standing.synced && self.moves.moving() < most
    }

    /// All directors have been asked, and these users are quiet at the others.
    fn are_quiet<T: Table>(&mut self, about: Vec<(UserKey, Purpose)>, table: &mut T) {
        for it in std::mem::take(&mut self.gentle.unproven) {
            self.accept_gently(it.ticket, &it.order, table);
        }
        for (key, purpose) in about {
            if !self.is_quiet(key.hash, true, table) {
                continue;
            }
            match purpose {
                // It is proposed again, as is one that turns out to have a task.
                Purpose::Drain(_) | Purpose::Reset(..) if !self.may_leave(purpose) => {}
                Purpose::Drain(ip) if self.waits_for_tasks(ip) => {
                    self.ask_to_leave(ip, key, None, table);
                }
                Purpose::Reset(ticket, ip) if self.waits_for_tasks(ip) => {
                    self.planned.list(Plan::Reset(ticket, ip)).add(key, None);
                }
                Purpose::Order(ticket) => self.run_quiet(ticket, table),
                Purpose::Drain(ip) | Purpose::Reset(_, ip) => {
                    if self.leave_backend(ip, key, table) == MoveStart::Moves {
                        self.count_moved(purpose);
                    }
                }
            }
        }
    }

    /// The user of an order is quiet everywhere.
    fn run_quiet<T: Table>(&mut self, ticket: Ticket, table: &mut T) {
        let Some(at) = self
            .gentle
            .waiting
            .iter()
            .position(|it| it.ticket == ticket)
        else {
            return;
        };
        if let Request::Order(Order::Move(user, host)) = self.gentle.waiting[at].request
            && self.move_waits(user, host, table)
        {
            return self.ask_for_move((ticket, user, host), None);
        }
        let it = self.gentle.waiting.swap_remove(at);
        self.run(ticket, &it.request, table);
    }

    /// One more user of a drain or a flush is on its way.
    fn count_moved(&mut self, purpose: Purpose) {
        let moved = match purpose {
            Purpose::Order(_) => None,
            Purpose::Drain(ip) => {
                let drain = self.drains.iter_mut().find(|it| it.shown.ip == ip);
                drain.map(|it| &mut it.shown.moved)
            }
            Purpose::Reset(ticket, _) => {
                let reset = self.resets.iter_mut().find(|it| it.ticket == ticket);
                reset.map(|it| &mut it.moved)
            }
        };
        if let Some(moved) = moved {
            *moved += 1;
        }
    }
}

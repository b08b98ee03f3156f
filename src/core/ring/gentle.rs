//! Gentle orders (docs/protocol/ring.md, between Homing directors): a user's sessions end together when all of them are
//! silent, or when the order's time is nearly over. Until then the user stays where it is, and new logins go there too.
//!
//! A question goes round the ring: which of these users pass a [`QuietTest`]? Each director leaves out those who fail it
//! there. The ordinary order follows for those whom the question still names when it is home.

use std::net::IpAddr;

use super::carried::Carried;
use super::moving::MoveStart;
use super::planned::Plan;
use super::{
    ConnId, Gently, GracePeriod, Order, OrderError, Request, RequestError, Ring, Table, Ticket,
};
use crate::backends::BackendError;
use crate::users::shard_of;
use crate::{Mono, UserHash, UserKey, Wall};
use homing_wire::ring::{Command, HOMING_QUIET, Hash, MAX_QUIET, MemberId, QuietTest};

/// How often it is looked whether users who wait have become quiet.
const PAUSE: u64 = Mono::SECOND;
/// A question that is not home by then was lost with a connection, and is asked once more.
const ROUND_LIMIT: u64 = 2 * Mono::SECOND;
/// Questions that one input may begin: enough for all inquiries that a proxy queues.
const MAX_QUESTIONS_AT_ONCE: usize = 64;
/// How long an order waits until it is known whether all directors understand the question.
const PROOF_LIMIT: u64 = 10 * Mono::SECOND;
/// Most gentle orders of single users. Each is a connection of an operator's.
const MAX_GENTLE: usize = 1024;
/// Most users who wait for the next questions: as many as go into some of them.
const MAX_PROPOSED: usize = 8 * MAX_QUIET;

/// What waits until a user is quiet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The order of this ticket.
    Order(Ticket),
    /// Its backend is drained.
    Drain(IpAddr),
    /// Its backend is flushed by this ticket.
    Reset(Ticket, IpAddr),
    /// This director's proxy is about to end a session of the user.
    Inquiry,
}

/// A user who has passed a test here, and for whom the other directors are asked.
#[derive(Clone, Copy, Debug)]
struct Proposal {
    key: UserKey,
    purpose: Purpose,
    test: QuietTest,
    /// If the user fails the test, [`QuietTest::NoSession`] is tried.
    accepts_gap: bool,
}

/// An order about one user.
#[derive(Debug)]
pub(super) struct Waiting {
    pub ticket: Ticket,
    pub request: Request,
    pub user: UserHash,
    pub grace: GracePeriod,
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
    about: Vec<Proposal>,
    until: Mono,
}

/// Gentle orders of this director.
#[derive(Debug, Default)]
pub(super) struct Gentle {
    unproven: Vec<Unproven>,
    pub waiting: Vec<Waiting>,
    pub carried: Carried,
    /// Users who are quiet here, and must be asked for.
    proposed: Vec<Proposal>,
    /// [`Table::take_quiet_inquiries`] may have more.
    pub has_inquiries: bool,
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
        let waiting = self.waiting.iter().map(|it| it.grace.until()).min();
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
        let mut all = asked.chain(&self.proposed);
        all.any(|proposal| proposal.key == key && proposal.purpose != Purpose::Inquiry)
    }

    /// Takes the users of the next question: the first ones that have the same test.
    fn next_question(&mut self) -> (QuietTest, Vec<Proposal>) {
        let first = self.proposed.first();
        let test = first.map_or(QuietTest::Silence, |proposal| proposal.test);
        let alike = self
            .proposed
            .extract_if(.., |proposal| proposal.test == test);
        (test, alike.take(MAX_QUIET).collect())
    }
}

/// The key of a user whose tag does not matter.
fn untagged(hash: UserHash) -> UserKey {
    let tag = crate::TagId(0);
    UserKey { tag, hash }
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
                    grace: GracePeriod::new(self.now.mono, until),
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

    /// Asks whether a user is quiet everywhere, if it is here. The rest of `grace` decides what counts as quiet.
    pub(super) fn propose<T: Table>(
        &mut self,
        key: UserKey,
        purpose: Purpose,
        grace: &GracePeriod,
        table: &mut T,
    ) -> MoveStart {
        if self.gentle.proposed.len() >= MAX_PROPOSED {
            return MoveStart::Full;
        }
        if self.gentle.is_proposed(key) {
            return MoveStart::Passed;
        }
        let proposal = Proposal {
            key,
            purpose,
            test: grace.test(self.now.mono),
            accepts_gap: grace.accepts_gaps(self.now.mono),
        };
        if self.is_quiet(key.hash, proposal.test, false, table) {
            self.gentle.proposed.push(proposal);
            return MoveStart::Asked;
        }
        self.propose_gap(proposal, table)
    }

    /// A user has failed its test. Asks whether it is between two sessions, if that will do.
    fn propose_gap<T: Table>(&mut self, failed: Proposal, table: &mut T) -> MoveStart {
        let test = QuietTest::NoSession;
        if !failed.accepts_gap || !self.is_quiet(failed.key.hash, test, false, table) {
            return MoveStart::Passed;
        }
        self.gentle.proposed.push(Proposal {
            test,
            accepts_gap: false,
            ..failed
        });
        MoveStart::Asked
    }

    /// Whether a user passes a test here. `ends`: its sessions are about to end.
    fn is_quiet<T: Table>(
        &self,
        user: UserHash,
        test: QuietTest,
        ends: bool,
        table: &mut T,
    ) -> bool {
        if test == QuietTest::Inquiry {
            return table.is_quiet(user, test, false);
        }
        let (now, snapshot) = (self.now.wall, &*self.snapshot);
        let is_unseen = table.with(shard_of(user), |shard| {
            shard.has_unseen_sessions(user, now, snapshot)
        });
        !is_unseen && !self.misses_right() && table.is_quiet(user, test, ends)
    }

    /// The end of every input.
    pub(super) fn go_on_gently<T: Table>(&mut self, table: &mut T) {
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
        // A question that our right does not know is over at once, and no input follows it.
        for _ in 0..MAX_QUESTIONS_AT_ONCE {
            self.propose_inquiries(table);
            self.ask_who_is_quiet(table);
            if self.gentle.question.is_some() || !self.gentle.has_inquiries {
                return;
            }
        }
    }

    /// Takes the proxy's inquiries for one question at a time, so that they take turns with the orders.
    fn propose_inquiries<T: Table>(&mut self, table: &mut T) {
        let gentle = &mut self.gentle;
        let is_inquiry = |proposal: &Proposal| proposal.purpose == Purpose::Inquiry;
        if !gentle.has_inquiries || gentle.proposed.iter().any(is_inquiry) {
            return;
        }
        let most = self.right.map_or(usize::MAX, |_| MAX_QUIET);
        let users = table.take_quiet_inquiries(most);
        gentle.has_inquiries = users.len() == most;
        gentle
            .proposed
            .extend(users.into_iter().map(|user| Proposal {
                key: untagged(user),
                purpose: Purpose::Inquiry,
                test: QuietTest::Inquiry,
                accepts_gap: false,
            }));
    }

    /// Nobody else knows of the orders about single users that wait here. Their time is over. Those that are not accepted
    /// yet never will be.
    pub(super) fn hurry(&mut self) {
        self.hurry_carried();
        let now = self.now.mono;
        for waiting in &mut self.gentle.waiting {
            waiting.grace = GracePeriod::new(now, now);
        }
        // In an upgrade the next process gets the others.
        if !self.gentle.carried.is_upgrading() {
            self.refuse_unproven(|_| true, &OrderError::Unanswered);
            self.planned.is_hurried = true;
        }
    }

    fn look_through_waiting<T: Table>(&mut self, table: &mut T) {
        let now = self.now.mono;
        let due = self
            .gentle
            .waiting
            .extract_if(.., |it| it.grace.is_over(now));
        let due: Vec<Waiting> = due.collect();
        for it in due {
            self.run(it.ticket, &it.request, table);
        }
        let mut look = now.after(PAUSE);
        for at in 0..self.gentle.waiting.len() {
            let Waiting {
                ticket,
                user,
                grace,
                ..
            } = self.gentle.waiting[at];
            look = look.min(grace.next_change(now).unwrap_or(look));
            self.propose(untagged(user), Purpose::Order(ticket), &grace, table);
        }
        self.gentle.look = Some(look);
    }

    /// One question at a time. Without others there is nobody to ask.
    fn ask_who_is_quiet<T: Table>(&mut self, table: &mut T) {
        let has_more = !self.gentle.proposed.is_empty() || !self.gentle.unproven.is_empty();
        if self.gentle.question.is_some() || !has_more {
            return;
        }
        let Some(right) = self.right else {
            let about = std::mem::take(&mut self.gentle.proposed);
            return self.are_quiet(about, table);
        };
        let (test, about) = self.gentle.next_question();
        self.gentle.asked = self.gentle.asked.wrapping_add(1);
        let number = self.gentle.asked;
        let users = about
            .iter()
            .filter_map(|proposal| Hash::new(proposal.key.hash.0));
        let users = users.collect();
        self.gentle.question = Some(Question {
            number,
            about,
            until: self.now.mono.after(ROUND_LIMIT),
        });
        self.pass_question(right, self.members.me(), number, test, users, table);
    }

    /// Gives a question to our right, or says to those who have passed it on that nobody can.
    fn pass_question<T: Table>(
        &mut self,
        right: ConnId,
        director: MemberId,
        number: u32,
        test: QuietTest,
        users: Vec<Hash>,
        table: &mut T,
    ) {
        let Some(conn) = self.conns.get(right) else {
            return;
        };
        let Some(by) = conn.director else {
            return;
        };
        if !conn.takes(0, HOMING_QUIET) {
            return self.not_asked(director, number, by, table);
        }
        // An older director knows only QUIET, and has its own test for that.
        let test = match conn.takes(0, test.level()) {
            true => test,
            false => QuietTest::Silence,
        };
        let question = Command::Quiet {
            director,
            number,
            test,
            users,
        };
        self.send(right, &question);
    }

    /// QUIET or QUIET-IF, from our left.
    pub(super) fn quiet_received<T: Table>(
        &mut self,
        id: ConnId,
        director: MemberId,
        number: u32,
        test: QuietTest,
        users: &[Hash],
        table: &mut T,
    ) {
        if self.left != Some(id) {
            return;
        }
        if director == self.members.me() {
            let ours = |it: &mut Question| it.number == number;
            if let Some(question) = self.gentle.question.take_if(ours) {
                self.question_is_home(question, users, table);
            }
            return;
        }
        let member = self.members.get_mut(director);
        // A question of a director that has gone ends here the second time.
        if !member.is_some_and(|member| member.has_asked(number)) {
            return;
        }
        let users = users.iter().copied();
        let quiet = users.filter(|hash| self.is_quiet(UserHash(hash.get()), test, true, table));
        let quiet: Vec<Hash> = quiet.collect();
        if let Some(right) = self.right {
            self.pass_question(right, director, number, test, quiet, table);
        }
    }

    /// Our question has been at all directors. `quiet`: the users whom none has left out.
    fn question_is_home<T: Table>(&mut self, question: Question, quiet: &[Hash], table: &mut T) {
        let mut passed = Vec::new();
        for proposal in question.about {
            let user = proposal.key.hash;
            if quiet.iter().any(|hash| hash.get() == user.0) {
                passed.push(proposal);
            } else if proposal.purpose == Purpose::Inquiry {
                table.quiet_inquiry_answered(user, false);
            } else {
                self.propose_gap(proposal, table);
            }
        }
        self.are_quiet(passed, table);
    }

    /// NOT-ASKED, or our right does not know the question.
    pub(super) fn not_asked<T: Table>(
        &mut self,
        director: MemberId,
        number: u32,
        by: MemberId,
        table: &mut T,
    ) {
        if director == self.members.me() {
            let Some(question) = self.gentle.question.take_if(|it| it.number == number) else {
                return;
            };
            self.refuse_unproven(|_| true, &OrderError::NotGentle(by));
            for proposal in question.about {
                // The proxy has to go by its own sessions.
                if proposal.purpose == Purpose::Inquiry {
                    table.quiet_inquiry_answered(proposal.key.hash, true);
                }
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
    fn are_quiet<T: Table>(&mut self, about: Vec<Proposal>, table: &mut T) {
        for it in std::mem::take(&mut self.gentle.unproven) {
            self.accept_gently(it.ticket, &it.order, table);
        }
        for Proposal {
            key, purpose, test, ..
        } in about
        {
            match purpose {
                Purpose::Inquiry => table.quiet_inquiry_answered(key.hash, true),
                _ if !self.is_quiet(key.hash, test, true, table) => {}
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
            // Otherwise the user is proposed again, since it may not stay quiet for that long.
            if self.may_begin_move() {
                self.ask_for_move((ticket, user, host), None);
            }
            return;
        }
        let it = self.gentle.waiting.swap_remove(at);
        self.run(ticket, &it.request, table);
    }

    /// One more user of a drain or a flush is on its way.
    fn count_moved(&mut self, purpose: Purpose) {
        let moved = match purpose {
            Purpose::Order(_) | Purpose::Inquiry => None,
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

//! Graceful commands: they are accepted when the ring knows QUIET, and go on for each user who is quiet everywhere.

use std::time::Duration;

use crate::backends::BackendError;
use crate::evidence::MoveRules;
use crate::ring::commands::{GracePeriod, GracefulCommand, Mover, QuietAnswer, is_quiet};
use crate::ring::driver::{
    CommandError, Graceful, LocalProxy, Request, RequestError, Table, Ticket, TierCommand,
};
use crate::ring::moves::leaving::MoveStart;
use crate::ring::tier::questions::{Plan, Proposal, QuietPurpose, SingleMove};
use crate::ring::{Ring, drains};
use crate::{Mono, TagId, UserKey, Wall};

/// Questions that one input may begin: enough for all inquiries that a proxy queues.
const MAX_QUESTIONS_AT_ONCE: usize = 64;
/// Most graceful commands about single users. Each has a connection of an operator.
const MAX_GRACEFUL: usize = 1024;
/// Later than any deadline.
const EVER: Mono = Mono(u64::MAX);

impl Ring {
    /// An operator has given a graceful command. It is rejected if a proxy of the ring does not know QUIET.
    pub(super) fn begin_graceful<T: Table>(
        &mut self,
        ticket: Ticket,
        command: &Graceful,
        table: &mut T,
    ) -> Result<(), RequestError> {
        if self.graceful.count() + self.interrupted.all().len() >= MAX_GRACEFUL {
            return Err(RequestError::Busy);
        }
        // Nobody should wait for this error.
        if let Request::Command(TierCommand::Move(_, to)) = *command.request
            && self.tier.backends().find(to).is_none()
        {
            return Err(CommandError::from(BackendError::Unknown(to)).into());
        }
        match self.tier.mesh.right() {
            Some(_) => self
                .graceful
                .add_unproven(ticket, command, self.tier.now().mono),
            None => self.accept_graceful(ticket, command, table),
        }
        Ok(())
    }

    fn accept_graceful<T: Table>(&mut self, ticket: Ticket, command: &Graceful, table: &mut T) {
        let now = self.tier.now();
        let seconds = u64::from(command.seconds);
        let until = now.mono + Duration::from_secs(seconds);
        match &*command.request {
            &Request::Command(TierCommand::Drain(backend, pace)) => {
                let until = Some(Wall(now.wall.0 + seconds));
                let result =
                    drains::commands::begin(backend, pace, until, ticket.asker(), &mut self.tier);
                self.answer_when_synced(
                    ticket,
                    &command.request,
                    result.map_err(RequestError::Command),
                );
            }
            &Request::ResetUsers { backend, max } => {
                let range = backend.map(|id| id..=id);
                let begun = self.begin_flush(ticket, range, max, Some(until), command.rate);
                self.answer_if_failed(ticket, begun);
            }
            request => {
                self.overtake(command.user);
                let waiting = GracefulCommand {
                    ticket,
                    request: request.clone(),
                    user: command.user,
                    grace: GracePeriod::new(now.mono, until),
                };
                self.graceful.add(waiting, now.mono);
                self.check_graceful(table);
            }
        }
    }

    /// Checks the commands that are due, and sends the next question.
    pub(super) fn advance_graceful<T: Table>(&mut self, table: &mut T) {
        let now = self.tier.now().mono;
        // The users of a lost question are proposed again.
        self.tier.questions.quiet.take_lost(now);
        self.reject_unproven(now, CommandError::Unanswered);
        if self.graceful.next_deadline().is_some_and(|at| at <= now) {
            self.check_graceful(table);
        }
        // A question that our right does not know is over at once, and no input follows it.
        for _ in 0..MAX_QUESTIONS_AT_ONCE {
            let answer = self
                .quiet
                .ask(self.graceful.has_unproven(), &mut self.tier, table);
            self.follow_quiet_answer(answer, table);
            if !self.quiet.can_ask_more(&self.tier) {
                return;
            }
        }
    }

    /// Runs the commands whose time is over, and has the users of the others asked for if they are quiet here.
    fn check_graceful<T: Table>(&mut self, table: &mut T) {
        let now = self.tier.now().mono;
        for due in self.graceful.take_due(now) {
            self.run(due.ticket, &due.request, table);
        }
        for command in self.graceful.check(now) {
            // Its tag does not matter.
            let key = UserKey {
                tag: TagId(0),
                hash: command.user,
            };
            self.quiet.propose(
                key,
                QuietPurpose::Command(command.ticket),
                &command.grace,
                &self.tier,
                table,
            );
        }
    }

    /// Rejects the commands that are not accepted yet, and whose wait for that ends by `time`.
    fn reject_unproven(&mut self, time: Mono, why: CommandError) {
        self.replies
            .fail_all(self.graceful.drop_unproven(time), why, &mut self.tier.mesh);
    }

    /// The process ends soon, and no other proxy knows the commands about single users that wait here. So their time is
    /// over. In an upgrade the next process gets those that it can.
    pub(in crate::ring) fn hurry(&mut self) {
        if !self.interrupted.is_upgrading() {
            while let Some(command) = self.interrupted.take_first() {
                self.resume(command);
            }
            self.reject_unproven(EVER, CommandError::Unanswered);
            self.task_waits.hurry();
        }
        self.graceful.hurry(self.tier.now().mono);
    }

    pub(super) fn follow_quiet_answer<T: Table>(
        &mut self,
        answer: Option<QuietAnswer>,
        table: &mut T,
    ) {
        match answer {
            Some(QuietAnswer::Quiet(users)) => {
                // The question has shown that all proxies know it.
                for (ticket, command) in self.graceful.take_unproven() {
                    self.accept_graceful(ticket, &command, table);
                }
                for proposal in users {
                    self.user_is_quiet(proposal, table);
                }
            }
            Some(QuietAnswer::NotAsked(by)) => {
                self.reject_unproven(EVER, CommandError::NotGraceful(by))
            }
            None => {}
        }
    }

    /// A user is quiet at the other proxies. One that cannot go on now is proposed again.
    fn user_is_quiet<T: Table>(&mut self, proposal: Proposal, table: &mut T) {
        let key = proposal.key;
        if proposal.purpose == QuietPurpose::Inquiry {
            return table.proxy().quiet_inquiry_answered(key.hash, true);
        }
        if !is_quiet(key.hash, proposal.test, true, &self.tier, table) {
            return;
        }
        let mut mover = Mover {
            tier: &mut self.tier,
            moves: &mut self.moves,
            task_waits: &mut self.task_waits,
            quiet: &mut self.quiet,
            pace: &mut self.pace,
            evidence: &self.evidence,
            records: &mut self.records,
            table,
        };
        let is_synced = mover.tier.is_synced();
        match proposal.purpose {
            QuietPurpose::Command(ticket) => self.run_quiet(ticket, table),
            QuietPurpose::Drain(backend) if is_synced => {
                let is_paced = mover.tier.drains().is_paced(backend);
                let limit = mover.limit(is_paced, mover.tier.limits().max_parallel_moves);
                if !mover.has_room(limit) {
                    return;
                }
                if mover.waits_for_tasks(backend) {
                    mover.ask_to_leave(backend, key, None, limit);
                } else if mover.leave(backend, key, limit, MoveRules::Homing) == MoveStart::Moves {
                    let (drains, _) = self.tier.change_drains();
                    drains.count_moved(backend);
                }
            }
            QuietPurpose::Flush(ticket, backend) if is_synced => {
                let limit = self.flushes.limit(ticket, &mover);
                if !mover.has_room(limit) {
                    return;
                }
                if mover.waits_for_tasks(backend) {
                    self.task_waits.ask_once(Plan::Flush(ticket, backend), key);
                } else if mover.leave(backend, key, limit, ticket.rules()) == MoveStart::Moves {
                    self.flushes.count_moved(ticket);
                }
            }
            QuietPurpose::Drain(_) | QuietPurpose::Flush(..) | QuietPurpose::Inquiry => {}
        }
    }

    /// The user of a command is quiet everywhere.
    fn run_quiet<T: Table>(&mut self, ticket: Ticket, table: &mut T) {
        if let Some(command) = self.graceful.get(ticket)
            && let Request::Command(TierCommand::Move(user, to)) = command.request
            && self.move_waits(user, to, table)
        {
            // Otherwise the user is proposed again, since it may not stay quiet for that long.
            if self.may_begin_move() {
                self.task_waits
                    .add_single_move(SingleMove { ticket, user, to }, None);
            }
        } else if let Some(command) = self.graceful.take(ticket) {
            self.run(ticket, &command.request, table);
        }
    }
}

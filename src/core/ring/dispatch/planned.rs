//! An operator's move of one user waits: for the user's tasks, for an upgrade of this process, and with fencing until the
//! ring has closed again.

use crate::backends::Backend;
use crate::ring::commands::longest_wait;
use crate::ring::driver::{CommandError, RequestError, Staying, Table, TierCommand};
use crate::ring::moves::UserMoves;
use crate::ring::moves::departures::LONGEST_LOOK;
use crate::ring::tier::questions::{Plan, SingleMove};
use crate::ring::{Ring, evidence};
use crate::{UserHash, UserKey};
use homing_wire::identity::BackendId;

/// Most moves of single users that wait. Each has a connection of an operator.
const MAX_SINGLE_MOVES: usize = 1024;

impl Ring {
    /// Whether a planned move may begin. False: this process is being upgraded, or fencing does not know that the ring
    /// is a majority. The upgrade of any proxy opens the ring for a moment.
    pub(super) fn may_begin_move(&self) -> bool {
        !self.interrupted.is_upgrading() && self.tier.require_majority().is_ok()
    }

    /// Whether the move of a user waits: for the user's tasks, or for [`Ring::may_begin_move`]. False also if the move is
    /// rejected, or changes nothing.
    pub(super) fn move_waits<T: Table>(
        &self,
        user: UserHash,
        to: BackendId,
        table: &mut T,
    ) -> bool {
        let tier = &self.tier;
        let is_possible = |target: &&Backend| {
            !tier.leases().is_fenced(&tier.mesh)
                && !tier.leases().is_half()
                && tier.must_serve(target).is_ok()
        };
        let Some(target) = tier.backends().find(to).filter(is_possible) else {
            return false;
        };
        if !self.may_begin_move() {
            return true;
        }
        if !self.task_waits.is_needed() {
            return false;
        }
        let key = UserKey {
            tag: target.tag,
            hash: user,
        };
        // An unknown user may be having its first delivery.
        tier.peek(key, table).is_none_or(|entry| {
            let from = tier.backends().by_slot(entry.backend());
            !entry.is_killing() && from.is_some_and(|from| from.id != to && !from.down)
        })
    }

    /// Gives an unknown user an entry where another proxy may have placed her, so that she leaves that backend
    /// only on evidence. Returns true if that must wait.
    pub(super) fn awaits_entry<T: Table>(
        &mut self,
        user: UserHash,
        to: BackendId,
        table: &mut T,
    ) -> bool {
        let tier = &mut self.tier;
        let Ok((key, _)) = UserMoves::check_target(user, to, tier, table) else {
            return false;
        };
        let in_doubt = self.evidence.backend_in_doubt(key, tier);
        in_doubt.is_some_and(|backend| !evidence::enter(user, backend, tier, table))
    }

    /// The user and her backend, if that must close her connections before she moves. `None` also if the move is rejected,
    /// or changes nothing.
    pub(super) fn departure_for<T: Table>(
        &mut self,
        SingleMove { ticket, user, to }: SingleMove,
        table: &mut T,
    ) -> Option<(UserKey, BackendId)> {
        let tier = &mut self.tier;
        let (key, _) = UserMoves::check_target(user, to, tier, table).ok()?;
        let entry = tier.peek(key, table).filter(|entry| !entry.is_killing())?;
        let from = tier.address_of(entry.backend())?;
        (from != to && evidence::is_required_by(ticket.rules(), from, tier)).then_some((key, from))
    }

    /// Has a move wait. It is answered when it begins, or fails.
    pub(super) fn plan_move(&mut self, single: SingleMove) -> Result<(), RequestError> {
        if self.task_waits.count_single_moves() + self.interrupted.all().len() >= MAX_SINGLE_MOVES {
            return Err(RequestError::Busy);
        }
        self.overtake(single.user);
        let until = self.tier.now().mono + longest_wait(self.tier.limits());
        self.task_waits.add_single_move(single, Some(until));
        Ok(())
    }

    /// Sends the questions of all moves, flushes and drains that wait for tasks, and ends the single moves that can end.
    pub(super) fn advance_planned<T: Table>(&mut self, table: &mut T) {
        self.tier.mesh.watch_right();
        if !self.task_waits.prepare(&mut self.tier.mesh) {
            return;
        }
        for plan in self.task_waits.plans() {
            if !self.is_wanted(plan) {
                self.task_waits.remove(plan, &mut self.tier);
            }
        }
        // First for answers that have come or expired, then for those of a proxy without a ring.
        self.finish_single_moves(table);
        if self.task_waits.is_needed() {
            self.task_waits.send_questions(&mut self.tier, table);
            self.finish_single_moves(table);
        }
    }

    /// Whether the command of a plan still waits for it.
    fn is_wanted(&self, plan: Plan) -> bool {
        match plan {
            Plan::Move(single) => {
                self.task_waits.deadline_of(single).is_some()
                    || self.graceful.get(single.ticket).is_some()
            }
            Plan::Flush(ticket, backend) => self.flushes.is_at(ticket, backend),
            Plan::Drain(backend) => {
                self.task_waits.applies_to(backend, &self.tier)
                    && self.tier.drains().is_active(backend)
            }
        }
    }

    fn finish_single_moves<T: Table>(&mut self, table: &mut T) {
        let now = self.tier.now().mono;
        let may_begin = self.may_begin_move();
        for single in self.task_waits.single_moves() {
            let plan = Plan::Move(single);
            // A move before it in this loop may have overtaken it.
            if !self.task_waits.contains(plan) {
                continue;
            }
            let is_departing = self.moves.departures().has_single(single);
            let is_free = may_begin && self.task_waits.take_free(plan, 1, now).is_some();
            let is_due = !self.awaits_entry(single.user, single.to, table)
                && (is_free || !self.move_waits(single.user, single.to, table));
            let result = if is_due && !is_departing {
                self.task_waits.remove(plan, &mut self.tier);
                self.graceful.forget(single.ticket);
                if let Some((key, from)) = self.departure_for(single, table) {
                    let until = now + LONGEST_LOOK + longest_wait(self.tier.limits());
                    self.task_waits.await_departure(single, until);
                    let departures = self.moves.departures_mut();
                    departures.begin(key, from, Some(single), single.ticket.rules(), &self.tier);
                    continue;
                }
                self.carry_out(
                    &TierCommand::Move(single.user, single.to),
                    single.ticket.asker(),
                    table,
                )
            } else if self
                .task_waits
                .deadline_of(single)
                .is_some_and(|deadline| deadline <= now)
            {
                Err(match self.task_waits.remove(plan, &mut self.tier) {
                    Some(task) => CommandError::Stays(Box::new(Staying { count: 1, task })),
                    None if self.tier.require_majority().is_err() => CommandError::NoMajority,
                    None => CommandError::TasksUnknown,
                })
            } else {
                continue;
            };
            self.answer(single.ticket, result.map_err(RequestError::Command));
        }
    }
}

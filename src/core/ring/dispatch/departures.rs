//! MAY-LEAVE at each proxy, and what follows when a departure of this one has ended.

use std::collections::BTreeMap;

use crate::evidence::{HeldUsers, Obstacle};
use crate::ring::Ring;
use crate::ring::driver::{
    BackendConnections, Clientele, CommandError, ConnId, LocalProxy, OpenConnections, RequestError,
    Table,
};
use crate::ring::moves::UserMoves;
use crate::ring::moves::departures::{Decided, Verdict};
use crate::ring::moves::leaving::{hashed_backend, still_on};
use crate::ring::tier::questions::Plan;
use crate::ring::tier::takes_users;
use crate::{UserHash, UserKey};
use homing_wire::ring::{Closure, Command, MayLeave};

/// Questions that a proxy without a ring answers for itself in one input: looking, closing, and the release.
const ROUNDS_AT_ONCE: usize = 3;

impl Ring {
    /// Sends the questions that are due, and announces the moves of users who may leave.
    pub(super) fn advance_departures<T: Table>(&mut self, table: &mut T) {
        self.moves.open_expired_gates(&mut self.tier, table);
        let leases = self.tier.leases();
        if self.interrupted.is_upgrading() || leases.is_fenced(&self.tier.mesh) || leases.is_half()
        {
            self.moves.cancel_departures();
        }
        for question in self.flushes.last_questions(&mut self.tier) {
            self.pass_on_may_leave(question, table);
        }
        for _ in 0..ROUNDS_AT_ONCE {
            for question in self.moves.departures_mut().questions(&mut self.tier) {
                self.pass_on_may_leave(question, table);
            }
            self.follow_verdicts(table);
        }
        let departures = self.moves.departures_mut();
        departures.end_rests(self.evidence.given_up(), &self.tier);
    }

    /// See [`crate::ring::RingView::held_users`].
    pub(in crate::ring) fn held_users(&self) -> Vec<(HeldUsers, bool)> {
        let now = self.tier.now().mono;
        let known = self.moves.departures().held_users(now);
        let new = self.evidence.held_new_users(now);
        // After `disable --keep-users` new users are served at a backend that answers.
        let is_waiting = |held: &HeldUsers| {
            let backend = self.backends().find(held.backend);
            !self.evidence.answers(held.backend, &self.tier)
                || backend.is_some_and(|it| it.is_being_disabled(self.tier.records()))
                || self.tier.drains().is_active(held.backend)
        };
        // Where known users stay too, they are the ones to name.
        let all = new.filter(is_waiting).chain(known);
        let held = BTreeMap::from_iter(all.map(|held| (held.backend, held)));
        let wanted = held.into_values().filter_map(|held| {
            let is_down = self.backends().find(held.backend)?.down;
            (is_down || self.tier.drains().is_active(held.backend)).then_some((held, is_down))
        });
        wanted.collect()
    }

    /// See [`crate::ring::RingView::held_hash_ring`].
    pub(in crate::ring) fn held_hash_ring(&self) -> Option<HeldUsers> {
        let is_held = !self.tier.snapshot().earlier_rings.is_empty();
        let held = self.evidence.held_new_users(self.tier.now().mono);
        // One that should get no users is the first to name.
        let takes_users =
            |it: &HeldUsers| self.backends().find(it.backend).is_some_and(takes_users);
        held.filter(|_| is_held).min_by_key(takes_users)
    }

    /// Handles a received MAY-LEAVE line.
    pub(super) fn may_leave_received<T: Table>(
        &mut self,
        id: ConnId,
        mut question: MayLeave,
        table: &mut T,
    ) {
        let mesh = &mut self.tier.mesh;
        if question.asker == mesh.me() {
            self.may_leave_is_home(&question, table);
            // Behind the next line of this read the answer might not hold any more.
            return self.follow_verdicts(table);
        }
        if !mesh.may_go_on(question.hops, 0) {
            return;
        }
        if !question.is_unsupported {
            return self.pass_on_may_leave(question, table);
        }
        question.hops += 1;
        if let Some(left) = mesh.left().filter(|&left| left != id) {
            mesh.send(left, &Command::MayLeave(question));
        }
    }

    /// Answers a question here, and sends it on. At a gap in the ring it is lost.
    fn pass_on_may_leave<T: Table>(&mut self, mut question: MayLeave, table: &mut T) {
        let mesh = &self.tier.mesh;
        let is_ours = question.asker == mesh.me();
        question.is_unsupported = !self.tier.requires_evidence()
            || mesh.right().is_some() && !mesh.has_right_of_own_level();
        if !question.is_unsupported {
            self.answer_may_leave(&mut question, table);
        }
        question.hops += 1;
        let mesh = &mut self.tier.mesh;
        let next = if question.is_unsupported {
            mesh.left().filter(|_| !is_ours)
        } else {
            mesh.right()
        };
        match next {
            Some(next) => mesh.send(next, &Command::MayLeave(question)),
            None if is_ours => self.may_leave_is_home(&question, table),
            None => {}
        }
    }

    /// Closes or opens the users' gates, and leaves out those who have a connection here.
    fn answer_may_leave<T: Table>(&mut self, question: &mut MayLeave, table: &mut T) {
        let tier = &mut self.tier;
        let signature = self.evidence.serving.signature(tier);
        let known = tier.backends().find(question.backend);
        let tag = known.map(|backend| backend.tag);
        let is_sure = tag.is_some() && signature.is_some() && table.proxy().knows_all_tasks();
        let (backend, asker) = (question.backend, question.asker);
        // A line without users asks for all, and only a proxy without a connection signs it.
        let signs =
            !question.users.is_empty() || self.evacuations.close(backend, tier, table) && is_sure;
        let signature = signature.filter(|_| signs).unwrap_or(0);
        question.signatures = question.signatures.wrapping_add(signature);
        let serves_dovecot = table.proxy().clientele() == Clientele::Dovecot;
        let can_watch = serves_dovecot && self.evidence.can_watch_at(backend, table.proxy());
        question.is_watched |= can_watch && !question.closes;
        // Where nobody can see its effect, the kick of the move will do.
        let kicks_relayed = serves_dovecot && question.is_watched;
        let watches = can_watch && question.is_watched && question.closes;
        for (hash, closure) in &mut question.users {
            let user = UserHash(hash.get());
            match tag.map(|tag| UserKey { tag, hash: user }) {
                Some(key) if question.closes => {
                    self.moves
                        .close_gate(key, backend, asker, kicks_relayed, tier, table)
                }
                Some(key) => self.moves.release_gate(key, asker, tier, table),
                None => {}
            }
            let own = match table.proxy().open_connections(user, backend) {
                OpenConnections::Overdue(local) => {
                    let example = || local.to_task(*hash, tier.mesh.me());
                    question.example.get_or_insert_with(example);
                    Closure::Overdue
                }
                OpenConnections::Some if question.closes => Closure::Open,
                OpenConnections::Some | OpenConnections::None if is_sure => Closure::Free,
                OpenConnections::Some | OpenConnections::None => Closure::Open,
            };
            *closure = own.max(*closure);
            // For a user with a record the asker sends the `who`.
            let has_record = || self.evidence.given_up().keeping(user, backend).is_some();
            if watches && *closure == Closure::Free && !has_record() {
                *closure = table.proxy().watch_at(user, backend);
            }
        }
        // The records go ahead of the line, so the asker has them.
        self.evidence
            .record_given_up(false, &mut self.records, tier, table);
    }

    fn may_leave_is_home<T: Table>(&mut self, answer: &MayLeave, table: &mut T) {
        self.evidence
            .advance(&mut self.records, &mut self.tier, table);
        let may_move = self.may_begin_move();
        let (evidence, tier) = (&self.evidence, &mut self.tier);
        if answer.users.is_empty() {
            return self.flushes.last_question_is_home(answer, may_move, tier);
        }
        let departures = self.moves.departures_mut();
        departures.answered(answer, may_move, evidence, tier, table.proxy());
    }

    fn follow_verdicts<T: Table>(&mut self, table: &mut T) {
        let all = self.moves.departures_mut().take_decided();
        if !all.is_empty() {
            self.flushes.wake(&mut self.tier.mesh);
        }
        for decided in all {
            let (key, from) = (decided.key, decided.from);
            let (evidence, records, tier) = (&self.evidence, &mut self.records, &mut self.tier);
            match &decided.verdict {
                Verdict::Leaves(true) => evidence.user_is_gone(key.hash, from, records, tier),
                Verdict::Stays(Obstacle::Survivors(survivors)) => {
                    evidence.user_has_survivors(key.hash, from, survivors, records, tier);
                }
                Verdict::Leaves(false) | Verdict::Stays(_) => {}
            }
            let may_leave = matches!(decided.verdict, Verdict::Leaves(_));
            let has_moved = self.follow_verdict(decided, table);
            if may_leave && !has_moved {
                self.moves.departures_mut().release(key, from);
            }
            self.moves.end_exemption(key);
        }
    }

    /// Announces a move, and answers its command. Returns whether the user has moved.
    fn follow_verdict<T: Table>(&mut self, decided: Decided, table: &mut T) -> bool {
        let Decided { key, from, .. } = decided;
        let is_there = still_on(from, key, &mut self.tier, table).is_some();
        let Some(single) = decided.single else {
            let to = hashed_backend(key, &self.tier).filter(|&to| is_there && to != from);
            let to = to.filter(|_| matches!(decided.verdict, Verdict::Leaves(_)));
            match to {
                Some(to) => self.moves.start(key, to, &mut self.tier, table),
                None => self.tier.change_drains().0.count_stayed(from),
            }
            return to.is_some();
        };
        // A later command has overtaken it.
        if !self.task_waits.contains(Plan::Move(single)) {
            return false;
        }
        self.task_waits.remove(Plan::Move(single), &mut self.tier);
        let result = match decided.verdict {
            Verdict::Stays(obstacle) => Err(CommandError::Held(Box::new(HeldUsers {
                backend: from,
                count: 1,
                obstacle,
            }))),
            Verdict::Leaves(_) if is_there => {
                UserMoves::check_target(single.user, single.to, &mut self.tier, table)
                    .map(|_| self.moves.start(key, single.to, &mut self.tier, table))
            }
            Verdict::Leaves(_) => Err(CommandError::Moving),
        };
        let has_moved = result.is_ok();
        self.answer(single.ticket, result.map_err(RequestError::Command));
        has_moved
    }
}

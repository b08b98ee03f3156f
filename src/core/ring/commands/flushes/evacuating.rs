//! What a flush does for backends that are down: it announces their evacuation, and moves waiting users first.

use super::{BackendFlush, Flushes, MAX_FLUSHES};
use crate::ring::commands::evacuations::{Evacuations, LIFETIME, REPEAT_INTERVAL, WaitingUser};
use crate::ring::commands::mover::{MoveLimit, Mover};
use crate::ring::commands::replies::Replies;
use crate::ring::commands::urgent::MAX_URGENT_MOVES;
use crate::ring::driver::{Asker, Table};
use crate::ring::leases::{Renewal, RollOutcome};
use crate::ring::mesh::Mesh;
use crate::ring::moves::leaving::{MoveStart, still_on};
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;
use homing_wire::identity::BackendId;

impl Flushes {
    /// Has a user moved ahead of the others, if a flush is to move that user anyway.
    pub fn move_first<T: Table>(&mut self, user: WaitingUser, tier: &mut TierState, table: &mut T) {
        let mut all = self.active.iter_mut().chain(&mut self.deferred);
        if let Some(flush) = all.find(|flush| flush.evacuates(user.backend, tier))
            && still_on(user.backend, user.key, tier, table).is_some()
        {
            let now = tier.now().mono;
            flush.urgent.push(user, now);
            self.pace.restrain_bulk(now);
        }
    }

    /// Whether a flush empties a backend that is down.
    pub fn has_evacuation(&self, tier: &TierState) -> bool {
        let mut all = self.active.iter().chain(&self.deferred);
        all.any(|flush| flush.is_evacuation(tier))
    }

    pub fn roll_call_is_home(&mut self, outcome: &RollOutcome, renewal: Renewal, mesh: &Mesh) {
        self.pace.waves.roll_call_is_home(outcome);
        for closing in self.closings() {
            closing.roll_call_is_home(outcome, renewal, mesh);
        }
    }

    /// Ends the automatic flushes of which a backend is back, and activates deferred ones as far as there is room. Such a
    /// flush would go on as a rebalance against the weight of the slow start, and end working sessions.
    pub(super) fn review(&mut self, replies: &mut Replies, tier: &mut TierState) {
        // Stranded users are half done: their kicks must still be sent.
        let is_void = |flush: &mut BackendFlush| {
            (flush.ticket.asker() == Asker::Health || flush.is_retry())
                && flush.stranded.is_empty()
                && flush.evacuated(tier).count() < flush.backends.len().max(1)
        };
        let active = self.active.extract_if(.., is_void);
        for flush in Vec::from_iter(active.chain(self.deferred.extract_if(.., is_void))) {
            flush.finish(replies, &mut tier.mesh);
        }
        let room = MAX_FLUSHES.saturating_sub(self.active.len());
        let count = room.min(self.deferred.len());
        self.active.extend(self.deferred.drain(..count));
    }

    /// Begins the moves of waiting users, the longest wait first, as far as the limits and the pace allow.
    pub(super) fn move_waiting_users<T: Table>(&mut self, mover: &mut Mover<'_, T>) {
        let now = mover.tier.now().mono;
        // Each pass takes a user from a queue.
        loop {
            let all = self.active.iter_mut().chain(&mut self.deferred);
            let next = all
                .filter_map(|flush| Some((flush.urgent.oldest()?, flush)))
                .filter(|(_, flush)| flush.has_room_for_urgent(mover))
                .min_by_key(|(since, _)| *since);
            let Some((since, flush)) = next else {
                return;
            };
            let earliest = self.pace.waves.earliest_start(since);
            if now < earliest {
                return mover
                    .tier
                    .mesh
                    .timers_mut()
                    .advance(Timer::Flushes, earliest);
            }
            if flush.move_waiting_user(mover) {
                self.pace.waves.move_begun(mover.tier);
            }
        }
    }

    /// Whether users wait for the room under a limit, which no other user may take then.
    pub(super) fn is_room_reserved(&self, tier: &TierState) -> bool {
        let mut all = self.active.iter().chain(&self.deferred);
        all.any(|flush| flush.urgent.oldest().is_some() && flush.is_limited(tier))
    }

    /// Sends EVACUATE where it is due. A flush that moves all its users at once needs none.
    pub(super) fn announce<T: Table>(
        &mut self,
        evacuations: &mut Evacuations,
        mover: &mut Mover<'_, T>,
    ) {
        let now = mover.tier.now().mono;
        let are_all_behind = !self.deferred.is_empty() || !self.pace.has_room_for_bulk();
        for flush in self.active.iter_mut().chain(&mut self.deferred) {
            let is_due = match flush.next_announcement {
                Some(next) => next <= now,
                None => {
                    are_all_behind
                        || !mover.has_room(flush.limit(mover))
                        || flush.is_slow(mover.tier)
                }
            };
            let has_expired = |next| next + (LIFETIME - REPEAT_INTERVAL) <= now;
            flush.findings.has_missed_announcement |=
                flush.next_announcement.is_some_and(has_expired);
            if is_due {
                let backends = Vec::from_iter(flush.announced(mover.tier));
                flush.next_announcement = (!backends.is_empty()).then(|| now + REPEAT_INTERVAL);
                if flush.urgent.is_overloaded(now) {
                    flush.findings.has_missed_announcement = true;
                } else {
                    // Otherwise the clients would come back faster than their users can move.
                    let can_keep_up = !flush.is_limited(mover.tier) && !flush.is_retry();
                    let share = can_keep_up.then_some(flush.announcements);
                    flush.announcements = flush.announcements.wrapping_add(1);
                    for backend in backends {
                        evacuations.announce(backend, share, mover.tier);
                    }
                }
            }
            if let Some(next) = flush.next_announcement {
                mover.tier.mesh.timers_mut().advance(Timer::Flushes, next);
            }
        }
    }
}

impl BackendFlush {
    /// Whether the users of one of its backends leave without any wait: that is down, and the flush is not graceful.
    pub(super) fn is_forced_at(&self, backend: BackendId, tier: &TierState) -> bool {
        self.until.is_none()
            && tier
                .backends()
                .find(backend)
                .is_some_and(|known| known.down)
    }

    pub(super) fn is_evacuation(&self, tier: &TierState) -> bool {
        self.evacuated(tier).next().is_some()
    }

    fn evacuates(&self, backend: BackendId, tier: &TierState) -> bool {
        self.backends.contains(&backend) && self.is_forced_at(backend, tier)
    }

    fn evacuated(&self, tier: &TierState) -> impl Iterator<Item = BackendId> {
        let backends = self.backends.iter().copied();
        backends.filter(move |&backend| self.is_forced_at(backend, tier))
    }

    /// The backends whose logins wait. Users without another backend go on using theirs, unless the flush closes it.
    fn announced(&self, tier: &TierState) -> impl Iterator<Item = BackendId> {
        let served = tier.served_tags();
        self.evacuated(tier).filter(move |&backend| {
            let known = tier.backends().find(backend);
            known.is_some_and(|known| served.contains(&known.tag)) || self.closes(backend, tier)
        })
    }

    /// Whether the flush takes its time even with few users: it closes its backend, or has several to evacuate in turn.
    fn is_slow(&self, tier: &TierState) -> bool {
        let mut backends = self.evacuated(tier);
        let first = backends.next();
        first.is_some_and(|first| self.closes(first, tier)) || backends.next().is_some()
    }

    /// Whether `max_moves` binds waiting users too. Thousands of flush scripts would time out in their queue.
    fn is_limited(&self, tier: &TierState) -> bool {
        self.has_own_limit || tier.limits().has_move_limit || tier.limits().flush_script
    }

    fn has_room_for_urgent<T: Table>(&self, mover: &Mover<'_, T>) -> bool {
        if self.is_limited(mover.tier) {
            mover.has_room(self.limit(mover))
        } else {
            mover.moves.exempt() < MAX_URGENT_MOVES
        }
    }

    /// Takes the first waiting user. Returns whether a move has begun.
    fn move_waiting_user<T: Table>(&mut self, mover: &mut Mover<'_, T>) -> bool {
        let Some(WaitingUser { key, backend }) = self.urgent.pop() else {
            return false;
        };
        // A confirmation would bring the user back. The login asks again.
        let entry = mover.tier.entry_of(key, mover.table);
        if entry.is_some_and(|entry| entry.is_weak()) && mover.tier.mesh.right().is_some()
            || !self.evacuates(backend, mover.tier)
            || mover.leave(
                backend,
                key,
                MoveLimit::Parallel(self.max_moves),
                self.ticket.rules(),
            ) != MoveStart::Moves
        {
            return false;
        }
        self.moved += 1;
        if !self.is_limited(mover.tier) {
            mover.moves.exempt_from_limit(key);
        }
        true
    }
}

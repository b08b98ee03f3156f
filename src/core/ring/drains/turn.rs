//! A turn of the drains that this proxy carries out: users are found, and leave at the drain's rate.

use std::time::Duration;

use super::PAUSE;
use super::drain::{Drain, DrainState};
use super::lines::log_done;
use crate::evidence::MoveRules;
use crate::moves::Moving;
use crate::ring::commands::{GracePeriod, MoveLimit, Mover, ROOM_PAUSE, SHARDS_PER_TURN};
use crate::ring::driver::Table;
use crate::ring::moves::leaving::{MoveStart, users_of};
use crate::ring::tier::TierState;
use crate::ring::tier::questions::{Plan, QuietPurpose};
use crate::ring::timers::Timer;
use crate::users::SHARDS;
use crate::{Mono, UserKey, Wall};

/// Gives every drain that is due a turn. During the upgrade of any proxy nobody leaves, since its next process would not
/// know of a move that begins now.
pub(crate) fn advance<T: Table>(is_upgrading: bool, mover: &mut Mover<'_, T>) {
    let now = mover.tier.now().mono;
    if !mover.tier.mesh.timers().is_due(Timer::Drains, now) {
        return;
    }
    mover.tier.end_void_drains();
    let (drains, _) = mover.tier.change_drains();
    let mut drains = std::mem::take(drains);
    let mut shards = SHARDS_PER_TURN;
    let active = drains.active();
    for drain in drains
        .0
        .iter_mut()
        .filter(|drain| drain.next_turn.is_some_and(|at| at <= now))
    {
        drain.next_turn = if is_upgrading || mover.is_paused() {
            Some(now + PAUSE)
        } else {
            drain.take_turn(&mut shards, active, mover)
        };
        drain.is_unannounced = drain.next_turn.is_none() && !drain.only_checks;
    }
    drains.announce_progress(&mut mover.tier.mesh);
    if !drains.0.is_empty() {
        // Another one comes first in the next turn.
        drains.0.rotate_left(1);
    }
    let (place, mesh) = mover.tier.change_drains();
    drains.arm(mesh);
    *place = drains;
}

impl Drain {
    /// Has as many users leave as may, and looks through at most `shards`. Returns when there is more to do. `None`: it
    /// is done. `active` drains share the limit.
    fn take_turn<T: Table>(
        &mut self,
        shards: &mut usize,
        active: usize,
        mover: &mut Mover<'_, T>,
    ) -> Option<Mono> {
        let now = mover.tier.now().mono;
        if !mover.tier.is_synced() {
            if !self.only_checks {
                self.shown.state = DrainState::Unsynced;
            }
            return Some(now + PAUSE);
        }
        let limit = mover.limit(self.is_paced, mover.tier.limits().max_parallel_moves);
        if !self.move_free_users(limit, mover) {
            return self.wait(DrainState::Full, now + ROOM_PAUSE);
        }
        let is_paced = limit == MoveLimit::Paced;
        let parallel_moves = limit.most() / if is_paced { active.max(1) } else { 1 };
        let grace = self.grace(parallel_moves, mover.tier);
        // The time for quiet sessions is nearly over, so nobody who is left waits for a turn.
        let is_late = grace.is_some_and(|grace| grace.is_nearly_over(now));
        let grace = grace.filter(|grace| !grace.is_over(now));
        loop {
            if let Some(&key) = self.found.last() {
                let next_user = self.spread.next_user(is_paced, now);
                if next_user > now && !is_late {
                    return self.wait(DrainState::Draining, next_user);
                }
                if mover.awaits_wave(limit) {
                    return self.wait(DrainState::Draining, now + ROOM_PAUSE);
                }
                if !mover.has_room(limit) {
                    return self.wait(DrainState::Full, now + ROOM_PAUSE);
                }
                match self.drain_one(key, grace, limit, mover) {
                    started @ (MoveStart::Moves | MoveStart::Asked) => {
                        self.shown.moved += u64::from(started == MoveStart::Moves);
                        if !is_late {
                            self.spread.count(self.shown.rate);
                        }
                    }
                    MoveStart::Passed => {}
                    MoveStart::Held => self.has_held_users = true,
                    MoveStart::Full => return self.wait(DrainState::Draining, now + ROOM_PAUSE),
                    MoveStart::Nowhere => return self.wait(DrainState::Nowhere, now + PAUSE),
                }
                self.found.pop();
            } else if self.shard == SHARDS {
                return (!self.end_pass(mover)).then_some(now + PAUSE);
            } else if *shards == 0 {
                return Some(now);
            } else {
                *shards -= 1;
                self.find_users(mover);
            }
        }
    }

    fn wait(&mut self, state: DrainState, until: Mono) -> Option<Mono> {
        self.shown.state = state;
        Some(until)
    }

    fn find_users<T: Table>(&mut self, mover: &mut Mover<'_, T>) {
        self.found = users_of(
            self.shown.backend,
            self.shard,
            |_, _| true,
            mover.tier,
            mover.table,
        );
        self.backlog.found(self.found.len());
        self.is_occupied |= !self.found.is_empty();
        self.only_checks &= !self.is_occupied;
        self.shard += 1;
    }

    /// The time of a graceful drain on this proxy's clock. It is nearly over when the users who are left just fit in.
    fn grace(&self, parallel_moves: usize, tier: &TierState) -> Option<GracePeriod> {
        let now = tier.now();
        let between = |from: Wall, to: Wall| Duration::from_secs(to.0.saturating_sub(from.0));
        let since = now.mono - between(self.shown.begun, now.wall);
        let until = now.mono + between(now.wall, self.shown.until?);
        let backlog = self.backlog.time(parallel_moves, tier.limits().kick_delay);
        Some(GracePeriod::new(since, until).with_lead(backlog.saturating_add(PAUSE)))
    }

    fn drain_one<T: Table>(
        &self,
        key: UserKey,
        grace: Option<GracePeriod>,
        limit: MoveLimit,
        mover: &mut Mover<'_, T>,
    ) -> MoveStart {
        let backend = self.shown.backend;
        if mover.moves.departures().contains(key) {
            MoveStart::Passed
        } else if mover.is_held(key, backend) {
            MoveStart::Held
        } else if let Some(grace) = grace {
            mover.propose(key, QuietPurpose::Drain(backend), &grace)
        } else if mover.waits_for_tasks(backend) {
            mover.ask_to_leave(backend, key, Some(mover.end_of_wait()), limit)
        } else {
            mover.leave(backend, key, limit, MoveRules::Homing)
        }
    }

    /// Moves the users whose tasks have ended. Returns false if there is no room for all.
    fn move_free_users<T: Table>(&mut self, limit: MoveLimit, mover: &mut Mover<'_, T>) -> bool {
        let plan = Plan::Drain(self.shown.backend);
        while mover.has_room(limit) {
            let Some(key) = mover
                .task_waits
                .take_free(plan, limit.most(), mover.tier.now().mono)
            else {
                return true;
            };
            self.shown.moved += u64::from(
                mover.leave(self.shown.backend, key, limit, MoveRules::Homing) == MoveStart::Moves,
            );
        }
        !mover.task_waits.has_free(plan)
    }

    /// All shards were looked through. Returns whether nobody is there any more, nor has sessions there. Otherwise they
    /// must be looked through once more.
    fn end_pass<T: Table>(&mut self, mover: &mut Mover<'_, T>) -> bool {
        let is_leaving = |moving: Moving| moving.ours && moving.old == Some(self.shown.backend);
        let has_sessions = mover.moves.running().iter().any(is_leaving);
        self.shard = 0;
        self.backlog.passed(self.shown.moved);
        let is_occupied = std::mem::take(&mut self.is_occupied);
        let now = mover.tier.now().mono;
        let of_new_users = (mover.evidence).obstacle_of_new_users(self.shown.backend, now);
        self.shown.state = if std::mem::take(&mut self.has_held_users) || of_new_users.is_some() {
            DrainState::Held
        } else if is_occupied {
            // Somebody may have come since, such as by a move.
            DrainState::Draining
        } else if has_sessions {
            DrainState::Ending
        } else {
            DrainState::Done
        };
        let is_done = self.shown.state == DrainState::Done;
        if is_done && !self.only_checks {
            log_done(&self.shown, &mut mover.tier.mesh);
        }
        is_done
    }
}

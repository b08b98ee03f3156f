//! The users of a flush who must stay, since their processes at the backend may still run.
//!
//! An operator's flush tries each user once, and fails with those who are left. Health's goes on until the backend is
//! empty or up again, so that logins keep waiting for their move.

use std::collections::BTreeSet;
use std::time::Duration;

use super::{BackendFlush, FlushPause};
use crate::evidence::{HeldUsers, MoveRules, Obstacle};
use crate::ring::commands::mover::{Mover, ROOM_PAUSE};
use crate::ring::driver::{Asker, BackendConnections, CommandError, Table};
use crate::ring::evidence;
use crate::ring::moves::departures::Departures;
use crate::ring::tier::{TierState, takes_users};
use crate::ring::timers::Timer;
use crate::{Mono, UserKey};
use homing_wire::identity::BackendId;

/// Health's pause between two attempts. A user whose login waits is asked for each second.
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// A doveadm port that works has listed its users within this time from the record of a loss.
const LISTING_TIME: Duration = Duration::from_secs(7);

#[derive(Debug, Default)]
pub(super) struct Holding {
    /// The users whose departures from the present backend may still be under way.
    departing: Vec<UserKey>,
    /// The users who stay at the present backend.
    held: BTreeSet<UserKey>,
    /// A backend that must be empty, and keeps getting new users.
    new_users: Option<HeldUsers>,
    /// The last backend at which users stay. They are counted when the flush is done with it.
    summary: Option<HeldUsers>,
    /// How many users stay at all backends that the flush is done with.
    total: usize,
}

impl Holding {
    pub fn contains(&self, key: UserKey) -> bool {
        self.held.contains(&key)
    }

    /// Whether the verdicts on some departures have not been taken yet.
    pub fn has_departures(&self) -> bool {
        !self.departing.is_empty()
    }

    /// Whether users stay at the present backend.
    pub fn has_held_users(&self) -> bool {
        !self.held.is_empty()
    }

    /// The flush has begun to move a user.
    pub fn follow(&mut self, key: UserKey, departures: &Departures) {
        self.departing
            .extend(departures.contains(key).then_some(key));
    }

    /// Counts a user if she has stayed in her last attempt. Returns whether she has.
    pub fn add(&mut self, key: UserKey, backend: BackendId, departures: &Departures) -> bool {
        let Some(obstacle) = departures.obstacle_of(key, backend) else {
            return false;
        };
        self.held.insert(key);
        self.summary = Some(HeldUsers {
            backend,
            count: 0,
            obstacle: obstacle.clone(),
        });
        true
    }

    /// All users of a backend stay, and the flush is done with it.
    pub fn add_all(&mut self, backend: BackendId, count: usize, obstacle: Obstacle) {
        self.total += count;
        self.summary = Some(HeldUsers {
            backend,
            count,
            obstacle,
        });
    }

    /// Notes that a backend keeps getting new users.
    pub fn add_new_users(&mut self, backend: BackendId, obstacle: Obstacle) {
        self.new_users = Some(HeldUsers {
            backend,
            count: 0,
            obstacle,
        });
    }

    /// The flush goes on to its next backend. Returns whether users stay at this one.
    pub fn end_backend(&mut self) -> bool {
        let count = std::mem::take(&mut self.held).len();
        self.total += count;
        if let Some(summary) = self.summary.as_mut().filter(|_| count > 0) {
            summary.count = count;
        }
        count > 0
    }

    pub fn into_result(self) -> Result<(), CommandError> {
        let held = self.summary.filter(|summary| summary.count > 0);
        let Some(held) = held.or(self.new_users).map(Box::new) else {
            return Ok(());
        };
        Err(match self.total - held.count {
            0 => CommandError::Held(held),
            others => CommandError::HeldAtSeveral(held, others),
        })
    }
}

fn must_be_empty(backend: BackendId, tier: &TierState) -> bool {
    !tier.backends().find(backend).is_some_and(takes_users)
}

impl BackendFlush {
    /// Whether this flush lets users leave a backend only on evidence.
    pub(super) fn needs_evidence(&self, backend: BackendId, tier: &TierState) -> bool {
        evidence::is_required_by(self.ticket.rules(), backend, tier)
    }

    /// Why a backend that must be empty keeps getting new users, and since when this proxy knows that.
    pub(super) fn obstacle_of_new_users<T: Table>(
        &self,
        backend: BackendId,
        mover: &Mover<'_, T>,
    ) -> Option<(Obstacle, Mono)> {
        let obstacle = (mover.evidence).obstacle_of_new_users(backend, mover.tier.now().mono);
        obstacle.filter(|_| {
            self.ticket.rules() == MoveRules::Homing && must_be_empty(backend, mover.tier)
        })
    }

    /// Whether the backend's `who` may end that obstacle in a moment. If so, the next turn is planned.
    pub(super) fn awaits_listing<T: Table>(
        &self,
        backend: BackendId,
        mover: &mut Mover<'_, T>,
    ) -> bool {
        let now = mover.tier.now().mono;
        let is_new = |(_, since): (Obstacle, Mono)| now < since + LISTING_TIME;
        let waits = self
            .obstacle_of_new_users(backend, mover)
            .is_some_and(is_new)
            && mover.table.proxy().can_kick_at(backend);
        if waits {
            let timers = mover.tier.mesh.timers_mut();
            timers.advance(Timer::Flushes, now + ROOM_PAUSE);
        }
        waits
    }

    /// Ends that obstacle at a backend that the director's flush empties.
    pub(super) fn release_new_users<T: Table>(&self, backend: BackendId, mover: &mut Mover<'_, T>) {
        if self.ticket.rules() == MoveRules::Director
            && must_be_empty(backend, mover.tier)
            && !self.holding.has_held_users()
        {
            (mover.evidence).forget_lost_proxies(backend, mover.records, mover.tier);
        }
    }

    /// Takes the verdicts on the departures that this flush has begun. Returns whether some are still to come.
    pub(super) fn awaits_departures<T: Table>(
        &mut self,
        backend: BackendId,
        mover: &Mover<'_, T>,
    ) -> bool {
        let departures = mover.moves.departures();
        while let Some(key) = (self.holding.departing).pop_if(|key| !departures.contains(*key)) {
            if self.holding.add(key, backend, departures) {
                self.moved = self.moved.saturating_sub(1);
            }
        }
        !self.holding.departing.is_empty()
    }

    /// Plans health's next attempt, if users have stayed.
    pub(super) fn tries_again(&mut self, tier: &TierState) -> bool {
        let has_stayed = self.holding.new_users.is_some() || self.holding.has_held_users();
        if self.ticket.asker() != Asker::Health || !has_stayed {
            return false;
        }
        self.holding = Holding::default();
        self.pause = Some(FlushPause::until(tier.now().mono + RETRY_PAUSE));
        true
    }
}

//! Urgent moves: those of users whose logins wait in an evacuation (docs/protocol/ring-extensions.md, evacuations).

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use super::evacuations::WaitingUser;
use super::waves::Waves;
use crate::moves::{Moves, State};
use crate::ring::tier::TierState;
use crate::{Mono, UserKey};
use homing_wire::ring::MAX_ROLL_USERS;

/// Most urgent moves at a time, unless the operator has set a limit. That takes 500 logins a second which have
/// gathered for 16 s while the failure was detected.
pub const MAX_URGENT_MOVES: usize = 8000;

/// A queue whose first user has waited this long is overloaded. Logins are better off trying their old backend then.
const OVERLOAD_AGE: Duration = Duration::from_secs(5);
/// Most other users whose sessions are ending while users wait. The rest of the roll call is for stragglers.
const MAX_BULK_ENDING: usize = MAX_ROLL_USERS - 4;
/// [`MAX_BULK_ENDING`] applies for this long after a flush has begun, or a user has come to wait.
const BULK_RESTRAINT: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug)]
struct QueuedUser {
    user: WaitingUser,
    since: Mono,
}

/// The waiting users of one flush, in order of arrival and each once.
#[derive(Debug, Default)]
pub(super) struct UrgentQueue {
    order: VecDeque<QueuedUser>,
    keys: BTreeSet<UserKey>,
}

impl UrgentQueue {
    /// Adds a user, who must be in the user table: that bounds the queue.
    pub fn push(&mut self, user: WaitingUser, now: Mono) {
        if self.keys.insert(user.key) {
            self.order.push_back(QueuedUser { user, since: now });
        }
    }

    pub fn pop(&mut self) -> Option<WaitingUser> {
        let user = self.order.pop_front()?.user;
        self.keys.remove(&user.key);
        Some(user)
    }

    /// When the first user has arrived. `None`: nobody waits.
    pub fn oldest(&self) -> Option<Mono> {
        self.order.front().map(|queued| queued.since)
    }

    pub fn is_overloaded(&self, now: Mono) -> bool {
        self.oldest()
            .is_some_and(|since| now >= since + OVERLOAD_AGE)
    }
}

/// When urgent moves may begin, and how far the other moves of flushes yield to them.
#[derive(Debug, Default)]
pub(super) struct UrgentPace {
    pub waves: Waves,
    /// The users of other moves whose sessions are ending, while those moves are restrained.
    bulk_ending: Vec<UserKey>,
    bulk_restrained_until: Mono,
}

impl UrgentPace {
    /// Users wait, or are about to. The moves of the others must not make roll calls overflow.
    pub fn restrain_bulk(&mut self, now: Mono) {
        self.bulk_restrained_until = now + BULK_RESTRAINT;
    }

    /// A user who does not wait has begun to leave a backend that is down.
    pub fn bulk_move_begun(&mut self, key: UserKey, tier: &TierState) {
        if tier.has_fencing() && tier.now().mono < self.bulk_restrained_until {
            self.bulk_ending.push(key);
        }
    }

    /// Forgets the users whose sessions have ended at all proxies, and all once the restraint is over.
    pub fn update_bulk(&mut self, running: &Moves, now: Mono) {
        let is_restrained = now < self.bulk_restrained_until;
        let is_ending = |key| {
            running
                .state(key)
                .is_some_and(|state| state < State::Flushing)
        };
        self.bulk_ending
            .retain(|&key| is_restrained && is_ending(key));
    }

    pub fn has_room_for_bulk(&self) -> bool {
        self.bulk_ending.len() < MAX_BULK_ENDING
    }
}

//! How flushes and drains move a user: at once, after its tasks, or when it is quiet.

use super::grace::GracePeriod;
use super::quiet::QuietQuestions;
use super::task_waits::{TaskWaits, longest_wait};
use crate::ring::driver::Table;
use crate::ring::moves::UserMoves;
use crate::ring::moves::leaving::{MoveStart, next_backend};
use crate::ring::tier::TierState;
use crate::ring::tier::questions::{Plan, QuietPurpose};
use crate::{Mono, UserKey};
use homing_wire::identity::BackendId;

/// Shards that are looked through in one turn. At ten million users that is some 160,000 entries, and a few milliseconds
/// in which the ring has to wait.
pub(crate) const SHARDS_PER_TURN: usize = 16;

/// A drain leaves a user whose task has outlasted the wait alone for this many times as long, so that its mail is
/// delivered.
const REST: u32 = 2;

/// The parts that a turn of a flush or a drain works with.
pub(crate) struct Mover<'a, T> {
    pub tier: &'a mut TierState,
    pub moves: &'a mut UserMoves,
    pub task_waits: &'a mut TaskWaits,
    pub quiet: &'a mut QuietQuestions,
    pub table: &'a mut T,
}

impl<T: Table> Mover<'_, T> {
    /// Whether fewer than `most` users are moving, those of other commands and proxies included. Exempt moves do not count.
    pub fn has_room(&self, most: usize) -> bool {
        self.moves.running().moving() - self.moves.exempt() < most
    }

    /// Whether users wait for their tasks before they leave this backend.
    pub fn waits_for_tasks(&self, backend: BackendId) -> bool {
        self.task_waits.applies_to(backend, self.tier)
    }

    /// Until when a user is waited for who begins to wait now.
    pub fn end_of_wait(&self) -> Mono {
        self.tier.now().mono + longest_wait(self.tier.limits())
    }

    /// Moves a user to where the hash ring says, if that is another backend.
    pub fn leave(&mut self, from: BackendId, key: UserKey) -> MoveStart {
        match next_backend(from, key, self.tier, self.table) {
            Ok(to) => {
                self.moves.start(key, to, self.tier, self.table);
                MoveStart::Moves
            }
            Err(why_not) => why_not,
        }
    }

    /// Has a user of a drain wait for its tasks. Without `until` it is asked for once.
    pub fn ask_to_leave(
        &mut self,
        from: BackendId,
        key: UserKey,
        until: Option<Mono>,
    ) -> MoveStart {
        if let Err(why_not) = next_backend(from, key, self.tier, self.table) {
            return why_not;
        }
        let limits = self.tier.limits();
        let list = self.task_waits.list(Plan::Drain(from));
        list.release_staying(REST * longest_wait(limits), self.tier.now().mono);
        if list.is_full(limits.max_parallel_moves) {
            MoveStart::Full
        } else if list.add(key, until) {
            MoveStart::Asked
        } else {
            MoveStart::Passed
        }
    }

    /// Has the other proxies asked whether a user is quiet, if it is quiet here.
    pub fn propose(
        &mut self,
        key: UserKey,
        purpose: QuietPurpose,
        grace: &GracePeriod,
    ) -> MoveStart {
        self.quiet
            .propose(key, purpose, grace, self.tier, self.table)
    }
}

//! The place of a delivery or command. After an upgrade no task begins, and the new process keeps those that run.

use homing_core::registry::Places;
use homing_core::users::Verdict;
use homing_core::{Mono, UserKey};
use homing_wire::identity::BackendId;

use super::Placement;

/// The reason that a task's client gets after a move.
pub(crate) const MOVED: &str = "the user was moved to another backend";

/// Whether a task may go on at its backend.
pub(crate) enum TaskClaim {
    Kept,
    /// The ring is not synced: ask again soon.
    Later,
    /// With the reason for the client.
    Lost(&'static str),
}

impl Placement {
    /// How much of its `patience` a task should wait for a moving user. Outside the ring no move would ever end.
    pub fn task_wait(&self, patience: u64) -> u64 {
        if self.is_local { patience } else { 0 }
    }

    /// Enters the `user` of a task, unless the passdb has named the backend. A task that cannot be cancelled begins
    /// only with an entry that no move has touched.
    pub fn claim_for_task(
        &mut self,
        user: Option<UserKey>,
        backend: BackendId,
        can_be_cancelled: bool,
        now: Mono,
    ) -> TaskClaim {
        if !self.is_local && !can_be_cancelled {
            return TaskClaim::Lost("another process has taken over");
        }
        let Some(user) = user.filter(|_| self.is_local) else {
            return TaskClaim::Kept;
        };
        match self.places().claim(user, backend, now) {
            Verdict::Granted => TaskClaim::Kept,
            // A move that has begun since finds the session, and ends it if it does not wait.
            Verdict::Moving if can_be_cancelled => TaskClaim::Kept,
            Verdict::Moving | Verdict::Elsewhere(_) => TaskClaim::Lost(MOVED),
            Verdict::Refused => TaskClaim::Lost(
                "the user table accepts no new user; see user_table_limit and new_user_rate",
            ),
            Verdict::Later(_) => TaskClaim::Later,
        }
    }
}

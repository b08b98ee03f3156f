//! Holds up the tasks of a user who is about to move, so that a planned move cuts none.
//!
//! The ring asks each proxy before such a move. The question closes the user's gate, so that no new task begins. The
//! move opens the gate again. If none comes, the gate opens by itself.

use super::{ExpiringByUser, Registered};
use crate::{Mono, UserHash};

/// How long a question closes a gate. The ring moves the user within 3 s, or asks again.
const CLOSED_FOR: u64 = 5 * Mono::SECOND;

/// The users for whom no task may begin.
#[derive(Debug, Default)]
pub struct TaskGates {
    closed: ExpiringByUser<()>,
    are_all_closed: bool,
}

impl TaskGates {
    /// Whether a task may begin. No move concerns a task whose backend the ring has not chosen.
    #[inline]
    pub fn admits(&self, task: Registered<'_>, now: Mono) -> bool {
        !task.delays_moves() || !self.are_all_closed && self.closed.get(task.user, now).is_none()
    }

    /// Holds up the user's new tasks for 5 s.
    pub fn close(&mut self, user: UserHash, now: Mono) {
        self.closed.insert(user, (), now, CLOSED_FOR);
    }

    /// Lets the user's tasks pass again, once the move is in the user table.
    pub fn open(&mut self, user: UserHash) {
        self.closed.remove(user);
    }

    /// Holds up all new tasks for good: the new process of an upgrade would not know of them.
    pub fn close_all(&mut self) {
        self.are_all_closed = true;
    }
}

impl Registered<'_> {
    /// Whether a planned move of the user waits until this entry has ended.
    pub fn delays_moves(self) -> bool {
        self.is_task && self.tag.is_some()
    }
}

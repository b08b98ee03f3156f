//! Tasks: sessions that are one delivery, command or quota check. A planned move waits for them.
//!
//! The ring asks each proxy before such a move. The question closes the user's gate, so that no new task begins. The
//! move opens the gate again. If none comes, the gate opens by itself.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use homing_core::ring::LocalTask;
use homing_core::{Mono, UserHash};
use homing_os::clock;

use super::{Extras, Registry, SessionGuard, SessionInfo, SessionOwner};

/// How long a question closes a gate. The ring moves the user within 3 s, or asks again.
const CLOSED_FOR: u64 = 5 * Mono::SECOND;

/// The users for whom no task may begin.
#[derive(Default)]
pub(super) struct Gates {
    closed_until: BTreeMap<UserHash, Mono>,
    /// When those that have opened by themselves are removed next.
    next_purge: Mono,
    /// Another process has taken over, and would not know of a new task.
    are_all_closed: bool,
    /// The process before or after this one may have tasks that are not known here.
    misses_tasks: bool,
}

impl Gates {
    fn is_closed(&self, user: UserHash, now: Mono) -> bool {
        self.are_all_closed || self.closed_until.get(&user).is_some_and(|it| now < *it)
    }

    fn close(&mut self, user: UserHash, now: Mono) {
        if now >= self.next_purge {
            self.next_purge = now.after(CLOSED_FOR);
            self.closed_until.retain(|_, until| now < *until);
        }
        self.closed_until.insert(user, now.after(CLOSED_FOR));
    }
}

impl Registry {
    /// Enters a task. `None`: a move waits for the user's other tasks, or another process has taken over.
    /// The caller treats that as a user who is being moved, and may try again.
    ///
    /// The caller must:
    /// - enter the task, then read the user's place again, and only then name the user to a backend. A move changes the
    ///   user table and then looks for sessions, so one of the two sees the other.
    /// - keep the guard until the backend has answered or is gone, also if the client has left. It keeps none between
    ///   requests, since a planned move waits for every guard.
    /// - not come here while it has a guard for the same user hash: the second would wait for the first.
    /// - on [`super::SessionCommand::Kick`] close the backend's connection, and then drop the guard. Only a
    ///   move that does not wait sends one, and it is never graceful. An operator's `kick` spares tasks.
    /// - check the place on [`super::SessionCommand::CheckPlace`], and refresh the user, as for a login's session.
    ///
    /// Both commands carry the token in `owner`.
    pub(crate) fn enter_task(
        self: &Arc<Self>,
        owner: SessionOwner,
        about: SessionInfo,
        extras: Extras<'_>,
        id: &str,
        since: Mono,
    ) -> Option<SessionGuard> {
        // Held throughout: either the ring's question sees the task, or the task sees the closed gate.
        let gates = self.gates.lock();
        let is_held_up = about.tag.is_some() && gates.is_closed(about.hash, clock::mono());
        (!is_held_up).then(|| self.enter_with(owner, about, extras, id, since))
    }

    /// A user is to move: no new task begins for a while. Returns the oldest task that is under way.
    pub fn close_gate(&self, user: UserHash) -> Option<LocalTask> {
        let now = clock::mono();
        self.gates.lock().close(user, now);
        let mut sessions = self.sessions.of_hash(user).into_iter();
        let task = sessions.find(|it| it.about.protocol.is_task() && it.about.tag.is_some())?;
        Some(LocalTask {
            user: task.about.user.to_vec(),
            activity: task.activity(),
            seconds: u32::try_from(now.since(task.since) / Mono::SECOND).unwrap_or(u32::MAX),
        })
    }

    /// The move that [`Registry::close_gate`] has announced is in the user table.
    pub fn open_gate(&self, user: UserHash) {
        self.gates.lock().closed_until.remove(&user);
    }

    /// Whether a task has ever been entered, be it one of the process before.
    pub(crate) fn has_had_task(&self) -> bool {
        self.has_had_task.load(Ordering::Relaxed)
    }

    /// Says whether an upgrade is at a point where the other process may have tasks that are not known here.
    pub fn set_misses_tasks(&self, misses_tasks: bool) {
        self.gates.lock().misses_tasks = misses_tasks;
    }

    /// Whether [`Registry::close_gate`] sees every task of this proxy. Not while an upgrade can still fall back, which
    /// would repeat the commands that wait for this.
    pub fn knows_all_tasks(&self) -> bool {
        !self.gates.lock().misses_tasks && !self.are_logins_held() && !self.predecessor.is_moving()
    }

    /// Another process has taken over, and gets the list of all sessions next.
    pub(crate) fn close_all_gates(&self) {
        self.gates.lock().are_all_closed = true;
    }
}

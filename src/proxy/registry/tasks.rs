//! Tasks: sessions that are one delivery, command or quota check. A planned move waits for them.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use homing_core::ring::LocalTask;
use homing_core::{Mono, UserHash};
use homing_os::clock;

use super::{Extras, Registry, SessionGuard, SessionInfo, SessionOwner};

impl Registry {
    /// Enters a task. `None`: a move waits for the user's other tasks, or another process has taken over.
    /// The caller treats that as a user who is being moved, and may try again.
    ///
    /// The caller must:
    /// - take the [`homing_core::registry::second_look`] before it names the user to a backend.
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
        let is_admitted = gates.admits(about.registered(false), clock::mono());
        is_admitted.then(|| self.enter_with(owner, about, extras, id, since))
    }

    /// Enters a migration's copy as a task. `None`: a move of the user holds up new tasks.
    ///
    /// The caller must take the [`homing_core::registry::second_look`]. It gets no commands, and so must watch
    /// [`SessionGuard::is_kicked`] and the user's place.
    pub fn enter_copy(
        self: &Arc<Self>,
        about: SessionInfo,
        extras: Extras<'_>,
        since: Mono,
    ) -> Option<SessionGuard> {
        self.enter_task(SessionOwner::Copy, about, extras, "migrate", since)
    }

    /// A user is to move: no new task begins for a while. Returns the oldest task that is under way.
    pub fn stop_new_tasks(&self, user: UserHash) -> Option<LocalTask> {
        let now = clock::mono();
        self.gates.lock().close(user, now);
        let mut sessions = self.sessions.of_hash(user).into_iter();
        let task = sessions.find(|live| live.registered().delays_moves())?;
        Some(LocalTask {
            user: task.about.user.to_vec(),
            activity: task.activity(),
            seconds: u32::try_from(now.since(task.since) / Mono::SECOND).unwrap_or(u32::MAX),
        })
    }

    /// The move that [`Registry::stop_new_tasks`] has announced is in the user table.
    pub fn allow_new_tasks(&self, user: UserHash) {
        self.gates.lock().open(user);
    }

    /// Whether a task has ever been entered, be it one of the process before.
    pub(crate) fn has_had_task(&self) -> bool {
        self.has_had_task.load(Ordering::Relaxed)
    }

    /// Says whether an upgrade is at a point where the other process may have tasks that are not known here.
    pub fn set_misses_tasks(&self, misses_tasks: bool) {
        self.misses_tasks.store(misses_tasks, Ordering::SeqCst);
    }

    /// Whether [`Registry::stop_new_tasks`] sees every task of this proxy. Not while an upgrade can still fall back, which
    /// would repeat the commands that wait for this.
    pub fn knows_all_tasks(&self) -> bool {
        !self.misses_tasks.load(Ordering::SeqCst)
            && !self.are_logins_held()
            && !self.predecessor.is_moving()
    }

    /// Another process has taken over, and gets the list of all sessions next.
    pub(crate) fn close_all_gates(&self) {
        self.gates.lock().close_all();
    }
}

//! How a session enters the registry, and leaves it.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use homing_core::Mono;
use homing_mail::scanner::Activity;
use homing_os::clock;
use homing_wire::identity::BackendId;

use super::Registry;
use super::owner::SessionOwner;
use super::session::{Extras, LiveSession, SessionInfo};
use crate::token::Token;

/// A session as its thread holds it. Dropping it ends the session in the registry.
pub struct SessionGuard {
    live: Arc<LiveSession>,
    registry: Arc<Registry>,
}

impl SessionGuard {
    /// Unique in this process.
    pub fn number(&self) -> u64 {
        self.live.position.number
    }

    /// Whether a kick is on its way, or has arrived.
    pub fn is_kicked(&self) -> bool {
        self.live.is_kicked()
    }

    /// The session's backend.
    pub fn backend(&self) -> BackendId {
        self.live.about.backend
    }

    /// Bytes went either way: this many were sent to the backend, and to the client, since they are connected.
    pub fn touch(&self, now: Mono, to_backend: u64, to_client: u64) {
        self.live.touch(now, to_backend, to_client);
    }

    /// Whether a command may be finished though the user has moved: a graceful kick is under way.
    pub fn may_finish(&self) -> bool {
        // A kick replaces the user's mark by the session's flag under this lock.
        let quiet = self.registry.quiet.lock();
        quiet.is_marked(self.live.about.hash, clock::mono()) || self.live.ends_gracefully()
    }

    /// What others see of it.
    pub fn live(&self) -> &LiveSession {
        &self.live
    }

    /// What others see of it, for another thread. That does not keep the session in the registry.
    pub fn share(&self) -> Arc<LiveSession> {
        Arc::clone(&self.live)
    }

    /// Says what its scanner has found. Call it after [`SessionGuard::touch`], or an old silence would count.
    pub fn set_activity(&self, activity: Activity) {
        self.live.set_activity(activity);
    }
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        self.registry.sessions.remove(&self.live);
    }
}

impl Registry {
    #[cfg(test)]
    pub(crate) fn enter(
        self: &Arc<Self>,
        owner: (usize, usize),
        about: SessionInfo,
        id: &str,
        since: Mono,
    ) -> SessionGuard {
        self.enter_with(
            super::tests::owner(owner.0, owner.1),
            about,
            Extras::default(),
            id,
            since,
        )
    }

    /// A session has begun at `since`, and lasts as long as the guard.
    pub(crate) fn enter_with(
        self: &Arc<Self>,
        owner: SessionOwner,
        about: SessionInfo,
        extras: Extras<'_>,
        id: &str,
        since: Mono,
    ) -> SessionGuard {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        if about.protocol.is_task() {
            self.has_had_task.store(true, Ordering::Relaxed);
        }
        // Only these are sure to have the hash of their mailbox by today's `director_username_hash`.
        let is_login = matches!(
            owner,
            SessionOwner::Thread {
                client: Token::Client(_),
                ..
            }
        );
        let hashed = extras.mailbox.filter(|_| is_login);
        let live = LiveSession::new(owner, about, id, number, since);
        let live = Arc::new(live.with_extras(extras));
        self.sessions.insert(&live, hashed);
        let registry = Arc::clone(self);
        SessionGuard { live, registry }
    }
}

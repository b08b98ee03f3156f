//! Logins that have been given a backend, and have no session yet. A move kicks them, and waits for them.
//!
//! They stand apart from the sessions, since no password is proven: lists, counts and limits must not see them.

use std::collections::BTreeMap;
use std::sync::Arc;

use crossbeam::utils::CachePadded;
use homing_core::UserHash;
use parking_lot::{Mutex, MutexGuard};

use super::session::LiveSession;

/// Locks, so that threads seldom wait for each other.
const SHARDS: usize = 32;

/// Logins by their user and their number.
type LoginShard = BTreeMap<(UserHash, u64), Arc<LiveSession>>;

/// The logins of all threads, and of the process before this one. The threads' login slots bound their number.
#[derive(Default)]
pub(crate) struct PendingLogins([CachePadded<Mutex<LoginShard>>; SHARDS]);

impl PendingLogins {
    fn shard(&self, user: UserHash) -> MutexGuard<'_, LoginShard> {
        self.0[user.0 as usize % SHARDS].lock()
    }

    /// Lists a login until the guard is dropped.
    pub(super) fn enter(self: &Arc<Self>, login: LiveSession) -> LoginGuard {
        let live = Arc::new(login);
        let user = live.about.hash;
        self.shard(user)
            .insert((user, live.position.number), Arc::clone(&live));
        LoginGuard {
            live,
            logins: Arc::clone(self),
        }
    }

    /// The logins of a user, or of all.
    pub fn of(&self, user: Option<UserHash>) -> Vec<Arc<LiveSession>> {
        let mut found = Vec::new();
        match user {
            Some(user) => {
                let shard = self.shard(user);
                let own = shard.range((user, 0)..=(user, u64::MAX));
                found.extend(own.map(|entry| Arc::clone(entry.1)));
            }
            None => {
                for shard in &self.0 {
                    found.extend(shard.lock().values().cloned());
                }
            }
        }
        found
    }
}

/// A login as its owner holds it. Drop it only when the backend's connection is closed, or has become a session.
pub(crate) struct LoginGuard {
    live: Arc<LiveSession>,
    logins: Arc<PendingLogins>,
}

impl LoginGuard {
    /// What kicks see of it.
    pub fn live(&self) -> &LiveSession {
        &self.live
    }
}

impl Drop for LoginGuard {
    fn drop(&mut self) {
        let user = self.live.about.hash;
        self.logins
            .shard(user)
            .remove(&(user, self.live.position.number));
    }
}

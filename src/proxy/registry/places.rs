//! The user table, as the owner of a session reads it for the second look.

use homing_core::registry::Places;
use homing_core::users::{Home, Verdict, awaits_move};
use homing_core::{DelayReason, Mono, UserHash, UserKey, Via};
use homing_os::clock;
use homing_user_table::{SnapshotCache, UserTable};
use homing_wire::identity::BackendId;

use super::Registry;

/// The shared user table, with one thread's cache of the snapshot.
pub struct UserPlaces<'a> {
    /// The sessions of this proxy.
    pub registry: &'a Registry,
    /// Where users live.
    pub user_table: &'a UserTable,
    /// The thread's cache.
    pub snapshot: &'a mut SnapshotCache,
}

impl Places for UserPlaces<'_> {
    #[inline]
    fn identity(&mut self, tag: &[u8], hash: UserHash) -> Option<UserKey> {
        let tag = self.snapshot.load().tag(tag)?;
        Some(UserKey { tag, hash })
    }

    #[inline]
    fn home(&mut self, key: UserKey) -> Home {
        if self.registry.are_logins_held() {
            return Home::Wait(DelayReason::NotHandshaked);
        }
        let snapshot = self.snapshot.load();
        let known = self.user_table.peek(key, clock::wall(), snapshot);
        if known.is_some_and(|entry| awaits_move(&entry, snapshot)) {
            self.user_table.request_move(key);
            return Home::Wait(DelayReason::Killing);
        }
        if known.is_none() && snapshot.asks {
            return self.user_table.find_home(key, clock::wall(), snapshot);
        }
        Home::of(known.as_ref(), key, snapshot)
    }

    #[inline]
    fn claim(&mut self, key: UserKey, backend: BackendId, now: Mono) -> Verdict {
        // A snapshot that is replaced each time is no reason to ask for ever.
        for _ in 0..8 {
            let snapshot = self.snapshot.load();
            let table = self.user_table;
            if let Some(login) = table.login(Via::Proxy, key, clock::wall(), now, snapshot) {
                return Verdict::of(login.decision, backend, snapshot);
            }
        }
        Verdict::Later(DelayReason::NotSynced)
    }
}

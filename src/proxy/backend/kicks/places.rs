//! Whether a user lives at a backend, by the user table, the user map and the hash ring.

use std::sync::Arc;

use homing_core::snapshot::Snapshot;
use homing_core::users::Entry;
use homing_core::{BackendSlot, Mono, UserHash, UserKey};
use homing_os::clock;
use homing_user_table::UserTable;
use homing_user_table::homes::suspension;
use homing_wire::identity::BackendId;

use crate::registry::{ListPosition, LiveSession, Registry};

/// Where a user lives whom a backend has listed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ListedPlace {
    /// The user lives at this backend, or at least at no other.
    Here,
    /// The user lives at another backend.
    Elsewhere,
    /// The user table does not have the user, and the next login would go to another backend.
    WouldBeElsewhere,
    /// A move is still ending the user's sessions, or this proxy cannot know. Ask again soon.
    Undecided,
}

/// The users of one backend, as this proxy sees them at this moment.
pub(super) struct Places<'p> {
    pub registry: &'p Registry,
    pub user_table: &'p UserTable,
    pub snapshot: Arc<Snapshot>,
    pub backend: BackendId,
    pub tag: &'p [u8],
}

impl Places<'_> {
    /// The name of a session's mailbox, in lower case.
    pub fn mailbox_of_session(&self, session: &LiveSession) -> Vec<u8> {
        match &*session.mailbox(&self.registry.sessions.naming().rules) {
            [] => session.about.user.to_ascii_lowercase(),
            mailbox => mailbox.to_ascii_lowercase(),
        }
    }

    /// The mailbox that a client would get with this name.
    pub fn mailbox_of_name(&self, name: &[u8]) -> Vec<u8> {
        self.registry
            .sessions
            .naming()
            .rules
            .mailbox(name)
            .into_bytes()
    }

    /// Whether the user of an ended session has still no place at this backend.
    pub fn is_leaving(&self, session: &LiveSession) -> bool {
        let mailbox = self.mailbox_of_session(session);
        // A reload may have changed the rules for names, and with them the user's place.
        let hash = match session.about.follows_rules {
            true => self.hash_of(&self.mailbox_of_name(&session.about.user)),
            false => session.about.hash,
        };
        let slot = match self.entry(hash) {
            Some(entry) => Some(entry.backend()),
            None => self.ring_choice(hash),
        };
        let stays =
            slot.is_some_and(|slot| self.is_here(slot) && !self.snapshot.is_switching(slot));
        let has_left = !stays
            || suspension(&mailbox, &self.snapshot).is_some()
            || self.has_other_tag(&mailbox, hash);
        has_left && self.is_current()
    }

    /// The hashes that a name in the backend's `who` may stand for. An auth service's name is hashed as it is, and a typed
    /// one by the rules for names.
    pub fn hashes_of(&self, name: &[u8]) -> [UserHash; 2] {
        self.hashes_with(&self.mailbox_of_name(name), name)
    }

    fn hashes_with(&self, mailbox: &[u8], name: &[u8]) -> [UserHash; 2] {
        [self.hash_of(mailbox), self.hash_of(name)]
    }

    /// Where the user with this name in the backend's `who` lives.
    pub fn of_listed(&self, name: &[u8]) -> ListedPlace {
        if !self.is_current() {
            return ListedPlace::Undecided;
        }
        let mailbox = self.mailbox_of_name(name);
        let hashes = self.hashes_with(&mailbox, name);
        if hashes.iter().any(|hash| self.is_assigned(*hash)) {
            return ListedPlace::Here;
        }
        match hashes.iter().find_map(|hash| self.entry(*hash)) {
            Some(entry) if entry.is_killing() => ListedPlace::Undecided,
            Some(_) => ListedPlace::Elsewhere,
            None => self.of_unknown(&mailbox, hashes),
        }
    }

    /// Whether a listed user has not come through a proxy. The accounts of health checks never have an entry.
    pub fn is_unassigned(&self, name: &[u8]) -> bool {
        let config = self.user_table.config().load();
        let mut accounts = config.health_checks.iter().flat_map(|check| &check.user);
        let mailbox = self.mailbox_of_name(name);
        let hashes = self.hashes_with(&mailbox, name);
        !hashes.iter().any(|hash| self.is_assigned(*hash))
            && !accounts.any(|account| self.mailbox_of_name(account.as_bytes()) == mailbox)
    }

    fn is_assigned(&self, hash: UserHash) -> bool {
        let entry = self.entry(hash);
        entry.is_some_and(|entry| self.is_here(entry.backend())) || self.has_session_here(hash)
    }

    /// The backend's tag has no entry for the user. A login gets its entry only after the backend's OK.
    fn of_unknown(&self, mailbox: &[u8], hashes: [UserHash; 2]) -> ListedPlace {
        let is_chosen_elsewhere = |hash: &UserHash| {
            let choice = self.ring_choice(*hash);
            choice.is_some_and(|slot| !self.is_here(slot))
        };
        if !self.snapshot.synced {
            ListedPlace::Undecided
        } else if self.has_other_tag(mailbox, hashes[0]) {
            ListedPlace::Elsewhere
        } else if hashes.iter().all(is_chosen_elsewhere) {
            ListedPlace::WouldBeElsewhere
        } else {
            ListedPlace::Here
        }
    }

    /// Whether this proxy has a session at the backend that began before `time`.
    pub fn has_session_before(&self, time: Mono) -> bool {
        let oldest =
            (self.registry.sessions).page(None, Some(self.backend), &ListPosition::default(), 1);
        oldest.iter().any(|session| session.since < time)
    }

    /// Whether the backend is in the ring's list.
    pub fn is_listed(&self) -> bool {
        let mut backends = self.snapshot.backends.iter().flatten();
        backends.any(|backend| backend.id == self.backend)
    }

    /// A proxy that is joining, has stood still or has lost its lease may have missed a move back to this backend.
    pub fn is_current(&self) -> bool {
        self.snapshot.handshaked && self.user_table.permit.lapse().is_none()
    }

    /// This also finds users whose backend an auth service or a listener has chosen.
    fn has_session_here(&self, hash: UserHash) -> bool {
        let goes_on = |live: &LiveSession| live.about.backend == self.backend && !live.is_kicked();
        self.registry.sessions.has(hash, goes_on)
    }

    /// The record or the map decides. Where it has no answer, an entry under another tag does.
    fn has_other_tag(&self, mailbox: &[u8], hash: UserHash) -> bool {
        let map = self.user_table.homes.map();
        if let Some(Ok(Some(tag))) = map.and_then(|map| map.home(mailbox, &self.snapshot)) {
            return *tag != *self.tag;
        }
        let own = self.key(hash);
        let mut others = self.snapshot.keys_of(hash).filter(|key| Some(*key) != own);
        others.any(|key| self.peek(key).is_some())
    }

    fn hash_of(&self, mailbox: &[u8]) -> UserHash {
        self.snapshot.username_hash.hash(mailbox, &mut Vec::new())
    }

    fn key(&self, hash: UserHash) -> Option<UserKey> {
        let tag = self.snapshot.tag(self.tag)?;
        Some(UserKey { tag, hash })
    }

    fn peek(&self, key: UserKey) -> Option<Entry> {
        self.user_table.peek(key, clock::wall(), &self.snapshot)
    }

    fn entry(&self, hash: UserHash) -> Option<Entry> {
        self.peek(self.key(hash)?)
    }

    fn ring_choice(&self, hash: UserHash) -> Option<BackendSlot> {
        self.snapshot.place(self.key(hash)?)
    }

    fn is_here(&self, slot: BackendSlot) -> bool {
        let backend = self.snapshot.backend(slot);
        backend.is_some_and(|backend| backend.id == self.backend)
    }
}

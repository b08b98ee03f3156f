//! One user's entry: 16 bytes.

use crate::expiry::{MAX_UNANNOUNCED, UNANNOUNCED_BITS};
use crate::{BackendSlot, TagId, UserHash, UserKey, Via, Wall};

/// Entries count seconds from here, so that 32 bits last until 2160.
const STAMP_BASE: u64 = 1_700_000_000;

/// What a user table knows of one user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// 0 marks a free place; no user has that hash.
    hash: u32,
    stamp: u32,
    backend: u16,
    tag: u16,
    flags: u16,
    /// Proxy that made the assignment; 0: this one.
    decided_by: u16,
}

/// The assignment is being confirmed round the ring; no logins meanwhile.
const WEAK: u16 = 1;
/// A move or kick is under way; no logins and no expiry meanwhile.
const KILLING: u16 = 2;
/// A note about this entry is on its way to the ring core.
const QUEUED: u16 = 4;
/// As it was saved, or as others that have just started too remember it.
const REMEMBERED: u16 = 8;
/// Dovecot's login processes here may have sessions of the user.
const UNSEEN: u16 = 16;
/// The flags above these bits are a number, see [`Entry::announced`].
const UNANNOUNCED_SHIFT: u32 = u16::BITS - UNANNOUNCED_BITS;

impl Entry {
    /// A free place.
    pub const EMPTY: Entry = Entry {
        hash: 0,
        stamp: 0,
        backend: 0,
        tag: 0,
        flags: 0,
        decided_by: 0,
    };

    /// A user just assigned. `stamp` is when; see [`Entry::set_stamp`].
    pub fn new(key: UserKey, backend: BackendSlot, stamp: Wall) -> Entry {
        let mut entry = Entry {
            hash: key.hash.0,
            backend: backend.0,
            tag: key.tag.0,
            ..Entry::EMPTY
        };
        entry.set_stamp(stamp);
        entry
    }

    /// Whether this is a free place.
    pub fn is_empty(&self) -> bool {
        self.hash == 0
    }

    /// The user's identity.
    pub fn key(&self) -> UserKey {
        UserKey {
            tag: TagId(self.tag),
            hash: UserHash(self.hash),
        }
    }

    /// The user's backend.
    pub fn backend(&self) -> BackendSlot {
        BackendSlot(self.backend)
    }

    /// Points the user at another backend.
    pub fn set_backend(&mut self, backend: BackendSlot) {
        self.backend = backend.0;
    }

    /// When the user was last refreshed.
    pub fn stamp(&self) -> Wall {
        Wall(STAMP_BASE + u64::from(self.stamp))
    }

    /// Sets the refresh time, which must be announced then. Times before November 2023 or after 2159 are clamped.
    pub fn set_stamp(&mut self, stamp: Wall) {
        let since = stamp.0.saturating_sub(STAMP_BASE).min(u64::from(u32::MAX));
        self.stamp = u32::try_from(since).unwrap_or(u32::MAX);
        self.set_announced(stamp);
    }

    /// The refresh time that was announced to the other proxies, or is about to be. [`Entry::stamp`] is up to
    /// `MAX_UNANNOUNCED` seconds later.
    pub fn announced(&self) -> Wall {
        Wall(self.stamp().0 - u64::from(self.flags >> UNANNOUNCED_SHIFT))
    }

    /// Sets what the others know; see [`Entry::announced`].
    pub fn set_announced(&mut self, announced: Wall) {
        let unannounced = self
            .stamp()
            .0
            .saturating_sub(announced.0)
            .min(MAX_UNANNOUNCED);
        self.flags &= (1 << UNANNOUNCED_SHIFT) - 1;
        self.flags |= (unannounced as u16) << UNANNOUNCED_SHIFT;
    }

    /// Whether the assignment is being confirmed round the ring.
    pub fn is_weak(&self) -> bool {
        self.flags & WEAK != 0
    }

    /// Marks or unmarks the assignment as being confirmed.
    pub fn set_weak(&mut self, weak: bool) {
        self.set_flag(WEAK, weak);
    }

    /// Whether a move or kick of this user is under way.
    pub fn is_killing(&self) -> bool {
        self.flags & KILLING != 0
    }

    /// Marks or unmarks a move or kick under way.
    pub fn set_killing(&mut self, killing: bool) {
        self.set_flag(KILLING, killing);
    }

    /// Whether a note about this entry waits for the ring core.
    pub fn is_queued(&self) -> bool {
        self.flags & QUEUED != 0
    }

    /// Marks or unmarks a waiting note.
    pub fn set_queued(&mut self, queued: bool) {
        self.set_flag(QUEUED, queued);
    }

    /// Whether it is only remembered from before this proxy started, and nobody in a complete ring has said
    /// it since.
    pub fn is_remembered(&self) -> bool {
        self.flags & REMEMBERED != 0
    }

    /// See [`Entry::is_remembered`].
    pub fn set_remembered(&mut self, remembered: bool) {
        self.set_flag(REMEMBERED, remembered);
    }

    /// Whether the user may have sessions here that Dovecot's login processes relay: nobody sees what is under way in them.
    pub fn has_unseen_sessions(&self) -> bool {
        self.flags & UNSEEN != 0
    }

    /// The user has a session here. See [`Entry::has_unseen_sessions`].
    pub fn note_session(&mut self, via: Via) {
        if via == Via::Dovecot {
            self.set_flag(UNSEEN, true);
        }
    }

    /// Which proxy made the assignment, by its number in the ring core; 0: this one.
    pub fn decided_by(&self) -> u16 {
        self.decided_by
    }

    /// Remembers which proxy made the assignment.
    pub fn set_decided_by(&mut self, proxy: u16) {
        self.decided_by = proxy;
    }

    fn set_flag(&mut self, flag: u16, on: bool) {
        if on {
            self.flags |= flag;
        } else {
            self.flags &= !flag;
        }
    }
}

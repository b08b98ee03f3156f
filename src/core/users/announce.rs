//! What the ring announces about a user that a serving core has noted.

use super::shard::is_live;
use super::{Entry, Shard, awaits_move};
use crate::snapshot::Snapshot;
use crate::{UserKey, Wall};

/// What to announce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Announce {
    /// Nothing: the user has expired meanwhile, or others are deciding about it.
    Nothing,
    /// Nothing, but a lookup waits for what has been settled meanwhile: it must be tried again.
    Settled,
    /// Another proxy must be asked.
    Ask,
    /// MOVE-FIRST: a login waits for the user's move.
    MoveFirst,
    /// Another proxy must be asked, and must not enter the user.
    Peek,
    /// USER, as the user is stored.
    User(Entry),
    /// USER-WEAK: the user was marked as weak, and waits for this line to come home.
    Weak(Entry),
}

impl Shard {
    /// A serving core has noted something about a user: it is new, was refreshed, or needs a confirmation. The present
    /// state is announced, not that of the first note. So this answers all notes up to now.
    pub fn announce(&mut self, key: UserKey, now: Wall, snapshot: &Snapshot) -> Announce {
        if self.peeks.take_note(key) && self.peek(key, now, snapshot).is_none() {
            return Announce::Peek;
        }
        // A note that marks nothing is one of a lookup that waits.
        let waits = !self.take_note(key);
        if waits
            && self
                .peek(key, now, snapshot)
                .is_some_and(|entry| awaits_move(entry, snapshot))
        {
            return Announce::MoveFirst;
        }
        let nothing = if waits {
            Announce::Settled
        } else {
            Announce::Nothing
        };
        if let Some(entry) = self.confirm(key, now, snapshot) {
            return Announce::Weak(entry);
        }
        let entry = self.table.get_mut(key);
        let Some(entry) = entry.filter(|entry| is_live(entry, now, snapshot)) else {
            return if snapshot.asks {
                Announce::Ask
            } else {
                nothing
            };
        };
        let near = snapshot.asks && snapshot.expiry.is_near(entry.stamp(), now);
        if near && !entry.is_weak() && !entry.is_killing() {
            return Announce::Ask;
        }
        if entry.is_weak() || entry.is_killing() {
            return Announce::Nothing;
        }
        if waits {
            return nothing;
        }
        Announce::User(*entry)
    }

    /// No note about this user waits any more: the next refresh must leave one. Whether one waited.
    pub fn take_note(&mut self, key: UserKey) -> bool {
        let Some(entry) = self.table.get_mut(key) else {
            return false;
        };
        let queued = entry.is_queued();
        entry.set_queued(false);
        queued
    }

    /// All users whose time is not over.
    pub fn living(&self, now: Wall, snapshot: &Snapshot) -> impl Iterator<Item = &Entry> {
        self.entries()
            .filter(move |entry| is_live(entry, now, snapshot))
    }
}

//! The records of one kind. Snapshots share them, so they are in persistent trees: a change copies only its own path.

use std::sync::Arc;

use rpds::{RedBlackTreeMapSync, RedBlackTreeSetSync};

use super::{MAX_BANS, MAX_LIFTED, Record, RecordKind};
use crate::Wall;
use crate::bans::{self, Bans};
use homing_wire::ring::RecordLine;

/// The last change of a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct KeyState {
    pub stamp: u64,
    /// The key's record. `None`: it is lifted.
    pub record: Option<Record>,
    /// The [`super::Records::version`] that has brought this state.
    pub version: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct RecordsOfKind {
    kind: RecordKind,
    keys: RedBlackTreeMapSync<Arc<[u8]>, KeyState>,
    /// The keys by the versions of their states.
    changes: RedBlackTreeMapSync<u64, Arc<[u8]>>,
    /// The keys that may be dropped to make room, by their [`KeyState::drop_rank`].
    droppable: RedBlackTreeSetSync<(u64, Arc<[u8]>)>,
    pub in_force: usize,
    /// Empty unless these are bans.
    pub bans: Bans,
    /// The [`super::Records::version`] of the last change.
    pub version: u64,
}

impl KeyState {
    /// When a ban expires, and until when its record is kept.
    pub fn ban_times(&self) -> (Wall, Wall) {
        let (expires, kept, _) = bans::parts(self.record.as_ref().map_or("", |it| &it.text));
        (expires, kept)
    }

    /// The lowest goes first: the ban that expires first, or the oldest lifted record. `None`: it is never dropped.
    fn drop_rank(&self, kind: RecordKind) -> Option<u64> {
        match kind {
            RecordKind::Ban => Some(self.ban_times().0.0),
            _ => self.record.is_none().then_some(self.stamp),
        }
    }
}

impl RecordsOfKind {
    pub fn new(kind: RecordKind) -> RecordsOfKind {
        RecordsOfKind {
            kind,
            keys: RedBlackTreeMapSync::new_sync(),
            changes: RedBlackTreeMapSync::new_sync(),
            droppable: RedBlackTreeSetSync::new_sync(),
            in_force: 0,
            bans: Bans::default(),
            version: 0,
        }
    }

    pub fn get(&self, key: &[u8]) -> Option<&KeyState> {
        self.keys.get(key)
    }

    /// How many keys there are, lifted ones included.
    pub fn len(&self) -> usize {
        self.keys.size()
    }

    /// All keys with their states, sorted by key.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &KeyState)> {
        self.keys.iter().map(|(key, state)| (&**key, state))
    }

    /// The lines of all keys, in their order.
    pub fn lines(&self) -> impl Iterator<Item = RecordLine> {
        self.iter().map(|(key, state)| self.line(key, state))
    }

    /// The lines of the keys that have changed after this version, the oldest change first.
    pub fn lines_since(&self, version: u64) -> impl Iterator<Item = RecordLine> {
        let changes = self.changes.range(version + 1..);
        changes.filter_map(|(_, key)| Some(self.line(key, self.get(key)?)))
    }

    fn line(&self, key: &[u8], state: &KeyState) -> RecordLine {
        RecordLine {
            kind: self.kind as u32,
            key: key.to_vec(),
            stamp: state.stamp,
            value: (state.record.as_ref()).map(|it| (it.since.0, it.text.to_string())),
        }
    }

    /// The rank and the key that make room, if there are too many with this many `more`.
    pub fn next_to_drop(&self, more: usize) -> Option<(u64, &[u8])> {
        let limit = match self.kind {
            RecordKind::Ban => MAX_BANS,
            _ => MAX_LIFTED,
        };
        let is_full = self.droppable.size() + more > limit;
        let (rank, key) = self.droppable.first().filter(|_| is_full)?;
        Some((*rank, key))
    }

    /// Replaces the state of a key, and drops another key if there are too many then.
    pub fn set(&mut self, key: &[u8], state: KeyState) {
        self.remove(key);
        let key = Arc::<[u8]>::from(key);
        self.version = state.version;
        self.in_force += usize::from(state.record.is_some());
        self.changes.insert_mut(state.version, Arc::clone(&key));
        if let Some(rank) = state.drop_rank(self.kind) {
            self.droppable.insert_mut((rank, Arc::clone(&key)));
        }
        if self.kind == RecordKind::Ban {
            self.bans.insert(&key, state.ban_times().0);
        }
        self.keys.insert_mut(key, state);
        if let Some(surplus) = self.next_to_drop(0).map(|(_, key)| key.to_vec()) {
            self.remove(&surplus);
        }
    }

    /// Forgets a key, and that it was lifted.
    pub fn remove(&mut self, key: &[u8]) {
        let Some((key, state)) = self.keys.get_key_value(key) else {
            return;
        };
        let key = Arc::clone(key);
        self.in_force -= usize::from(state.record.is_some());
        self.changes.remove_mut(&state.version);
        if let Some(rank) = state.drop_rank(self.kind) {
            self.droppable.remove_mut(&(rank, Arc::clone(&key)));
        }
        if self.kind == RecordKind::Ban {
            self.bans.remove(&key);
        }
        self.keys.remove_mut(&*key);
    }
}

//! A bounded list of failures. All threads add to it under one lock, so no step goes through the whole list.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use ahash::{HashMap, RandomState};

use super::{Failure, KEPT_MAX, Kept};
use crate::Wall;

/// The place of an entry in the order of its latest repetition.
type Serial = u64;
/// A client's turn to lose an entry: most entries first, and of those the client with the oldest.
type Rank = (Reverse<usize>, Serial);

/// At most [`KEPT_MAX`] failures. Repetitions are one entry.
#[derive(Clone, Debug, Default)]
pub(super) struct FailureList {
    /// Each with the hash of its identity.
    entries: BTreeMap<Serial, Box<(u64, Kept)>>,
    next: Serial,
    hasher: RandomState,
    by_identity: HashMap<u64, Serial>,
    by_client: HashMap<Option<IpAddr>, BTreeSet<Serial>>,
    ranks: BTreeSet<Rank>,
}

impl FailureList {
    /// Makes the failure the newest entry. Returns the one that has made room for it.
    pub fn add(&mut self, failure: Failure, now: Wall) -> Option<Kept> {
        let hash = self.hasher.hash_one(failure.identity());
        let is_same =
            |serial: &Serial| self.entries[serial].1.failure.identity() == failure.identity();
        let known = self.by_identity.get(&hash).copied().filter(is_same);
        let known = known.and_then(|serial| self.remove(serial));
        let loser = self.ranks.first().copied();
        let loser = loser.filter(|_| self.entries.len() >= KEPT_MAX);
        let dropped = loser.and_then(|(_, serial)| self.remove(serial));

        let serial = self.next;
        self.next += 1;
        self.by_identity.insert(hash, serial);
        self.change_client(failure.client, |serials| serials.insert(serial));
        let kept = Kept {
            failure,
            count: known.as_ref().map_or(0, |it| it.count) + 1,
            first: known.map_or(now, |it| it.first),
            last: now,
        };
        self.entries.insert(serial, Box::new((hash, kept)));
        dropped
    }

    pub fn newest_first(&self) -> impl Iterator<Item = &Kept> {
        self.entries.values().rev().map(|entry| &entry.1)
    }

    fn remove(&mut self, serial: Serial) -> Option<Kept> {
        let (hash, kept) = *self.entries.remove(&serial)?;
        self.by_identity.remove(&hash);
        self.change_client(kept.failure.client, |serials| serials.remove(&serial));
        Some(kept)
    }

    /// Changes the entries of a client, and its rank with them.
    fn change_client(
        &mut self,
        client: Option<IpAddr>,
        change: impl FnOnce(&mut BTreeSet<Serial>) -> bool,
    ) {
        let rank = |serials: &BTreeSet<Serial>| Some((Reverse(serials.len()), *serials.first()?));
        let serials = self.by_client.entry(client).or_default();
        if let Some(old) = rank(serials) {
            self.ranks.remove(&old);
        }
        change(serials);
        match rank(serials) {
            Some(new) => _ = self.ranks.insert(new),
            None => _ = self.by_client.remove(&client),
        }
    }
}

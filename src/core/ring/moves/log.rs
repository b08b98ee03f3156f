//! The last move of each user.
//!
//! A user's entry says where it lives and when it was seen, but not why it lives there. Without this log two parts of a
//! ring could not tell which of two backends the later command has chosen.

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};

use crate::backends::Backend;
use crate::future::is_evidence;
use crate::ip_text::ip_order;
use crate::stamp::FineStamp;
use crate::users::shard_of;
use crate::{TagId, UserHash, UserKey, Wall};
use homing_wire::identity::BackendId;

/// Most moves that are kept, the newest: some 20 MB. Older ones are mostly of flushes, and a backend that is out of
/// service loses a conflict anyway.
const MAX_MOVES: usize = 1 << 18;
/// Moves are kept for this many seconds, and for as long as a neighbour is missing.
const KEPT_SECS: u64 = 3600;

/// A user, ordered so that those of one shard are together.
type LogKey = (UserHash, TagId);

/// Where a user was moved, and when.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct LoggedMove {
    pub backend: BackendId,
    pub stamp: u64,
}

impl LoggedMove {
    /// Whether the backend's users were forgotten since. Sender and receiver of MOVED must agree on this, or the sender
    /// insists for ever.
    pub fn is_void_at(self, backend: &Backend) -> bool {
        backend.emptied > FineStamp::second_of(self.stamp)
    }

    /// Compares two moves, so that the last writer wins. `Greater`: this one counts. Of two with one stamp the lower
    /// address does.
    pub fn against(self, other: LoggedMove) -> Ordering {
        let by_stamp = self.stamp.cmp(&other.stamp);
        by_stamp.then_with(|| ip_order(other.backend, self.backend))
    }
}

/// The moves by user, and by their stamps.
#[derive(Debug, Default)]
pub(super) struct MoveLog {
    by_user: BTreeMap<LogKey, LoggedMove>,
    by_age: BTreeSet<(u64, LogKey)>,
    /// The highest stamp that was given or seen.
    clock: u64,
}

impl MoveLog {
    /// A stamp above all that were seen here, whatever the clocks say.
    pub fn next_stamp(&mut self, now: Wall) -> u64 {
        let next = FineStamp::after(self.clock, now);
        self.clock = next.0.min(i64::MAX.cast_unsigned());
        self.clock
    }

    /// Makes all further stamps at least as late as `time`.
    pub fn skip_to(&mut self, time: Wall) {
        self.clock = self.clock.max(FineStamp::after(0, time).0);
    }

    pub fn get(&self, key: UserKey) -> Option<LoggedMove> {
        self.by_user.get(&(key.hash, key.tag)).copied()
    }

    pub fn put(&mut self, key: UserKey, logged: LoggedMove) {
        self.remove(key);
        self.clock = self.clock.max(logged.stamp.min(i64::MAX.cast_unsigned()));
        self.by_user.insert((key.hash, key.tag), logged);
        self.by_age.insert((logged.stamp, (key.hash, key.tag)));
        if self.by_age.len() > MAX_MOVES {
            self.remove_oldest();
        }
    }

    pub fn remove(&mut self, key: UserKey) {
        if let Some(logged) = self.by_user.remove(&(key.hash, key.tag)) {
            self.by_age.remove(&(logged.stamp, (key.hash, key.tag)));
        }
    }

    fn remove_oldest(&mut self) {
        if let Some((_, key)) = self.by_age.pop_first() {
            self.by_user.remove(&key);
        }
    }

    pub fn clear(&mut self) {
        self.by_user.clear();
        self.by_age.clear();
    }

    pub fn expire(&mut self, now: Wall) {
        let is_old = |oldest: &(u64, LogKey)| FineStamp::second_of(oldest.0).0 + KEPT_SECS < now.0;
        while self.by_age.first().is_some_and(is_old) {
            self.remove_oldest();
        }
    }

    /// The users whose last moves have stamps in the future.
    pub fn users_with_future_moves(&self, now: Wall) -> Vec<UserKey> {
        let newest = self.by_age.iter().rev();
        let future =
            newest.take_while(|(stamp, _)| !is_evidence(FineStamp::second_of(*stamp), now));
        Vec::from_iter(future.map(|&(_, (hash, tag))| UserKey { tag, hash }))
    }

    pub fn users_of(&self, shard: usize) -> Vec<UserKey> {
        let first = (crate::users::first_hash_of(shard), TagId(0));
        let from_there = self
            .by_user
            .range(first..)
            .map(|(&(hash, tag), _)| UserKey { tag, hash });
        from_there
            .take_while(|key| shard_of(key.hash) == shard)
            .collect()
    }
}

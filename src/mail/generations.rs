//! Tables that forget: each has a young and an old generation, and the old one is dropped as a whole.

use std::cell::Cell;
use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::rc::Rc;
use std::time::Duration;

use homing_wire::upgrade_state::{Bytes, Generations};

/// Additions to one generation of one shard. Two generations of hashes then fill half of a frame in an upgrade.
const MAX_PER_SHARD: usize = 2 << 20;

/// Makes the young generation the old one when it is full, or its time is over. True: it has done so.
pub(crate) fn age<T: Default>(
    table: &mut Generations<T>,
    lifetime: Duration,
    capacity: usize,
    now: Duration,
) -> bool {
    if now < table.next && table.added < capacity {
        return false;
    }
    table.old = take(&mut table.young);
    if now >= table.next + lifetime {
        table.old = T::default();
    }
    table.added = 0;
    table.next = now + lifetime;
    true
}

/// The list of a key, moved to the young generation, and the count of that generation's additions.
pub(crate) fn renew<K: Ord + Copy, T>(
    table: &mut Generations<BTreeMap<K, Vec<T>>>,
    key: K,
) -> (&mut Vec<T>, &mut usize) {
    let list = table.young.entry(key).or_insert_with(|| {
        let kept = table.old.remove(&key).unwrap_or_default();
        table.added += kept.len();
        kept
    });
    (list, &mut table.added)
}

/// Counts the additions to all shards of a table. Its clones share the count.
pub trait AdditionCount: Clone + Default {
    /// The additions so far.
    fn total(&self) -> u64;

    /// Counts more additions.
    fn add(&self, additions: u64);
}

/// The count for shards that one thread uses.
pub type LocalCount = Rc<Cell<u64>>;

impl AdditionCount for LocalCount {
    fn total(&self) -> u64 {
        self.get()
    }

    fn add(&self, additions: u64) {
        self.set(self.get() + additions);
    }
}

/// One shard of a table whose capacity belongs to all shards together. So the entries of one address, which are all in
/// one shard, can use the whole capacity.
///
/// An entry stays until its lifetime is over, or until `capacity` additions to any shards have followed it. It is gone
/// after twice that time, or about twice as many additions. That needs regular calls of [`TableShard::expire`].
#[derive(Debug)]
pub(crate) struct TableShard<T, C> {
    generations: Generations<T>,
    lifetime: Duration,
    capacity: u64,
    /// The additions to all shards so far.
    additions: C,
    /// The value of `additions` when the young generation began.
    young_since: u64,
}

impl<T: Default, C: AdditionCount> TableShard<T, C> {
    /// The first shard of an empty table.
    pub fn new(lifetime: Duration, capacity: usize) -> Self {
        TableShard {
            generations: Generations::default(),
            lifetime,
            capacity: capacity as u64,
            additions: C::default(),
            young_since: 0,
        }
    }

    /// One more empty shard of the same table.
    pub fn new_shard(&self) -> Self {
        TableShard {
            generations: Generations::default(),
            additions: self.additions.clone(),
            ..*self
        }
    }

    pub fn generations(&self) -> &Generations<T> {
        &self.generations
    }

    /// Both generations, for changes that add no entry.
    pub fn generations_mut(&mut self) -> [&mut T; 2] {
        [&mut self.generations.young, &mut self.generations.old]
    }

    /// Replaces the entries of an empty shard with those of the process before an upgrade.
    pub fn restore(&mut self, generations: Generations<T>) {
        self.additions.add(generations.added as u64);
        self.generations = generations;
    }

    /// Adds entries by `change`, which must count them in [`Generations::added`].
    pub fn add(&mut self, now: Duration, change: impl FnOnce(&mut Generations<T>)) {
        self.expire(now);
        let before = self.generations.added;
        change(&mut self.generations);
        let added = self.generations.added - before;
        // Most logins add nothing, and so write nothing that all threads share.
        if added > 0 {
            self.additions.add(added as u64);
        }
    }

    /// Drops a generation that is too old, or whose room later entries need.
    pub fn expire(&mut self, now: Duration) {
        let additions = self.additions.total();
        let room = match additions - self.young_since < self.capacity {
            true => MAX_PER_SHARD,
            false => 0,
        };
        if age(&mut self.generations, self.lifetime, room, now) {
            self.young_since = additions;
        }
    }
}

impl<K: Ord, T, C> TableShard<BTreeMap<K, Vec<T>>, C> {
    /// The list of a key, in whichever generation it is.
    pub fn listed(&self, key: &K) -> &[T] {
        let Generations { young, old, .. } = &self.generations;
        let found = young.get(key).or_else(|| old.get(key));
        found.map_or(&[], Vec::as_slice)
    }
}

/// A shard of a set of hashes.
pub(crate) type HashShard<C> = TableShard<BTreeSet<u64>, C>;

impl<C: AdditionCount> HashShard<C> {
    pub fn contains(&self, hash: u64) -> bool {
        self.generations.young.contains(&hash) || self.generations.old.contains(&hash)
    }

    /// Adds a hash, or begins its lifetime again.
    pub fn insert(&mut self, hash: u64, now: Duration) {
        self.add(now, |hashes| {
            hashes.added += usize::from(hashes.young.insert(hash));
        });
    }

    pub fn remove(&mut self, hash: u64) {
        for hashes in self.generations_mut() {
            hashes.remove(&hash);
        }
    }

    /// A copy for the next process: eight bytes for each hash, little-endian.
    pub fn to_bytes(&self) -> Generations<Vec<u8>> {
        self.generations.map(|hashes| {
            let bytes: Vec<[u8; 8]> = hashes.iter().map(|hash| hash.to_le_bytes()).collect();
            bytes.into_flattened()
        })
    }
}

/// The reverse of [`HashShard::to_bytes`].
pub(crate) fn hashes_from_bytes(stored: &Generations<Bytes<'_>>) -> Generations<BTreeSet<u64>> {
    stored.map(|bytes| {
        let hashes = bytes.0.as_chunks().0.iter();
        hashes.map(|hash| u64::from_le_bytes(*hash)).collect()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const CAPACITY: u64 = 100;
    const NOW: Duration = Duration::from_secs(1);

    fn shards() -> Vec<HashShard<LocalCount>> {
        let first = HashShard::new(Duration::from_hours(1), CAPACITY as usize);
        (0..8).map(|_| first.new_shard()).collect()
    }

    #[test]
    fn one_shard_can_use_the_whole_capacity() {
        let mut shards = shards();
        for hash in 0..10 * CAPACITY {
            shards[0].insert(hash, NOW);
            assert!(shards[0].contains(hash.saturating_sub(CAPACITY)), "{hash}");
        }
    }

    #[test]
    fn shards_that_fill_one_after_the_other_stay_within_the_bound_of_all() {
        let mut shards = shards();
        for hash in 0..20 * CAPACITY {
            shards[(hash / 150 % 8) as usize].insert(hash, NOW);
            shards.iter_mut().for_each(|shard| shard.expire(NOW));
            let kept = shards.iter().map(TableShard::generations);
            let kept: usize = kept.map(|both| both.young.len() + both.old.len()).sum();
            assert!(kept as u64 <= 2 * CAPACITY, "{kept} after {hash}");
        }
    }

    #[test]
    fn restored_entries_count_against_the_capacity() {
        let mut before = shards();
        (0..CAPACITY).for_each(|hash| before[0].insert(hash, NOW));
        let mut after = shards();
        after[0].restore(before[0].generations().clone());
        after[0].expire(NOW);
        assert!(after[0].contains(0));
        after[1].expire(NOW);
        (0..CAPACITY).for_each(|hash| after[1].insert(hash, NOW));
        after[0].expire(NOW);
        assert!(!after[0].contains(0));
    }
}

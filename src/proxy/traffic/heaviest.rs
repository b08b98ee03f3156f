//! The heaviest users or client addresses of a period, in bounded memory.

use std::borrow::Borrow;
use std::collections::HashMap;
use std::hash::Hash;

use ahash::RandomState;
use homing_wire::traffic::TrafficCounts;

/// Entries of a table: the most that a hash table of 256 slots holds.
const CAPACITY: usize = 224;
/// Entries that a full table keeps by each measure. Half of it is free again afterwards.
const KEPT: usize = CAPACITY / 4;

/// Counts by key. They are exact until the table is full. Then the light keys are forgotten, so a count is a lower
/// bound, and a key with a hundredth of the bytes or of the requests stays.
#[derive(Debug)]
pub(super) struct Heaviest<K>(HashMap<K, TrafficCounts, RandomState>);

impl<K: Hash + Eq> Heaviest<K> {
    /// Clients choose the keys, so `hasher` must have a secret seed.
    pub fn new(hasher: RandomState) -> Heaviest<K> {
        Heaviest(HashMap::with_hasher(hasher))
    }

    pub fn add<Q>(&mut self, key: &Q, counts: TrafficCounts)
    where
        K: Borrow<Q>,
        Q: Hash + Eq + ToOwned<Owned: Into<K>> + ?Sized,
    {
        if let Some(known) = self.0.get_mut(key) {
            *known += counts;
            return;
        }
        if self.0.len() == CAPACITY {
            self.forget_light_keys();
        }
        self.0.insert(key.to_owned().into(), counts);
    }

    pub fn iter(&self) -> impl Iterator<Item = (&K, &TrafficCounts)> {
        self.0.iter()
    }

    /// The table is rebuilt, since one with removed entries would grow.
    fn forget_light_keys(&mut self) {
        let heaviest_dropped = |measure: fn(&TrafficCounts) -> u64| {
            let mut values = Vec::from_iter(self.0.values().map(measure));
            *values.select_nth_unstable(CAPACITY - KEPT - 1).1
        };
        let (bytes, requests) = (
            heaviest_dropped(TrafficCounts::bytes),
            heaviest_dropped(count_requests),
        );
        let is_heavy =
            |counts: &TrafficCounts| counts.bytes() > bytes || count_requests(counts) > requests;
        let kept = Vec::from_iter(self.0.drain().filter(|(_, counts)| is_heavy(counts)));
        self.0.extend(kept);
    }
}

/// Logins and deliveries, whatever their result.
pub(super) fn count_requests(counts: &TrafficCounts) -> u64 {
    counts.logins + counts.failures + counts.deliveries
}

#[test]
fn heavy_keys_keep_their_counts_among_a_million_light_ones() {
    let mut table = Heaviest::<u32>::new(RandomState::with_seed(1));
    let login = |bytes_to_client| TrafficCounts {
        logins: 1,
        bytes_to_client,
        ..TrafficCounts::default()
    };
    let (downloader, poller) = (0, 1);
    table.add(&downloader, login(1 << 30));
    for light in 2..1_000_002 {
        table.add(&light, login(u64::from(light % 1000)));
        if light % 50 == 0 {
            table.add(&poller, login(0));
        }
    }
    assert!(table.0.capacity() <= CAPACITY);
    assert_eq!(table.0[&downloader].bytes(), 1 << 30);
    assert_eq!(table.0[&poller].logins, 20_000);
}

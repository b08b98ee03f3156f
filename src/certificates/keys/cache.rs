//! The keys that stay loaded. A network that has loaded many of them makes room with its own.

use std::collections::VecDeque;
use std::net::IpAddr;

/// Bytes of a loaded key of RSA-4096 with its chain.
const KEY_MEMORY: u64 = 16 * 1024;
/// Keys that stay loaded however short memory is.
const MIN_CAPACITY: usize = 16;
/// Most loaded keys.
const CAPACITY: usize = 4096;
/// Most keys of others that one network can displace.
const SHARE: usize = 64;

/// Entries with the network that has loaded each, the oldest first.
pub(super) struct Cache<T>(VecDeque<(IpAddr, T)>);

impl<T> Cache<T> {
    pub fn new() -> Self {
        Cache(VecDeque::new())
    }

    /// `take_use` says whether an entry was used since it was last asked. Such an entry is spared once.
    ///
    /// `spare`: the bytes that a cap on memory leaves. The cache shrinks to a third of that, since sessions need them more.
    pub fn insert(
        &mut self,
        network: IpAddr,
        entry: T,
        spare: Option<u64>,
        take_use: impl Fn(&T) -> bool,
    ) {
        let fitting = spare.map_or(CAPACITY, |bytes| (bytes / 3 / KEY_MEMORY) as usize);
        while self.0.len() >= fitting.clamp(MIN_CAPACITY, CAPACITY) {
            self.evict(network, &take_use);
        }
        self.0.push_back((network, entry));
    }

    fn evict(&mut self, network: IpAddr, take_use: impl Fn(&T) -> bool) {
        let has_share = self.0.iter().filter(|(owner, _)| *owner == network).count() >= SHARE;
        for spared in 0..=SHARE {
            let oldest = self
                .0
                .iter()
                .position(|(owner, _)| !has_share || *owner == network);
            match oldest.and_then(|index| self.0.remove(index)) {
                Some(entry) if spared < SHARE && take_use(&entry.1) => self.0.push_back(entry),
                _ => return,
            }
        }
    }
}

#[test]
fn the_cache_shrinks_and_grows_with_the_spare_memory() {
    let mut cache = Cache::new();
    for (mebibytes, expected) in [(6, 128), (3, 64), (0, MIN_CAPACITY), (6, 128)] {
        for key in 0..200 {
            cache.insert([192, 0, 2, 1].into(), key, Some(mebibytes << 20), |_| false);
        }
        assert_eq!(cache.0.len(), expected);
    }
}

#[test]
fn a_walk_through_names_displaces_only_its_share_and_no_key_in_use() {
    let [stranger, customer] = [1, 2].map(|host| IpAddr::from([192, 0, 2, host]));
    let mut cache = Cache::new();
    for key in 0..CAPACITY + 3 * SHARE {
        let network = if key < CAPACITY { customer } else { stranger };
        cache.insert(network, key, None, |&key| key == 0);
    }
    assert_eq!(cache.0.len(), CAPACITY);
    assert_eq!(
        cache
            .0
            .iter()
            .filter(|(owner, _)| *owner == stranger)
            .count(),
        SHARE
    );
    assert!(cache.0.contains(&(customer, 0)));
}

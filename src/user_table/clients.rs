//! From which networks each user has logged in. A stranger may know a user's name, but cannot get into this memory.

use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering};

use homing_mail::penalty::network;
use homing_wire::outcomes::StoredClients;
use parking_lot::Mutex;

/// One shard for each value of a hash's top byte.
const SHARDS: usize = 1 << u8::BITS;
/// Most fingerprints in one generation of a shard. Over all shards that is a million users with a network each, and
/// both generations take 16 MB.
const GENERATION: usize = 8192;
/// Takes the place of a user's hash in the fingerprint of a network alone.
const ANY_USER: u64 = 1 << u32::BITS;

/// Keyed hashes of users and their networks. Neither names nor addresses are kept.
pub struct KnownClients {
    key: AtomicU64,
    shards: Box<[Mutex<Shard>]>,
}

/// Two generations of sorted fingerprints. A client that stays away for a whole generation is forgotten.
#[derive(Clone, Default)]
struct Shard {
    current: Vec<u32>,
    previous: Vec<u32>,
}

impl Default for KnownClients {
    fn default() -> KnownClients {
        KnownClients {
            key: AtomicU64::new(RandomState::new().hash_one(())),
            shards: (0..SHARDS).map(|_| Mutex::default()).collect(),
        }
    }
}

impl KnownClients {
    /// Notes that the user with this hash has logged in from `client`.
    pub fn remember(&self, user: u32, client: IpAddr) {
        if self.insert(user.into(), client) {
            self.insert(ANY_USER, client);
        }
    }

    /// Whether this user has logged in from the network of `client`.
    pub fn knows_user_at(&self, user: u32, client: IpAddr) -> bool {
        self.contains(user.into(), client)
    }

    /// Whether any user has logged in from the network of `client`.
    pub fn knows_network(&self, client: IpAddr) -> bool {
        self.contains(ANY_USER, client)
    }

    /// Whether nobody has logged in since the last start.
    pub fn is_empty(&self) -> bool {
        self.shards
            .iter()
            .all(|shard| shard.lock().current.is_empty())
    }

    /// Copies the shards that are in use, one at a time.
    pub(crate) fn stored(&self) -> impl Iterator<Item = StoredClients> {
        (0..=u8::MAX).filter_map(|shard| {
            let Shard { current, previous } = self.shards[usize::from(shard)].lock().clone();
            (!current.is_empty()).then(|| StoredClients {
                key: self.key.load(Ordering::Relaxed),
                shard,
                current,
                previous,
            })
        })
    }

    /// Takes over a shard of the process before, and its key. Call this before the first login.
    pub(crate) fn resume(&self, stored: StoredClients) {
        self.key.store(stored.key, Ordering::Relaxed);
        *self.shards[usize::from(stored.shard)].lock() = Shard {
            current: stored.current,
            previous: stored.previous,
        };
    }

    /// Returns whether the fingerprint is new to the current generation.
    fn insert(&self, user: u64, client: IpAddr) -> bool {
        let (shard, fingerprint) = self.locate(user, client);
        let mut shard = shard.lock();
        let Err(index) = shard.current.binary_search(&fingerprint) else {
            return false;
        };
        if shard.current.len() < GENERATION {
            shard.current.insert(index, fingerprint);
        } else {
            shard.previous = std::mem::replace(&mut shard.current, vec![fingerprint]);
        }
        true
    }

    fn contains(&self, user: u64, client: IpAddr) -> bool {
        let (shard, fingerprint) = self.locate(user, client);
        let shard = shard.lock();
        [&shard.current, &shard.previous]
            .iter()
            .any(|generation| generation.binary_search(&fingerprint).is_ok())
    }

    /// The shard and the fingerprint, which upgrades transfer. No client sees either, so a cheap keyed hash will do.
    fn locate(&self, user: u64, client: IpAddr) -> (&Mutex<Shard>, u32) {
        /// 2^64 divided by the golden ratio, as in Fibonacci hashing.
        const MULTIPLIER: u128 = 0x9e37_79b9_7f4a_7c15;
        let mix = |hash: u64, word: u64| {
            let product = u128::from(hash ^ word) * MULTIPLIER;
            (product >> 64) as u64 ^ product as u64
        };
        let bits = match network(client) {
            IpAddr::V4(address) => address.to_bits().into(),
            IpAddr::V6(address) => address.to_bits(),
        };
        let words = [user, bits as u64, (bits >> 64) as u64];
        let hash = words
            .into_iter()
            .fold(self.key.load(Ordering::Relaxed), mix);
        (&self.shards[(hash >> 56) as usize], hash as u32)
    }
}

//! Finds the users and the client addresses with the most sessions, without a walk over the sessions and in fixed
//! memory.

use std::net::IpAddr;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use ahash::RandomState;
use homing_os::random;

/// Keys that each shard of the index follows.
const LEADERS: usize = 12;
/// Counters in each half of [`AddressCounts`]. At a million sessions an estimate is within some 30 of the truth.
const COUNTERS: usize = 8192;

/// The keys with the most sessions. A key gets its chance whenever one of its sessions begins.
#[derive(Debug)]
pub(super) struct Leaders<K>(Vec<(K, u32)>);

impl<K> Default for Leaders<K> {
    fn default() -> Leaders<K> {
        Leaders(Vec::new())
    }
}

impl<K: Copy + Eq> Leaders<K> {
    /// How many sessions a leader had at its last change. `None`: it is no leader.
    pub fn count(&self, key: K) -> Option<u32> {
        self.0
            .iter()
            .find(|leader| leader.0 == key)
            .map(|leader| leader.1)
    }

    /// A key has this many sessions now.
    pub fn update(&mut self, key: K, sessions: u32) {
        if let Some(leader) = self.0.iter_mut().find(|leader| leader.0 == key) {
            leader.1 = sessions;
        } else if self.0.len() < LEADERS {
            self.0.push((key, sessions));
        } else if let Some(last) = self.0.iter_mut().min_by_key(|leader| leader.1)
            && last.1 < sessions
        {
            *last = (key, sessions);
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = (K, u32)> {
        self.0.iter().copied().filter(|leader| leader.1 > 0)
    }
}

/// Sessions by client address, as a count-min sketch: an address adds to two counters that it shares with others.
#[derive(Debug)]
pub(super) struct AddressCounts {
    counters: Box<[AtomicU32]>,
    hasher: RandomState,
}

impl Default for AddressCounts {
    fn default() -> AddressCounts {
        AddressCounts {
            counters: (0..2 * COUNTERS).map(|_| AtomicU32::new(0)).collect(),
            hasher: RandomState::with_seed(random::seed() as usize),
        }
    }
}

impl AddressCounts {
    /// Counts a session that begins. Returns the address's count, with those of others in it.
    pub fn enter(&self, client: IpAddr) -> u32 {
        let [first, second] = self
            .counters_of(client)
            .map(|counter| counter.fetch_add(1, Relaxed) + 1);
        first.min(second)
    }

    /// Counts a session that ends. Returns the address's count, with those of others in it.
    pub fn leave(&self, client: IpAddr) -> u32 {
        let [first, second] = self
            .counters_of(client)
            .map(|counter| counter.fetch_sub(1, Relaxed) - 1);
        first.min(second)
    }

    /// The sessions of an address, less the average share of the others among `all` sessions.
    pub fn estimate(&self, client: IpAddr, all: usize) -> u64 {
        let [first, second] = self
            .counters_of(client)
            .map(|counter| counter.load(Relaxed) as usize);
        let count = first.min(second);
        count.saturating_sub(all.saturating_sub(count) / COUNTERS) as u64
    }

    fn counters_of(&self, client: IpAddr) -> [&AtomicU32; 2] {
        let hash = self.hasher.hash_one(client);
        let [first, second] = [hash, hash >> 32].map(|half| half as usize % COUNTERS);
        [&self.counters[first], &self.counters[COUNTERS + second]]
    }
}

#[test]
fn a_webmail_host_stands_out_among_a_million_phones() {
    let (counts, mut leaders) = (AddressCounts::default(), Leaders::default());
    let webmail = IpAddr::from([192, 0, 2, 1]);
    for number in 0..1_000_000 {
        let client = match number % 1000 {
            0 => webmail,
            _ => std::net::Ipv4Addr::from_bits(0x0a00_0000 + number).into(),
        };
        leaders.update(client, counts.enter(client));
    }
    assert_eq!(
        leaders
            .iter()
            .max_by_key(|leader| leader.1)
            .map(|leader| leader.0),
        Some(webmail)
    );
    assert!(counts.estimate(webmail, 1_000_000).abs_diff(1000) < 100);
    (0..1000).for_each(|_| leaders.update(webmail, counts.leave(webmail)));
    assert!(counts.estimate(webmail, 999_000) < 100);
}

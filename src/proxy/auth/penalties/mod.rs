//! Gives logins their turn at the password check, over all threads. [`homing_mail::penalty`] and
//! [`homing_mail::attacks`] have the rules.
//!
//! | module | what it does |
//! |---|---|
//! | `turn` | one login: it passes the queue of its account, then that of its address |
//! | `queue` | the logins that wait for one of these |
//! | `accounts` | accounts under attack: their queues, the log and the metrics |
//! | `news` | what proxies tell each other |
//! | `shared_count` | how full a table is, over all its shards |
//! | `upgrade_state` | the tables in an upgrade |

mod accounts;
mod news;
mod queue;
mod shared_count;
mod turn;
mod upgrade_state;

use std::collections::BTreeMap;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crossbeam::utils::CachePadded;
use homing_core::UserHash;
use homing_core::log_limit::LogLimit;
use homing_mail::penalty::{Lane, MAX_OPEN, MAX_OPEN_KNOWN, Penalties};
use homing_mail::unnamed_proxy::ProxyDetector;
use homing_settings::SharedConfig;
use parking_lot::{Mutex, MutexGuard};
use siphasher::sip::SipHasher13;

use accounts::AccountShard;
pub use news::BruteForceWatch;
use news::NewsOutbox;
use queue::Queue;
use shared_count::SharedCount;
pub(crate) use turn::{PasswordTurn, TurnAnswer};
pub(crate) use upgrade_state::RestoredPenalties;

/// Locks, so that threads seldom wait for each other.
const SHARDS: usize = 32;
/// Failures of one generation, over all shards: some 5 MB.
const MAX_FAILURES: usize = 50_000;
/// Users with their address that are remembered in any case, over all shards.
const MIN_KNOWN: usize = 32_768;

#[derive(Debug)]
struct Shard {
    penalties: Penalties<SharedCount>,
    queues: BTreeMap<(IpAddr, Lane), Queue>,
    /// The open logins in all lanes of known users, by address.
    open_known: BTreeMap<IpAddr, usize>,
}

impl Shard {
    /// Whether one more login may be open in a lane.
    fn has_room(&self, key: (IpAddr, Lane)) -> bool {
        match key {
            (network, Lane::User(_)) => self.open_known.get(&network) < Some(&MAX_OPEN_KNOWN),
            _ => self.queues.get(&key).map_or(0, Queue::open) < MAX_OPEN,
        }
    }

    /// Every change of a queue goes through here, so that the counts are right and no empty queue stays.
    fn change<T>(&mut self, key: (IpAddr, Lane), change: impl FnOnce(&mut Queue) -> T) -> T {
        let queue = self.queues.entry(key).or_default();
        let (before, result) = (queue.open(), change(queue));
        if let (network, Lane::User(_)) = key {
            let open = self.open_known.remove(&network).unwrap_or(0) + queue.open() - before;
            self.open_known
                .extend((open > 0).then_some((network, open)));
        }
        if queue.is_empty() {
            self.queues.remove(&key);
        }
        result
    }
}

/// The penalties and queues of all addresses and accounts. No thread holds two of its locks.
#[derive(Debug)]
pub(crate) struct SharedPenalties {
    shards: Box<[CachePadded<Mutex<Shard>>]>,
    accounts: Box<[CachePadded<Mutex<AccountShard>>]>,
    outbox: OnceLock<Arc<NewsOutbox>>,
    /// The rate limit for the warning that another proxy does not slow attacks.
    mismatches: Mutex<LogLimit>,
    /// The random key of the hashes. An upgrade carries it over with the hashes.
    key: [u64; 2],
    config: SharedConfig,
    /// The detectors of unnamed proxies, by thread.
    detectors: [CachePadded<Mutex<ProxyDetector>>; SHARDS],
    has_found_proxy: AtomicBool,
}

impl Default for SharedPenalties {
    fn default() -> SharedPenalties {
        SharedPenalties::new(SharedConfig::default(), 0)
    }
}

impl SharedPenalties {
    /// `mail_unlimited_networks` are exempt. It remembers the logins of as many users as the proxy may have `sessions`.
    pub fn new(config: SharedConfig, sessions: usize) -> SharedPenalties {
        let tables = Penalties::first_shard(MAX_FAILURES, sessions.max(MIN_KNOWN));
        let shard = |_| {
            CachePadded::new(Mutex::new(Shard {
                penalties: tables.new_shard(),
                queues: BTreeMap::new(),
                open_known: BTreeMap::new(),
            }))
        };
        SharedPenalties {
            shards: (0..SHARDS).map(shard).collect(),
            accounts: (0..SHARDS).map(|_| CachePadded::default()).collect(),
            outbox: OnceLock::new(),
            mismatches: Mutex::new(LogLimit::rare()),
            key: [0, 1].map(|half| RandomState::new().hash_one(half)),
            config,
            detectors: Default::default(),
            has_found_proxy: AtomicBool::new(false),
        }
    }

    /// Whether limits for single addresses do not hold there.
    pub fn is_unlimited(&self, client: IpAddr) -> bool {
        crate::origin::is_in(&self.config.load().mail_unlimited_networks, client)
    }

    /// Forgets old failures, logins and attacks.
    pub fn expire(&self, now: Duration) {
        let shards = self.shards.iter();
        shards.for_each(|it| it.lock().penalties.expire(now));
        self.end_attacks(now);
    }

    fn shard_of(&self, network: IpAddr) -> usize {
        (self.hash(&[&octets(network)]) % SHARDS as u64) as usize
    }

    fn lock(&self, shard: usize) -> MutexGuard<'_, Shard> {
        self.shards[shard].lock()
    }

    /// A master login counts apart. Otherwise a user's own login would forgive the guesses at a master of that name.
    fn user(&self, network: IpAddr, account: &[u8], is_master: bool) -> Option<u64> {
        let role: &[u8] = if is_master { b"*" } else { b"" };
        (!account.is_empty()).then(|| self.hash(&[&octets(network), account, role]))
    }

    fn hash(&self, parts: &[&[u8]]) -> u64 {
        hash(self.key, parts)
    }

    /// Somebody has logged in from there at this thread: warns once if one address hides all clients.
    pub fn note_login(&self, thread: usize, client: IpAddr, user: UserHash) {
        let client = client.to_canonical();
        if !self.is_unlimited(client)
            && self.detectors[thread % SHARDS]
                .lock()
                .is_found(client, user.0)
            && !self.has_found_proxy.swap(true, Ordering::Relaxed)
        {
            tracing::warn!(
                "practically all logins come from {client}: one brute force attack from there delays everybody. A load \
                 balancer must name its clients (haproxy = true at the listener, and haproxy_trusted_networks), and so \
                 must a mail proxy (login_trusted_networks). Add webmail to mail_unlimited_networks"
            );
        }
    }
}

fn octets(network: IpAddr) -> [u8; 16] {
    match network {
        IpAddr::V4(ip) => ip.to_ipv6_mapped().octets(),
        IpAddr::V6(ip) => ip.octets(),
    }
}

/// The next process must get the same hashes. So this takes bytes: `Hash` may differ between compilers.
fn hash(key: [u64; 2], parts: &[&[u8]]) -> u64 {
    let mut hasher = SipHasher13::new_with_keys(key[0], key[1]);
    for part in parts {
        hasher.write_u64(part.len() as u64);
        hasher.write(part);
    }
    hasher.finish()
}

#[cfg(test)]
mod tests;

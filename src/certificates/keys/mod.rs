//! Keys that are loaded at their first use, by the threads `mail-keys`. A handshake waits for that without holding up
//! its mail thread.
//!
//! | module | what it does |
//! |---|---|
//! | `spool` | the encrypted copy of each pair of files |
//! | `queue` | the handshakes that wait, in turns by network |
//! | `cache` | which keys stay loaded |

mod cache;
mod queue;
mod spool;

use std::cell::Cell;
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, OnceLock, Weak};

use homing_os::memory::{MemoryCaps, Room};
use homing_os::metrics::Counter;
use homing_os::threads::{self, Cpus};
use homing_os::wiping_allocator::wipe_freed_memory;
use homing_tls::chain::{Chain, ChainError};
use homing_user_table::homes::Wake;
use ipnet::Ipv6Net;
use parking_lot::{Condvar, Mutex};
use rustls::sign::CertifiedKey;

use self::cache::Cache;
use self::queue::FairQueue;
use self::spool::{Record, Spool};
use crate::scanner::Stamp;

/// Most threads that load keys. They get half of the CPUs, so that sessions keep the rest.
const MAX_THREADS: usize = 8;

/// Counts the keys that handshakes have waited for.
pub static LOADS: Counter = Counter::new(
    "homing_mail_key_loads",
    "Keys of certificates for mail clients that were loaded while a handshake waited.",
);

thread_local! {
    /// The key that this thread's last ClientHello has lacked. rustls lets a resolver say only "none".
    static MISSING: Cell<Option<Arc<StoredKey>>> = const { Cell::new(None) };
}

/// The private key of a certificate, with the chain that is sent.
#[derive(Debug)]
pub(crate) enum Key {
    /// Always in memory.
    Resident(Arc<CertifiedKey>),
    /// In memory while clients ask for it.
    Stored(Arc<StoredKey>),
    /// The certificate is only checked, and never served.
    Discarded,
}

impl Key {
    /// The key for a handshake, without waiting. After `None`, [`take_missing`] tells whether it can be loaded.
    pub fn for_handshake(&self) -> Option<Arc<CertifiedKey>> {
        match self {
            Key::Resident(key) => Some(Arc::clone(key)),
            Key::Stored(stored) => {
                let key = stored.usage().loaded.lock().upgrade();
                match key {
                    Some(_) => stored.usage().was_used.store(true, Relaxed),
                    None => MISSING.set(Some(Arc::clone(stored))),
                }
                key
            }
            Key::Discarded => None,
        }
    }

    /// The key with its chain, for a thread that may wait for the disk. `None`: it cannot be loaded.
    pub fn load_uncached(&self) -> Option<Arc<CertifiedKey>> {
        match self {
            Key::Resident(key) => Some(Arc::clone(key)),
            Key::Stored(stored) => stored.load().ok(),
            Key::Discarded => None,
        }
    }

    /// Why the key could not be loaded at its first use.
    pub fn failure(&self) -> Option<&LoadError> {
        match self {
            Key::Stored(stored) => stored.usage.get()?.failure.get().map(Box::as_ref),
            Key::Resident(_) | Key::Discarded => None,
        }
    }
}

/// Why a stored key cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    #[error("its key cannot be loaded: {0}")]
    Chain(#[from] ChainError),
    #[error("its copy in the spool file cannot be read: {0}: check the disk, and touch the file")]
    Spool(#[from] io::Error),
}

/// The key for lack of which this thread's last ClientHello has failed, if that was the cause.
pub fn take_missing() -> Option<Arc<StoredKey>> {
    MISSING.take()
}

/// The addresses that one party can have: with IPv6 a whole /48.
fn network(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(address) => Ipv6Net::new_assert(address, 48).network().into(),
        address => address,
    }
}

/// A key in the spool.
pub struct StoredKey {
    store: Arc<KeyStore>,
    record: Record,
    stamp: Stamp,
    /// Empty until a client asks for the key, which most never see.
    usage: OnceLock<Box<Usage>>,
}

/// What has become of a stored key that a client has asked for.
#[derive(Default)]
struct Usage {
    /// The cache and the waiting handshakes own the loaded key.
    loaded: Mutex<Weak<CertifiedKey>>,
    was_used: AtomicBool,
    failure: OnceLock<Box<LoadError>>,
}

impl StoredKey {
    /// Has the key loaded for `client`, and `wake` called then. `None`: too many handshakes wait already.
    pub fn request(self: Arc<Self>, client: IpAddr, wake: Wake) -> Option<Arc<KeyRequest>> {
        let request = Arc::new(KeyRequest {
            key: self,
            wake,
            result: OnceLock::new(),
        });
        let store = &request.key.store;
        let is_queued = store
            .queue
            .lock()
            .push(network(client), Arc::downgrade(&request));
        store.has_work.notify_one();
        is_queued.then_some(request)
    }

    fn usage(&self) -> &Usage {
        self.usage.get_or_init(Box::default)
    }

    fn load(&self) -> Result<Arc<CertifiedKey>, LoadError> {
        let (cert, key) = self.store.spool.read(&self.record)?;
        Ok(Arc::new(Chain::of("the certificate", &cert, &key)?.key))
    }
}

impl Drop for StoredKey {
    fn drop(&mut self) {
        self.store.spool.release(&self.record);
    }
}

impl std::fmt::Debug for StoredKey {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("StoredKey(..)")
    }
}

/// A handshake's wait for its key. Keeps the key loaded, and withdraws from the queue when dropped.
pub struct KeyRequest {
    key: Arc<StoredKey>,
    wake: Wake,
    result: OnceLock<Option<Arc<CertifiedKey>>>,
}

impl KeyRequest {
    /// Whether the ClientHello can be answered now: with this key, or with another if this one is unusable.
    pub fn is_done(&self) -> bool {
        self.result.get().is_some()
    }
}

/// All stored keys of the process.
pub(super) struct KeyStore {
    spool: Spool,
    queue: Mutex<FairQueue<Weak<KeyRequest>>>,
    has_work: Condvar,
    cache: Mutex<Cache<(Arc<StoredKey>, Arc<CertifiedKey>)>>,
    caps: MemoryCaps,
    failures: Mutex<Vec<Stamp>>,
}

impl KeyStore {
    /// Makes the spool in one of `folders`, and starts the threads, which last as long as the process.
    pub fn start(folders: &[PathBuf]) -> io::Result<Arc<KeyStore>> {
        let store = Arc::new(KeyStore {
            spool: Spool::new(folders)?,
            queue: Mutex::new(FairQueue::new()),
            has_work: Condvar::new(),
            cache: Mutex::new(Cache::new()),
            caps: MemoryCaps::own(),
            failures: Mutex::default(),
        });
        for _ in 0..(threads::usable() / 2).clamp(1, MAX_THREADS) {
            let store = Arc::clone(&store);
            threads::spawn("mail-keys", Cpus::All, move || store.work())?;
        }
        Ok(store)
    }

    /// Copies the contents of both files, so that no later change of them takes the key away.
    pub fn store(self: &Arc<Self>, cert: &[u8], key: &[u8], stamp: Stamp) -> Key {
        Key::Stored(Arc::new(StoredKey {
            store: Arc::clone(self),
            record: self.spool.write(cert, key),
            stamp,
            usage: OnceLock::new(),
        }))
    }

    /// The files whose key has got a [`Key::failure`] since the last call.
    pub fn take_failures(&self) -> Vec<Stamp> {
        std::mem::take(&mut self.failures.lock())
    }

    fn work(&self) {
        wipe_freed_memory();
        loop {
            let mut queue = self.queue.lock();
            let Some((network, request)) = queue.pop() else {
                self.has_work.wait(&mut queue);
                continue;
            };
            drop(queue);
            if let Some(request) = request.upgrade() {
                request
                    .result
                    .get_or_init(|| self.load(&request.key, network));
                (request.wake)();
            }
        }
    }

    fn load(&self, stored: &Arc<StoredKey>, network: IpAddr) -> Option<Arc<CertifiedKey>> {
        let loaded = stored.usage().loaded.lock().upgrade();
        if loaded.is_some() || stored.usage().failure.get().is_some() {
            return loaded;
        }
        LOADS.add(1);
        match stored.load() {
            Ok(key) => {
                *stored.usage().loaded.lock() = Arc::downgrade(&key);
                let entry = (Arc::clone(stored), Arc::clone(&key));
                let spare = self.caps.room().map(Room::spare);
                self.cache
                    .lock()
                    .insert(network, entry, spare, |(other, _)| {
                        other.usage().was_used.swap(false, Relaxed)
                    });
                Some(key)
            }
            Err(error) => {
                stored.usage().failure.get_or_init(|| Box::new(error));
                self.failures.lock().push(stored.stamp);
                None
            }
        }
    }
}

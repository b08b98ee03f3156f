//! Asks a socketmap server for homes, on threads of its own. While it answers, nothing comes from a cache.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError, Sender, bounded};

use parking_lot::Mutex;

use super::connection::{SocketmapConnection, SocketmapError, deadline};
use super::last_failure::LastFailure;
use super::outage_cache::OutageCache;
use homing_core::Mono;
use homing_core::availability::MapOutage;
use homing_mail::name::home_key;
use homing_mail::shown;
use homing_mail::user_map::{TagFault, socketmap};
use homing_os::clock;
use homing_os::metrics::Counter;
use homing_os::sandbox::{self, Files};
use homing_os::threads::{self, Cpus};
use homing_settings::user_map::SocketmapServer;
use homing_user_table::homes::{MapFailure, MapResult, UserMap};

/// The protocol has one request at a time. At a millisecond for each, these make 16,000 a second.
const CONNECTIONS: usize = 16;
/// What the status asks for during an outage.
const PROBE: &[u8] = b"*";
/// More lookups would not be answered before their deadline.
const MAX_WAITING: usize = 16_384;
/// An idle connection is closed before a firewall forgets it. Postfix waits as long.
const MAX_IDLE: Duration = Duration::from_secs(10);

pub(super) static FAILURES: Counter = Counter::new(
    "homing_user_map_failures",
    "Lookups for which the socketmap of user_map has given no usable response.",
);

/// Spells the value of a reply as the backends have the tag.
pub(super) type FindTag = Box<dyn Fn(&[u8]) -> Result<Box<[u8]>, TagFault> + Send + Sync>;

/// The settings of a socketmap, but for its server.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct SocketmapOptions {
    /// `user_map_outage_cache`.
    pub cache_lifetime: Duration,
    /// `user_map_requires_records`.
    pub requires_records: bool,
}

struct Lookup {
    mailbox: Vec<u8>,
    deadline: Mono,
    /// [`Shared::replies`] when the lookup was asked.
    replies_before: u64,
    /// Receives the result. `None`: the status asks. Such a failure is that of no user, and is not counted.
    done: Option<Box<dyn FnOnce(MapResult) + Send>>,
}

struct Shared {
    server: SocketmapServer,
    options: SocketmapOptions,
    find_tag: FindTag,
    cache: Option<Mutex<OutageCache>>,
    /// Lasts until the server answers any lookup.
    outage: LastFailure,
    /// An answer with a tag that no backend has. It lasts until that mailbox gets a usable one.
    unknown_tag: LastFailure,
    /// Counts the lookups that the server has answered.
    replies: AtomicU64,
    /// Lookups in the queue and at the server.
    pending: AtomicUsize,
    /// The server has answered nobody for a whole timeout. Then one lookup at a time tries, and the others fail at once.
    is_down: AtomicBool,
}

/// A client of a socketmap. Its threads outlive it until they have answered the waiting lookups.
pub(super) struct SocketmapClient {
    shared: Arc<Shared>,
    queue: Sender<Lookup>,
}

impl SocketmapClient {
    pub(super) fn start(
        server: SocketmapServer,
        options: SocketmapOptions,
        find_tag: FindTag,
    ) -> io::Result<SocketmapClient> {
        let lifetime = clock::nanos(options.cache_lifetime);
        let (queue, lookups) = bounded(MAX_WAITING);
        let shared = Arc::new(Shared {
            server,
            options,
            find_tag,
            cache: (lifetime > 0).then(|| Mutex::new(OutageCache::new(lifetime, clock::mono()))),
            outage: LastFailure::default(),
            unknown_tag: LastFailure::default(),
            replies: AtomicU64::new(0),
            pending: AtomicUsize::new(0),
            is_down: AtomicBool::new(false),
        });
        for _ in 0..CONNECTIONS {
            let (shared, lookups) = (Arc::clone(&shared), lookups.clone());
            threads::spawn("socketmap", Cpus::All, move || shared.serve(&lookups))?;
        }
        Ok(SocketmapClient { shared, queue })
    }

    pub(super) fn server(&self) -> &SocketmapServer {
        &self.shared.server
    }

    pub(super) fn options(&self) -> SocketmapOptions {
        self.shared.options
    }

    /// Why lookups fail; `None`: they do not. The server is asked again, so that the next call sees a recovery also while
    /// nobody logs in.
    pub(super) fn outage(&self) -> Option<MapOutage> {
        if let Some(failed) = self.shared.outage.get() {
            self.enqueue(PROBE, None);
            return Some(MapOutage::Socketmap {
                why: failed.failure.to_string(),
                has_cache: self.shared.cache.is_some(),
            });
        }
        let failed = self.shared.unknown_tag.get()?;
        self.enqueue(&failed.mailbox, None);
        Some(MapOutage::UnknownTag {
            user: shown(&failed.mailbox).to_string(),
            why: failed.failure.to_string(),
        })
    }

    fn enqueue(&self, mailbox: &[u8], done: Option<Box<dyn FnOnce(MapResult) + Send>>) {
        let shared = &*self.shared;
        let lookup = Lookup {
            mailbox: mailbox.to_vec(),
            deadline: deadline(),
            replies_before: shared.replies.load(Relaxed),
            done,
        };
        if shared.pending.fetch_add(1, Relaxed) > 0 && shared.is_down.load(Relaxed) {
            return shared.finish(lookup, Err(SocketmapError::TimedOut));
        }
        if let Err(refused) = self.queue.try_send(lookup) {
            shared.finish(refused.into_inner(), Err(SocketmapError::Overloaded));
        }
    }
}

impl UserMap for SocketmapClient {
    fn digest(&self) -> u64 {
        1
    }

    fn look_up(&self, _: &[u8]) -> Option<MapResult> {
        None
    }

    fn requires_records(&self) -> bool {
        self.shared.options.requires_records
    }

    fn ask(&self, mailbox: &[u8], done: Box<dyn FnOnce(MapResult) + Send>) {
        self.enqueue(mailbox, Some(done));
    }
}

impl Shared {
    /// Lookups are taken in order, and none outlasts its deadline. So none waits in the queue beyond its own.
    fn serve(&self, lookups: &Receiver<Lookup>) {
        sandbox::confine(Files::None, None);
        let mut connection = SocketmapConnection::new(&self.server);
        loop {
            let next = match connection.is_open() {
                true => lookups.recv_timeout(MAX_IDLE),
                false => lookups.recv().map_err(RecvTimeoutError::from),
            };
            match next {
                Ok(lookup) => {
                    let found = self.look_up(&mut connection, &lookup);
                    self.finish(lookup, found);
                }
                Err(RecvTimeoutError::Timeout) => connection.close(),
                Err(RecvTimeoutError::Disconnected) => return,
            }
        }
    }

    /// Only NOTFOUND leads to the next key: after a failure the domain's home may not be the user's.
    fn look_up(
        &self,
        connection: &mut SocketmapConnection<'_>,
        lookup: &Lookup,
    ) -> Result<Option<Box<[u8]>>, SocketmapError> {
        for key in socketmap::keys(&lookup.mailbox) {
            let reply = connection.ask(&key, lookup.deadline);
            if let Err(SocketmapError::TimedOut) = reply {
                self.is_down
                    .store(self.replies.load(Relaxed) == lookup.replies_before, Relaxed);
            } else if connection.is_open() {
                self.replies.fetch_add(1, Relaxed);
                self.is_down.store(false, Relaxed);
            }
            if let Some(value) = reply? {
                return Ok(Some((self.find_tag)(&value)?));
            }
        }
        Ok(None)
    }

    fn finish(&self, lookup: Lookup, found: Result<Option<Box<[u8]>>, SocketmapError>) {
        self.pending.fetch_sub(1, Relaxed);
        FAILURES.add(u64::from(found.is_err() && lookup.done.is_some()));
        let result = match found {
            Ok(tag) => {
                self.note_answer(&lookup.mailbox, tag.as_deref());
                Ok(tag)
            }
            Err(cause) => self.fall_back(&lookup.mailbox, &cause),
        };
        if let Some(done) = lookup.done {
            done(result);
        }
    }

    fn note_answer(&self, mailbox: &[u8], tag: Option<&[u8]>) {
        self.outage.clear_if(|_| true);
        self.unknown_tag.clear_if(|failed| failed == mailbox);
        if let Some(cache) = &self.cache {
            cache.lock().note(&home_key(mailbox), tag, clock::mono());
        }
    }

    /// Notes a failure, and returns the cached answer if that may stand in.
    fn fall_back(&self, mailbox: &[u8], cause: &SocketmapError) -> MapResult {
        let failure = MapFailure(format!("{}: {cause}", self.server.text).into());
        // The server has answered, and the home is not the cached one any more.
        if matches!(cause, SocketmapError::Tag(_)) {
            self.outage.clear_if(|_| true);
            self.unknown_tag.set(mailbox, &failure);
            return Err(failure);
        }
        self.outage.set(mailbox, &failure);
        let cache = self.cache.as_ref();
        let cached = cache.and_then(|cache| cache.lock().get(&home_key(mailbox), clock::mono()));
        cached.map(Some).ok_or(failure)
    }
}

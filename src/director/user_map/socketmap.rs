//! Asks a socketmap server for homes, on threads of its own. Nothing is cached: the server is the only truth.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError, Sender, bounded};

use super::connection::{SocketmapConnection, SocketmapError, deadline};
use homing_core::Mono;
use homing_mail::user_map::{TagFault, socketmap};
use homing_net::metrics::Counter;
use homing_net::sandbox::{self, Files};
use homing_net::threads::{self, Cpus};
use homing_settings::user_map::SocketmapServer;
use homing_user_table::homes::{MapFailure, MapResult, UserMap};

/// The protocol has one request at a time. At a millisecond for each, these make 16,000 a second.
const CONNECTIONS: usize = 16;
/// More lookups would not be answered before their deadline.
const MAX_WAITING: usize = 16_384;
/// An idle connection is closed before a firewall forgets it. Postfix waits as long.
const MAX_IDLE: Duration = Duration::from_secs(10);

pub(super) static FAILURES: Counter = Counter::new(
    "homing_user_map_failures",
    "Lookups for which the socketmap of user_map has given no usable answer.",
);

/// Spells the value of a reply as the backends have the tag.
pub(super) type FindTag = Box<dyn Fn(&[u8]) -> Result<Box<[u8]>, TagFault> + Send + Sync>;

struct Lookup {
    mailbox: Vec<u8>,
    deadline: Mono,
    /// [`Shared::replies`] when it was asked.
    replies_before: u64,
    done: Box<dyn FnOnce(MapResult) + Send>,
}

struct Shared {
    server: SocketmapServer,
    find_tag: FindTag,
    /// Counts the lookups that the server has answered.
    replies: AtomicU64,
    /// Lookups in the queue and at the server.
    pending: AtomicUsize,
    /// The server has answered nobody for a whole timeout. Then one lookup at a time tries, and the others fail at once.
    is_down: AtomicBool,
}

/// Its threads end after it, when they have answered what waits.
pub(super) struct SocketmapClient {
    shared: Arc<Shared>,
    queue: Sender<Lookup>,
}

impl SocketmapClient {
    pub(super) fn start(server: SocketmapServer, find_tag: FindTag) -> io::Result<SocketmapClient> {
        let (queue, lookups) = bounded(MAX_WAITING);
        let shared = Arc::new(Shared {
            server,
            find_tag,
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
}

impl UserMap for SocketmapClient {
    fn digest(&self) -> u64 {
        1
    }

    fn look_up(&self, _: &[u8]) -> Option<MapResult> {
        None
    }

    fn ask(&self, mailbox: &[u8], done: Box<dyn FnOnce(MapResult) + Send>) {
        let shared = &*self.shared;
        if shared.pending.fetch_add(1, Relaxed) > 0 && shared.is_down.load(Relaxed) {
            return done(shared.finish(Err(SocketmapError::TimedOut)));
        }
        let lookup = Lookup {
            mailbox: mailbox.to_vec(),
            deadline: deadline(),
            replies_before: shared.replies.load(Relaxed),
            done,
        };
        if let Err(refused) = self.queue.try_send(lookup) {
            (refused.into_inner().done)(shared.finish(Err(SocketmapError::Overloaded)));
        }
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
                    let found = self.finish(self.look_up(&mut connection, &lookup));
                    (lookup.done)(found);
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

    fn finish(&self, found: Result<Option<Box<[u8]>>, SocketmapError>) -> MapResult {
        self.pending.fetch_sub(1, Relaxed);
        found.map_err(|cause| {
            FAILURES.add(1);
            MapFailure(format!("{}: {cause}", self.server.text).into())
        })
    }
}

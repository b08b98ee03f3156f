//! The threads of the proxy as they see each other: a mailbox each, and connections that one gives to another.

use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use crossbeam::queue::SegQueue;
use crossbeam::utils::CachePadded;

use crate::config::Served;
use crate::limits::session_limit::SessionLimit;
use crate::messages::CommandQueue;
use homing_core::Mono;
use homing_mail::routed::RoutedProtocol;
use homing_os::mailbox::Mailbox;
use homing_os::spread::{Load, place};

/// A connection, what is served there, and when it was accepted.
type Accepted = (OwnedFd, Served, Mono);

/// LMTP clients are served by few threads, since each thread has its own idle connections to the backends. One more
/// thread serves them for each so many: at 50 ms a delivery they would keep most of a core busy.
const LMTP_CLIENTS_OF_THREAD: usize = 256;
const LEAST_LMTP_THREADS: usize = 2;

struct Member {
    mailbox: CommandQueue,
    load: Load,
    /// Connections before their login that can make room.
    logins: AtomicUsize,
    given: SegQueue<Accepted>,
}

/// The loads and the queues of all mail threads.
pub(crate) struct Balance {
    members: Box<[CachePadded<Member>]>,
    limit: SessionLimit,
    /// LMTP clients of all threads.
    lmtp_clients: AtomicUsize,
    /// How many LMTP clients were placed so far.
    lmtp_placed: AtomicUsize,
}

impl Balance {
    /// A balance for `count` threads, which together serve at most as many connections as the limit allows.
    pub fn new(count: usize, limit: SessionLimit) -> io::Result<Balance> {
        let member = |_| -> io::Result<CachePadded<Member>> {
            Ok(CachePadded::new(Member {
                mailbox: Arc::new(Mailbox::new()?),
                load: Load::default(),
                logins: AtomicUsize::new(0),
                given: SegQueue::new(),
            }))
        };
        let members = (0..count).map(member).collect::<io::Result<_>>()?;
        Ok(Balance {
            members,
            limit,
            lmtp_clients: AtomicUsize::new(0),
            lmtp_placed: AtomicUsize::new(0),
        })
    }

    pub fn threads(&self) -> usize {
        self.members.len()
    }

    /// Where messages for a thread are left.
    pub fn mailbox(&self, thread: usize) -> &CommandQueue {
        &self.members[thread].mailbox
    }

    /// Says how many connections a thread has, and how many of these can make room.
    pub fn count(&self, thread: usize, connections: usize, logins: usize) {
        let member = &self.members[thread];
        member.load.set(connections);
        // To count them costs far more than to see that there are none.
        let given = match member.given.is_empty() {
            true => 0,
            false => member.given.len(),
        };
        member.logins.store(logins + given, Ordering::Relaxed);
    }

    /// Counts a connection that a thread has opened since its last [`Balance::count`]. One turn may open thousands.
    pub fn count_one_more(&self, thread: usize) {
        self.members[thread].load.add_one();
    }

    /// The limit of connections, if it is reached.
    pub fn is_full(&self) -> Option<SessionLimit> {
        (self.connections() >= self.limit.most).then_some(self.limit)
    }

    pub fn limit(&self) -> SessionLimit {
        self.limit
    }

    /// Each thread's share of the memory that the connections leave for buffers.
    pub fn buffer_share(&self) -> usize {
        self.limit.buffers(self.connections()) / self.members.len()
    }

    fn connections(&self) -> usize {
        self.members.iter().map(|member| member.load.get()).sum()
    }

    /// Chooses the thread that has to make room: the one with most connections that can. `None`: there is none.
    pub fn make_room(&self) -> Option<usize> {
        let logins = |member: &Member| member.logins.load(Ordering::Relaxed);
        let members = self.members.iter().enumerate();
        let (busiest, member) = members.max_by_key(|(_, member)| logins(member))?;
        // Each login makes room once, though its thread may count late.
        let less = |count: usize| count.checked_sub(1);
        let taken = member
            .logins
            .try_update(Ordering::Relaxed, Ordering::Relaxed, less);
        taken.is_ok().then_some(busiest)
    }

    /// Counts a routed client that has come.
    pub fn add_routed(&self, protocol: RoutedProtocol) {
        if protocol == RoutedProtocol::Lmtp {
            self.lmtp_clients.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Counts a routed client that has gone.
    pub fn remove_routed(&self, protocol: RoutedProtocol) {
        if protocol == RoutedProtocol::Lmtp {
            self.lmtp_clients.fetch_sub(1, Ordering::Relaxed);
        }
    }

    /// The thread for a new LMTP client. `None`: it is another client, or LMTP uses all threads.
    fn lmtp_thread(&self, served: &Served) -> Option<usize> {
        if !matches!(served, Served::Routed(it) if it.spec.protocol == RoutedProtocol::Lmtp) {
            return None;
        }
        let clients = self.lmtp_clients.load(Ordering::Relaxed);
        let threads = LEAST_LMTP_THREADS.max(clients.div_ceil(LMTP_CLIENTS_OF_THREAD));
        (threads < self.threads())
            .then(|| self.lmtp_placed.fetch_add(1, Ordering::Relaxed) % threads)
    }

    /// Gives a connection that `thread`, which has `own`, has accepted to one with fewer. `None`: it was given.
    pub fn keep(
        &self,
        thread: usize,
        own: usize,
        fd: OwnedFd,
        served: &Served,
        arrived: Mono,
    ) -> Option<OwnedFd> {
        let by_load = || place(thread, own, self.members.iter().map(|member| &member.load));
        let to = self.lmtp_thread(served).unwrap_or_else(by_load);
        if to == thread {
            return Some(fd);
        }
        let member = &self.members[to];
        member.load.send();
        member.logins.fetch_add(1, Ordering::Relaxed);
        member.given.push((fd, served.clone(), arrived));
        member.mailbox.wake();
        None
    }

    /// The next connection that another thread has given to this one, which has `own`.
    pub fn take(&self, thread: usize, own: usize) -> Option<Accepted> {
        let member = &self.members[thread];
        let given = member.given.pop()?;
        member.load.arrive(own + 1);
        Some(given)
    }
}

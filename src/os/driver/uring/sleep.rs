//! Lets an idle thread sleep without showing its CPU as waiting for disks.
//!
//! The kernel counts a wait in io_uring as iowait. From Linux 6.15 on a flag prevents that. On older kernels a thread
//! waits there only for [`LINGER`] after its last operation. It then sleeps in epoll, on the sockets themselves, and
//! returns to the ring as soon as one has an event. Only a socket that is open during such a sleep is added to epoll.
//!
//! The ring cannot wake the thread. A poll of its descriptor misses deferred work, and stable kernels delay the signal
//! on its eventfd by an RCU grace period. Linux 6.12.117 even gives that signal only once.
//!
//! All threads share a listener, and a connection must wake only one. The kernel walks the listener's exclusive waiters
//! in the order of their arrival, and stops at the first ring, or at the first epoll in which a thread sleeps. An epoll
//! that it passes keeps the event. So a thread adds a listener to epoll just before its ring begins to accept, and
//! removes it when the ring stops. The kernel then never stops at the ring of a sleeping thread. Where it stops at an
//! epoll, no ring learns of the connection, and the woken thread accepts it by a system call.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};
use std::time::Duration;

use io_uring::EnterFlags;
use nix::errno::Errno;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use slab::Slab;

use super::{Interest, Listener, Operation, Sending, Slot, Sock, UringDriver};

/// Longer than a backend takes for a usual command, so that a thread with work makes no further system call.
const LINGER: Duration = Duration::from_millis(4);
/// Longer than a tick of the kernel. A shorter timeout is the CPU's next timer, and reprograms it at each wait.
const BUSY_LINGER: Duration = Duration::from_millis(20);
/// After this many waits without a pause a thread is busy, and lingers for [`BUSY_LINGER`].
const BUSY_WAITS: u32 = 64;
/// Sockets that are added to epoll in one turn, which takes a millisecond or two.
const MOST_ADDED: usize = 1024;
/// Events that are read in one turn.
const MOST_EVENTS: usize = 256;
/// The data of a listener's event has this bit, and the listener's number. That of all other events is 0.
const LISTENER: u64 = 1 << 63;
const WORD_BITS: usize = u64::BITS as usize;

/// Where an idle thread sleeps, on a kernel that cannot wait in io_uring without iowait.
pub(super) struct IdleSleep {
    /// Entries are edge-triggered. Only those of listeners are removed: another one that outlives its descriptor only
    /// causes needless wake-ups.
    epoll: Epoll,
    /// A bit for each socket that has begun an operation since the last sleep.
    used: Vec<u64>,
    /// Nothing has begun or completed for a while, and `epoll` watches all that the ring waits for.
    is_idle: bool,
    /// The waits in the ring since the last pause.
    waits: u32,
}

impl IdleSleep {
    pub fn new(wake: BorrowedFd<'_>) -> io::Result<IdleSleep> {
        let sleep = IdleSleep {
            epoll: Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?,
            used: Vec::new(),
            is_idle: false,
            waits: 0,
        };
        sleep.watch(wake, &mut Interest::Nothing, Interest::Input)?;
        Ok(sleep)
    }

    /// The ring gets an entry with this user `data`.
    pub fn note_operation(&mut self, data: u64) {
        self.is_idle = false;
        if let Operation::Connect | Operation::Receive | Operation::Send = Operation::of(data) {
            let at = Sock(data as u32).at();
            if self.used.len() <= at / WORD_BITS {
                self.used.resize(at / WORD_BITS + 1, 0);
            }
            self.used[at / WORD_BITS] |= 1 << (at % WORD_BITS);
        }
    }

    /// Call it before the ring gets the accept of a listener. After a failure the thread does not sleep in epoll until
    /// that accept has ended, since a later entry would wait behind the ring.
    pub fn add_listener(&self, number: usize, listener: &mut Listener) {
        let flags = EpollFlags::EPOLLIN | EpollFlags::EPOLLET | EpollFlags::EPOLLEXCLUSIVE;
        let event = EpollEvent::new(flags, LISTENER | number as u64);
        listener.is_in_epoll = self.epoll.add(&listener.fd, event).is_ok();
    }

    /// Call it when the ring's accept has ended. The entry would take wake-ups from threads that still accept, also in
    /// other processes, and closing the descriptor does not remove it.
    pub fn remove_listener(&self, listener: &mut Listener) {
        if std::mem::take(&mut listener.is_in_epoll) {
            // Only a missing entry fails.
            let _ = self.epoll.delete(&listener.fd);
        }
    }

    /// Raises the `current` interest in `fd` to the `wanted` one.
    fn watch(&self, fd: impl AsFd, current: &mut Interest, wanted: Interest) -> nix::Result<()> {
        if wanted <= *current {
            return Ok(());
        }
        let mut flags = EpollFlags::EPOLLIN | EpollFlags::EPOLLET;
        flags.set(EpollFlags::EPOLLOUT, wanted == Interest::InputAndOutput);
        let mut event = EpollEvent::new(flags, 0);
        match self.epoll.add(&fd, event) {
            Err(Errno::EEXIST) => self.epoll.modify(fd, &mut event)?,
            added => added?,
        }
        *current = wanted;
        Ok(())
    }

    /// Watches the sockets that were used. False: some are left for a later turn.
    fn watch_used(&mut self, slots: &mut Slab<Slot>) -> bool {
        let mut added = 0;
        for word in 0..self.used.len() {
            while self.used[word] != 0 {
                let bit = self.used[word].trailing_zeros() as usize;
                if let Some(slot) = slots.get_mut(word * WORD_BITS + bit) {
                    let wanted = interest(slot);
                    added += usize::from(wanted > slot.in_epoll);
                    if added > MOST_ADDED
                        || self.watch(&slot.fd, &mut slot.in_epoll, wanted).is_err()
                    {
                        return false;
                    }
                }
                self.used[word] &= !(1 << bit);
            }
        }
        true
    }

    /// After an event or an interruption the thread lingers again: epoll may learn of an event before the ring does.
    ///
    /// Returns the listeners that have a connection. One that has ended the sleep is always among them, since its event
    /// is the first.
    fn sleep(&mut self, longest: Duration) -> Vec<usize> {
        let millis = longest.as_micros().div_ceil(1000);
        let timeout = EpollTimeout::try_from(millis).unwrap_or(EpollTimeout::MAX);
        let events = &mut [EpollEvent::empty(); MOST_EVENTS];
        let count = self.epoll.wait(events, timeout);
        self.is_idle = count == Ok(0);
        events[..count.unwrap_or(0)]
            .iter()
            .filter(|event| event.data() & LISTENER != 0)
            .map(|event| (event.data() & !LISTENER) as usize)
            .collect()
    }

    /// Counts a wait in the ring, and returns its timeout.
    fn next_linger(&mut self) -> Duration {
        self.waits = self.waits.saturating_add(1);
        match self.waits > BUSY_WAITS {
            true => BUSY_LINGER,
            false => LINGER,
        }
    }
}

/// The events that end the operations of a socket. A send that is only tried never waits.
fn interest(slot: &Slot) -> Interest {
    match slot.dialling || !matches!(slot.sending, Sending::Nothing) && !slot.tried {
        true => Interest::InputAndOutput,
        false => Interest::Input,
    }
}

impl UringDriver {
    /// Submits all entries, and waits for completions, for `longest` at most. It may return earlier without any.
    pub(super) fn submit_and_sleep(&mut self, longest: Duration) -> io::Result<()> {
        let Some(idle_sleep) = &mut self.idle_sleep else {
            return self.submit_and_wait(longest, EnterFlags::NO_IOWAIT);
        };
        if idle_sleep.is_idle {
            // The ring is left to the next turn. After a stall, the owner must check its lease before a send goes on.
            for number in idle_sleep.sleep(longest) {
                self.accept_waiting(number);
            }
            return Ok(());
        }
        let linger = idle_sleep.next_linger();
        self.submit_and_wait(longest.min(linger), EnterFlags::empty())?;
        if longest >= linger && self.ring.completion().is_empty() {
            self.prepare_sleep();
        }
        Ok(())
    }

    /// Adds to epoll what the ring waits for. While anything is missing there, the thread stays in the ring.
    fn prepare_sleep(&mut self) {
        let Some(sleep) = &mut self.idle_sleep else {
            return;
        };
        let mut listeners = self.listeners.values();
        let has_listeners = listeners.all(|listener| listener.is_in_epoll || !listener.watched);
        sleep.is_idle = has_listeners && sleep.watch_used(&mut self.slots);
        sleep.waits = 0;
    }

    /// Lets room in `sock` end a sleep, for an operation of another socket. False: that has failed.
    pub(super) fn watch_output(&mut self, sock: Sock) -> bool {
        let Slot { fd, in_epoll, .. } = &mut self.slots[sock.at()];
        let watch = |it: &IdleSleep| it.watch(fd, in_epoll, Interest::InputAndOutput).is_ok();
        self.idle_sleep.as_ref().is_none_or(watch)
    }
}

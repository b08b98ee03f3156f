//! The driver that waits by io_uring: one call of the kernel a turn, with all there is to do and all that has happened.
//!
//! Only a waiting send and a waiting receive cost memory, and that is the kernel's. A piece that came is sent from
//! where it lies if the other side takes it at once; else the rest is copied, so that nobody holds a shared buffer for
//! longer than a turn.

mod accept;
mod parking;
mod quiesce;
mod receive_count;
mod receives;
mod sends;
mod sleep;
mod splices;
#[cfg(test)]
mod tests;

use std::cell::Cell;
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::io;
use std::mem::take;
use std::net::SocketAddr;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd, RawFd};
use std::time::Duration;

use homing_wire::wiping::Secret;
use io_uring::squeue::{Entry, Flags};
use io_uring::types::{CancelBuilder, Fd, SubmitArgs, Timespec};
use io_uring::{EnterFlags, IoUring, Parameters, cqueue, opcode};
use slab::Slab;
use socket2::SockAddr;

use super::buffers::{Buffers, Piece};
use super::outbox::Outbox;
use super::pipe::Pipe;
use super::slot::{Interest, Listener, Operation, Sending, Slot};
use super::{Detached, Dials, Driver, Event, MOST_WAITING, Sock, hang_up, too_late, unread};
use crate::wiping_allocator::make_slot;
use crate::{clock, sandbox};
use homing_wire::time::Mono;
use parking::Parking;
use receive_count::ReceiveCount;
use receives::Early;
use sleep::IdleSleep;

/// Most that is handed to the kernel in one call; more takes another one.
const ENTRIES: u32 = 1024;
/// Most that it tells without keeping a list of its own.
const COMPLETIONS: u32 = 4096;
/// How often in a turn that list is read: for a million connections.
const MOST_OVERFLOWS: usize = 256;

/// The usual [`Driver`]. The ring goes before the memory that it writes to.
pub struct UringDriver {
    ring: IoUring,
    buffers: Buffers,
    enabled: bool,
    wake: OwnedFd,
    /// The kernel waits for a wake-up.
    wakes: bool,
    /// `None`: the kernel can wait in the ring without iowait.
    idle_sleep: Option<IdleSleep>,
    slots: Slab<Slot>,
    listeners: BTreeMap<usize, Listener>,
    /// Nothing is accepted until then.
    full: Option<Mono>,
    accepts: bool,
    /// Nothing new is begun with any socket.
    is_paused: bool,
    /// How long events gather in each wait, in microseconds. 0: the first one ends it.
    gathers: u32,
    dials: Dials,
    /// The addresses of connects, kept until the kernel has read them.
    #[expect(clippy::vec_box, reason = "the kernel knows where each of them is")]
    addresses: Vec<Box<SockAddr>>,
    /// Sockets that want to read, and found no buffer. They come before all others.
    starved: VecDeque<Sock>,
    /// Sockets that want to read from the next turn on.
    asking: Vec<Sock>,
    receives: ReceiveCount,
    /// The state of parking, from [`Driver::prepare_upgrade`] on.
    parking: Option<Parking>,
    /// The kernel can read ahead, as far as is known.
    can_read_ahead: bool,
    /// What came before it was asked for.
    early: HashMap<Sock, VecDeque<Early>>,
    /// Sockets whose early input is wanted now.
    ready: VecDeque<Sock>,
    /// What the kernel could not take yet.
    later: VecDeque<Entry>,
    pending: VecDeque<Event>,
    /// All that was to be sent is with the kernel, which is still to be told.
    sent: VecDeque<Sock>,
    /// Sockets whose end is still to be reported.
    dying: VecDeque<Sock>,
    /// Completions of this turn.
    done: VecDeque<cqueue::Entry>,
    /// Sends that the kernel reports only if something is left.
    tries: Vec<Sock>,
    /// An owner waits for the end of one of them.
    is_awaited: Cell<bool>,
    piece: Option<Piece>,
    /// The bytes last received, if they came before they were asked for.
    own: Secret,
    most_waiting: usize,
    pipe: Pipe,
}

impl UringDriver {
    /// Makes a driver, which belongs to the thread that waits first.
    pub fn new(wake: BorrowedFd<'_>) -> io::Result<UringDriver> {
        UringDriver::with_sleep(wake, Parameters::is_feature_no_iowait)
    }

    /// A driver that sleeps as on a kernel before 6.15.
    #[cfg(test)]
    pub fn with_idle_sleep(wake: BorrowedFd<'_>) -> io::Result<UringDriver> {
        UringDriver::with_sleep(wake, |_| false)
    }

    fn with_sleep(
        wake: BorrowedFd<'_>,
        has_no_iowait: fn(&Parameters) -> bool,
    ) -> io::Result<UringDriver> {
        let ring = IoUring::builder()
            .setup_single_issuer()
            .setup_defer_taskrun()
            .setup_submit_all()
            .setup_r_disabled()
            .setup_cqsize(COMPLETIONS)
            .build(ENTRIES)?;
        let buffers = Buffers::new(&ring)?;
        let wake = wake.try_clone_to_owned()?;
        let idle_sleep = match has_no_iowait(ring.params()) {
            true => None,
            false => Some(IdleSleep::new(wake.as_fd())?),
        };
        sandbox::restrict_ring(&ring);
        Ok(UringDriver {
            ring,
            buffers,
            enabled: false,
            wake,
            wakes: false,
            idle_sleep,
            slots: Slab::new(),
            listeners: BTreeMap::new(),
            full: None,
            accepts: true,
            is_paused: false,
            gathers: 0,
            dials: Dials::default(),
            addresses: Vec::new(),
            starved: VecDeque::new(),
            asking: Vec::new(),
            receives: ReceiveCount::default(),
            parking: None,
            can_read_ahead: true,
            early: HashMap::new(),
            ready: VecDeque::new(),
            later: VecDeque::new(),
            pending: VecDeque::new(),
            sent: VecDeque::new(),
            dying: VecDeque::new(),
            done: VecDeque::new(),
            tries: Vec::new(),
            is_awaited: Cell::new(false),
            piece: None,
            own: Secret::default(),
            most_waiting: MOST_WAITING,
            pipe: Pipe::default(),
        })
    }

    #[cfg(test)]
    pub fn buffers(&self) -> &Buffers {
        &self.buffers
    }

    fn push(&mut self, entry: Entry, data: u64) {
        if let Some(idle_sleep) = &mut self.idle_sleep {
            idle_sleep.note_operation(data);
        }
        self.later.push_back(entry.user_data(data));
        self.hand_over();
    }

    /// Puts what to do where the kernel sees it with the next call.
    fn hand_over(&mut self) {
        while let Some(entry) = self.later.front() {
            // SAFETY: what the entry points to lives until its completion: buffers of a slot, which stays as long; an
            // address in `addresses`; a shared buffer, which lives longer than the ring.
            if unsafe { self.ring.submission().push(entry) }.is_ok() {
                self.later.pop_front();
            } else if submitted(self.ring.submit()).unwrap_or(0) == 0 {
                // The next turn takes it.
                return;
            }
        }
    }

    /// Whether more may wait for this socket; else its connection ends.
    fn bears_more(&mut self, sock: Sock) -> bool {
        let slot = &mut self.slots[sock.at()];
        let bears_more = slot.waiting() <= self.most_waiting;
        if !bears_more {
            // What the kernel does with it ends, and says so.
            hang_up(&slot.fd);
            (slot.write_closed, slot.flooded) = (true, true);
        }
        bears_more
    }

    /// Ends what the kernel still does. Its completions come all the same.
    fn cancel(&mut self, what: CancelBuilder) {
        let entry = opcode::AsyncCancel2::new(what).build();
        self.push(entry.flags(Flags::SKIP_SUCCESS), Operation::Cancel.on(0));
    }

    fn completed(&mut self, data: u64, result: i32, flags: u32) -> Option<Event> {
        let number = data as u32;
        #[cfg(debug_assertions)]
        if !matches!(Operation::of(data), Operation::Connect) {
            sandbox::watch::check_completion(result);
        }
        match Operation::of(data) {
            Operation::Wake => {
                self.wakes = false;
                return (result >= 0).then_some(Event::Woken);
            }
            Operation::Accept => {
                return self.accepted(number as usize, result, cqueue::more(flags));
            }
            Operation::Parked => {
                self.wake_parked();
                return None;
            }
            Operation::Cancel => return None,
            Operation::Connect | Operation::Receive | Operation::Send => {}
        }
        let sock = Sock(number);
        let event = match Operation::of(data) {
            Operation::Connect => self.connected(sock, result),
            Operation::Receive if self.slots[sock.at()].is_polled => self.polled(sock),
            Operation::Receive => self.came(sock, result, flags),
            _ => self.went(sock, result),
        };
        let slot = &self.slots[sock.at()];
        if !slot.closing {
            return event.filter(|_| !slot.detaching);
        }
        if let Some(piece) = self.piece.take() {
            self.buffers.wipe(piece);
        }
        self.forget_closed(sock);
        None
    }

    /// Forgets a closed socket that the kernel has left.
    fn forget_closed(&mut self, sock: Sock) {
        let slot = &self.slots[sock.at()];
        if slot.closing && slot.is_idle() {
            self.slots.remove(sock.at());
        }
    }

    fn connected(&mut self, sock: Sock, result: i32) -> Option<Event> {
        self.dials.end(sock);
        let slot = &mut self.slots[sock.at()];
        slot.dialling = false;
        match outcome(result) {
            Ok(_) => Some(Event::Connected(slot.owner)),
            Err(error) => self.end(sock, Some(error)),
        }
    }

    /// The next of `sent`, if it is still there.
    fn next_sent(&mut self) -> Option<Event> {
        while let Some(sock) = self.sent.pop_front() {
            if let Some(slot) = self.slots.get(sock.at()).filter(|slot| slot.is_reported()) {
                return Some(Event::Sent(slot.owner));
            }
        }
        None
    }

    /// One that takes nothing more, if it is still there.
    fn next_dying(&mut self) -> Option<Event> {
        while let Some(sock) = self.dying.pop_front() {
            let slot = self.slots.get(sock.at());
            let Some(slot) = slot.filter(|slot| slot.write_closed && slot.is_reported()) else {
                continue;
            };
            if !slot.dialling && !slot.ended {
                return Some(Event::WriteClosed(slot.owner));
            }
            let event = self.end(sock, Some(too_late()));
            if event.is_some() {
                return event;
            }
        }
        None
    }

    fn end(&mut self, sock: Sock, error: Option<io::Error>) -> Option<Event> {
        let slot = &mut self.slots[sock.at()];
        let told = std::mem::replace(&mut slot.ended, true);
        let error = error.or_else(|| slot.flooded.then(unread));
        (!told && !slot.closing).then_some(Event::Ended(slot.owner, error))
    }

    /// What time has brought.
    fn tick(&mut self) {
        if self.full.is_some_and(|until| clock::mono() >= until) {
            self.full = None;
            self.accept_from_all();
        }
        for sock in self.dials.take_late() {
            self.slots[sock.at()].write_closed = true;
            self.dying.push_back(sock);
        }
    }

    /// Hands all over, waits, and reads what has happened.
    fn enter(&mut self, longest: Duration) -> io::Result<()> {
        if self.is_awaited.get() {
            submitted(self.ring.submit())?;
        } else {
            self.submit_and_sleep(longest)?;
        }
        self.done.extend(self.ring.completion());
        if self.read_overflow() {
            self.end_tries();
        }
        Ok(())
    }

    /// One call of the ring. While events gather, the first completion does not end the wait.
    fn submit_and_wait(&self, longest: Duration, flags: EnterFlags) -> io::Result<()> {
        let time = Timespec::from(longest);
        let count = if self.gathers > 0 { COMPLETIONS } else { 1 };
        let args = SubmitArgs::new()
            .timespec(&time)
            .min_wait_usec(self.gathers);
        let submitter = self.ring.submitter();
        submitted(submitter.submit_with_args_and_flags(count as usize, &args, flags)).map(drop)
    }

    /// Reads what the kernel had no room to tell. False: it has still more, and perhaps reports of tries among it.
    fn read_overflow(&mut self) -> bool {
        for _ in 0..MOST_OVERFLOWS {
            if !self.ring.submission().cq_overflow() {
                return true;
            }
            // What the kernel says of it is the same again.
            let _ = submitted(self.ring.submit());
            self.done.extend(self.ring.completion());
        }
        false
    }
}

/// The number of entries that a call of the ring has submitted. It is 0 after a timeout or a signal, and while
/// completions wait to be read.
///
/// # Panics
/// The kernel has lost a completion. Its shared buffer would shift the bytes of later ones to other sessions.
fn submitted(result: io::Result<usize>) -> io::Result<usize> {
    match result.as_ref().err().and_then(io::Error::raw_os_error) {
        Some(libc::ETIME | libc::EINTR | libc::EBUSY) => Ok(0),
        Some(libc::EBADR) => {
            panic!("the kernel has dropped a completion of io_uring, since it ran out of memory")
        }
        _ => result,
    }
}

fn outcome(result: i32) -> io::Result<u32> {
    u32::try_from(result).map_err(|_| io::Error::from_raw_os_error(-result))
}

impl Driver for UringDriver {
    fn listen(&mut self, number: usize, fd: OwnedFd) {
        let listener = Listener {
            fd,
            watched: false,
            accepted: 0,
            leaving: false,
            is_in_epoll: false,
        };
        self.listeners.insert(number, listener);
        if self.full.is_none() {
            self.accept_from(number);
        }
    }

    fn unlisten(&mut self, number: usize) {
        let Some(listener) = self.listeners.get_mut(&number) else {
            return;
        };
        listener.leaving = true;
        if listener.watched {
            self.cancel_accept(number);
        } else {
            self.listeners.remove(&number);
            self.pending.push_back(Event::Unlistened(number));
        }
    }

    fn adopt(&mut self, fd: OwnedFd, owner: u32) -> io::Result<Sock> {
        let slot = Slot::new(fd, owner);
        make_slot(&mut self.slots);
        Ok(Sock(self.slots.insert(slot) as u32))
    }

    fn watch(&mut self, fd: OwnedFd, owner: u32) -> io::Result<Sock> {
        let sock = self.adopt(fd, owner)?;
        self.slots[sock.at()].watched = true;
        Ok(sock)
    }

    fn accept(&mut self, accepts: bool) {
        self.accept_or_not(accepts);
    }

    fn pause(&mut self) {
        self.stop_all();
    }

    fn is_quiescent(&self) -> bool {
        self.is_all_idle()
    }

    fn resume(&mut self) {
        self.resume_all();
    }

    fn unsent(&self, sock: Sock) -> Secret {
        self.slots[sock.at()].unsent()
    }

    fn dial(&mut self, fd: OwnedFd, to: SocketAddr, until: Mono, owner: u32) -> io::Result<Sock> {
        let raw = Fd(fd.as_raw_fd());
        let sock = self.adopt(fd, owner)?;
        self.slots[sock.at()].dialling = true;
        self.dials.begin(sock, until);
        let address = Box::new(SockAddr::from(to));
        let entry = opcode::Connect::new(raw, address.as_ptr().cast(), address.len());
        self.addresses.push(address);
        self.push(entry.build(), Operation::Connect.on(sock.0));
        Ok(sock)
    }

    fn reassign(&mut self, sock: Sock, owner: u32) {
        let slot = &mut self.slots[sock.at()];
        slot.owner = owner;
        if slot.is_polled {
            self.cancel(CancelBuilder::user_data(Operation::Receive.on(sock.0)));
        }
    }

    fn fd(&self, sock: Sock) -> BorrowedFd<'_> {
        self.slots[sock.at()].fd.as_fd()
    }

    fn read(&mut self, sock: Sock) {
        self.slots[sock.at()].reads_ahead = false;
        self.ask(sock);
    }

    fn read_ahead(&mut self, sock: Sock) {
        self.slots[sock.at()].reads_ahead = self.can_read_ahead;
        self.ask(sock);
    }

    fn await_splice(&mut self, from: Sock, to: Sock) {
        self.poll_for_splice(from, to);
    }

    fn splice(&mut self, from: Sock, to: Sock, most: usize) -> usize {
        self.splice_now(from, to, most)
    }

    fn received(&mut self) -> &mut [u8] {
        match &self.piece {
            Some(piece) => self.buffers.bytes(piece),
            None => &mut self.own,
        }
    }

    fn pass(&mut self, to: Sock) {
        let Some(piece) = self.piece.take() else {
            let early = take(&mut self.own);
            return self.send(to, early);
        };
        let slot = &mut self.slots[to.at()];
        if slot.write_closed {
            self.buffers.release(piece);
        } else if slot.may_send() && !self.is_paused {
            slot.sending = Sending::Piece(piece);
            self.send_on(to, true);
        } else {
            self.await_try(to);
            if self.bears_more(to) {
                let out = self.slots[to.at()].out.get_or_insert_default();
                out.hold(self.buffers.bytes(&piece));
            }
            self.buffers.release(piece);
        }
    }

    fn send(&mut self, sock: Sock, bytes: Secret) {
        if self.slots[sock.at()].write_closed || bytes.is_empty() || !self.bears_more(sock) {
            return;
        }
        let slot = &mut self.slots[sock.at()];
        let may_send = slot.may_send() && !self.is_paused;
        let out = slot.out.get_or_insert_default();
        out.hold_all(bytes);
        if may_send {
            out.advance();
            slot.sending = Sending::Own;
            self.send_on(sock, true);
        } else {
            self.await_try(sock);
        }
    }

    fn bound(&mut self, most: usize) {
        self.most_waiting = most;
    }

    fn waiting(&self, sock: Sock) -> usize {
        self.await_try(sock);
        self.slots[sock.at()].waiting()
    }

    fn has_room(&self, sock: Sock, most: usize) -> bool {
        let has_room = self.slots[sock.at()].waiting() < most;
        if !has_room {
            self.await_try(sock);
        }
        has_room
    }

    fn buffered(&self, sock: Sock) -> usize {
        let out = self.slots[sock.at()].out.as_deref();
        out.map_or(0, Outbox::capacity) + self.early_bytes_of(sock)
    }

    fn is_write_closed(&self, sock: Sock) -> bool {
        self.slots[sock.at()].write_closed
    }

    fn close(&mut self, sock: Sock) {
        self.dials.end(sock);
        self.stop_asking(sock);
        let slot = &mut self.slots[sock.at()];
        slot.closing = true;
        if slot.is_idle() {
            self.slots.remove(sock.at());
            return;
        }
        self.stop(sock);
    }

    fn detach(&mut self, sock: Sock) -> Option<Detached> {
        self.take_out(sock)
    }

    fn prepare_upgrade(&mut self) -> bool {
        self.park_some()
    }

    fn attach(&mut self, detached: Detached, owner: u32, _: bool) -> io::Result<Sock> {
        let sock = self.adopt(detached.fd, owner)?;
        if !detached.unread.is_empty() {
            let early = Early::Bytes(detached.unread);
            self.early.insert(sock, [early].into());
        }
        self.send(sock, detached.unsent);
        Ok(sock)
    }

    fn gather(&mut self, longest: Duration) {
        // From Linux 6.12 on.
        if self.ring.params().is_feature_min_timeout() {
            self.gathers = u32::try_from(longest.as_micros()).unwrap_or(u32::MAX);
        }
    }

    fn ring(&self) -> Option<RawFd> {
        Some(self.ring.as_raw_fd())
    }

    fn wait(&mut self, longest: Duration) -> io::Result<()> {
        if !self.enabled {
            self.ring.submitter().register_enable_rings()?;
            self.enabled = true;
            #[cfg(debug_assertions)]
            sandbox::test_builds::try_operation(&mut self.ring);
        }
        self.buffers.publish();
        self.receive_all();
        self.watch_parked();
        if !std::mem::replace(&mut self.wakes, true) {
            let fd = Fd(self.wake.as_raw_fd());
            let entry = opcode::PollAdd::new(fd, libc::POLLIN as u32).build();
            self.push(entry, Operation::Wake.on(0));
        }
        self.tick();
        self.hand_over();
        let has_no_event = self.pending.is_empty() && self.sent.is_empty();
        if has_no_event && self.dying.is_empty() && self.ready.is_empty() {
            let longest = match self.starved.is_empty() {
                true => self.dials.shorten(longest, self.full),
                // No completion says that buffers are free again.
                false => Duration::ZERO,
            };
            self.enter(longest)?;
        }
        if self.ring.submission().is_empty() && self.later.is_empty() {
            self.addresses.clear();
        }
        Ok(())
    }

    fn next(&mut self) -> Option<Event> {
        if let Some(piece) = self.piece.take() {
            self.buffers.wipe(piece);
        }
        if !self.own.is_empty() {
            self.own = Secret::default();
        }
        loop {
            let event = self.pending.pop_front();
            let event = event.or_else(|| self.next_sent());
            let event = event.or_else(|| self.next_dying());
            let event = event.or_else(|| self.next_early());
            if event.is_some() {
                return event;
            }
            let done = self.done.pop_front()?;
            let event = self.completed(done.user_data(), done.result(), done.flags());
            if event.is_some() {
                return event;
            }
        }
    }
}

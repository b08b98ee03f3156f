//! The driver that waits by epoll.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd, RawFd};
use std::time::Duration;

use homing_wire::wiping::{Secret, wipe};
use nix::errno::Errno;
use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags, EpollTimeout};
use slab::Slab;
use socket2::{SockAddr, SockRef};

use super::outbox::Outbox;
use super::pipe::Pipe;
use super::{
    ACCEPTS_IN_TURN, Detached, Dials, Driver, Event, MOST_WAITING, PIECE, REFUSED_PAUSE, Sock,
    hang_up, refuses, too_late, unread,
};
use crate::clock;
use crate::io::{Read, accept, try_receive, write};
use crate::wiping_allocator::make_slot;
use homing_wire::time::Mono;

const WAKE: u64 = u64::MAX;
/// Tokens of sockets have a 0 here.
const LISTENER: u64 = 1 << 62;
/// Told once per change: readable, peer gone. Not writable: a unix socket would report that whenever its peer reads,
/// once per message.
const STREAM: EpollFlags = EpollFlags::EPOLLIN
    .union(EpollFlags::EPOLLRDHUP)
    .union(EpollFlags::EPOLLET);
/// As `STREAM`, and writable: while bytes wait for the peer to read.
const STREAM_OUT: EpollFlags = STREAM.union(EpollFlags::EPOLLOUT);
/// Only one of the waiting cores is woken.
const ACCEPT: EpollFlags = EpollFlags::EPOLLIN.union(EpollFlags::EPOLLEXCLUSIVE);
/// Always told: the peer is gone.
const GONE: EpollFlags = EpollFlags::EPOLLHUP.union(EpollFlags::EPOLLERR);
/// Events taken from the kernel at once.
const BATCH: usize = 256;
/// Connections accepted from one listener in one turn; other threads take their share.
const ACCEPTS: usize = 16;

struct Listener {
    fd: OwnedFd,
    /// Connections since the last renewal of the watch.
    accepted: u32,
}

struct Slot {
    fd: OwnedFd,
    owner: u32,
    dialling: bool,
    /// The owner reads the socket itself.
    watched: bool,
    /// The socket's owner wants to be told about bytes.
    reads: bool,
    /// The owner splices the bytes itself.
    splices: bool,
    /// There may be some.
    readable: bool,
    hung_up: bool,
    writable: bool,
    /// Epoll tells when the socket can be written to.
    tells_writable: bool,
    /// The peer takes nothing more. What it has said can still be read.
    write_closed: bool,
    /// Writing has ended because the peer left too much unread.
    flooded: bool,
    /// The owner has been told that writing has ended.
    told_write_closed: bool,
    /// The socket has a place in the queue.
    queued: bool,
    /// The socket's end has been reported.
    ended: bool,
    out: Option<Box<Outbox>>,
}

/// A [`Driver`] for where io_uring is denied.
pub struct EpollDriver {
    epoll: Epoll,
    events: Box<[EpollEvent]>,
    slots: Slab<Slot>,
    listeners: BTreeMap<usize, Listener>,
    /// Listeners are not watched until then.
    full: Option<Mono>,
    accepts: bool,
    dials: Dials,
    /// Sockets that may have something to tell.
    queue: VecDeque<Sock>,
    /// How many of the queued sockets have their turn now.
    turns: usize,
    pending: VecDeque<Event>,
    buffer: Box<[u8]>,
    filled: usize,
    most_waiting: usize,
    pipe: Pipe,
    /// What another driver had received for a socket. It comes before the kernel's bytes.
    unread: BTreeMap<u32, Secret>,
}

impl EpollDriver {
    pub fn new(wake: BorrowedFd<'_>) -> io::Result<EpollDriver> {
        let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC)?;
        epoll.add(wake, EpollEvent::new(EpollFlags::EPOLLIN, WAKE))?;
        Ok(EpollDriver {
            epoll,
            events: [EpollEvent::empty(); BATCH].into(),
            slots: Slab::new(),
            listeners: BTreeMap::new(),
            full: None,
            accepts: true,
            dials: Dials::default(),
            queue: VecDeque::new(),
            turns: 0,
            pending: VecDeque::new(),
            buffer: vec![0; PIECE].into(),
            filled: 0,
            most_waiting: MOST_WAITING,
            pipe: Pipe::default(),
            unread: BTreeMap::new(),
        })
    }

    fn insert(&mut self, fd: OwnedFd, owner: u32, dialling: bool) -> io::Result<Sock> {
        make_slot(&mut self.slots);
        let entry = self.slots.vacant_entry();
        let sock = Sock(entry.key() as u32);
        let flags = if dialling { STREAM_OUT } else { STREAM };
        self.epoll
            .add(&fd, EpollEvent::new(flags, u64::from(sock.0)))?;
        entry.insert(Slot {
            fd,
            owner,
            dialling,
            watched: false,
            reads: false,
            splices: false,
            readable: false,
            hung_up: false,
            writable: false,
            tells_writable: dialling,
            write_closed: false,
            flooded: false,
            told_write_closed: false,
            queued: false,
            ended: false,
            out: None,
        });
        Ok(sock)
    }

    fn queue(&mut self, sock: Sock) {
        let slot = &mut self.slots[sock.at()];
        if !std::mem::replace(&mut slot.queued, true) {
            self.queue.push_back(sock);
        }
    }

    fn note(&mut self, event: EpollEvent) {
        match event.data() {
            WAKE => self.pending.push_back(Event::Woken),
            token if token & LISTENER != 0 => self.accept_from((token - LISTENER) as usize),
            token => {
                let sock = Sock(token as u32);
                if let Some(slot) = self.slots.get_mut(sock.at()) {
                    let told = event.events();
                    let hung_up = told.intersects(GONE | EpollFlags::EPOLLRDHUP);
                    slot.readable |= hung_up || told.contains(EpollFlags::EPOLLIN);
                    slot.writable |= told.intersects(GONE | EpollFlags::EPOLLOUT);
                    slot.hung_up |= hung_up;
                    self.queue(sock);
                }
            }
        }
    }

    fn accept_from(&mut self, number: usize) {
        for _ in 0..ACCEPTS {
            let Some(listener) = self.listeners.get_mut(&number) else {
                return;
            };
            match accept(listener.fd.as_fd()) {
                Ok(fd) => self.pending.push_back(Event::Accepted(number, fd)),
                Err(error) if refuses(&error) => {
                    self.pending.push_back(Event::Refused(error));
                    self.full = Some(clock::mono().after(REFUSED_PAUSE));
                    return self.unwatch_all();
                }
                // Nobody more, or somebody who has gone again.
                Err(_) => return,
            }
            listener.accepted = (listener.accepted + 1) % ACCEPTS_IN_TURN;
            // A listener that is not watched stays so.
            if listener.accepted == 0 && self.epoll.delete(&listener.fd).is_ok() {
                return self.watch_for(number);
            }
        }
    }

    fn unwatch_all(&self) {
        for listener in self.listeners.values() {
            // It may not be watched just now, which is what is wanted.
            let _ = self.epoll.delete(&listener.fd);
        }
    }

    fn accept_from_all(&self) {
        if self.accepts && self.full.is_none() {
            self.listeners.keys().for_each(|&at| self.watch_for(at));
        }
    }

    fn watch_for(&self, number: usize) {
        let Some(listener) = self.listeners.get(&number) else {
            return;
        };
        let event = EpollEvent::new(ACCEPT, LISTENER + number as u64);
        if let Err(error) = self.epoll.add(&listener.fd, event) {
            tracing::error!("cannot watch a listener: {error}");
        }
    }

    /// What this socket has to tell.
    fn look(&mut self, sock: Sock) -> Option<Event> {
        let slot = self.slots.get_mut(sock.at())?;
        slot.queued = false;
        if slot.dialling {
            return self.look_at_dial(sock);
        }
        if slot.writable
            && let Some(out) = &mut slot.out
        {
            slot.writable = false;
            slot.write_closed = !out.flush(slot.fd.as_fd());
            if slot.write_closed || out.len() == 0 {
                slot.out = None;
                let owner = slot.owner;
                self.queue(sock);
                return Some(Event::Sent(owner));
            }
        }
        if !slot.reads {
            let is_news = slot.write_closed
                && !std::mem::replace(&mut slot.told_write_closed, slot.write_closed);
            return is_news.then_some(Event::WriteClosed(slot.owner));
        }
        if !slot.readable && !slot.write_closed {
            return None;
        }
        if slot.watched {
            slot.reads = false;
            // Whether more is there is told again with the next wait.
            slot.readable = false;
            return Some(Event::Readable(slot.owner));
        }
        self.read_slot(sock)
    }

    /// Reads a socket: its owner has asked, and there may be bytes.
    fn read_slot(&mut self, sock: Sock) -> Option<Event> {
        let slot = &mut self.slots[sock.at()];
        if !self.unread.is_empty()
            && let Some(mut unread) = self.unread.remove(&sock.0)
        {
            self.filled = unread.len().min(self.buffer.len());
            self.buffer[..self.filled].copy_from_slice(&unread[..self.filled]);
            unread.drain(..self.filled);
            self.unread
                .extend((!unread.is_empty()).then_some((sock.0, unread)));
            (slot.reads, slot.splices) = (false, false);
            return Some(Event::Received(slot.owner));
        }
        if std::mem::take(&mut slot.splices) {
            slot.reads = false;
            return Some(Event::Readable(slot.owner));
        }
        match try_receive(slot.fd.as_fd(), &mut self.buffer) {
            Ok(Read::Bytes(count)) => {
                self.filled = count;
                slot.reads = false;
                // The end that was told comes behind the bytes.
                slot.readable = count == self.buffer.len() || slot.hung_up;
                let (owner, write_closed) = (slot.owner, slot.write_closed);
                if write_closed {
                    self.queue(sock);
                }
                Some(Event::Received(owner))
            }
            Ok(Read::Empty) if slot.write_closed => self.end(sock, None),
            Ok(Read::Empty) => {
                slot.readable = false;
                None
            }
            Ok(Read::End) => self.end(sock, None),
            Err(error) => self.end(sock, Some(error)),
        }
    }

    fn look_at_dial(&mut self, sock: Sock) -> Option<Event> {
        let slot = &mut self.slots[sock.at()];
        if slot.write_closed {
            return self.end(sock, Some(too_late()));
        }
        if !slot.writable {
            return None;
        }
        slot.dialling = false;
        self.dials.end(sock);
        let socket = SockRef::from(&slot.fd);
        let made = socket.take_error().and_then(|error| match error {
            Some(error) => Err(error),
            None => socket.peer_addr(),
        });
        match made {
            Ok(_) => {
                let owner = slot.owner;
                // A greeting may have come with the connection.
                self.queue(sock);
                Some(Event::Connected(owner))
            }
            Err(error) => self.end(sock, Some(error)),
        }
    }

    fn end(&mut self, sock: Sock, error: Option<io::Error>) -> Option<Event> {
        let slot = &mut self.slots[sock.at()];
        slot.reads = false;
        slot.readable = false;
        // The end says that as well.
        slot.told_write_closed |= slot.write_closed;
        let told = std::mem::replace(&mut slot.ended, true);
        let error = error.or_else(|| slot.flooded.then(unread));
        (!told).then_some(Event::Ended(slot.owner, error))
    }

    /// Sends what the kernel takes now; the rest waits until it takes more.
    fn put(&mut self, sock: Sock, bytes: &[u8]) {
        let slot = &mut self.slots[sock.at()];
        if slot.write_closed || bytes.is_empty() {
            return;
        }
        let fd = slot.fd.as_fd();
        if let Some(out) = &mut slot.out {
            if out.len() <= self.most_waiting {
                // These bytes go out behind those that wait already.
                return out.hold(bytes);
            }
            hang_up(&slot.fd);
            (slot.write_closed, slot.flooded, slot.out) = (true, true, None);
            return self.queue(sock);
        }
        match write(fd, bytes) {
            Some(count) if count == bytes.len() => {}
            Some(count) => {
                slot.out.get_or_insert_default().hold(&bytes[count..]);
                if !std::mem::replace(&mut slot.tells_writable, true) {
                    let mut event = EpollEvent::new(STREAM_OUT, u64::from(sock.0));
                    if let Err(error) = self.epoll.modify(fd, &mut event) {
                        tracing::error!("cannot watch a connection: {error}");
                    }
                }
            }
            None => {
                slot.write_closed = true;
                self.queue(sock);
            }
        }
    }
}

/// Tells once that there is something to be read, until it is asked again.
fn once(sock: Sock) -> EpollEvent {
    let flags = EpollFlags::EPOLLIN | EpollFlags::EPOLLONESHOT;
    EpollEvent::new(flags, u64::from(sock.0))
}

impl Driver for EpollDriver {
    fn listen(&mut self, number: usize, fd: OwnedFd) {
        self.listeners.insert(number, Listener { fd, accepted: 0 });
        if self.accepts && self.full.is_none() {
            self.watch_for(number);
        }
    }

    fn unlisten(&mut self, number: usize) {
        // Closing the descriptor alone would not end the watch: others have it as well.
        if let Some(listener) = self.listeners.remove(&number) {
            let _ = self.epoll.delete(listener.fd);
            self.pending.push_back(Event::Unlistened(number));
        }
    }

    fn adopt(&mut self, fd: OwnedFd, owner: u32) -> io::Result<Sock> {
        self.insert(fd, owner, false)
    }

    fn watch(&mut self, fd: OwnedFd, owner: u32) -> io::Result<Sock> {
        let sock = self.insert(fd, owner, false)?;
        let slot = &mut self.slots[sock.at()];
        slot.watched = true;
        self.epoll.modify(&slot.fd, &mut once(sock))?;
        Ok(sock)
    }

    fn accept(&mut self, accepts: bool) {
        if std::mem::replace(&mut self.accepts, accepts) == accepts {
            return;
        }
        match accepts {
            true => self.accept_from_all(),
            false => self.unwatch_all(),
        }
    }

    /// What nobody reads stays with the kernel.
    fn pause(&mut self) {}

    fn is_quiescent(&self) -> bool {
        true
    }

    fn resume(&mut self) {}

    fn unsent(&self, sock: Sock) -> Secret {
        let out = self.slots[sock.at()].out.as_deref();
        out.map_or_else(Secret::default, Outbox::waiting)
    }

    fn dial(&mut self, fd: OwnedFd, to: SocketAddr, until: Mono, owner: u32) -> io::Result<Sock> {
        match SockRef::from(&fd).connect(&SockAddr::from(to)) {
            Err(error) if error.raw_os_error() != Some(Errno::EINPROGRESS as i32) => {
                return Err(error);
            }
            _ => {}
        }
        let sock = self.insert(fd, owner, true)?;
        self.dials.begin(sock, until);
        Ok(sock)
    }

    fn reassign(&mut self, sock: Sock, owner: u32) {
        self.slots[sock.at()].owner = owner;
    }

    fn fd(&self, sock: Sock) -> BorrowedFd<'_> {
        self.slots[sock.at()].fd.as_fd()
    }

    fn read(&mut self, sock: Sock) {
        let slot = &mut self.slots[sock.at()];
        if slot.ended || std::mem::replace(&mut slot.reads, true) {
            return;
        }
        if slot.readable {
            self.queue(sock);
        } else if slot.watched {
            // It was there a moment ago.
            let _ = self.epoll.modify(&slot.fd, &mut once(sock));
        }
    }

    fn await_splice(&mut self, from: Sock, _: Sock) {
        let slot = &mut self.slots[from.at()];
        slot.splices |= !slot.reads;
        self.read(from);
    }

    fn splice(&mut self, from: Sock, to: Sock, most: usize) -> usize {
        let (source, target) = (&self.slots[from.at()], &self.slots[to.at()]);
        if target.out.is_some() || target.write_closed || self.unread.contains_key(&from.0) {
            return 0;
        }
        let spliced = self.pipe.pass(source.fd.as_fd(), target.fd.as_fd(), most);
        self.put(to, &spliced.rest);
        spliced.count
    }

    fn received(&mut self) -> &mut [u8] {
        &mut self.buffer[..self.filled]
    }

    fn pass(&mut self, to: Sock) {
        let buffer = std::mem::take(&mut self.buffer);
        self.put(to, &buffer[..self.filled]);
        self.buffer = buffer;
        self.filled = 0;
    }

    fn send(&mut self, sock: Sock, bytes: Secret) {
        self.put(sock, &bytes);
    }

    fn bound(&mut self, most: usize) {
        self.most_waiting = most;
    }

    fn waiting(&self, sock: Sock) -> usize {
        let out = self.slots[sock.at()].out.as_deref();
        out.map_or(0, Outbox::len)
    }

    fn buffered(&self, sock: Sock) -> usize {
        let out = self.slots[sock.at()].out.as_deref();
        out.map_or(0, Outbox::capacity)
    }

    fn ring(&self) -> Option<RawFd> {
        None
    }

    fn is_write_closed(&self, sock: Sock) -> bool {
        self.slots[sock.at()].write_closed
    }

    fn close(&mut self, sock: Sock) {
        self.dials.end(sock);
        self.unread.remove(&sock.0);
        let slot = self.slots.remove(sock.at());
        if slot.watched {
            // Its owner may have the descriptor as well, which would keep the watch.
            let _ = self.epoll.delete(&slot.fd);
        }
    }

    fn detach(&mut self, sock: Sock) -> Option<Detached> {
        let unsent = self.unsent(sock);
        let slot = self.slots.remove(sock.at());
        // It fails only for a descriptor that is not watched.
        let _ = self.epoll.delete(&slot.fd);
        Some(Detached {
            fd: slot.fd,
            unread: self.unread.remove(&sock.0).unwrap_or_default(),
            unsent,
            is_broken: slot.write_closed,
        })
    }

    fn attach(&mut self, detached: Detached, owner: u32, _: bool) -> io::Result<Sock> {
        let sock = self.adopt(detached.fd, owner)?;
        if !detached.unread.is_empty() {
            self.slots[sock.at()].readable = true;
            self.unread.insert(sock.0, detached.unread);
        }
        self.put(sock, &detached.unsent);
        Ok(sock)
    }

    fn gather(&mut self, _: Duration) {}

    fn wait(&mut self, longest: Duration) -> io::Result<()> {
        let is_idle = self.queue.is_empty() && self.pending.is_empty();
        let longest = match is_idle {
            true => self.dials.shorten(longest, self.full),
            false => Duration::ZERO,
        };
        // Rounded up, or a wait of less than a millisecond would be none.
        let millis = EpollTimeout::try_from(clock::nanos(longest).div_ceil(1_000_000));
        let millis = millis.unwrap_or(EpollTimeout::MAX);
        let count = match self.epoll.wait(&mut self.events, millis) {
            // A signal ends the wait.
            Err(Errno::EINTR) => Ok(0),
            count => count,
        };
        for at in 0..count.unwrap_or(0) {
            self.note(self.events[at]);
        }
        for sock in self.dials.take_late() {
            self.slots[sock.at()].write_closed = true;
            self.queue(sock);
        }
        if self.full.is_some_and(|until| clock::mono() >= until) {
            self.full = None;
            self.accept_from_all();
        }
        self.turns = self.queue.len();
        count.map(drop).map_err(io::Error::from)
    }

    fn next(&mut self) -> Option<Event> {
        if self.filled > 0 {
            wipe(&mut self.buffer[..self.filled]);
            self.filled = 0;
        }
        if let Some(event) = self.pending.pop_front() {
            return Some(event);
        }
        while self.turns > 0 {
            self.turns -= 1;
            let sock = self.queue.pop_front()?;
            if let Some(event) = self.look(sock) {
                return Some(event);
            }
        }
        None
    }
}

impl Drop for EpollDriver {
    fn drop(&mut self) {
        wipe(&mut self.buffer);
    }
}

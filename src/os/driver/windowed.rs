//! A driver that gives the kernel only what the peer's receive window has room for, on the sockets that it dials.
//!
//! Fencing needs a short `TCP_USER_TIMEOUT`. The kernel applies that limit to a closed window too, and starts it again
//! whenever the window opens. So it would end the session of a slow backend, and feed a very slow one after the lease.
//! Bytes that wait here do neither. The kernel reports no window updates, so a closed window is polled.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::SocketAddr;
use std::os::fd::{BorrowedFd, OwnedFd, RawFd};
use std::time::Duration;

use ahash::AHashMap;
use homing_wire::time::Mono;
use homing_wire::wiping::{Secret, append};

use super::outbox::Outbox;
use super::send_limits::{IdleLimit, SendLimits};
use super::{Any, Detached, Driver, Event, Sock};
use crate::{clock, tcp};

/// The first pause before a closed window is polled again, in nanoseconds. One window in this time is some 2 Gbit/s.
const MIN_POLL: u64 = Mono::SECOND / 4000;
/// The pause doubles up to this, which is what a stalled backend's sessions lose when it resumes.
const MAX_POLL: u64 = Mono::SECOND / 4;

/// The account of one dialled socket. Offsets count from the first byte of the connection.
struct Window {
    owner: u32,
    /// The inner driver was given all bytes before this offset.
    given: u64,
    /// The peer's window reaches at least to this offset.
    end: u64,
    held: Option<Box<Held>>,
}

impl Window {
    fn new(owner: u32, given: u64) -> Window {
        Window {
            owner,
            given,
            end: given,
            held: None,
        }
    }

    /// How many of the `wanted` bytes may go to `io` now. The kernel is asked only when the known window is too short.
    #[inline]
    fn room(&mut self, wanted: usize, sock: Sock, io: &dyn Driver) -> usize {
        if self.held.is_some() {
            return 0;
        }
        if self.given + wanted as u64 > self.end {
            self.end = tcp::window_end(io.fd(sock));
        }
        self.end.saturating_sub(self.given).min(wanted as u64) as usize
    }
}

/// Bytes beyond the window.
#[derive(Default)]
struct Held {
    bytes: Outbox,
    pause: u64,
    next_poll: Mono,
}

/// Wraps a driver. Its owner must bound what waits for a socket, by [`Driver::has_room`].
pub struct WindowedDriver {
    inner: Any,
    windows: AHashMap<Sock, Window>,
    /// Sockets with held bytes, by the time of their next poll.
    polls: BTreeSet<(Mono, u32)>,
    /// Sockets that are owed an [`Event::Sent`].
    drained: VecDeque<Sock>,
    limits: SendLimits,
}

impl WindowedDriver {
    /// `inner` must have no dialled socket yet.
    pub fn new(inner: Any, idle: IdleLimit) -> WindowedDriver {
        WindowedDriver {
            inner,
            windows: AHashMap::new(),
            polls: BTreeSet::new(),
            drained: VecDeque::new(),
            limits: SendLimits::new(idle),
        }
    }

    fn held(&self, sock: Sock) -> Option<&Outbox> {
        Some(&self.windows.get(&sock)?.held.as_ref()?.bytes)
    }

    fn forget(&mut self, sock: Sock) -> Option<Box<Held>> {
        self.limits.forget(sock, &*self.inner);
        let held = self.windows.remove(&sock)?.held?;
        self.polls.remove(&(held.next_poll, sock.0));
        Some(held)
    }

    /// Takes room for `count` more bytes, if they may go to the inner driver now.
    fn reserve(&mut self, sock: Sock, count: usize) -> bool {
        let Some(window) = self.windows.get_mut(&sock) else {
            return true;
        };
        self.limits.before_send(sock, &*self.inner);
        let fits = window.room(count, sock, &*self.inner) == count;
        if fits {
            window.given += count as u64;
        }
        fits
    }

    /// Keeps bytes for which [`WindowedDriver::reserve`] has found no room.
    fn keep(&mut self, sock: Sock, bytes: Secret) {
        let Some(window) = self.windows.get_mut(&sock) else {
            return;
        };
        if window.held.is_none() {
            self.polls.insert((Mono::default(), sock.0));
        }
        window.held.get_or_insert_default().bytes.hold_all(bytes);
    }

    /// Sends as much of the held bytes as the window takes now, and plans the next poll for the rest.
    fn poll(&mut self, sock: Sock, now: Mono) {
        let Some(window) = self.windows.get_mut(&sock) else {
            return;
        };
        let Some(held) = &mut window.held else {
            return;
        };
        window.end = tcp::window_end(self.inner.fd(sock));
        held.pause = (2 * held.pause).clamp(MIN_POLL, MAX_POLL);
        while window.given < window.end && held.bytes.advance() {
            let first = held.bytes.first();
            let count = (window.end - window.given).min(first.len() as u64) as usize;
            self.inner.send(sock, Secret::new(first[..count].to_vec()));
            held.bytes.took(count);
            window.given += count as u64;
            held.pause = MIN_POLL;
        }
        if held.bytes.len() == 0 {
            window.held = None;
            self.drained.push_back(sock);
        } else {
            held.next_poll = now.after(held.pause);
            self.polls.insert((held.next_poll, sock.0));
        }
    }
}

impl Driver for WindowedDriver {
    fn dial(&mut self, fd: OwnedFd, to: SocketAddr, until: Mono, owner: u32) -> io::Result<Sock> {
        let sock = self.inner.dial(fd, to, until, owner)?;
        self.windows.insert(sock, Window::new(owner, 0));
        self.limits.watch(sock);
        Ok(sock)
    }

    fn reassign(&mut self, sock: Sock, owner: u32) {
        if let Some(window) = self.windows.get_mut(&sock) {
            window.owner = owner;
        }
        self.inner.reassign(sock, owner);
    }

    fn pass(&mut self, to: Sock) {
        let count = self.inner.received().len();
        if self.reserve(to, count) {
            return self.inner.pass(to);
        }
        let bytes = Secret::new(self.inner.received().to_vec());
        self.keep(to, bytes);
    }

    fn send(&mut self, sock: Sock, bytes: Secret) {
        match self.reserve(sock, bytes.len()) {
            true => self.inner.send(sock, bytes),
            false => self.keep(sock, bytes),
        }
    }

    fn unsent(&self, sock: Sock) -> Secret {
        let held = self.held(sock).map(Outbox::waiting).unwrap_or_default();
        Secret::new([&self.inner.unsent(sock)[..], &held[..]].concat())
    }

    fn waiting(&self, sock: Sock) -> usize {
        self.inner.waiting(sock) + self.held(sock).map_or(0, Outbox::len)
    }

    fn buffered(&self, sock: Sock) -> usize {
        self.inner.buffered(sock) + self.held(sock).map_or(0, Outbox::capacity)
    }

    fn has_room(&self, sock: Sock, most: usize) -> bool {
        let held = self.held(sock).map_or(0, Outbox::len);
        self.inner.has_room(sock, most.saturating_sub(held))
    }

    fn close(&mut self, sock: Sock) {
        self.forget(sock);
        self.inner.close(sock);
    }

    fn detach(&mut self, sock: Sock) -> Option<Detached> {
        // Once the inner driver has begun to detach it, it sends nothing more.
        let held = self.forget(sock).map(|held| held.bytes.waiting());
        let detached = self.inner.detach(sock);
        let Some(mut detached) = detached else {
            self.inner.send(sock, held.unwrap_or_default());
            return None;
        };
        append(&mut detached.unsent, &held.unwrap_or_default());
        Some(detached)
    }

    fn prepare_upgrade(&mut self) -> bool {
        self.inner.prepare_upgrade()
    }

    fn attach(&mut self, mut detached: Detached, owner: u32, is_dialled: bool) -> io::Result<Sock> {
        let unsent = std::mem::take(&mut detached.unsent);
        let sock = self.inner.attach(detached, owner, is_dialled)?;
        if is_dialled {
            let given = tcp::bytes_written(self.inner.fd(sock));
            self.windows.insert(sock, Window::new(owner, given));
            self.limits.adopt(sock);
        }
        self.send(sock, unsent);
        Ok(sock)
    }

    fn await_splice(&mut self, from: Sock, to: Sock) {
        self.inner.await_splice(from, to);
    }

    fn splice(&mut self, from: Sock, to: Sock, most: usize) -> usize {
        let Some(window) = self.windows.get_mut(&to) else {
            return self.inner.splice(from, to, most);
        };
        let room = window.room(most, to, &*self.inner);
        if room == 0 {
            // The owner reads one piece instead. That piece is held, which has the window polled.
            return 0;
        }
        self.limits.before_send(to, &*self.inner);
        let count = self.inner.splice(from, to, room);
        window.given += count as u64;
        count
    }

    fn wait(&mut self, mut longest: Duration) -> io::Result<()> {
        if !self.polls.is_empty() {
            let now = clock::mono();
            // Each poll plans the next one for a later time.
            while let Some(&(due, sock)) = self.polls.first() {
                if due > now {
                    longest = longest.min(Duration::from_nanos(due.since(now)));
                    break;
                }
                self.polls.pop_first();
                self.poll(Sock(sock), now);
            }
        }
        let is_held = |sock| self.windows.get(&sock).is_some_and(|it| it.held.is_some());
        if let Some(next) = self.limits.check(&*self.inner, is_held) {
            longest = longest.min(next);
        }
        match self.drained.is_empty() {
            true => self.inner.wait(longest),
            false => self.inner.wait(Duration::ZERO),
        }
    }

    fn next(&mut self) -> Option<Event> {
        self.inner.next().or_else(|| {
            let mut drained = std::iter::from_fn(|| self.drained.pop_front());
            drained.find_map(|sock| Some(Event::Sent(self.windows.get(&sock)?.owner)))
        })
    }

    fn listen(&mut self, number: usize, fd: OwnedFd) {
        self.inner.listen(number, fd);
    }

    fn unlisten(&mut self, number: usize) {
        self.inner.unlisten(number);
    }

    fn adopt(&mut self, fd: OwnedFd, owner: u32) -> io::Result<Sock> {
        self.inner.adopt(fd, owner)
    }

    fn watch(&mut self, fd: OwnedFd, owner: u32) -> io::Result<Sock> {
        self.inner.watch(fd, owner)
    }

    fn accept(&mut self, accepts: bool) {
        self.inner.accept(accepts);
    }

    fn pause(&mut self) {
        self.inner.pause();
    }

    fn is_quiescent(&self) -> bool {
        self.inner.is_quiescent()
    }

    fn resume(&mut self) {
        self.inner.resume();
    }

    fn fd(&self, sock: Sock) -> BorrowedFd<'_> {
        self.inner.fd(sock)
    }

    fn read(&mut self, sock: Sock) {
        self.inner.read(sock);
    }

    fn read_ahead(&mut self, sock: Sock) {
        self.inner.read_ahead(sock);
    }

    fn received(&mut self) -> &mut [u8] {
        self.inner.received()
    }

    fn bound(&mut self, most: usize) {
        self.inner.bound(most);
    }

    fn ring(&self) -> Option<RawFd> {
        self.inner.ring()
    }

    fn is_write_closed(&self, sock: Sock) -> bool {
        self.inner.is_write_closed(sock)
    }

    fn gather(&mut self, longest: Duration) {
        self.inner.gather(longest);
    }
}

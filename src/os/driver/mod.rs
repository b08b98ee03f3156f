//! Events of the sockets of a state machine: bytes have come, bytes are sent, a peer has connected, a peer is gone.
//!
//! Two drivers tell the same: `uring` and `epoll`. A thread owns one and calls [`Driver::wait`],
//! then [`Driver::next`] until there is nothing more. After each [`Event::Received`] the socket is silent until
//! [`Driver::read`]: so a slow peer holds back the one who writes to it, and costs no more memory than its owner allows.

mod buffers;
mod epoll;
mod outbox;
mod pipe;
mod send_limits;
mod slot;
#[cfg(test)]
mod tests;
mod uring;
mod windowed;

use std::collections::HashMap;
use std::io;
use std::net::{Shutdown, SocketAddr};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use homing_wire::wiping::Secret;
use socket2::SockRef;

use crate::clock;
use crate::wake::Wake;
use homing_wire::time::Mono;

pub use send_limits::IdleLimit;
pub use windowed::WindowedDriver;

/// Pause after the kernel refused a connection for want of memory or descriptors: it would refuse the next one too.
const REFUSED_PAUSE: u64 = Mono::SECOND / 20;
/// After this many connections a thread watches its listener anew. The kernel wakes the thread that has watched
/// longest, so the threads take turns to accept.
const ACCEPTS_IN_TURN: u32 = 32;
/// Pause after the kernel refused to wait.
const FAILED_PAUSE: u64 = Mono::SECOND / 10;
/// How long the kernel may take to leave all sockets alone, and how often it is asked.
const QUIESCE_LIMIT: u64 = Mono::SECOND;
const QUIESCE_POLL: Duration = Duration::from_millis(10);
/// Longest piece that comes at once.
const PIECE: usize = 32 * 1024;
/// Most that the kernel is given to send at once: how much waits shows that the other side takes some of it.
const MOST_SENT: usize = 256 * 1024;
/// When more than this waits for a socket, one more send ends the connection: nobody reads there. Proxies tell each
/// other everything about 65,000 backends several times in as much. Owners that can slow down do so long before.
const MOST_WAITING: usize = 64 << 20;

/// One of a driver's sockets, until [`Driver::close`]. The number is its driver's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Sock(pub u32);

impl Sock {
    fn at(self) -> usize {
        self.0 as usize
    }
}

/// An I/O event. Sockets are named by their owners, listeners by their numbers.
#[derive(Debug)]
pub enum Event {
    /// The descriptor that [`new`] was given can be read.
    Woken,
    /// Somebody has connected to this listener.
    Accepted(usize, OwnedFd),
    /// The kernel refuses more connections. They wait in the backlog, and it is asked again soon.
    Refused(io::Error),
    /// The last that this listener has to tell.
    Unlistened(usize),
    /// A socket that was dialled is connected.
    Connected(u32),
    /// Bytes came: [`Driver::received`].
    Received(u32),
    /// What [`Driver::watch`] was given can be read, or [`Driver::await_splice`] is over.
    Readable(u32),
    /// All that was to be sent is with the kernel. Told to an owner that asked how much waits.
    Sent(u32),
    /// The other side takes nothing more, and nobody reads what it has said: that may still be done.
    WriteClosed(u32),
    /// The other side has finished, or is gone. Nothing more comes from it.
    Ended(u32, Option<io::Error>),
}

impl Event {
    /// The owner of the socket that it is about. `None`: it is about no socket.
    pub fn owner(&self) -> Option<u32> {
        match *self {
            Event::Connected(owner)
            | Event::Received(owner)
            | Event::Readable(owner)
            | Event::Sent(owner)
            | Event::WriteClosed(owner)
            | Event::Ended(owner, _) => Some(owner),
            Event::Woken | Event::Accepted(..) | Event::Refused(_) | Event::Unlistened(_) => None,
        }
    }
}

/// A socket that has left its driver, with the bytes that the driver still held for it.
#[derive(Debug)]
pub struct Detached {
    /// The socket. The kernel has the bytes that follow `unread`, and its end.
    pub fd: OwnedFd,
    /// Received from the kernel, and not reported.
    pub unread: Secret,
    /// Given to the driver, and not to the kernel.
    pub unsent: Secret,
    /// The connection has failed, and bytes may be lost. The kernel will not report that again.
    pub is_broken: bool,
}

/// The sockets of one thread, and their events.
pub trait Driver {
    /// Accepts from a listening socket.
    fn listen(&mut self, number: usize, fd: OwnedFd);

    /// No longer accepts from it. Accepted connections are still reported, then [`Event::Unlistened`].
    fn unlisten(&mut self, number: usize);

    /// Looks after a connected socket. Nothing is read before [`Driver::read`].
    ///
    /// # Errors
    /// Out of memory.
    fn adopt(&mut self, fd: OwnedFd, owner: u32) -> io::Result<Sock>;

    /// Looks after a descriptor that its owner reads itself, such as a FIFO. After each [`Event::Readable`] it is
    /// silent until [`Driver::read`].
    ///
    /// # Errors
    /// Out of memory.
    fn watch(&mut self, fd: OwnedFd, owner: u32) -> io::Result<Sock>;

    /// Whether connections are accepted. Else they wait in the backlog; some that were under way may still be reported.
    fn accept(&mut self, accepts: bool);

    /// Leaves all sockets alone, from when [`Driver::is_quiescent`] on until [`Driver::resume`]. Go on with
    /// [`Driver::wait`] and [`Driver::next`] until then. Bytes to be sent wait.
    fn pause(&mut self);

    /// Whether the kernel does nothing with any socket.
    fn is_quiescent(&self) -> bool;

    /// The opposite of [`Driver::pause`].
    fn resume(&mut self);

    /// Bytes that wait to be sent, while the driver is quiescent.
    fn unsent(&self, sock: Sock) -> Secret;

    /// Connects a socket until then.
    ///
    /// # Errors
    /// It cannot be tried.
    fn dial(&mut self, fd: OwnedFd, to: SocketAddr, until: Mono, owner: u32) -> io::Result<Sock>;

    /// Reports all further events of a connected socket to `owner`. A wait for a splice no longer depends on the other
    /// socket, and may end with [`Event::Readable`].
    fn reassign(&mut self, sock: Sock, owner: u32);

    /// The descriptor, for its options.
    fn fd(&self, sock: Sock) -> BorrowedFd<'_>;

    /// Reports the next bytes. Asked twice is as good as once.
    fn read(&mut self, sock: Sock);

    /// As [`Driver::read`], for an owner that will ask again soon. The kernel may take up to 32 KiB before it does, which
    /// spares it a new wait for each piece. Such a socket must not be read past the driver.
    fn read_ahead(&mut self, sock: Sock) {
        self.read(sock);
    }

    /// As [`Driver::read`], for an owner that need not see the next bytes, and has nothing waiting for `to`. The driver
    /// may report [`Event::Readable`] instead of the bytes. The owner then calls [`Driver::splice`].
    fn await_splice(&mut self, from: Sock, _to: Sock) {
        self.read_ahead(from);
    }

    /// Sends at most `most` of the next bytes to `to`, as a rule without a copy. Returns how many. After zero the owner
    /// calls [`Driver::read`], which reports an end or an error.
    fn splice(&mut self, _from: Sock, _to: Sock, _most: usize) -> usize {
        0
    }

    /// What came with the last event. It is wiped by the next call of [`Driver::next`].
    fn received(&mut self) -> &mut [u8];

    /// Sends what came, behind all that waits there. It is not wiped.
    fn pass(&mut self, to: Sock);

    /// Sends these bytes, behind all that waits, and wipes them. Where too much waits already, the connection ends.
    fn send(&mut self, sock: Sock, bytes: Secret);

    /// How many bytes may wait for a socket, for an owner that has a limit of its own. 64 MiB else.
    fn bound(&mut self, most: usize);

    /// How many bytes wait to be sent. If there are any, [`Event::Sent`] follows.
    fn waiting(&self, sock: Sock) -> usize;

    /// Bytes of memory that the driver holds for a socket, in both directions.
    fn buffered(&self, sock: Sock) -> usize;

    /// Whether fewer bytes than that wait to be sent; else [`Event::Sent`] follows.
    fn has_room(&self, sock: Sock, most: usize) -> bool {
        self.waiting(sock) < most
    }

    /// The descriptor of its io_uring, which is the only one that a confined thread may enter.
    fn ring(&self) -> Option<RawFd>;

    /// Whether the socket takes nothing more: the other side is gone.
    fn is_write_closed(&self, sock: Sock) -> bool;

    /// Closes a socket. Nothing more is told about it, and what waits is not sent.
    fn close(&mut self, sock: Sock);

    /// Takes a connected socket out of the driver, while all others go on. No more is reported for it. `None`: the
    /// kernel still works on it, so ask again after the next wait. Bytes that are sent meanwhile wait.
    fn detach(&mut self, sock: Sock) -> Option<Detached>;

    /// Prepares for detaching all sockets, which then takes linear time. Call it before each wait until it
    /// returns true. All sockets go on as before.
    fn prepare_upgrade(&mut self) -> bool {
        true
    }

    /// The opposite of [`Driver::detach`], in any driver and any process. `is_dialled`: it once came from
    /// [`Driver::dial`].
    ///
    /// # Errors
    /// Out of memory, or this driver has no real sockets.
    fn attach(&mut self, _: Detached, _owner: u32, _is_dialled: bool) -> io::Result<Sock> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// From now on each wait lasts this long, so that events gather; zero: until the first one. By epoll it never does,
    /// nor before Linux 6.12.
    fn gather(&mut self, longest: Duration);

    /// Waits until something has happened, for at most so long. It may return earlier without an event.
    ///
    /// # Errors
    /// The kernel refuses to wait.
    fn wait(&mut self, longest: Duration) -> io::Result<()>;

    /// What has happened until the last wait, one by one.
    fn next(&mut self) -> Option<Event>;
}

/// A driver for one thread.
pub type Any = Box<dyn Driver + Send>;

/// One that also tells when `wake` can be read: by io_uring where this process may and the kernel can, else by epoll.
///
/// # Errors
/// Out of descriptors.
pub fn new(wake: BorrowedFd<'_>) -> io::Result<Any> {
    if may_use_io_uring() {
        match by_io_uring(wake) {
            Ok(ring) => return Ok(ring),
            Err(error) if !FELL_BACK.swap(true, Ordering::Relaxed) => {
                let short = match error.raw_os_error() {
                    Some(libc::EMFILE | libc::ENFILE) => "descriptor",
                    _ => "locked memory",
                };
                tracing::warn!(
                    "some connections are served by epoll, since no {short} is left: {error}"
                );
            }
            Err(_) => {}
        }
    }
    by_epoll(wake)
}

/// Whether this process may use io_uring.
static MAY_USE_IO_URING: OnceLock<bool> = OnceLock::new();
/// Whether a driver had to do without, though the process may use it.
static FELL_BACK: AtomicBool = AtomicBool::new(false);

/// Decides whether the drivers of this process use io_uring. The first call counts.
pub fn use_io_uring(allowed: bool) {
    // A process has one proxy; a second one in a test has what the first has.
    let _ = MAY_USE_IO_URING.set(allowed);
}

/// What [`use_io_uring`] has decided; before that, whether it works.
pub fn may_use_io_uring() -> bool {
    *MAY_USE_IO_URING.get_or_init(|| try_io_uring().is_ok())
}

/// Whether all drivers of this process use io_uring.
pub fn serves_by_io_uring() -> bool {
    may_use_io_uring() && !FELL_BACK.load(Ordering::Relaxed)
}

/// Tests whether io_uring works, with a driver that is dropped at once.
///
/// # Errors
/// As for [`by_io_uring`].
pub fn try_io_uring() -> io::Result<()> {
    by_io_uring(Wake::new()?.as_fd()).map(drop)
}

/// Has a driver leave all sockets alone, until [`Driver::resume`]. `poll`: waits for so long at most, and does what
/// follows from what has happened. False: the kernel takes too long.
///
/// # Errors
/// Those of `poll`.
pub fn quiesce<T>(
    owner: &mut T,
    io: fn(&mut T) -> &mut dyn Driver,
    poll: fn(&mut T, Duration) -> io::Result<()>,
) -> io::Result<bool> {
    io(owner).pause();
    let end = clock::mono().after(QUIESCE_LIMIT);
    while !io(owner).is_quiescent() {
        if clock::mono() >= end {
            return Ok(false);
        }
        poll(owner, QUIESCE_POLL)?;
    }
    Ok(true)
}

/// Does one turn after the other, until one says that it was the last. `what`: what cannot be done while the kernel
/// refuses to wait.
pub fn take_turns(what: &str, mut turn: impl FnMut() -> io::Result<bool>) {
    loop {
        match turn() {
            Ok(true) => {}
            Ok(false) => return,
            Err(error) => {
                tracing::error!("cannot {what}: {error}");
                clock::sleep_until(clock::mono().after(FAILED_PAUSE));
            }
        }
    }
}

/// A driver that uses epoll in any case.
///
/// # Errors
/// Out of descriptors.
pub fn by_epoll(wake: BorrowedFd<'_>) -> io::Result<Any> {
    Ok(Box::new(epoll::EpollDriver::new(wake)?))
}

/// A driver that uses io_uring in any case.
///
/// # Errors
/// It is denied, or lacks what Linux 6.1 has; out of descriptors or locked memory.
pub fn by_io_uring(wake: BorrowedFd<'_>) -> io::Result<Any> {
    Ok(Box::new(uring::UringDriver::new(wake)?))
}

/// Sockets that are being connected, each with its last moment.
#[derive(Default)]
struct Dials(HashMap<Sock, Mono>);

impl Dials {
    fn begin(&mut self, sock: Sock, until: Mono) {
        self.0.insert(sock, until);
    }

    fn end(&mut self, sock: Sock) {
        if !self.0.is_empty() {
            self.0.remove(&sock);
        }
    }

    /// Removes and returns the sockets whose connect has timed out.
    #[inline]
    fn take_late(&mut self) -> Vec<Sock> {
        match self.0.is_empty() {
            true => Vec::new(),
            false => self.take_until(clock::mono()),
        }
    }

    fn take_until(&mut self, now: Mono) -> Vec<Sock> {
        self.0
            .extract_if(|_, until| *until <= now)
            .map(|(sock, _)| sock)
            .collect()
    }

    /// At most this long, or until the first is late, or until then.
    #[inline]
    fn shorten(&self, longest: Duration, then: Option<Mono>) -> Duration {
        let Some(first) = self.0.values().copied().chain(then).min() else {
            return longest;
        };
        longest.min(Duration::from_nanos(first.since(clock::mono())))
    }
}

/// Nobody reads what this socket is sent.
fn hang_up(fd: &OwnedFd) {
    // If the other side is gone that is as good.
    let _ = SockRef::from(fd).shutdown(Shutdown::Both);
}

fn unread() -> io::Error {
    io::Error::other("it does not read what it is sent")
}

fn too_late() -> io::Error {
    io::Error::from_raw_os_error(libc::ETIMEDOUT)
}

/// Whether the kernel would refuse the next connection as well; else only this one has gone again.
fn refuses(error: &io::Error) -> bool {
    let passing = [
        libc::EAGAIN,
        libc::EINTR,
        libc::ECONNABORTED,
        libc::ECANCELED,
    ];
    !error
        .raw_os_error()
        .is_some_and(|errno| passing.contains(&errno))
}

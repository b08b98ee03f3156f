//! Direct calls on descriptors. Those of the hot path do not block.

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::Duration;

use homing_wire::time::Mono;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvFlags, SendFlags, SocketAddrUnix, SocketFlags, SocketType, accept_with,
    connect, recv, send, socket_with,
};
use socket2::SockRef;

/// Longest path of a unix socket in bytes, without the closing NUL.
pub const PATH_LIMIT: usize = 107;

/// What a read brought.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Read {
    /// This many bytes were read.
    Bytes(usize),
    /// There is nothing to read now.
    Empty,
    /// The peer has finished, or is gone.
    End,
}

/// Reads what is there from a socket, at most `buffer.len()` bytes.
pub fn receive(fd: BorrowedFd<'_>, buffer: &mut [u8]) -> Read {
    try_receive(fd, buffer).unwrap_or(Read::End)
}

/// As [`receive`], but a connection that has failed is an error. So a reset can be told from a half-close.
pub(crate) fn try_receive(fd: BorrowedFd<'_>, buffer: &mut [u8]) -> io::Result<Read> {
    read_with(|| recv(fd, &mut *buffer, RecvFlags::DONTWAIT).map(|(count, _)| count))
}

/// Bytes that were sent on a TCP connection, and that its peer has not confirmed. 0 if the kernel does not say.
pub fn unconfirmed(fd: BorrowedFd<'_>) -> usize {
    send_queue(fd).unwrap_or(0)
}

/// The size of a socket's send queue. That of a Unix socket is 0 only when the peer has read everything.
pub(crate) fn send_queue(fd: BorrowedFd<'_>) -> Option<usize> {
    // SAFETY: this request (SIOCOUTQ by another name) writes one int.
    let count = unsafe {
        let request = rustix::ioctl::Getter::<{ libc::TIOCOUTQ as _ }, libc::c_int>::new();
        rustix::ioctl::ioctl(fd, request)
    };
    usize::try_from(count.ok()?).ok()
}

/// Bytes that have come on a socket, and that nobody has read.
pub fn unread(fd: BorrowedFd<'_>) -> u64 {
    rustix::io::ioctl_fionread(fd).unwrap_or(0)
}

/// Waits for one of these events, or for the end or an error of the other side, for at most so long. Returns whether there
/// is something.
pub fn wait(fd: impl AsFd, events: PollFlags, limit: impl Into<PollTimeout>) -> nix::Result<bool> {
    let mut fds = [PollFd::new(fd.as_fd(), events)];
    poll(&mut fds, limit).map(|count| count > 0)
}

/// Whether a socket's peer has closed it, whatever it has said before.
pub fn has_hung_up(fd: BorrowedFd<'_>) -> bool {
    // An error says nothing of the peer.
    wait(fd, PollFlags::empty(), PollTimeout::ZERO).unwrap_or(false)
}

/// As [`receive`], from a socket or a FIFO.
pub fn read(fd: BorrowedFd<'_>, buffer: &mut [u8]) -> Read {
    read_with(|| rustix::io::read(fd, &mut *buffer)).unwrap_or(Read::End)
}

/// rustix makes the system calls itself: in a process with threads those of glibc are made
/// cancellable each time, which costs a fiftieth of a login.
fn read_with(mut call: impl FnMut() -> Result<usize, Errno>) -> io::Result<Read> {
    loop {
        match call() {
            Ok(0) => return Ok(Read::End),
            Ok(count) => return Ok(Read::Bytes(count)),
            Err(Errno::INTR) => {}
            Err(Errno::AGAIN) => return Ok(Read::Empty),
            Err(errno) => return Err(errno.into()),
        }
    }
}

/// Writes what fits; `None`: the peer is gone.
pub fn write(fd: BorrowedFd<'_>, bytes: &[u8]) -> Option<usize> {
    loop {
        match send(fd, bytes, SendFlags::NOSIGNAL | SendFlags::DONTWAIT) {
            Ok(count) => return Some(count),
            Err(Errno::INTR) => {}
            Err(Errno::AGAIN) => return Some(0),
            Err(_) => return None,
        }
    }
}

/// Gives `each` what comes on a blocking socket, until it returns a value. At the end of the connection it gets no
/// bytes, and must not ask for more.
///
/// # Errors
/// Those of the socket and of `each`, or the deadline has passed.
pub fn read_until<T>(
    socket: impl AsFd,
    deadline: Mono,
    mut each: impl FnMut(&[u8]) -> io::Result<Option<T>>,
) -> io::Result<T> {
    let mut buffer = vec![0; 64 * 1024];
    while let left @ 1.. = deadline.since(crate::clock::mono()) {
        // Less than a microsecond would be no limit.
        SockRef::from(&socket).set_read_timeout(Some(Duration::from_nanos(left.max(1000))))?;
        let count = rustix::io::retry_on_intr(|| rustix::io::read(&socket, &mut buffer[..]))?;
        if let Some(value) = each(&buffer[..count])? {
            return Ok(value);
        }
    }
    Err(io::ErrorKind::TimedOut.into())
}

/// New sockets do not block, and programs that are started do not get them.
const NEW: SocketFlags = SocketFlags::NONBLOCK.union(SocketFlags::CLOEXEC);

/// Accepts one connection.
pub fn accept(listener: BorrowedFd<'_>) -> io::Result<OwnedFd> {
    Ok(accept_with(listener, NEW)?)
}

/// The address of a unix socket, made once and dialled often.
#[derive(Clone)]
pub struct UnixAddress(SocketAddrUnix);

impl UnixAddress {
    /// `None` when the path is longer than a socket address can hold (107 bytes).
    pub fn new(path: &Path) -> Option<UnixAddress> {
        let fits = path.as_os_str().len() <= PATH_LIMIT;
        let address = fits.then(|| SocketAddrUnix::new(path))?;
        address.ok().map(UnixAddress)
    }

    /// The path.
    pub fn path(&self) -> &Path {
        let path = self.0.path_bytes().unwrap_or_default();
        Path::new(OsStr::from_bytes(path))
    }

    /// Connects without waiting. `WouldBlock` means that the listener's backlog is full.
    pub fn connect(&self) -> io::Result<OwnedFd> {
        let socket = socket_with(AddressFamily::UNIX, SocketType::STREAM, NEW, None)?;
        connect(&socket, &self.0)?;
        Ok(socket)
    }
}

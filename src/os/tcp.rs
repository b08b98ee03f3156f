//! The kernel's side of a TCP connection: its buffers, its retransmissions, its end.
//!
//! Setters ignore errors. An option that the kernel lacks leaves its default, and a connection that is gone needs none.

use std::mem::offset_of;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use socket2::SockRef;

/// Lets the kernel size a socket's buffers again after `SO_RCVBUF`. From Linux 5.14 on.
const SO_BUF_LOCK: libc::c_int = 72;
/// Narrows the source ports of one socket: the highest port in the upper 16 bits, and the lowest in the others.
const IP_LOCAL_PORT_RANGE: libc::c_int = 51;

/// Unsent bytes that the kernel takes for one socket. Bytes in flight do not count, so a long link stays full. This much
/// feeds 1 Gbit/s for a millisecond, in which the next write comes.
const UNSENT: libc::c_int = 128 * 1024;
/// Unsent bytes that the kernel takes for a fast transfer. It must not run dry while its thread serves others or waits
/// for a CPU.
const UNSENT_DEEP: libc::c_int = 1024 * 1024;
/// The receive buffer from which the kernel's own sizing goes on. The kernel doubles it.
const RECEIVE: libc::c_int = 64 * 1024;
/// The size of both socket buffers where memory is short: a few packets.
const NARROW: libc::c_int = 4 * 1024;

fn set(fd: BorrowedFd<'_>, level: libc::c_int, name: libc::c_int, value: libc::c_int) {
    let size = size_of_val(&value) as libc::socklen_t;
    // SAFETY: the kernel reads one int, which outlives the call.
    unsafe { libc::setsockopt(fd.as_raw_fd(), level, name, (&raw const value).cast(), size) };
}

/// Lets `connect` take odd and even source ports alike, from Linux 6.8 on. Otherwise it searches all even ones first,
/// which takes long once they are used up. The host's range of ports still applies, since this one is wider.
pub(crate) fn use_all_source_ports(fd: BorrowedFd<'_>) {
    let all = libc::c_int::from(u16::MAX) << 16;
    set(fd, libc::IPPROTO_IP, IP_LOCAL_PORT_RANGE, all);
}

/// An option, and how many of its bytes the kernel has written. Fields that the kernel does not know stay zero.
///
/// # Safety
/// Any bytes must be a valid `T`.
unsafe fn get<T>(fd: BorrowedFd<'_>, level: libc::c_int, name: libc::c_int) -> (T, usize) {
    let mut size = size_of::<T>() as libc::socklen_t;
    // SAFETY: the caller vouches for `T`, and the kernel writes at most `size` bytes.
    unsafe {
        let mut value: T = std::mem::zeroed();
        libc::getsockopt(
            fd.as_raw_fd(),
            level,
            name,
            (&raw mut value).cast(),
            &raw mut size,
        );
        (value, size as usize)
    }
}

/// Bounds the unsent bytes in the kernel, which would take megabytes. Accepted sockets inherit this from their listener.
pub fn bound_unsent(fd: BorrowedFd<'_>) {
    set(fd, libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, UNSENT);
}

/// A higher bound than that of [`bound_unsent`], which also undoes it.
pub fn deepen(fd: BorrowedFd<'_>) {
    set(fd, libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, UNSENT_DEEP);
}

/// Bounds the receive buffer and the unsent bytes to a few packets.
pub fn narrow(fd: BorrowedFd<'_>) {
    set(fd, libc::SOL_SOCKET, libc::SO_RCVBUF, NARROW);
    set(fd, libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, NARROW);
}

/// Undoes [`narrow`].
pub fn widen(fd: BorrowedFd<'_>) {
    set(fd, libc::SOL_SOCKET, libc::SO_RCVBUF, RECEIVE);
    set(fd, libc::SOL_SOCKET, SO_BUF_LOCK, 0);
    set(fd, libc::IPPROTO_TCP, libc::TCP_WINDOW_CLAMP, RECEIVE);
    bound_unsent(fd);
}

/// Before `connect`: the first window is narrow, and the window scale still allows a wide one.
pub fn start_narrow(fd: BorrowedFd<'_>) {
    set(fd, libc::SOL_SOCKET, libc::SO_RCVBUF, NARROW);
    set(fd, libc::SOL_SOCKET, SO_BUF_LOCK, 0);
}

/// Bytes of kernel memory in the receive queue and the send queue.
pub fn queued_memory(fd: BorrowedFd<'_>) -> usize {
    // SAFETY: any bytes are valid integers.
    let (info, _) = unsafe { get::<[u32; 6]>(fd, libc::SOL_SOCKET, libc::SO_MEMINFO) };
    let of = |field: libc::c_int| info[field as usize] as usize;
    of(libc::SK_MEMINFO_RMEM_ALLOC) + of(libc::SK_MEMINFO_WMEM_QUEUED)
}

/// The kernel ends the connection when data has waited this long: for an acknowledgement, or for a window.
pub fn set_send_limit(fd: BorrowedFd<'_>, limit: Duration) {
    let _ = SockRef::from(&fd).set_tcp_user_timeout(Some(limit));
}

/// What [`set_send_limit`] has set.
pub fn send_limit(fd: BorrowedFd<'_>) -> Option<Duration> {
    SockRef::from(&fd).tcp_user_timeout().ok()?
}

/// What the kernel knows of a peer for which data waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Delivery {
    /// A retransmission, or a second window probe, is unanswered.
    pub is_unanswered: bool,
    /// The time since the peer's last acknowledgement.
    pub silence: Duration,
    /// How long the peer had kept its window closed at that acknowledgement.
    pub stalled: Duration,
}

/// See [`Delivery`].
pub fn delivery(fd: BorrowedFd<'_>) -> Delivery {
    // SAFETY: it has only integers.
    let (info, _) = unsafe { get::<libc::tcp_info>(fd, libc::IPPROTO_TCP, libc::TCP_INFO) };
    let millis = |count: u32| Duration::from_millis(count.into());
    Delivery {
        is_unanswered: info.tcpi_retransmits > 0 || info.tcpi_probes > 1,
        silence: millis(info.tcpi_last_ack_recv),
        stalled: millis(
            info.tcpi_last_data_sent
                .saturating_sub(info.tcpi_last_ack_recv),
        ),
    }
}

/// How many bytes of a dialled connection the peer's receive window has had room for, from the first byte on.
///
/// It is `u64::MAX` where a write is to go ahead: the connection is over, or the kernel is older than Linux 5.4.
pub fn window_end(fd: BorrowedFd<'_>) -> u64 {
    /// ESTABLISHED and CLOSE_WAIT.
    const WRITABLE: [u8; 2] = [1, 8];
    const NEEDED: usize = offset_of!(libc::tcp_info, tcpi_snd_wnd) + size_of::<u32>();
    // SAFETY: it has only integers.
    let (info, size) = unsafe { get::<libc::tcp_info>(fd, libc::IPPROTO_TCP, libc::TCP_INFO) };
    if size < NEEDED || !WRITABLE.contains(&info.tcpi_state) {
        return u64::MAX;
    }
    // The SYN counts as an acknowledged byte.
    info.tcpi_bytes_acked.saturating_sub(1) + u64::from(info.tcpi_snd_wnd)
}

/// How many bytes were written to a dialled connection, by any process.
pub fn bytes_written(fd: BorrowedFd<'_>) -> u64 {
    let acknowledged = || {
        // SAFETY: it has only integers.
        let (info, _) = unsafe { get::<libc::tcp_info>(fd, libc::IPPROTO_TCP, libc::TCP_INFO) };
        info.tcpi_bytes_acked.saturating_sub(1)
    };
    // The sum is right if no acknowledgement has come between the calls. Their number is finite, since nobody writes.
    let mut before = acknowledged();
    loop {
        let unconfirmed = crate::io::unconfirmed(fd) as u64;
        if std::mem::replace(&mut before, acknowledged()) == before {
            return before + unconfirmed;
        }
    }
}

/// Whether the peer has closed its sending side, or is gone. What it has sent before may still be unread.
pub fn has_closed(fd: BorrowedFd<'_>) -> bool {
    let closed = PollFlags::from_bits_retain(libc::POLLRDHUP);
    let polled = poll(&mut [PollFd::new(fd, closed)], PollTimeout::ZERO);
    polled.is_ok_and(|count| count > 0)
}

/// Resets the connection now, and drops all that the kernel would still send or retransmit. A close would not: io_uring
/// keeps the socket until its next turn, and the kernel retransmits for minutes after that.
pub fn abort(fd: BorrowedFd<'_>) {
    if rustix::net::connect_unspec(fd).is_err() {
        let _ = SockRef::from(&fd).set_linger(Some(Duration::ZERO));
    }
}

#[cfg(test)]
mod tests {
    use std::io::{ErrorKind, Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};
    use std::os::fd::AsFd;

    use super::*;
    use crate::io::{unconfirmed, wait};

    fn pair() -> (TcpStream, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let ours = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        (ours, listener.accept().unwrap().0)
    }

    /// Writes until the kernel takes no more.
    fn fill(mut stream: &TcpStream) -> usize {
        stream.set_nonblocking(true).unwrap();
        let writes = (0..10_000).map_while(|_| stream.write(&[0; 4096]).ok());
        writes.sum()
    }

    #[test]
    fn a_close_is_seen_behind_unread_bytes() {
        let (ours, mut theirs) = pair();
        theirs.write_all(b"* BYE\r\n").unwrap();
        assert!(!has_closed(ours.as_fd()));
        drop(theirs);
        wait(
            &ours,
            PollFlags::from_bits_retain(libc::POLLRDHUP),
            60_000u16,
        )
        .unwrap();
        assert!(has_closed(ours.as_fd()));
    }

    #[test]
    fn the_kernel_holds_little_for_a_peer_that_does_not_read() {
        let (ours, _theirs) = pair();
        bound_unsent(ours.as_fd());
        fill(&ours);
        let held = queued_memory(ours.as_fd());
        assert!((UNSENT as usize..400 << 10).contains(&held), "{held}");
    }

    #[test]
    fn an_abort_drops_what_waits() {
        let (ours, mut theirs) = pair();
        let written = fill(&ours);
        assert!(unconfirmed(ours.as_fd()) > 0);
        abort(ours.as_fd());
        let mut arrived = Vec::new();
        let error = theirs.read_to_end(&mut arrived).unwrap_err();
        assert_eq!(error.kind(), ErrorKind::ConnectionReset);
        assert!(arrived.len() < written);
    }
}

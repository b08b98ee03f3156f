//! What only this driver does. All else is in the tests of both drivers.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;

use homing_kit::drivers::io_uring_is_refused;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use super::*;
use crate::wake::Wake;

/// How often something is waited for that happens at once.
const TURNS: usize = 3000;
const TURN: Duration = Duration::from_millis(10);

/// A driver with one socket, and the other end of that.
fn one() -> (UringDriver, Sock, UnixStream) {
    let wake = Wake::new().unwrap();
    let mut ring = UringDriver::new(wake.as_fd()).unwrap();
    let (peer, ours) = UnixStream::pair().unwrap();
    let sock = ring.adopt(ours.into(), 0).unwrap();
    (ring, sock, peer)
}

fn wait_for_bytes(ring: &mut UringDriver) {
    let came = (0..TURNS).any(|_| {
        ring.wait(TURN).unwrap();
        matches!(ring.next(), Some(Event::Received(0)))
    });
    assert!(came);
}

#[test]
fn nothing_is_left_of_what_came_in_a_shared_buffer() {
    if io_uring_is_refused() {
        return;
    }
    let words = b"a password that occurs nowhere else";
    let (mut ring, sock, mut peer) = one();
    ring.read(sock);
    peer.write_all(words).unwrap();
    wait_for_bytes(&mut ring);
    assert_eq!(ring.received(), words);
    assert!(!ring.buffers().is_free_of(words), "the test sees");
    assert!(ring.next().is_none());
    assert!(ring.buffers().is_free_of(words));
}

#[test]
fn what_nobody_asks_for_is_bounded() {
    if io_uring_is_refused() {
        return;
    }
    let (mut ring, sock, mut peer) = one();
    ring.read_ahead(sock);
    peer.write_all(b"first").unwrap();
    wait_for_bytes(&mut ring);
    peer.write_all(&[b'x'; 100_000]).unwrap();
    for _ in 0..10 {
        ring.wait(TURN).unwrap();
        assert!(ring.next().is_none());
    }
    let early = ring.early_bytes();
    assert!(early < 32 << 10, "{early} bytes");
    assert_eq!(early > 0, ring.can_read_ahead);
}

#[test]
fn a_send_that_fails_is_known_among_more_events_than_the_kernel_has_room_for() {
    if io_uring_is_refused() {
        return;
    }
    let (mut ring, _sock, mut peer) = one();
    let (full, _reader) = UnixStream::pair().unwrap();
    full.set_nonblocking(true).unwrap();
    while (&full).write(&[b'x'; 4096]).is_ok() {}
    let full = ring.adopt(full.into(), 1).unwrap();
    let crowd = COMPLETIONS + 1000;
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, most, most).unwrap();
    // Each has an event at once: the other side is gone.
    for _ in 0..crowd {
        let (ours, _) = UnixStream::pair().unwrap();
        let sock = ring.adopt(ours.into(), 2).unwrap();
        // The kernel tries at once.
        ring.slots[sock.at()].nonempty = true;
        ring.receive(sock);
    }
    peer.write_all(b"x").unwrap();
    ring.send(full, Secret::new(b"waits".to_vec()));
    ring.wait(TURN).unwrap();
    while ring.next().is_some() {}
    assert_eq!(ring.waiting(full), 5);
}

#[test]
fn receives_are_cancelled_from_the_newest_to_the_oldest() {
    if io_uring_is_refused() {
        return;
    }
    let (mut ring, first, _peer) = one();
    let pairs = [(); 2].map(|()| UnixStream::pair().unwrap());
    let [(second, _peer), (third, _other)] =
        pairs.map(|(ours, peer)| (ring.adopt(ours.into(), 0).unwrap(), peer));
    // The stamps wrap around between the second receive and the third.
    let steps = [(1 << 28) - 10_000, 5000, 10_000];
    for (sock, step) in [second, third, first].into_iter().zip(steps) {
        ring.receives.0 += step;
        ring.read(sock);
        ring.wait(Duration::ZERO).unwrap();
    }
    assert_eq!(ring.receives_by_age(), [second, third, first]);
}

#[test]
fn a_parked_socket_is_detached_without_the_kernel() {
    if io_uring_is_refused() {
        return;
    }
    let (mut ring, sock, _peer) = one();
    ring.read(sock);
    ring.wait(Duration::ZERO).unwrap();
    assert!(ring.prepare_upgrade());
    for _ in 0..3 {
        ring.wait(TURN).unwrap();
        assert!(ring.next().is_none());
    }
    assert!(ring.detach(sock).is_some());
}

/// A driver with a TCP socket whose receive has waited for 10,000 others, and the peer.
fn with_old_receive(read: fn(&mut UringDriver, Sock)) -> (UringDriver, Sock, TcpStream) {
    let (mut ring, ..) = one();
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let peer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
    peer.set_read_timeout(Some(TURN * TURNS as u32)).unwrap();
    let sock = ring.adopt(listener.accept().unwrap().0.into(), 0).unwrap();
    read(&mut ring, sock);
    // A kernel that cannot read ahead rejects the first receive.
    for _ in 0..2 {
        ring.wait(Duration::ZERO).unwrap();
        assert!(ring.next().is_none());
    }
    ring.receives.0 += 10_000;
    (ring, sock, peer)
}

fn wait_until_idle(ring: &mut UringDriver) {
    let is_idle = (0..TURNS).any(|_| {
        ring.wait(TURN).unwrap();
        assert!(ring.next().is_none());
        ring.is_quiescent()
    });
    assert!(is_idle);
}

#[test]
fn a_socket_with_an_old_receive_is_closed_without_a_cancellation() {
    if io_uring_is_refused() {
        return;
    }
    for read in [UringDriver::read, UringDriver::read_ahead] {
        let (mut ring, sock, mut peer) = with_old_receive(read);
        ring.close(sock);
        assert!(ring.ring.submission().is_empty());
        wait_until_idle(&mut ring);
        assert!(!ring.slots.contains(sock.at()));
        assert_eq!(peer.read(&mut [0]).unwrap(), 0);
    }
}

#[test]
fn a_socket_with_an_old_receive_is_closed_while_bytes_arrive() {
    if io_uring_is_refused() {
        return;
    }
    for read in [UringDriver::read, UringDriver::read_ahead] {
        let (mut ring, sock, mut peer) = with_old_receive(read);
        peer.write_all(b"late").unwrap();
        ring.close(sock);
        wait_until_idle(&mut ring);
        assert!(!ring.slots.contains(sock.at()));
    }
}

#[test]
fn a_socket_with_an_old_receive_still_works_in_the_next_process() {
    if io_uring_is_refused() {
        return;
    }
    let detach: fn(&mut UringDriver, Sock) = |ring, sock| assert!(ring.detach(sock).is_none());
    let pause_and_close: fn(&mut UringDriver, Sock) = |ring, sock| {
        ring.pause();
        ring.close(sock);
    };
    for let_go in [detach, pause_and_close] {
        let (mut ring, sock, _peer) = with_old_receive(UringDriver::read);
        let mut copy = TcpStream::from(ring.fd(sock).try_clone_to_owned().unwrap());
        let_go(&mut ring, sock);
        wait_until_idle(&mut ring);
        copy.set_nonblocking(true).unwrap();
        let error = copy.read(&mut [0]).unwrap_err();
        assert_eq!(error.kind(), io::ErrorKind::WouldBlock);
    }
}

#[test]
#[should_panic(expected = "has dropped a completion")]
fn a_lost_completion_is_fatal() {
    let _ = super::submitted(Err(std::io::Error::from_raw_os_error(libc::EBADR)));
}

#[test]
fn a_burst_beyond_the_buffers_costs_few_receives_for_each_socket() {
    if io_uring_is_refused() {
        return;
    }
    const SOCKETS: u32 = 1000;
    let (mut ring, ..) = one();
    let (_, most) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, most, most).unwrap();
    let peers = Vec::from_iter((0..SOCKETS).map(|owner| {
        let (mut peer, ours) = UnixStream::pair().unwrap();
        let sock = ring.adopt(ours.into(), owner).unwrap();
        ring.read(sock);
        // Fills a buffer, as a single line does before Linux 6.12.
        peer.write_all(&[b'x'; super::super::PIECE]).unwrap();
        peer
    }));
    let mut silent = std::collections::BTreeSet::from_iter(0..SOCKETS);
    let are_all_heard = (0..TURNS).any(|_| {
        ring.wait(TURN).unwrap();
        while let Some(Event::Received(owner)) = ring.next() {
            silent.remove(&owner);
        }
        silent.is_empty()
    });
    assert!(are_all_heard, "{} of {} starve", silent.len(), peers.len());
    assert!(ring.receives.0 <= 2 * SOCKETS, "{}", ring.receives.0);
}

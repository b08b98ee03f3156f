//! Bytes beyond a peer's window wait in the process, over each driver.

use socket2::TcpKeepalive;

use super::*;
use crate::io::unconfirmed;
use crate::tcp;

const OWNER: u32 = 7;
/// Far more than the window of a peer that does not read.
const LARGE: usize = 4 << 20;
const SEND_LIMIT: Duration = Duration::from_millis(500);
pub(super) const IDLE: IdleLimit = IdleLimit {
    interval: Duration::from_millis(50),
    limit: Duration::from_mins(7),
};

/// A dialled socket with a short limit, and its peer.
fn dialled(rig: Rig) -> (Rig, Sock, TcpStream) {
    let io = Box::new(WindowedDriver::new(rig.io, IDLE));
    let mut rig = Rig { io, ..rig };
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let socket = Socket::new(Domain::IPV4, Type::STREAM.nonblocking(), None).unwrap();
    tcp::set_send_limit(socket.as_fd(), SEND_LIMIT);
    // As for a stalled session: the kernel has no bytes that wait, so only keepalives find a lost window update.
    let second = Duration::from_secs(1);
    let probes = TcpKeepalive::new().with_time(second).with_interval(second);
    socket.set_tcp_keepalive(&probes).unwrap();
    let (to, until) = (
        listener.local_addr().unwrap(),
        clock::mono().after(PATIENCE),
    );
    let sock = rig.io.dial(socket.into(), to, until, OWNER).unwrap();
    assert!(matches!(rig.next(), Event::Connected(OWNER)));
    (rig, sock, listener.accept().unwrap().0)
}

/// A dialled socket that has filled the window of a peer that does not read.
fn stalled(rig: Rig) -> (Rig, Sock, TcpStream, Vec<u8>) {
    let (mut rig, sock, peer) = dialled(rig);
    let bytes: Vec<u8> = (0..LARGE).map(|at| (at % 251) as u8).collect();
    for piece in bytes.chunks(50_000) {
        rig.io.send(sock, secret(piece));
    }
    let end = clock::mono().after(4 * SEND_LIMIT.as_nanos() as u64);
    while clock::mono() < end {
        rig.io.wait(Duration::from_millis(100)).unwrap();
        while rig.io.next().is_some() {}
    }
    (rig, sock, peer, bytes)
}

fn wait_for_idle_limit(rig: &mut Rig, sock: Sock) {
    let end = clock::mono().after(PATIENCE);
    while tcp::send_limit(rig.io.fd(sock)) != Some(IDLE.limit) {
        assert!(clock::mono() < end, "{}", rig.name);
        rig.io.wait(IDLE.interval).unwrap();
        while rig.io.next().is_some() {}
    }
}

#[test]
fn the_short_limit_applies_from_a_send_until_the_socket_is_idle_and_when_it_leaves() {
    both(|rig| {
        let (mut rig, sock, _peer) = dialled(rig);
        wait_for_idle_limit(&mut rig, sock);
        rig.io.send(sock, secret(b"a NOOP\r\n"));
        assert_eq!(tcp::send_limit(rig.io.fd(sock)), Some(SEND_LIMIT));
        wait_for_idle_limit(&mut rig, sock);
        let socket = rig.io.fd(sock).try_clone_to_owned().unwrap();
        rig.io.detach(sock);
        assert_eq!(tcp::send_limit(socket.as_fd()), Some(SEND_LIMIT));
    });
}

#[test]
fn an_idle_socket_of_another_process_gets_the_idle_limit_at_once() {
    both(|rig| {
        let interval = Duration::from_hours(1);
        let mut io = WindowedDriver::new(rig.io, IdleLimit { interval, ..IDLE });
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        tcp::set_send_limit(socket.as_fd(), SEND_LIMIT);
        let detached = Detached {
            fd: socket.into(),
            unread: Secret::default(),
            unsent: Secret::default(),
            is_broken: false,
        };
        let sock = io.attach(detached, OWNER, true).unwrap();
        io.wait(Duration::ZERO).unwrap();
        assert_eq!(tcp::send_limit(io.fd(sock)), Some(IDLE.limit));
    });
}

#[test]
fn a_socket_with_waiting_bytes_keeps_the_short_limit() {
    both(|rig| {
        let (rig, sock, _peer, _) = stalled(rig);
        assert_eq!(tcp::send_limit(rig.io.fd(sock)), Some(SEND_LIMIT));
    });
}

#[test]
fn a_peer_that_stalls_for_longer_than_the_send_limit_gets_all_bytes_in_order() {
    both(|rig| {
        let (mut rig, sock, mut peer, bytes) = stalled(rig);
        // A peer may round its window up at each acknowledgement, so the last few bytes can still be in flight.
        let end = clock::mono().after(PATIENCE);
        while unconfirmed(rig.io.fd(sock)) > 0 && clock::mono() < end {
            std::thread::sleep(Duration::from_millis(10));
        }
        assert_eq!(unconfirmed(rig.io.fd(sock)), 0, "{}", rig.name);
        assert!(!rig.io.has_room(sock, LARGE / 2), "{}", rig.name);
        let peer = std::thread::spawn(move || {
            let mut arrived = vec![0; LARGE];
            peer.read_exact(&mut arrived).map(|()| arrived)
        });
        while rig.io.waiting(sock) > 0 {
            assert!(matches!(rig.next(), Event::Sent(OWNER)), "{}", rig.name);
        }
        assert!(peer.join().unwrap().unwrap() == bytes, "{}", rig.name);
    });
}

#[test]
fn a_reset_behind_a_closed_window_is_reported() {
    both(|rig| {
        let (mut rig, sock, peer, _) = stalled(rig);
        drop(peer);
        while !rig.io.is_write_closed(sock) {
            rig.next();
        }
        assert_eq!(rig.io.waiting(sock), 0, "{}", rig.name);
    });
}

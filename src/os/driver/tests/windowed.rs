//! Bytes beyond a peer's window wait in the process, over each driver.

use socket2::TcpKeepalive;

use super::*;
use crate::io::unconfirmed;
use crate::tcp;

const OWNER: u32 = 7;
/// The owner of the socket from which bytes are spliced.
const CLIENT: u32 = 8;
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

/// One turn of a relay that splices what it can, and copies the rest. Returns the number of spliced bytes.
fn relay_once(rig: &mut Rig, from: Sock, to: Sock) -> usize {
    if rig.io.has_room(to, 1) {
        rig.io.await_splice(from, to);
    }
    rig.io.wait(Duration::from_millis(10)).unwrap();
    let mut spliced = 0;
    while let Some(event) = rig.io.next() {
        match event {
            Event::Readable(CLIENT) => match rig.io.splice(from, to, LARGE) {
                0 => rig.io.read(from),
                count => spliced += count,
            },
            Event::Received(CLIENT) => rig.io.pass(to),
            event => assert!(matches!(event, Event::Sent(OWNER)), "{event:?}"),
        }
    }
    spliced
}

#[test]
fn a_splice_restores_the_short_limit() {
    both(|rig| {
        let (mut rig, to, _peer) = dialled(rig);
        let (from, mut client) = rig.pair(CLIENT);
        wait_for_idle_limit(&mut rig, to);
        client.write_all(b"x").unwrap();
        rig.io.await_splice(from, to);
        assert!(matches!(rig.next(), Event::Readable(CLIENT)));
        assert_eq!(rig.io.splice(from, to, LARGE), 1, "{}", rig.name);
        assert_eq!(tcp::send_limit(rig.io.fd(to)), Some(SEND_LIMIT));
    });
}

#[test]
fn splices_stop_at_the_window_and_go_on_in_order_when_it_opens() {
    both(|rig| {
        let (mut rig, to, mut peer) = dialled(rig);
        tcp::set_send_limit(rig.io.fd(to), Duration::from_nanos(PATIENCE));
        let (from, mut client) = rig.pair(CLIENT);
        let client = std::thread::spawn(move || client.write_all(&pattern(LARGE)).map(|()| client));
        let end = clock::mono().after(PATIENCE);
        let mut spliced = 0;
        // Bytes beyond the window would stay unconfirmed, since the peer does not read.
        while rig.io.has_room(to, 1) || unconfirmed(rig.io.fd(to)) > 0 {
            assert!(clock::mono() < end, "{}", rig.name);
            spliced += relay_once(&mut rig, from, to);
        }
        assert!(spliced > 0, "{}", rig.name);
        let peer = std::thread::spawn(move || {
            let mut arrived = vec![0; LARGE];
            peer.read_exact(&mut arrived).map(|()| arrived)
        });
        while !peer.is_finished() {
            assert!(clock::mono() < end, "{}", rig.name);
            relay_once(&mut rig, from, to);
        }
        assert!(peer.join().unwrap().unwrap() == pattern(LARGE));
        client.join().unwrap().unwrap();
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

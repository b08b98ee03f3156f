//! One socket leaves its driver in the middle of a transfer.

use super::*;

/// Bytes in an order that shows a loss or a repetition.
fn pattern(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at % 251) as u8).collect()
}

fn detach(rig: &mut Rig, sock: Sock) -> Detached {
    let end = clock::mono().after(PATIENCE);
    while clock::mono() < end {
        if let Some(detached) = rig.io.detach(sock) {
            return detached;
        }
        // An owner may ask for more at any time.
        rig.read(sock);
        rig.io.wait(Duration::from_millis(10)).unwrap();
        let event = rig.io.next();
        assert!(event.is_none(), "{}: {event:?}", rig.name);
    }
    panic!("{}: the socket stays", rig.name);
}

/// Finishes the transfer without the driver. Returns what each side has got.
fn finish(detached: Detached, mut peer: TcpStream) -> (Vec<u8>, Vec<u8>) {
    assert!(!detached.is_broken);
    let mut ours = TcpStream::from(detached.fd);
    ours.set_nonblocking(false).unwrap();
    let theirs = std::thread::spawn(move || {
        peer.shutdown(Shutdown::Write).unwrap();
        let mut all = Vec::new();
        peer.read_to_end(&mut all).unwrap();
        all
    });
    ours.write_all(&detached.unsent).unwrap();
    let mut all = detached.unread.to_vec();
    ours.read_to_end(&mut all).unwrap();
    drop(ours);
    (all, theirs.join().unwrap())
}

#[test]
fn a_detached_socket_loses_and_repeats_no_byte_and_the_others_go_on() {
    both(|mut rig| {
        let ((sock, mut peer), (other, mut neighbour)) = (rig.pair(1), rig.pair(2));
        peer.write_all(b"first").unwrap();
        assert_eq!(rig.receive(1, sock), b"first");
        let small = SockRef::from(&rig.io.fd(sock)).set_send_buffer_size(8192);
        small.unwrap();
        rig.io.send(sock, secret(&pattern(FLOOD)));
        rig.io.wait(Duration::from_millis(1)).unwrap();
        assert!(rig.io.next().is_none(), "{}", rig.name);
        // The kernel has received these bytes, and the driver has not reported them.
        rig.read(sock);
        peer.write_all(&pattern(3000)).unwrap();
        rig.io.wait(Duration::from_secs(30)).unwrap();

        let detached = detach(&mut rig, sock);
        assert!(!detached.unsent.is_empty(), "{}", rig.name);
        assert_eq!(detached.unread.is_empty(), rig.name == "epoll");
        neighbour.write_all(b"still here").unwrap();
        assert_eq!(rig.receive(2, other), b"still here");
        let (ours, theirs) = finish(detached, peer);
        assert!(ours == pattern(3000), "{}", rig.name);
        assert!(theirs == pattern(FLOOD), "{}", rig.name);
        assert!(rig.is_quiet(), "{}", rig.name);
    });
}

#[test]
fn sockets_go_on_after_the_driver_has_prepared_a_upgrade() {
    // More than io_uring parks or wakes in one turn.
    const SOCKETS: u32 = 300;
    both(|mut rig| {
        let mut pairs = Vec::from_iter((0..SOCKETS).map(|owner| rig.pair(owner)));
        pairs.iter().for_each(|(sock, _)| rig.read(*sock));
        assert!(rig.is_quiet(), "{}", rig.name);
        let is_prepared = (0..SOCKETS).any(|_| {
            let is_prepared = rig.io.prepare_upgrade();
            assert!(rig.is_quiet(), "{}", rig.name);
            is_prepared
        });
        assert!(is_prepared, "{}", rig.name);

        let (moved, mut its_peer) = pairs.pop().unwrap();
        let detached = detach(&mut rig, moved);
        its_peer.write_all(b"for the next process").unwrap();
        assert!(rig.is_quiet(), "{}", rig.name);
        assert_eq!(finish(detached, its_peer).0, b"for the next process");

        drop(pairs.pop());
        let event = rig.next();
        assert!(matches!(event, Event::Ended(owner, None) if owner == SOCKETS - 2));

        for (_, peer) in &mut pairs {
            peer.write_all(b"first").unwrap();
        }
        let mut owners = Vec::from_iter(pairs.iter().map(|_| {
            let owner = rig.next().owner().unwrap();
            assert_eq!(rig.io.received(), b"first", "{}", rig.name);
            owner
        }));
        owners.sort_unstable();
        assert_eq!(owners, Vec::from_iter(0..SOCKETS - 2), "{}", rig.name);
        pairs[0].1.write_all(b"second").unwrap();
        assert_eq!(rig.receive(0, pairs[0].0), b"second");
    });
}

#[test]
fn bytes_beyond_the_window_go_with_the_socket() {
    both(|mut rig| {
        rig.io = Box::new(WindowedDriver::new(rig.io, super::windowed::IDLE));
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let socket = Socket::new(Domain::IPV4, Type::STREAM.nonblocking(), None).unwrap();
        let (to, until) = (
            listener.local_addr().unwrap(),
            clock::mono().after(PATIENCE),
        );
        let sock = rig.io.dial(socket.into(), to, until, 1).unwrap();
        assert!(matches!(rig.next(), Event::Connected(1)));
        let peer = listener.accept().unwrap().0;
        rig.read(sock);
        rig.io.send(sock, secret(&pattern(8 * FLOOD)));
        assert!(rig.is_quiet(), "{}", rig.name);
        let detached = detach(&mut rig, sock);
        assert!(!detached.unsent.is_empty(), "{}", rig.name);
        assert!(
            finish(detached, peer).1 == pattern(8 * FLOOD),
            "{}",
            rig.name
        );
    });
}

#[test]
fn an_attached_socket_goes_on_where_it_stood() {
    both(|mut rig| {
        let (sock, mut peer) = rig.pair(1);
        peer.write_all(b"kernel").unwrap();
        let mut detached = detach(&mut rig, sock);
        (detached.unread, detached.unsent) = (secret(&pattern(40_000)), secret(b"unsent"));
        let sock = rig.io.attach(detached, 2, false).unwrap();
        let mut all = Vec::new();
        while all.len() < 40_006 {
            all.extend(rig.receive(2, sock));
        }
        assert!(all == [&pattern(40_000)[..], b"kernel"].concat());
        rig.io.wait(Duration::ZERO).unwrap();
        let mut said = [0; 6];
        peer.read_exact(&mut said).unwrap();
        assert_eq!(&said, b"unsent");
    });
}

#[test]
fn spliced_bytes_reach_a_slow_peer_in_order_and_no_more_than_were_asked_for() {
    const WANTED: usize = 4 * FLOOD;
    both(|mut rig| {
        let ((from, mut sender), (to, mut receiver)) = (rig.pair(1), rig.pair(2));
        let small = SockRef::from(&rig.io.fd(to)).set_send_buffer_size(8192);
        small.unwrap();
        let sender = std::thread::spawn(move || sender.write_all(&pattern(WANTED + 5)));
        let receiver = std::thread::spawn(move || {
            let mut all = vec![0; WANTED];
            receiver.read_exact(&mut all).map(|()| all)
        });
        let (mut left, end) = (WANTED, clock::mono().after(PATIENCE));
        while !receiver.is_finished() {
            assert!(clock::mono() < end, "{}: {left} are left", rig.name);
            if left > 0 && rig.io.has_room(to, 1) {
                rig.io.await_splice(from, to);
            }
            rig.io.wait(Duration::from_millis(10)).unwrap();
            while let Some(event) = rig.io.next() {
                match event {
                    Event::Readable(1) => left -= rig.io.splice(from, to, left.min(100_000)),
                    event => assert!(matches!(event, Event::Sent(2)), "{event:?}"),
                }
            }
        }
        assert!(receiver.join().unwrap().unwrap() == pattern(WANTED));
        sender.join().unwrap().unwrap();
        assert_eq!(rig.receive(1, from), pattern(WANTED + 5)[WANTED..]);
    });
}

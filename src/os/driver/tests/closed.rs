//! A closed socket has no more events, whatever was under way.

use std::os::unix::net::UnixStream;

use homing_kit::standalone::wait_until;

use super::*;
use crate::io::has_hung_up;

#[test]
fn a_peer_that_hangs_up_while_it_is_written_to() {
    both(|mut rig| {
        let (sock, mut peer) = rig.pair(3);
        peer.write_all(b"QUIT").unwrap();
        assert_eq!(rig.receive(3, sock), b"QUIT");
        rig.io.send(sock, secret(b"never read"));
        while rig.io.waiting(sock) > 0 {
            rig.next();
        }
        // It leaves something unread, so the kernel resets the connection.
        drop(peer);
        wait_until("the reset", || has_hung_up(rig.io.fd(sock)));
        rig.io.send(sock, secret(b"bye"));
        assert!(
            rig.io.waiting(sock) > 0 || rig.io.is_write_closed(sock),
            "{}",
            rig.name
        );
        rig.next();
        rig.io.close(sock);
        assert!(rig.is_quiet(), "{}", rig.name);
    });
}

#[test]
fn two_that_have_sent_all_at_once() {
    both(|mut rig| {
        let (one, _peer) = rig.pair(0);
        let (other, _other_peer) = rig.pair(1);
        for sock in [one, other] {
            rig.io.send(sock, secret(b"bye"));
            rig.io.waiting(sock);
        }
        rig.io.wait(Duration::from_millis(10)).unwrap();
        if let Some(first) = rig.io.next() {
            assert!(matches!(first, Event::Sent(_)), "{}: {first:?}", rig.name);
        }
        rig.io.close(one);
        rig.io.close(other);
        assert!(rig.is_quiet(), "{}", rig.name);
    });
}

#[test]
fn a_descriptor_that_its_owner_keeps() {
    both(|mut rig| {
        let (ours, mut peer) = UnixStream::pair().unwrap();
        let sock = rig.io.watch(ours.try_clone().unwrap().into(), 4).unwrap();
        rig.io.read(sock);
        peer.write_all(b"unread").unwrap();
        assert!(matches!(rig.next(), Event::Readable(4)), "{}", rig.name);
        // Neither what was told nor what nobody watches any more keeps the thread awake.
        // Only the sleep of older kernels takes more than one wait to begin.
        let waits = if rig.name == OLDER_KERNEL { 6 } else { 1 };
        let sleeps = |rig: &mut Rig, waits: usize| {
            (0..waits).any(|_| {
                let start = clock::mono();
                rig.io.wait(Duration::from_millis(60)).unwrap();
                assert!(rig.io.next().is_none(), "{}", rig.name);
                clock::mono().since(start) > 40_000_000
            })
        };
        assert!(sleeps(&mut rig, waits), "{}", rig.name);
        assert!(sleeps(&mut rig, 1), "{}", rig.name);
        rig.io.close(sock);
        assert!(sleeps(&mut rig, waits.max(2)), "{}", rig.name);
        drop(ours);
    });
}

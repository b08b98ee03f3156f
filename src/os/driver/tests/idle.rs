//! A thread that has slept for a while.

use std::os::unix::net::UnixStream;
use std::thread;

use super::*;

/// Longer than a thread lingers in its ring.
const PAUSE: Duration = Duration::from_millis(50);
const LONGEST: Duration = Duration::from_mins(1);

/// The next event, without the short waits that would hide a missed wake-up.
fn after_long_waits(rig: &mut Rig) -> Event {
    let began = clock::mono();
    let event = (0..1000).find_map(|_| {
        let event = rig.io.next();
        if event.is_none() {
            rig.io.wait(LONGEST).unwrap();
        }
        let waited = clock::mono().duration_since(began);
        assert!(waited < LONGEST, "{}: it was not woken", rig.name);
        event
    });
    event.expect(rig.name)
}

#[test]
fn a_line_and_a_wake_up_each_end_the_sleep() {
    both(|mut rig| {
        let (sock, mut peer) = rig.pair(1);
        let waker = rig.wake.as_fd().try_clone_to_owned().unwrap();
        let mut waker = std::fs::File::from(waker);
        // Some lines come just when the thread goes to sleep.
        for pause in [0, 2, 3, 4, 5, 6, 50].map(Duration::from_millis) {
            rig.read(sock);
            let line = || peer.write_all(b"a NOOP\r\n").unwrap();
            assert!(matches!(
                woken_by(&mut rig, pause, line),
                Event::Received(1)
            ));
            let wake = || waker.write_all(&1u64.to_ne_bytes()).unwrap();
            assert!(matches!(woken_by(&mut rig, pause, wake), Event::Woken));
            rig.wake.clear();
        }
    });
}

/// The event that `act` causes, after the thread has waited for `pause`.
fn woken_by(rig: &mut Rig, pause: Duration, act: impl FnOnce() + Send) -> Event {
    thread::scope(|scope| {
        scope.spawn(|| {
            thread::sleep(pause);
            act();
        });
        after_long_waits(rig)
    })
}

#[test]
fn a_client_that_connects_ends_the_sleep() {
    both(|mut rig| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        rig.io.listen(3, listener.into());
        for _ in 0..2 {
            let event = woken_by(&mut rig, PAUSE, || {
                drop(TcpStream::connect(address).unwrap())
            });
            assert!(matches!(event, Event::Accepted(3, _)), "{event:?}");
        }
    });
}

#[test]
fn room_for_waiting_bytes_ends_the_sleep() {
    both(|mut rig| {
        let (sock, mut peer) = rig.pair(1);
        // By now the socket is watched for input alone.
        for _ in 0..2 {
            rig.io.wait(PAUSE).unwrap();
        }
        rig.flood(sock);
        let event = woken_by(&mut rig, PAUSE, || {
            peer.read_exact(&mut vec![0; FLOOD]).unwrap()
        });
        assert!(matches!(event, Event::Sent(1)), "{event:?}");
    });
}

#[test]
fn room_for_a_splice_ends_the_sleep() {
    both(|mut rig| {
        let (from, mut sender) = rig.pair(1);
        let (to, mut receiver) = UnixStream::pair().unwrap();
        to.set_nonblocking(true).unwrap();
        let mut filler = to.try_clone().unwrap();
        let to = rig.io.adopt(to.into(), 2).unwrap();
        sender.write_all(b"ab").unwrap();
        rig.io.await_splice(from, to);
        assert!(matches!(rig.next(), Event::Readable(1)), "{}", rig.name);
        assert_eq!(rig.io.splice(from, to, 1), 1, "{}", rig.name);
        let writes = (0..100_000).map_while(|_| filler.write(&[0; 4096]).ok());
        let mut unread = vec![0; 1 + writes.sum::<usize>()];
        rig.io.await_splice(from, to);
        let event = woken_by(&mut rig, PAUSE, || {
            receiver.read_exact(&mut unread).unwrap()
        });
        assert!(matches!(event, Event::Readable(1)), "{event:?}");
    });
}

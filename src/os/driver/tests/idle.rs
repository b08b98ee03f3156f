//! A thread that has slept for a while.

use std::os::unix::net::UnixStream;
use std::sync::{Arc, mpsc};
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

/// Threads with the sleep of older kernels, which share a listener.
struct Sleepers {
    address: SocketAddr,
    wakes: Vec<Arc<Wake>>,
    accepted: mpsc::Receiver<OwnedFd>,
    threads: Vec<thread::JoinHandle<usize>>,
}

impl Sleepers {
    /// Each thread calls `prepare` with its number after its first sleep. The threads begin to listen in that order.
    fn start(count: usize, prepare: fn(usize, &mut dyn Driver)) -> Sleepers {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let (sender, accepted) = mpsc::channel();
        let (ready, is_ready) = mpsc::channel();
        let wakes = Vec::from_iter((0..count).map(|_| Arc::new(Wake::new().unwrap())));
        let threads = wakes.iter().enumerate().map(|(number, wake)| {
            let mut io = with_idle_sleep(wake.as_fd()).unwrap();
            io.listen(0, listener.try_clone().unwrap().into());
            let (sender, ready) = (sender.clone(), ready.clone());
            let thread = thread::spawn(move || {
                for _ in 0..2 {
                    io.wait(PAUSE / 5).unwrap();
                }
                prepare(number, &mut *io);
                io.wait(Duration::ZERO).unwrap();
                ready.send(()).unwrap();
                accept_until_woken(&mut *io, &sender)
            });
            is_ready.recv().unwrap();
            thread
        });
        Sleepers {
            address: listener.local_addr().unwrap(),
            threads: threads.collect(),
            wakes,
            accepted,
        }
    }

    /// Makes `count` connections at once, and waits until all are accepted.
    fn connect(&self, count: usize) {
        let clients = Vec::from_iter((0..count).map(|_| TcpStream::connect(self.address).unwrap()));
        for _ in &clients {
            let accepted = self.accepted.recv_timeout(LONGEST / 2);
            accepted.expect("a connection has woken no thread that accepts");
        }
    }

    /// Returns how many waits the threads have finished.
    fn stop(self) -> usize {
        self.wakes.iter().for_each(|wake| wake.wake());
        let waits = self
            .threads
            .into_iter()
            .map(|thread| thread.join().unwrap());
        waits.sum()
    }
}

/// Returns the number of waits.
fn accept_until_woken(io: &mut dyn Driver, accepted: &mpsc::Sender<OwnedFd>) -> usize {
    let waits = (0..100_000).find(|_| {
        while let Some(event) = io.next() {
            match event {
                Event::Accepted(_, fd) => accepted.send(fd).unwrap(),
                Event::Woken => return true,
                _ => {}
            }
        }
        io.wait(LONGEST).unwrap();
        false
    });
    waits.expect("the thread spins")
}

#[test]
fn a_connection_wakes_one_of_many_sleeping_threads() {
    // Enough for a thread to pass its turn on.
    const CONNECTIONS: usize = ACCEPTS_IN_TURN as usize + 8;
    const THREADS: usize = 8;
    if io_uring_is_refused() {
        return;
    }
    let sleepers = Sleepers::start(THREADS, |_, _| {});
    for _ in 0..CONNECTIONS {
        thread::sleep(PAUSE / 5);
        sleepers.connect(1);
    }
    let waits = sleepers.stop();
    assert!(waits <= 4 * (CONNECTIONS + THREADS), "{waits}");
}

#[test]
fn sleeping_threads_accept_bursts_and_connections_at_any_moment() {
    if io_uring_is_refused() {
        return;
    }
    for threads in [1, 3] {
        let sleepers = Sleepers::start(threads, |_, _| {});
        // Some come just when a thread goes to sleep.
        for pause in (3000..6000).step_by(100) {
            thread::sleep(Duration::from_micros(pause));
            sleepers.connect(1);
        }
        thread::sleep(PAUSE);
        sleepers.connect(3 * ACCEPTS_IN_TURN as usize);
        sleepers.stop();
    }
}

#[test]
fn a_sleeping_thread_that_does_not_accept_takes_no_wake_up() {
    if io_uring_is_refused() {
        return;
    }
    let sleepers = Sleepers::start(4, |number, io| match number {
        0 => io.unlisten(0),
        1 => io.accept(false),
        2 => io.pause(),
        _ => {}
    });
    for _ in 0..3 {
        thread::sleep(PAUSE);
        sleepers.connect(1);
    }
    sleepers.stop();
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

//! Both drivers, side by side: each test runs over epoll and, where it is allowed, over io_uring with and without
//! read-ahead, and with the sleep of older kernels.

mod closed;
mod crowded;
mod detached;
mod idle;
mod windowed;

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::os::fd::AsFd;

use homing_kit::child;
use homing_kit::drivers::io_uring_is_refused;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use socket2::{Domain, SockRef, Socket, Type};

use super::*;
use crate::wake::Wake;

/// How long something may take that happens at once.
const PATIENCE: u64 = 30 * Mono::SECOND;

/// More than the kernel keeps for a socket whose buffer is small.
const FLOOD: usize = 192 << 10;

/// The name of the driver that sleeps in epoll when it is idle.
const OLDER_KERNEL: &str = "io_uring before Linux 6.15";

/// A driver with what it was told.
struct Rig {
    io: Any,
    wake: Wake,
    name: &'static str,
    /// Sockets are read by [`Driver::read_ahead`].
    reads_ahead: bool,
}

fn with_idle_sleep(wake: BorrowedFd<'_>) -> io::Result<Any> {
    Ok(Box::new(uring::UringDriver::with_idle_sleep(wake)?))
}

fn both(test: fn(Rig)) {
    type New = fn(BorrowedFd<'_>) -> io::Result<Any>;
    let drivers: [(&'static str, New, bool); 4] = [
        ("epoll", by_epoll, false),
        ("io_uring", by_io_uring, false),
        ("io_uring ahead", by_io_uring, true),
        (OLDER_KERNEL, with_idle_sleep, false),
    ];
    let available = if io_uring_is_refused() {
        &drivers[..1]
    } else {
        &drivers
    };
    for &(name, new, reads_ahead) in available {
        let wake = Wake::new().unwrap();
        let io = new(wake.as_fd()).unwrap();
        test(Rig {
            io,
            wake,
            name,
            reads_ahead,
        });
    }
}

impl Rig {
    fn read(&mut self, sock: Sock) {
        match self.reads_ahead {
            true => self.io.read_ahead(sock),
            false => self.io.read(sock),
        }
    }

    /// The next event.
    fn next(&mut self) -> Event {
        let end = clock::mono().after(PATIENCE);
        while clock::mono() < end {
            if let Some(event) = self.io.next() {
                return event;
            }
            self.io.wait(Duration::from_millis(100)).unwrap();
        }
        panic!("{}: nothing happens", self.name);
    }

    /// Nothing happens for a moment.
    fn is_quiet(&mut self) -> bool {
        (0..5).all(|_| {
            let quiet = self.io.next().is_none();
            self.io.wait(Duration::from_millis(10)).unwrap();
            quiet
        })
    }

    /// The next bytes of this owner.
    fn receive(&mut self, owner: u32, sock: Sock) -> Vec<u8> {
        self.read(sock);
        loop {
            match self.next() {
                Event::Received(from) if from == owner => return self.io.received().to_vec(),
                Event::Sent(_) => {}
                event => panic!("{}: {event:?}", self.name),
            }
        }
    }

    /// Sends more than the kernel keeps.
    fn flood(&mut self, sock: Sock) {
        let socket = SockRef::from(&self.io.fd(sock)).set_send_buffer_size(8192);
        socket.unwrap();
        self.io.send(sock, secret(&[b'x'; FLOOD]));
        self.io.wait(Duration::from_millis(1)).unwrap();
        assert!(self.io.waiting(sock) > 0, "{}", self.name);
    }

    /// A connected socket of the driver's, and its other end.
    fn pair(&mut self, owner: u32) -> (Sock, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let peer = TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        peer.set_read_timeout(Some(Duration::from_secs(30)))
            .unwrap();
        let (ours, _) = listener.accept().unwrap();
        ours.set_nonblocking(true).unwrap();
        (self.io.adopt(ours.into(), owner).unwrap(), peer)
    }
}

fn secret(bytes: &[u8]) -> Secret {
    Secret::new(bytes.to_vec())
}

fn unconnected() -> OwnedFd {
    let socket = Socket::new(Domain::IPV4, Type::STREAM.nonblocking(), None).unwrap();
    socket.into()
}

/// Bytes that show whether one is missing.
fn pattern(length: usize) -> Vec<u8> {
    (0..length).map(|at| (at / 251 + at) as u8).collect()
}

#[test]
fn what_is_sent_comes_and_a_socket_is_silent_until_it_is_asked() {
    both(|mut rig| {
        let (sock, mut peer) = rig.pair(7);
        peer.write_all(b"hello").unwrap();
        assert!(rig.is_quiet(), "{}: nobody has asked", rig.name);
        assert_eq!(rig.receive(7, sock), b"hello");
        peer.write_all(b"again").unwrap();
        assert!(rig.is_quiet(), "{}", rig.name);
        assert_eq!(rig.receive(7, sock), b"again");
        rig.io.send(sock, secret(b"one "));
        rig.io.send(sock, secret(b"two "));
        rig.io.send(sock, secret(b"three"));
        let mut read = [0; 13];
        while rig.io.waiting(sock) > 0 {
            rig.next();
        }
        peer.read_exact(&mut read).unwrap();
        assert_eq!(&read, b"one two three");
    });
}

#[test]
fn bytes_behind_others_do_not_wait_for_the_next_event() {
    both(|mut rig| {
        let (sock, mut peer) = rig.pair(3);
        let answer = std::thread::spawn(move || {
            let mut all = [0; 6];
            peer.read_exact(&mut all).unwrap();
            peer.write_all(&all).unwrap();
            peer
        });
        let end = clock::mono().after(PATIENCE);
        rig.read(sock);
        rig.io.send(sock, secret(b"one"));
        rig.io.send(sock, secret(b"two"));
        while !matches!(rig.io.next(), Some(Event::Received(3))) {
            assert!(clock::mono() < end, "{}: the second waits", rig.name);
            rig.io.wait(Duration::from_nanos(PATIENCE)).unwrap();
        }
        assert_eq!(rig.io.received(), b"onetwo");
        drop(answer.join().unwrap());
    });
}

#[test]
fn an_end_is_told_once_and_behind_the_last_bytes() {
    both(|mut rig| {
        let (sock, mut peer) = rig.pair(3);
        peer.write_all(b"bye").unwrap();
        drop(peer);
        assert_eq!(rig.receive(3, sock), b"bye");
        rig.read(sock);
        assert!(matches!(rig.next(), Event::Ended(3, _)), "{}", rig.name);
        rig.read(sock);
        assert!(rig.is_quiet(), "{}", rig.name);
    });
}

#[test]
fn what_nobody_asks_for_waits_in_order() {
    both(|mut rig| {
        let (sock, mut peer) = rig.pair(3);
        peer.write_all(b"0").unwrap();
        assert_eq!(rig.receive(3, sock), b"0");
        rig.read(sock);
        peer.write_all(b"1").unwrap();
        assert!(matches!(rig.next(), Event::Received(3)), "{}", rig.name);
        // It is all in the kernel's hands, or in ours, before somebody asks.
        let all = pattern(100_000);
        for piece in all.chunks(1000) {
            peer.write_all(piece).unwrap();
            rig.io.wait(Duration::ZERO).unwrap();
        }
        drop(peer);
        assert!(rig.is_quiet(), "{}: nobody has asked", rig.name);
        let mut read = Vec::new();
        while read.len() < all.len() {
            let piece = rig.receive(3, sock);
            assert!(!piece.is_empty() && piece.len() <= PIECE, "{}", rig.name);
            read.extend(piece);
        }
        assert!(read == all, "{}: the bytes are mixed up", rig.name);
        rig.read(sock);
        assert!(matches!(rig.next(), Event::Ended(3, None)), "{}", rig.name);
    });
}

#[test]
fn a_reset_ends_with_an_error() {
    both(|mut rig| {
        let (sock, peer) = rig.pair(1);
        SockRef::from(&peer)
            .set_linger(Some(Duration::ZERO))
            .unwrap();
        drop(peer);
        rig.read(sock);
        let Event::Ended(1, Some(error)) = rig.next() else {
            panic!("{}: it looks like a half-close", rig.name);
        };
        assert_eq!(error.kind(), io::ErrorKind::ConnectionReset, "{}", rig.name);
    });
}

#[test]
fn who_cannot_be_written_to_has_ended_even_if_nobody_reads_it() {
    both(|mut rig| {
        let (sock, peer) = rig.pair(1);
        drop(peer);
        for _ in 0..1000 {
            rig.io.send(sock, secret(b"hello?"));
            rig.io.wait(Duration::from_millis(10)).unwrap();
            if let Some(Event::WriteClosed(1)) = rig.io.next() {
                // It is told once, and then the end if somebody reads.
                assert!(rig.is_quiet(), "{}", rig.name);
                rig.read(sock);
                assert!(matches!(rig.next(), Event::Ended(1, _)), "{}", rig.name);
                return;
            }
        }
        panic!("{}: it is written to for ever", rig.name);
    });
}

#[test]
fn who_never_reads_is_hung_up_on_when_too_much_waits() {
    both(|mut rig| {
        for reads in [true, false] {
            let (sock, _peer) = rig.pair(5);
            if reads {
                rig.read(sock);
            }
            rig.flood(sock);
            assert!(rig.is_quiet(), "{}", rig.name);
            let waits = rig.io.waiting(sock);
            rig.io.bound(waits);
            rig.io.send(sock, secret(b"last"));
            assert_eq!(rig.io.waiting(sock), waits + 4, "{}", rig.name);
            rig.io.send(sock, secret(b"one too many"));
            let told = loop {
                match rig.next() {
                    Event::Sent(5) => {}
                    event => break event,
                }
            };
            match told {
                Event::Ended(5, Some(error)) if reads => {
                    assert!(error.to_string().contains("does not read"), "{error}");
                }
                Event::WriteClosed(5) if !reads => {}
                event => panic!("{}: {event:?}", rig.name),
            }
            assert!(rig.is_quiet(), "{}", rig.name);
            assert_eq!(rig.io.waiting(sock), 0, "{}", rig.name);
            rig.io.close(sock);
        }
    });
}

#[test]
fn pieces_that_are_passed_on_to_a_slow_reader_stay_in_order() {
    both(|mut rig| {
        let ((from, mut source), (to, mut target)) = (rig.pair(0), rig.pair(1));
        let all = pattern(2 << 20);
        let expected = all.clone();
        let writer = std::thread::spawn(move || {
            source.write_all(&all).unwrap();
            source
        });
        let mut most = 0;
        let mut read = Vec::new();
        let mut buffer = vec![0; 100_000];
        target.set_nonblocking(true).unwrap();
        let end = clock::mono().after(PATIENCE);
        while read.len() < expected.len() {
            assert!(clock::mono() < end, "{}: {} bytes", rig.name, read.len());
            if rig.io.waiting(to) < 64 << 10 {
                rig.read(from);
            }
            rig.io.wait(Duration::from_millis(1)).unwrap();
            while let Some(event) = rig.io.next() {
                if let Event::Received(0) = event {
                    rig.io.pass(to);
                }
                most = most.max(rig.io.waiting(to));
            }
            if let Ok(count) = target.read(&mut buffer) {
                read.extend_from_slice(&buffer[..count]);
            }
        }
        assert!(read == expected, "{}: the bytes are mixed up", rig.name);
        assert!(most < (64 << 10) + PIECE, "{}: {most} bytes", rig.name);
        drop(writer.join().unwrap());
    });
}

#[test]
fn readers_that_never_read_take_nothing_from_others() {
    both(|mut rig| {
        let (from, mut source) = rig.pair(1000);
        // More than there are shared buffers.
        let stuck: Vec<_> = (0..100).map(|owner| rig.pair(owner)).collect();
        for (sock, _) in &stuck {
            rig.flood(*sock);
            source.write_all(b"lost").unwrap();
            rig.receive(1000, from);
            rig.io.pass(*sock);
        }
        let (to, mut target) = rig.pair(1001);
        for round in 0..500u32 {
            let line = round.to_be_bytes();
            source.write_all(&line).unwrap();
            assert_eq!(rig.receive(1000, from), line);
            rig.io.pass(to);
            rig.io.wait(Duration::ZERO).unwrap();
            let mut read = [0; 4];
            target.read_exact(&mut read).unwrap();
            assert_eq!(read, line);
        }
    });
}

#[test]
fn a_closed_socket_is_closed_though_it_was_being_read_and_written() {
    both(|mut rig| {
        let (sock, mut peer) = rig.pair(5);
        rig.read(sock);
        rig.flood(sock);
        rig.io.close(sock);
        assert!(rig.is_quiet(), "{}: it is told about", rig.name);
        let mut read = Vec::new();
        // A reset counts as an end as well.
        let _ = peer.read_to_end(&mut read);
        assert!(read.len() < FLOOD, "{}", rig.name);
        // Its place can be used again.
        let (sock, mut peer) = rig.pair(6);
        peer.write_all(b"new").unwrap();
        assert_eq!(rig.receive(6, sock), b"new");
    });
}

#[test]
fn listeners_tell_who_has_connected_until_they_are_taken_away() {
    both(|mut rig| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        rig.io.listen(9, listener.try_clone().unwrap().into());
        for _ in 0..40 {
            let mut peer = TcpStream::connect(address).unwrap();
            let Event::Accepted(9, fd) = rig.next() else {
                panic!("{}: no connection", rig.name);
            };
            let sock = rig.io.adopt(fd, 1).unwrap();
            peer.write_all(b"hi").unwrap();
            assert_eq!(rig.receive(1, sock), b"hi");
            rig.io.close(sock);
        }
        rig.io.unlisten(9);
        assert!(matches!(rig.next(), Event::Unlistened(9)), "{}", rig.name);
        let _peer = TcpStream::connect(address).unwrap();
        assert!(rig.is_quiet(), "{}: it is still accepted from", rig.name);
    });
}

#[test]
fn connections_wait_while_there_are_no_descriptors() {
    // The limit holds for the whole process.
    if !child::is_inside() {
        return child::pass_alone();
    }
    both(|mut rig| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        rig.io.listen(1, listener.into());
        let _peer = TcpStream::connect(address).unwrap();
        let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
        setrlimit(Resource::RLIMIT_NOFILE, 3, hard).unwrap();
        let refused = rig.next();
        let again = rig.next();
        setrlimit(Resource::RLIMIT_NOFILE, soft, hard).unwrap();
        for event in [refused, again] {
            assert!(matches!(event, Event::Refused(_)), "{}", rig.name);
        }
        loop {
            match rig.next() {
                Event::Refused(_) => {}
                Event::Accepted(1, _) => return,
                event => panic!("{}: {event:?}", rig.name),
            }
        }
    });
}

#[test]
fn a_dial_ends_with_a_connection_or_a_reason() {
    both(|mut rig| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let later = clock::mono().after(PATIENCE);
        let to = listener.local_addr().unwrap();
        let sock = rig.io.dial(unconnected(), to, later, 2).unwrap();
        // The connection and the first bytes come at once, and somebody waits for them already.
        rig.read(sock);
        listener.set_nonblocking(true).unwrap();
        let mut peer = loop {
            if let Ok((peer, _)) = listener.accept() {
                break peer;
            }
            rig.io.wait(Duration::from_millis(1)).unwrap();
        };
        peer.write_all(b"greeting").unwrap();
        assert!(matches!(rig.next(), Event::Connected(2)), "{}", rig.name);
        assert_eq!(rig.receive(2, sock), b"greeting");

        let nobody = "127.0.0.1:1".parse().unwrap();
        if rig.io.dial(unconnected(), nobody, later, 4).is_ok() {
            let Event::Ended(4, Some(error)) = rig.next() else {
                panic!("{}: connected to nobody", rig.name);
            };
            assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
        }
    });
}

#[test]
fn a_dial_that_nobody_answers_ends_at_its_deadline() {
    both(|mut rig| {
        // A full backlog: the kernel drops who comes next.
        let listener = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        let any: SocketAddr = "127.0.0.1:0".parse().unwrap();
        listener.bind(&any.into()).unwrap();
        listener.listen(0).unwrap();
        let to = listener.local_addr().unwrap().as_socket().unwrap();
        let _first = TcpStream::connect(to).unwrap();
        let until = clock::mono().after(Mono::SECOND / 5);
        let sock = rig.io.dial(unconnected(), to, until, 8).unwrap();
        let Event::Ended(8, Some(error)) = rig.next() else {
            panic!("{}: connected", rig.name);
        };
        assert_eq!(error.raw_os_error(), Some(libc::ETIMEDOUT));
        assert!(clock::mono() >= until);
        rig.io.close(sock);
        assert!(rig.is_quiet(), "{}", rig.name);
    });
}

#[test]
fn a_wake_up_is_told_each_time() {
    both(|mut rig| {
        for _ in 0..3 {
            assert!(rig.is_quiet(), "{}", rig.name);
            rig.wake.wake();
            assert!(matches!(rig.next(), Event::Woken), "{}", rig.name);
            rig.wake.clear();
        }
    });
}

#[test]
fn a_half_closed_peer_still_gets_its_answer() {
    both(|mut rig| {
        let (sock, mut peer) = rig.pair(0);
        peer.write_all(b"question").unwrap();
        peer.shutdown(Shutdown::Write).unwrap();
        assert_eq!(rig.receive(0, sock), b"question");
        rig.read(sock);
        assert!(matches!(rig.next(), Event::Ended(0, None)), "{}", rig.name);
        rig.io.send(sock, secret(b"answer"));
        while rig.io.waiting(sock) > 0 {
            rig.next();
        }
        rig.io.close(sock);
        let mut read = String::new();
        peer.read_to_string(&mut read).unwrap();
        assert_eq!(read, "answer", "{}", rig.name);
    });
}

/// Another process could take the sockets then: what was sent and what comes is where it can be had.
#[test]
fn a_driver_that_holds_still_loses_nothing() {
    both(|mut rig| {
        let ((from, mut source), (to, mut target)) = (rig.pair(1), rig.pair(2));
        rig.read(from);
        rig.read(to);
        rig.flood(to);
        rig.io.pause();
        let end = clock::mono().after(PATIENCE);
        while !rig.io.is_quiescent() {
            assert!(clock::mono() < end, "{}: it goes on", rig.name);
            rig.io.wait(Duration::from_millis(10)).unwrap();
            assert!(rig.io.next().is_none(), "{}", rig.name);
        }
        // Nobody but the kernel has it.
        source.write_all(b"hello").unwrap();
        let mut peeked = [0; 5];
        let own = SockRef::from(&rig.io.fd(from)).try_clone().unwrap();
        own.set_nonblocking(false).unwrap();
        own.peek(unfilled(&mut peeked)).unwrap();
        assert_eq!(&peeked, b"hello", "{}", rig.name);
        own.set_nonblocking(true).unwrap();
        let unsent = rig.io.unsent(to);
        assert!(!unsent.is_empty() && unsent.len() == rig.io.waiting(to));
        rig.io.send(to, secret(b"last"));
        assert_eq!(rig.io.unsent(to).len(), unsent.len() + 4);

        rig.io.resume();
        assert!(matches!(rig.next(), Event::Received(1)), "{}", rig.name);
        assert_eq!(rig.io.received(), b"hello");
        let reader = std::thread::spawn(move || {
            let mut read = vec![0; FLOOD + 4];
            target.read_exact(&mut read).unwrap();
            read
        });
        while rig.io.waiting(to) > 0 {
            rig.next();
        }
        let read = reader.join().unwrap();
        assert!(read.ends_with(b"xlast") && read[..FLOOD].iter().all(|it| *it == b'x'));
    });
}

fn unfilled(bytes: &mut [u8]) -> &mut [std::mem::MaybeUninit<u8>] {
    // SAFETY: the kernel only writes initialised bytes to it.
    unsafe { &mut *(std::ptr::from_mut(bytes) as *mut [std::mem::MaybeUninit<u8>]) }
}

#[test]
fn connections_wait_while_nobody_may_come() {
    both(|mut rig| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        rig.io.listen(1, listener.into());
        rig.io.accept(false);
        assert!(rig.is_quiet(), "{}", rig.name);
        let _peer = TcpStream::connect(address).unwrap();
        assert!(rig.is_quiet(), "{}", rig.name);
        rig.io.accept(true);
        assert!(matches!(rig.next(), Event::Accepted(1, _)), "{}", rig.name);
    });
}

#[test]
fn a_fifo_is_told_of_and_read_by_its_owner() {
    both(|mut rig| {
        let (reader, mut writer) = std::io::pipe().unwrap();
        let own = reader.try_clone().unwrap();
        let sock = rig.io.watch(reader.into(), 4).unwrap();
        for _ in 0..3 {
            writer.write_all(b"line").unwrap();
            assert!(rig.is_quiet(), "{}: nobody has asked", rig.name);
            rig.read(sock);
            assert!(matches!(rig.next(), Event::Readable(4)), "{}", rig.name);
            let mut read = [0; 4];
            (&own).read_exact(&mut read).unwrap();
            assert_eq!(&read, b"line");
        }
    });
}

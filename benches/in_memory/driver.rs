//! A driver whose sockets are scripted peers. They take every byte at once.

use std::collections::{BTreeMap, VecDeque};
use std::io;
use std::net::{SocketAddr, TcpListener, TcpStream, UdpSocket};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd, RawFd};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use homing::core::Mono;
use homing::os::driver::{Detached, Driver, Event, Sock};
use homing::os::io::wait;
use homing::wire::wiping::Secret;
use nix::poll::{PollFlags, PollTimeout};
use nix::time::{ClockId, clock_gettime};
use rustls::ClientConfig;

use super::tls::TlsClient;

/// CPU time between two waits, in nanoseconds.
pub static LONGEST_TURN: AtomicU64 = AtomicU64::new(0);

/// Clients that are between their connect and their login.
const LOGINS_AT_ONCE: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// The client waits for the greeting.
    NewClient,
    /// The client waits for the answer to its LOGIN.
    LoggingIn,
    IdleClient,
    /// The backend answers every command with OK.
    Backend,
    Closed,
}

/// All that an idle peer keeps. It counts as the proxy's memory, so it is small.
struct Peer {
    owner: u32,
    role: Role,
    /// The peer's owner has asked for the next bytes.
    is_read: bool,
}

pub struct MemoryDriver {
    wake: OwnedFd,
    /// Each client gets a copy, from which the proxy reads its address.
    connected: TcpStream,
    /// Takes the socket options of all peers.
    dummy: UdpSocket,
    listener: Option<usize>,
    /// Clients that have still to connect, that log in, and that were greeted.
    to_come: usize,
    logging_in: usize,
    greeted: usize,
    /// Clients that have made a full handshake in place of a resumed one, as the first ones must.
    not_resumed: usize,
    peers: Vec<Peer>,
    /// What peers have sent and the proxy has not read, by socket.
    unread: BTreeMap<u32, Vec<u8>>,
    tls: Option<Arc<ClientConfig>>,
    /// The clients' side of TLS, until their login.
    secured: BTreeMap<u32, TlsClient>,
    events: VecDeque<Event>,
    readable: VecDeque<Sock>,
    received: Vec<u8>,
    turn_began: Option<Duration>,
}

fn cpu_time() -> io::Result<Duration> {
    Ok(clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID)?.into())
}

impl MemoryDriver {
    pub fn new(
        wake: BorrowedFd<'_>,
        sessions: usize,
        tls: Option<Arc<ClientConfig>>,
    ) -> io::Result<MemoryDriver> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let connected = TcpStream::connect(listener.local_addr()?)?;
        // Both ends stay open as long as the process.
        std::mem::forget(listener.accept()?);
        Ok(MemoryDriver {
            wake: wake.try_clone_to_owned()?,
            connected,
            dummy: UdpSocket::bind("127.0.0.1:0")?,
            listener: None,
            to_come: sessions,
            logging_in: 0,
            greeted: 0,
            not_resumed: 0,
            peers: Vec::with_capacity(2 * sessions),
            unread: BTreeMap::new(),
            tls,
            secured: BTreeMap::new(),
            events: VecDeque::new(),
            readable: VecDeque::new(),
            received: Vec::new(),
            turn_began: None,
        })
    }

    fn add(&mut self, owner: u32, role: Role) -> Sock {
        self.peers.push(Peer {
            owner,
            role,
            is_read: false,
        });
        Sock(self.peers.len() as u32 - 1)
    }

    /// A peer sends these lines, and what its TLS has to say.
    fn say(&mut self, sock: Sock, lines: &str) {
        let bytes = match self.secured.get_mut(&sock.0) {
            Some(tls) => tls.seal(lines.as_bytes()),
            None => lines.into(),
        };
        if !bytes.is_empty() {
            self.unread.entry(sock.0).or_default().extend(bytes);
            self.readable.push_back(sock);
        }
    }

    fn peer(&mut self, sock: Sock) -> &mut Peer {
        &mut self.peers[sock.0 as usize]
    }

    /// A peer gets whole lines, or records of TLS.
    fn deliver(&mut self, sock: Sock, bytes: &[u8]) {
        let opened = self.secured.get_mut(&sock.0).map(|tls| tls.open(bytes));
        let lines = String::from_utf8_lossy(opened.as_deref().unwrap_or(bytes));
        let answer = match self.peer(sock).role {
            _ if lines.is_empty() => String::new(),
            Role::NewClient => {
                self.greeted += 1;
                self.peer(sock).role = Role::LoggingIn;
                format!("a LOGIN user{}@example.org secret\r\n", self.greeted)
            }
            Role::LoggingIn => {
                assert!(lines.contains("a OK"), "a login has failed: {lines}");
                self.logging_in -= 1;
                self.peer(sock).role = Role::IdleClient;
                let tls = self.secured.remove(&sock.0);
                if tls.is_some_and(|tls| tls.has_missed_resumption()) {
                    self.not_resumed += 1;
                }
                assert!(self.not_resumed <= 2 * LOGINS_AT_ONCE, "no resumption");
                return;
            }
            Role::Backend => {
                let tags = lines.lines().filter_map(|line| line.split(' ').next());
                tags.map(|tag| format!("{tag} OK [CAPABILITY IMAP4rev1] done\r\n"))
                    .collect()
            }
            Role::IdleClient | Role::Closed => return,
        };
        self.say(sock, &answer);
    }
}

impl Driver for MemoryDriver {
    fn wait(&mut self, longest: Duration) -> io::Result<()> {
        if let Some(began) = self.turn_began {
            let turn = cpu_time()?.saturating_sub(began).as_nanos();
            LONGEST_TURN.fetch_max(turn as u64, Ordering::Relaxed);
        }
        while let Some(listener) = self.listener
            && self.to_come > 0
            && self.logging_in < LOGINS_AT_ONCE
        {
            let fd = self.connected.try_clone()?.into();
            self.events.push_back(Event::Accepted(listener, fd));
            (self.to_come, self.logging_in) = (self.to_come - 1, self.logging_in + 1);
        }
        let is_idle = self.events.is_empty() && self.readable.is_empty();
        let millis = if is_idle {
            longest.as_micros().div_ceil(1000)
        } else {
            0
        };
        let limit = PollTimeout::try_from(millis).unwrap_or(PollTimeout::MAX);
        if wait(&self.wake, PollFlags::POLLIN, limit) == Ok(true) {
            self.events.push_back(Event::Woken);
        }
        self.turn_began = Some(cpu_time()?);
        Ok(())
    }

    fn next(&mut self) -> Option<Event> {
        if let Some(event) = self.events.pop_front() {
            return Some(event);
        }
        while let Some(sock) = self.readable.pop_front() {
            let peer = &mut self.peers[sock.0 as usize];
            if peer.is_read
                && let Some(unread) = self.unread.remove(&sock.0)
            {
                (peer.is_read, self.received) = (false, unread);
                return Some(Event::Received(peer.owner));
            }
        }
        None
    }

    fn listen(&mut self, number: usize, _: OwnedFd) {
        self.listener = Some(number);
    }

    fn unlisten(&mut self, number: usize) {
        self.listener = None;
        self.events.push_back(Event::Unlistened(number));
    }

    fn adopt(&mut self, _: OwnedFd, owner: u32) -> io::Result<Sock> {
        let sock = self.add(owner, Role::NewClient);
        if let Some(config) = &self.tls {
            self.secured.insert(sock.0, TlsClient::new(config));
            self.say(sock, "");
        }
        Ok(sock)
    }

    fn dial(&mut self, _: OwnedFd, _: SocketAddr, _: Mono, owner: u32) -> io::Result<Sock> {
        self.events.push_back(Event::Connected(owner));
        let sock = self.add(owner, Role::Backend);
        self.say(sock, "* OK [CAPABILITY IMAP4rev1] ready\r\n");
        Ok(sock)
    }

    /// Only a backend whose session has ended gets another owner, and it closes at once.
    fn reassign(&mut self, sock: Sock, owner: u32) {
        self.peer(sock).owner = owner;
        self.events.push_back(Event::Ended(owner, None));
    }

    fn read(&mut self, sock: Sock) {
        self.peer(sock).is_read = true;
        if self.unread.contains_key(&sock.0) {
            self.readable.push_back(sock);
        }
    }

    fn received(&mut self) -> &mut [u8] {
        &mut self.received
    }

    fn pass(&mut self, to: Sock) {
        let lines = std::mem::take(&mut self.received);
        self.deliver(to, &lines);
    }

    fn send(&mut self, sock: Sock, bytes: Secret) {
        if !bytes.is_empty() {
            self.deliver(sock, &bytes);
        }
    }

    fn close(&mut self, sock: Sock) {
        self.peer(sock).role = Role::Closed;
        self.unread.remove(&sock.0);
        self.secured.remove(&sock.0);
    }

    fn fd(&self, _: Sock) -> BorrowedFd<'_> {
        self.dummy.as_fd()
    }

    fn waiting(&self, _: Sock) -> usize {
        0
    }

    fn buffered(&self, _: Sock) -> usize {
        0
    }

    fn ring(&self) -> Option<RawFd> {
        None
    }

    fn is_write_closed(&self, _: Sock) -> bool {
        false
    }

    fn watch(&mut self, _: OwnedFd, _: u32) -> io::Result<Sock> {
        Err(io::ErrorKind::Unsupported.into())
    }

    fn unsent(&self, _: Sock) -> Secret {
        Secret::default()
    }

    /// A peer in memory has no descriptor, so it never leaves.
    fn detach(&mut self, _: Sock) -> Option<Detached> {
        None
    }

    fn is_quiescent(&self) -> bool {
        true
    }

    fn accept(&mut self, _: bool) {}
    fn pause(&mut self) {}
    fn resume(&mut self) {}
    fn bound(&mut self, _: usize) {}
    fn gather(&mut self, _: Duration) {}
}

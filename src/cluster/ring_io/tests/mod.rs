//! Sockets, notes and alarms with a machine that notes what it is told and does what a test says.

use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::Duration;

use nix::poll::{PollFlags, PollTimeout};

use super::*;
use crate::ring_tls::Certificates;
use homing_core::ring::{
    Answer, Flush, FlushResult, Kick, Report, Request, Ring, Ticket, TierCommand,
};
use homing_core::snapshot_builder::{self, SnapshotBuilder};
use homing_core::user_hash::Template;
use homing_core::users::SHARDS;
use homing_core::{TagId, UserHash};
use homing_dovecot::cores::Message as News;
use homing_kit::dead_socket;
use homing_kit::standalone::wait_until;
use homing_os::io::wait;
use homing_wire::admin::{DirectorRow, RingStatus};

mod down;
mod others;

const OWN: &str = "127.0.0.1";

fn is_readable(fd: impl AsFd) -> bool {
    wait(fd, PollFlags::POLLIN, PollTimeout::ZERO).unwrap()
}

/// An input of the machine.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Recorded {
    Accepted(ConnId, IpAddr),
    Connected(ConnId),
    DialFailed(ConnId),
    Received(ConnId, Vec<u8>),
    Ended(ConnId),
    Written(ConnId, usize),
    Tick,
    Notes(Vec<UserKey>),
    NotesLost(usize),
    Kicked(UserKey),
    KickOver,
    Flushed(UserKey, FlushResult),
    Asked(Ticket, Request),
    Left,
    Other,
}

/// A ring of one that gets no input.
struct IdleRing(Ring);

impl Default for IdleRing {
    fn default() -> IdleRing {
        let config = snapshot_builder::Config {
            expire_secs: 900,
            username_hash: Arc::new(Template::parse("%Lu", &|_| None).unwrap()),
            master_user_separator: None,
            hasher: ahash::RandomState::with_seed(1),
        };
        let builder = SnapshotBuilder::new(config, std::iter::empty()).unwrap();
        let me = MemberId::new(OWN.parse().unwrap(), 9090);
        let limits = limits(&homing_settings::Config::default());
        let now = Now {
            wall: clock::wall(),
            date: clock::real(),
            mono: clock::mono(),
        };
        IdleRing(Ring::new(builder, me, [], limits, now).unwrap())
    }
}

#[derive(Default)]
struct Script {
    ring: IdleRing,
    recorded: Vec<Recorded>,
    outputs: Vec<Output>,
    buffers: BTreeMap<ConnId, Vec<u8>>,
    /// Said to everybody who connects.
    greeting: Vec<u8>,
    deadline: Option<Mono>,
    conns: u64,
    published: bool,
    awaited: bool,
}

impl Machine for Script {
    fn ring(&self) -> &Ring {
        &self.ring.0
    }

    fn ring_mut(&mut self) -> &mut Ring {
        &mut self.ring.0
    }

    fn is_awaited(&self) -> bool {
        self.awaited
    }

    fn whereabouts(
        &mut self,
        _: homing_core::UserHash,
        _: &[u8],
        _: Now,
    ) -> Option<homing_core::ring::Whereabouts> {
        None
    }

    fn learn(&mut self, _: &[DovecotSession], _: Now) -> bool {
        true
    }

    fn recall(&mut self, _: &mut crate::state::SavedUsers, _: Now) -> bool {
        true
    }

    fn handle(&mut self, input: Input<'_>, _: Now) {
        let recorded = match input {
            Input::Accepted { conn, source } => {
                self.buffers.insert(conn, self.greeting.clone());
                Recorded::Accepted(conn, source)
            }
            Input::Connected(conn) => Recorded::Connected(conn),
            Input::DialFailed(conn) => Recorded::DialFailed(conn),
            Input::Received(conn, bytes) => Recorded::Received(conn, bytes.to_vec()),
            Input::Ended(conn) => Recorded::Ended(conn),
            Input::Written(conn, unsent) => Recorded::Written(conn, unsent),
            Input::Tick => {
                self.deadline = None;
                Recorded::Tick
            }
            Input::Notes(keys) => Recorded::Notes(keys.to_vec()),
            Input::NotesLost(shard) => Recorded::NotesLost(shard),
            Input::Kicked(key) => Recorded::Kicked(key),
            Input::KickOver => Recorded::KickOver,
            Input::Flushed(key, result) => Recorded::Flushed(key, result),
            Input::Request(ticket, request) => Recorded::Asked(ticket, request.clone()),
            Input::Requests(all) => {
                let asked = all.iter().cloned();
                let asked = asked.map(|(ticket, request)| Recorded::Asked(ticket, request));
                return self.recorded.extend(asked);
            }
            Input::Leave => Recorded::Left,
            Input::Secured(_)
            | Input::Proven(..)
            | Input::TlsFailed { .. }
            | Input::Located(..)
            | Input::NamesIncomplete
            | Input::MemberName(_)
            | Input::Stalled(_)
            | Input::Suspended(_)
            | Input::Hurry
            | Input::Upgrading(_)
            | Input::HasLeft(_)
            | Input::Rules
            | Input::Start
            | Input::Swept
            | Input::Query(_)
            | Input::Homes
            | Input::LoginNews
            | Input::RecordsSaved(_)
            | Input::HomesSaved(_)
            | Input::Promoted(..)
            | Input::QuietInquiries
            | Input::VotesSaved(_)
            | Input::GivenUp
            | Input::SessionsRemain
            | Input::Audit(_) => Recorded::Other,
        };
        self.recorded.push(recorded);
    }

    fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }

    fn unwritten(&mut self, each: &mut dyn FnMut(ConnId, &mut Vec<u8>)) {
        for (&id, bytes) in &mut self.buffers {
            each(id, bytes);
        }
    }

    fn next_deadline(&self) -> Option<Mono> {
        self.deadline
    }

    fn next_conn(&mut self) -> ConnId {
        self.conns += 1;
        ConnId(self.conns)
    }

    fn certificates(&self) -> Option<Arc<Certificates>> {
        None
    }

    fn take_published(&mut self) -> bool {
        std::mem::take(&mut self.published)
    }

    fn caught_up(&mut self, _: Now) {}

    fn reloaded(
        &mut self,
        _: &homing_settings::Config,
        _: Option<Arc<crate::ring_tls::Certificates>>,
    ) {
        self.recorded.push(Recorded::Other);
    }

    fn summary(&self) -> String {
        format!("inputs: {}", self.recorded.len())
    }

    fn report(&self, _: Now) -> Report {
        vec![row()]
    }
}

fn row() -> DirectorRow {
    DirectorRow::Ourselves {
        proxy: MemberId::new(OWN.parse().unwrap(), 9090),
        last_failed: 0,
        ring: RingStatus::Synced,
        sync_ms: 3,
    }
}

struct Rig {
    io: RingIo<Script>,
    notes: Arc<Notes>,
    cores: Arc<Cores>,
    mailbox: Arc<Mailbox<Message>>,
    replies: Arc<Replies>,
}

impl Rig {
    fn new() -> Rig {
        let notes = Arc::new(Notes::new().unwrap());
        let cores = Arc::new(Cores::new(2, 100).unwrap());
        let mailbox = Arc::new(Mailbox::new().unwrap());
        let replies = Arc::new(Replies::new().unwrap());
        let own = OWN.parse().unwrap();
        let io = RingIo::new(
            Script::default(),
            Some(own),
            Arc::clone(&notes),
            Arc::clone(&cores),
            Arc::clone(&mailbox),
            Arc::clone(&replies),
        );
        let mut rig = Rig {
            io: io.unwrap(),
            notes,
            cores,
            mailbox,
            replies,
        };
        rig.poke();
        rig.quiet();
        rig.io.machine.recorded.clear();
        rig
    }

    fn listening() -> (Rig, std::net::SocketAddr) {
        let mut rig = Rig::new();
        let listener = TcpListener::bind((OWN, 0)).unwrap();
        listener.set_nonblocking(true).unwrap();
        let address = listener.local_addr().unwrap();
        rig.mailbox.send(Message::Listen(0, listener.into()));
        rig.quiet();
        (rig, address)
    }

    /// Turns without pauses until there was something to do, for this many milliseconds.
    fn turn(&mut self, millis: u64) -> bool {
        // In one turn it falls asleep, and in the next it sleeps.
        (0..2).any(|_| self.io.turn(Duration::from_millis(millis)).unwrap())
    }

    /// A turn in which nothing happens but that the machine is told something.
    fn poke(&mut self) {
        self.mailbox.send(Message::Input(Input::Swept));
        assert!(self.turn(5000));
    }

    fn quiet(&mut self) {
        while self.turn(30) {}
    }

    fn until(&mut self, what: &str, mut done: impl FnMut(&[Recorded]) -> bool) {
        while !done(&self.io.machine.recorded) {
            assert!(self.turn(5000), "{what}: {:?}", self.io.machine.recorded);
        }
    }

    fn until_recorded(&mut self, recorded: &Recorded) {
        self.until(&format!("{recorded:?}"), |all| all.contains(recorded));
    }

    /// Turns until there is nothing more to do, and this many connections are open.
    fn until_open(&mut self, what: &str, count: usize) {
        wait_until(what, || {
            self.quiet();
            self.io.conns.len() == count
        });
    }

    fn output(&mut self, output: Output) {
        self.io.machine.outputs.push(output);
        self.poke();
    }

    fn has_recorded(&self, recorded: &Recorded) -> bool {
        self.io.machine.recorded.contains(recorded)
    }
}

fn user(hash: u32) -> UserKey {
    UserKey {
        tag: TagId(0),
        hash: UserHash(hash),
    }
}

const FIRST: ConnId = ConnId(1);

#[test]
fn a_connection_from_its_beginning_to_its_end() {
    let (mut rig, address) = Rig::listening();
    rig.io.machine.greeting = b"VERSION\n".to_vec();
    let mut peer = TcpStream::connect(address).unwrap();
    rig.until_recorded(&Recorded::Accepted(FIRST, OWN.parse().unwrap()));
    rig.until_recorded(&Recorded::Written(FIRST, 0));
    let mut bytes = [0; 8];
    peer.read_exact(&mut bytes).unwrap();
    assert_eq!(&bytes, b"VERSION\n");
    peer.write_all(b"ME\n").unwrap();
    rig.until_recorded(&Recorded::Received(FIRST, b"ME\n".to_vec()));
    drop(peer);
    rig.until_recorded(&Recorded::Ended(FIRST));
    assert!(rig.io.conns.is_empty());
    rig.io.machine.buffers.insert(FIRST, b"late".to_vec());
    rig.poke();
    assert!(rig.io.machine.buffers[&FIRST].is_empty());
}

#[test]
fn dialling_succeeds_fails_and_cannot_begin() {
    let mut rig = Rig::new();
    let listener = TcpListener::bind((OWN, 0)).unwrap();
    let (_reserved, dead_port) = dead_socket::at_free_port(OWN.parse().unwrap());
    let proxy = |port| MemberId::new(OWN.parse().unwrap(), port);
    let there = proxy(listener.local_addr().unwrap().port());
    let nowhere = proxy(dead_port);
    rig.output(Output::Dial(ConnId(1), there, there.default_locator()));
    rig.until_recorded(&Recorded::Connected(ConnId(1)));
    assert!(!rig.turn(30), "it is not watched for room any more");
    rig.output(Output::Dial(ConnId(2), nowhere, nowhere.default_locator()));
    rig.until_recorded(&Recorded::DialFailed(ConnId(2)));
    rig.io.own = "192.0.2.1".parse().ok();
    rig.output(Output::Dial(ConnId(3), there, there.default_locator()));
    assert!(rig.has_recorded(&Recorded::DialFailed(ConnId(3))));
    assert_eq!(rig.io.conns.len(), 1);
    rig.output(Output::Close(ConnId(1), b"QUIT\n".to_vec()));
    rig.quiet();
    let mut said = String::new();
    let (mut accepted, _) = listener.accept().unwrap();
    accepted.read_to_string(&mut said).unwrap();
    assert_eq!(said, "QUIT\n");
    assert!(!rig.has_recorded(&Recorded::Ended(ConnId(1))) && rig.io.conns.is_empty());
}

#[test]
fn a_slow_peer_is_waited_for_and_the_machine_knows_how_much_waits() {
    const MUCH: usize = 20 << 20;
    let (mut rig, address) = Rig::listening();
    rig.io.machine.greeting = vec![b'x'; MUCH];
    let mut peer = TcpStream::connect(address).unwrap();
    rig.until("written", |recorded| {
        recorded
            .iter()
            .any(|it| matches!(it, Recorded::Written(..)))
    });
    let waits = |recorded: &[Recorded]| match recorded.last() {
        Some(Recorded::Written(FIRST, unsent)) => *unsent,
        other => panic!("{other:?}"),
    };
    // Until the kernel takes no more, and there is nothing to do while the peer does not read.
    rig.quiet();
    assert!(waits(&rig.io.machine.recorded) > 0);
    let reader = std::thread::spawn(move || {
        let mut count = 0;
        let mut buffer = vec![0; 1 << 20];
        while count < MUCH {
            count += peer.read(&mut buffer).unwrap();
        }
        peer
    });
    rig.until_recorded(&Recorded::Written(FIRST, 0));
    let _peer = reader.join().unwrap();
    assert!(!rig.turn(30), "it is not watched for room any more");
}

fn is_refused(address: std::net::SocketAddr) -> bool {
    TcpStream::connect_timeout(&address, Duration::from_secs(1))
        .is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionRefused)
}

/// A connection from 127.0.0.`last`.
fn connect_from(last: u8, to: std::net::SocketAddr) -> TcpStream {
    let socket = socket2::Socket::new(socket2::Domain::IPV4, socket2::Type::STREAM, None).unwrap();
    let own = std::net::SocketAddr::from(([127, 0, 0, last], 0));
    socket.bind(&own.into()).unwrap();
    socket.connect(&to.into()).unwrap();
    socket.into()
}

#[test]
fn no_more_than_a_number_of_connections_at_once() {
    let (mut rig, address) = Rig::listening();
    let of_one = accept::LIMITS.of_peer;
    let mut peers: Vec<TcpStream> = (0..of_one + 10).map(|_| connect_from(9, address)).collect();
    rig.until_open("one address has its share", of_one);
    for last in 10..20 {
        peers.extend((0..of_one / 2).map(|_| connect_from(last, address)));
    }
    rig.until_open("the limit is reached", accept::LIMITS.all);
    drop(peers);
    rig.until_open("all have left", 0);
    rig.mailbox.send(Message::StopListening);
    wait_until("the port is closed", || {
        rig.quiet();
        is_refused(address)
    });
}

#[test]
fn the_first_note_at_once_and_the_next_ones_together() {
    let mut rig = Rig::new();
    let leave = |rig: &Rig, hash| {
        rig.notes.put(user(hash));
        rig.notes.wake();
    };
    leave(&rig, 1);
    assert!(rig.turn(5000));
    assert!(
        rig.has_recorded(&Recorded::Notes(vec![user(1)])),
        "in the first turn"
    );
    let first = rig.io.now.mono;
    assert_eq!(rig.io.next_turn, Some(first.after(TURN_PAUSE)));
    leave(&rig, 2);
    leave(&rig, 3);
    rig.io.pause();
    assert!(rig.io.turn(Duration::from_secs(5)).unwrap());
    assert!(rig.has_recorded(&Recorded::Notes(vec![user(2), user(3)])));
    assert!(rig.io.now.mono.since(first) >= TURN_PAUSE);
    rig.quiet();
    assert!(!rig.io.awake && rig.io.next_turn.is_none());
    leave(&rig, 4);
    assert!(rig.turn(5000) && rig.has_recorded(&Recorded::Notes(vec![user(4)])));
}

#[test]
fn the_next_turn_comes_sooner_while_somebody_waits_for_the_ring() {
    let mut rig = Rig::new();
    rig.io.machine.awaited = true;
    rig.notes.put(user(1));
    rig.notes.wake();
    assert!(rig.turn(5000) && rig.has_recorded(&Recorded::Notes(vec![user(1)])));
    assert_eq!(rig.io.next_turn, Some(rig.io.now.mono.after(SHORT_PAUSE)));
}

#[test]
fn lines_come_together_while_a_neighbour_talks_and_who_sends_much_waits_less() {
    let (mut rig, address) = Rig::listening();
    let mut peer = TcpStream::connect(address).unwrap();
    rig.until_recorded(&Recorded::Accepted(FIRST, OWN.parse().unwrap()));
    rig.quiet();
    peer.write_all(b"one\n").unwrap();
    rig.until_recorded(&Recorded::Received(FIRST, b"one\n".to_vec()));
    assert!(rig.io.next_turn.is_some());
    rig.notes.put(user(1));
    rig.notes.wake();
    assert!(!is_readable(&rig.notes), "it is awake");
    rig.io.pause();
    assert!(rig.turn(0) && rig.has_recorded(&Recorded::Notes(vec![user(1)])));
    rig.quiet();
    peer.write_all(&[b'x'; 3 * READ_SIZE]).unwrap();
    let before = clock::mono();
    assert!(rig.turn(5000));
    // As long as the turn has taken at most, and so is the CPU for others then.
    let now = clock::mono();
    let pause = rig.io.next_turn.unwrap().since(now);
    assert!(pause <= TURN_PAUSE.min(now.since(before)), "{pause} ns");
}

#[test]
fn messages_are_carried_out_and_the_last_ends_it() {
    let (mut rig, address) = Rig::listening();
    let mut peer = TcpStream::connect(address).unwrap();
    rig.until_recorded(&Recorded::Accepted(FIRST, OWN.parse().unwrap()));
    let (sender, receiver) = crossbeam::channel::bounded(1);
    rig.mailbox.send(Message::Summary(sender));
    rig.quiet();
    assert!(receiver.try_recv().unwrap().starts_with("inputs: "));
    rig.notes.put(user(1));
    rig.notes.wake();
    rig.io
        .machine
        .buffers
        .insert(FIRST, b"last words\n".to_vec());
    rig.mailbox.send(Message::Leave);
    assert!(rig.turn(5000) && rig.io.left);
    assert!(rig.has_recorded(&Recorded::Notes(vec![user(1)])));
    assert_eq!(rig.io.machine.recorded.last(), Some(&Recorded::Left));
    assert!(rig.io.conns.is_empty());
    // As the thread does then.
    drop(rig);
    let mut said = String::new();
    peer.read_to_string(&mut said).unwrap();
    assert_eq!(said, "last words\n");
    wait_until("the port is closed", || is_refused(address));
}

#[test]
fn at_the_end_all_notes_are_told_of_and_all_that_was_said_is_written() {
    let (mut rig, address) = Rig::listening();
    let mut peer = TcpStream::connect(address).unwrap();
    rig.until_recorded(&Recorded::Accepted(FIRST, OWN.parse().unwrap()));
    for shard in 0..70_000u32 {
        rig.notes.put(user((shard % SHARDS as u32) << 22 | 1));
    }
    let said = vec![b'x'; 8 << 20];
    rig.io.machine.buffers.insert(FIRST, said.clone());
    let reader = std::thread::spawn(move || {
        let mut read = Vec::new();
        peer.read_to_end(&mut read).map(|_| read)
    });
    rig.mailbox.send(Message::Leave);
    assert!(rig.turn(5000) && rig.io.left);
    let lost = |it: &&Recorded| matches!(it, Recorded::NotesLost(_));
    assert_eq!(rig.io.machine.recorded.iter().filter(lost).count(), SHARDS);
    assert_eq!(rig.io.machine.recorded.last(), Some(&Recorded::Left));
    drop(rig);
    assert_eq!(reader.join().unwrap().unwrap().len(), said.len());
}

#[test]
fn lost_notes_are_looked_for_and_those_who_wait_ask_again() {
    let mut rig = Rig::new();
    rig.cores.waits_of(1).set(true);
    let sleepy = Duration::from_millis(5);
    for shard in 0..70_000u32 {
        rig.notes.put(user((shard % SHARDS as u32) << 22 | 1));
    }
    rig.notes.wake();
    std::thread::sleep(sleepy);
    rig.quiet();
    let lost = |it: &&Recorded| matches!(it, Recorded::NotesLost(_));
    let notes = |it: &Recorded| match it {
        Recorded::Notes(keys) => keys.len(),
        _ => 0,
    };
    assert_eq!(rig.io.machine.recorded.iter().filter(lost).count(), SHARDS);
    assert_eq!(
        rig.io.machine.recorded.iter().map(notes).sum::<usize>(),
        65_536
    );
    let messages = rig.cores.mailbox_of(1).take();
    assert!(messages.iter().all(|it| matches!(it, News::TryAll)));
    assert!(!messages.is_empty() && rig.cores.mailbox_of(0).take().is_empty());
}

#[test]
fn a_deadline_comes_at_its_time() {
    let mut rig = Rig::new();
    let at = clock::mono().after(40_000_000);
    rig.io.machine.deadline = Some(at);
    rig.poke();
    assert!(!rig.has_recorded(&Recorded::Tick));
    rig.until_recorded(&Recorded::Tick);
    assert!(rig.io.now.mono >= at);
    assert!(!rig.turn(30));
}

//! The sockets, timers and notes of the proxy ring.
//!
//! | module | what it does |
//! |---|---|
//! | [`driver`] | the machine and the table that it works on |
//! | `shared_table` | the machine's way to the user table and to the mail proxy |
//! | `accept` | connections that others make to us |
//! | `tcp` | one connection |
//! | `log` | what is logged, and how often |
//! | `commands` | kicks and flush scripts, which another thread carries out |
//! | `own_kicks` | kicks at Homing's own proxy |
//! | `permit` | how long the mail threads may relay |
//! | `promote_command` | runs the command that promotes a pair's storage |
//! | `record_ring` | the records and roll calls of the tests with a wrong password |
//! | `secure` | where TLS stands between sockets and machine |
//! | `splits` | the lines about proxies that are not reached |
//! | [`ring_thread`] | the thread |
//!
//! Everything that may happen ends the wait in one driver ([`homing_os::driver`]): listeners, connections, notes of
//! the serving cores, messages of control, and the time of whatever is due next. So there is one
//! task, which waits in one place, and no task or timer that would have to be cancelled (glommio
//! leaks those); and [`RingIo::turn`] can be called from a test without any executor.
//!
//! A turn feeds what has happened to the machine, carries out what it wants, and writes each connection once, unless
//! there is very much. After a quiet time an event is worked on at once. While there is always something to do, turns
//! come at `TURN_PAUSE`, or at `SHORT_PAUSE` when lookups wait for the ring. After a long turn, as those that hand over
//! millions of users, the CPU is left to the serving core for as long again: its lookups wait for one turn at most.

mod accept;
mod commands;
pub mod driver;
mod log;
mod own_kicks;
mod permit;
mod promote_command;
mod record_ring;
pub mod ring_thread;
mod secure;
mod shared_table;
mod splits;
mod tcp;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::os::fd::AsFd;
use std::sync::Arc;
use std::time::Duration;

use crossbeam::channel::Sender;

use commands::Commands;
pub use driver::{Driver, Machine, limits, standbys};
use log::Log;
use permit::PermitKeeper;
use record_ring::AwaitedRollCalls;
use splits::SplitLog;
use tcp::RingSocket;

use super::dns::MemberNames;
use super::messages::health::{self, HealthHandle};
use super::messages::ring::{Message, Replies, Reply};
use super::ring_history::RingHistory;
use super::state::{SavedUsers, VoteKeeper};
use homing_core::ring::{Change, ConnId, Event as RingEvent, Input, Now, Output, Ticket};
use homing_core::{Mono, UserKey};
use homing_dovecot::cores::Cores;
use homing_dovecot::sessions::DovecotSession;
use homing_os::driver::{self as sockets, Event, Sock};
use homing_os::io::{Read, receive};
use homing_os::mailbox::Mailbox;
use homing_os::{clock, socket};
use homing_user_table::notes::Notes;
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;
use homing_wire::upgrade_state::RingKnowledge;

/// Bytes read from a connection at once; one read is one input.
const READ_SIZE: usize = 32 * 1024;
/// Bytes that the machine may have to pass on before they are written: what is waiting must fit into
/// the smallest `director_output_buffer_size`, 64 KiB. A line may be half as long again as it came.
const OUTPUT_PER_WRITE: usize = READ_SIZE + READ_SIZE / 2;
/// Bytes that a note becomes, some 30 with an IPv4 address.
const NOTE_SIZE: usize = 64;
/// Notes taken at once.
const NOTES_PER_WRITE: usize = 512;
/// Time from one turn to the next while there is something to do in each. The lines of so long cost
/// one wake-up, one read and one write for each neighbour: without it each login would.
///
/// The ring learns about a login by so much later at most, and every proxy that passes it on adds as much again. That
/// is less than a login takes. A busy Dovecot director takes longer, since its one thread relays lookups too.
/// Meanwhile another proxy would place the user by the same hash ring.
const TURN_PAUSE: u64 = 10_000_000;
/// Time from one turn to the next while lookups wait for the ring, because users are moved or confirmed, backends
/// change, or a proxy joins.
const SHORT_PAUSE: u64 = 1_000_000;
/// Shards that lost notes and are looked through in one turn. Each may hold ten thousand users, so
/// that all 1024 take some tenths of a second, during which connections are served. SYNCs wait for the
/// last of them if a snapshot was published meanwhile.
const LOST_PER_TURN: usize = 16;
/// Times that one turn writes what the machine made because something was written: a handshake is
/// written in parts, and must not keep the other connections waiting.
const ROUNDS_PER_TURN: usize = 16;

/// From this length on a piece that has come is seldom all that is there.
const MUCH: usize = 1024;
/// How long the kernel may connect. The machine gives up sooner.
const DIAL_LIMIT: u64 = 60 * Mono::SECOND;
/// The owner of the watch for notes; no connection has its number.
const NOTES: u32 = 0;

/// The ring's machine with its sockets. For one thread.
pub struct RingIo<M> {
    machine: M,
    /// Our address in the ring: others know us by where our connections come from. `None`: they know us by name.
    own: Option<IpAddr>,
    /// Looks up the names of proxies.
    member_names: Arc<MemberNames>,
    notes: Arc<Notes>,
    cores: Arc<Cores>,
    mailbox: Arc<Mailbox<Message>>,
    replies: Arc<Replies>,
    io: sockets::Any,
    /// The descriptor that signals new notes.
    watch: Sock,
    /// The listeners, by the numbers that control gives them.
    listeners: BTreeSet<usize>,
    conns: BTreeMap<ConnId, RingSocket>,
    /// Answers to outputs, to be fed next.
    answers: VecDeque<Input<'static>>,
    /// Users whose lookups must be tried again.
    woken: Vec<UserKey>,
    /// Notes were lost: anyone who waits for what they would have begun must ask again.
    lost: bool,
    /// Notes that were taken.
    noted: Vec<UserKey>,
    /// Notes are looked at in every turn: anyone who leaves one needs not wake us.
    awake: bool,
    /// The earliest time of the next turn, if the last one had something to do.
    next_turn: Option<Mono>,
    /// Bytes and notes that this turn has taken in.
    taken: usize,
    /// Bytes that the machine may have been made to write since the last write.
    output: usize,
    /// A turn had more to do than its share.
    again: bool,
    /// The process ends.
    left: bool,
    /// Gets what the next process inherits, when this one leaves the ring.
    successor: Option<Sender<RingKnowledge>>,
    scratch: Vec<u8>,
    now: Now,
    log: Log,
    splits: SplitLog,
    votes: Arc<VoteKeeper>,
    commands: Commands,
    /// `None` only in tests.
    permit: Option<PermitKeeper>,
    /// Has the settings and the locators for a promotion.
    user_table: Option<Arc<homing_user_table::UserTable>>,
    /// Sessions whose users must be placed before any lookup is.
    learnt: Vec<DovecotSession>,
    /// Users that were saved.
    saved: Option<SavedUsers>,
    /// The ring's history, for metrics and the page.
    ring_history: Arc<RingHistory>,
    /// Learns of states that operators set.
    health: Option<Arc<HealthHandle>>,
    /// Backends that operators are having removed.
    removals: Vec<(Ticket, BackendId)>,
    roll_calls: AwaitedRollCalls,
    /// When to look at the end of our certificate again. The start has looked.
    next_look: Mono,
}

impl<M: Machine> RingIo<M> {
    /// Nobody is connected, and nothing has been said to the machine.
    ///
    /// # Errors
    /// Out of descriptors.
    pub fn new(
        machine: M,
        own: Option<IpAddr>,
        notes: Arc<Notes>,
        cores: Arc<Cores>,
        mailbox: Arc<Mailbox<Message>>,
        replies: Arc<Replies>,
    ) -> io::Result<Self> {
        let mut io = sockets::new(mailbox.as_fd())?;
        // The machine ends the connection of one that does not read, by `director_output_buffer_size`.
        io.bound(usize::MAX);
        let watch = io.watch(notes.as_fd().try_clone_to_owned()?, NOTES)?;
        let now = now();
        Ok(RingIo {
            removals: Vec::new(),
            roll_calls: AwaitedRollCalls::default(),
            next_look: now.mono.after(secure::LOOK_EVERY),
            machine,
            own,
            member_names: Arc::default(),
            notes,
            cores,
            mailbox,
            replies,
            io,
            watch,
            listeners: BTreeSet::new(),
            conns: BTreeMap::new(),
            answers: VecDeque::new(),
            woken: Vec::new(),
            noted: Vec::new(),
            lost: false,
            // Then it falls asleep if there are no notes.
            awake: true,
            next_turn: None,
            taken: 0,
            output: 0,
            again: false,
            left: false,
            successor: None,
            scratch: vec![0; READ_SIZE],
            now,
            log: Log::default(),
            splits: SplitLog::default(),
            votes: Arc::default(),
            commands: Commands::default(),
            permit: None,
            user_table: None,
            learnt: Vec::new(),
            saved: None,
            ring_history: Arc::default(),
            health: None,
        })
    }

    /// Waits until there is something to do, at most so long, and does it. False: there was nothing.
    ///
    /// # Errors
    /// None that the kernel gives for these descriptors.
    pub fn turn(&mut self, longest: Duration) -> io::Result<bool> {
        self.io.read(self.watch);
        self.io.wait(self.longest(longest))?;
        let missed = self.permit.as_mut().map(PermitKeeper::begin_turn);
        self.now = now();
        for input in missed.into_iter().flatten().flatten() {
            self.handle(input);
            self.perform();
        }
        self.taken = 0;
        let due = self.again || self.deadline_has_come();
        let mut happened = false;
        while let Some(event) = self.io.next() {
            happened = true;
            self.happened(event);
        }
        happened |= self.tell_progress();
        self.drain_notes();
        self.settle();
        self.look_at_certificate();
        self.look_for_split();
        if self.left {
            self.leave();
        } else if let Some(permit) = &mut self.permit {
            permit.end_turn(self.machine.ring().permission());
        }
        self.plan();
        Ok(happened || due || self.taken > 0)
    }

    /// How long to wait for events.
    fn longest(&self, longest: Duration) -> Duration {
        if self.awake || self.again {
            return Duration::ZERO;
        }
        match self.machine.next_deadline() {
            Some(next) => longest.min(Duration::from_nanos(next.since(clock::mono()))),
            None => longest,
        }
    }

    /// The next turn comes soon if this one had something to do; else when there is something.
    fn plan(&mut self) {
        let busy = self.taken > 0;
        if busy && !self.awake {
            self.notes.woken();
        }
        self.awake = busy || !self.notes.fall_asleep();
        // Anyone who sends much, as in a handshake, is made to wait no longer than such a turn takes, and who
        // has to be sent much too.
        let much = self.again
            || self.taken >= READ_SIZE
            || self.conns.values().any(|conn| conn.unsent > 0);
        let began = self.now.mono;
        let pause = if self.machine.is_awaited() {
            SHORT_PAUSE
        } else {
            TURN_PAUSE
        };
        self.next_turn = match (busy, much) {
            (false, _) => None,
            (true, false) => Some(began.after(pause)),
            (true, true) => {
                let end = clock::mono();
                Some(end.after(end.since(began).min(pause)))
            }
        };
    }

    fn happened(&mut self, event: Event) {
        let id = match event {
            Event::Woken => return self.read_mailbox(),
            Event::Readable(_) => return self.notes.woken(),
            Event::Accepted(_, fd) => return self.take(fd),
            Event::Refused(error) => return self.not_accepted(&error),
            Event::Unlistened(number) => {
                self.listeners.remove(&number);
                return;
            }
            // The turn looks at all that wait for their peers.
            Event::Sent(_) | Event::WriteClosed(_) => return,
            Event::Connected(id) | Event::Received(id) | Event::Ended(id, _) => {
                ConnId(u64::from(id))
            }
        };
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        let sock = conn.sock;
        match event {
            Event::Received(_) => {
                let count = self.fill(sock);
                self.read(id, count);
                // The machine may have closed it.
                if self.conns.contains_key(&id) {
                    self.io.read(sock);
                }
            }
            Event::Ended(_, error) => self.ended(id, error),
            _ => {
                conn.dialling = false;
                self.io.read(sock);
                self.handle(Input::Connected(id));
            }
        }
        self.perform();
    }

    fn ended(&mut self, id: ConnId, error: Option<io::Error>) {
        let Some(conn) = self.close(id) else {
            return;
        };
        self.look_up_again(&conn);
        let Some(to) = conn.dialled.filter(|_| conn.dialling) else {
            return self.handle(Input::Ended(id));
        };
        let error = error.unwrap_or_else(|| io::ErrorKind::ConnectionAborted.into());
        self.log.not_reached(to, &error);
        self.handle(Input::DialFailed(id));
    }

    /// A connection has failed. If we have dialled a named proxy, that may be elsewhere now.
    fn look_up_again(&self, conn: &RingSocket) {
        if let Some(proxy) = conn.dialled {
            self.member_names.connection_failed(proxy, conn.peer);
        }
    }

    /// Nothing more is heard about a connection.
    fn close(&mut self, id: ConnId) -> Option<RingSocket> {
        let conn = self.conns.remove(&id)?;
        self.io.close(conn.sock);
        Some(conn)
    }

    /// Puts what has come into `scratch`, as much as fits: a driver may give it in small pieces, and each turn has one.
    /// Returns how many bytes that are.
    fn fill(&mut self, sock: Sock) -> usize {
        let piece = self.io.received();
        let count = piece.len().min(READ_SIZE);
        self.scratch[..count].copy_from_slice(&piece[..count]);
        if !(MUCH..READ_SIZE).contains(&count) {
            return count;
        }
        match receive(self.io.fd(sock), &mut self.scratch[count..]) {
            Read::Bytes(more) => count + more,
            // The driver reports an end by itself.
            Read::Empty | Read::End => count,
        }
    }

    /// Tells the machine what these first bytes of `scratch` mean.
    fn read(&mut self, id: ConnId, count: usize) {
        if self.conns.get(&id).is_some_and(|it| !it.link.is_plain()) {
            return self.read_through(id, count);
        }
        self.make_room(count + count / 2);
        self.taken += count;
        let bytes = &self.scratch[..count];
        self.machine.handle(Input::Received(id, bytes), self.now);
    }

    /// Tells the machine of peers that have taken some of what waited for them. False: nobody has.
    fn tell_progress(&mut self) -> bool {
        let mut taken = Vec::new();
        for (&id, conn) in self.conns.iter_mut().filter(|(_, it)| it.unsent > 0) {
            let unsent = self.io.waiting(conn.sock);
            if unsent < conn.unsent {
                conn.unsent = unsent;
                taken.push((id, unsent));
            }
        }
        for &(id, unsent) in &taken {
            self.handle(Input::Written(id, unsent));
        }
        !taken.is_empty()
    }

    fn drain_notes(&mut self) {
        let mut count = 0;
        let all = loop {
            self.make_room(NOTES_PER_WRITE * NOTE_SIZE);
            self.noted.clear();
            let noted = &mut self.noted;
            let taken = self.notes.drain(NOTES_PER_WRITE, |key| noted.push(key));
            if taken > 0 {
                self.machine.handle(Input::Notes(&self.noted), self.now);
            }
            // A small batch is usual, and needs no write of its own.
            self.output -= (NOTES_PER_WRITE - taken) * NOTE_SIZE;
            count += taken;
            // Bounded, or it would not end while the cores are faster.
            let all = taken < NOTES_PER_WRITE;
            if all || count >= self.notes.capacity() {
                break all;
            }
        };
        let lost = self.notes.take_lost(LOST_PER_TURN);
        for &shard in &lost {
            self.handle(Input::NotesLost(shard));
            self.perform();
            self.write();
        }
        if all && lost.len() < LOST_PER_TURN {
            self.machine.caught_up(self.now);
        }
        self.lost |= !lost.is_empty();
        self.taken += count + lost.len();
    }

    /// Writes what waits if the machine could be made to write too much by what it is told next.
    fn make_room(&mut self, bytes: usize) {
        if self.output + bytes > OUTPUT_PER_WRITE {
            self.perform();
            self.write();
        }
        self.output += bytes;
    }

    fn handle(&mut self, input: Input<'_>) {
        self.machine.handle(input, self.now);
    }

    /// Does what follows from all that was fed.
    fn settle(&mut self) {
        if self.deadline_has_come() {
            self.handle(Input::Tick);
        }
        self.again = true;
        for _ in 0..ROUNDS_PER_TURN {
            self.perform();
            if !self.write() {
                self.again = false;
                break;
            }
        }
        // Before lookups that wait for the ring are told that it is there.
        self.learn();
        self.tell_cores();
    }

    /// Places the users of sessions that were there at the start, as soon as that can be, and those that were
    /// saved, until the ring knows better.
    fn learn(&mut self) {
        if !self.learnt.is_empty() && self.machine.learn(&self.learnt, self.now) {
            self.learnt = Vec::new();
        }
        let recalled = |saved: &mut SavedUsers| self.machine.recall(saved, self.now);
        if self.saved.as_mut().is_some_and(recalled) {
            self.saved = None;
        }
    }

    fn deadline_has_come(&self) -> bool {
        let deadline = self.machine.next_deadline();
        deadline.is_some_and(|at| at <= self.now.mono)
    }

    /// Carries out what the machine wants, until it wants nothing more.
    fn perform(&mut self) {
        loop {
            let outputs = self.machine.take_outputs();
            if outputs.is_empty() && self.answers.is_empty() {
                return;
            }
            for output in outputs {
                self.carry_out(output);
            }
            while let Some(answer) = self.answers.pop_front() {
                self.handle(answer);
            }
        }
    }

    fn carry_out(&mut self, output: Output) {
        match output {
            Output::Dial(id, proxy, locator) => self.dial(id, proxy, locator),
            Output::Close(id, rest) => {
                if let Some(conn) = self.conns.remove(&id) {
                    if !conn.link.is_secure() {
                        self.look_up_again(&conn);
                    }
                    conn.close(rest, &mut *self.io);
                }
            }
            Output::Secure(id) => self.secure(id),
            Output::Kick(kick) => {
                if let (homing_core::ring::Kick::Moved(_), Some(table)) = (&kick, &self.user_table)
                {
                    table.homes.note_move();
                }
                self.ring_history.lock().kicked(&kick, self.now.date);
                self.answers.extend(self.commands.kick(kick));
            }
            Output::AbortKick(key) => self.commands.abort_kick(key),
            Output::Flush(flush) => {
                self.ring_history.lock().flushed();
                self.answers.extend(self.commands.flush(flush));
            }
            Output::Promote(promote) => {
                if let Some(user_table) = &self.user_table {
                    promote_command::run(&promote, user_table, &self.mailbox);
                }
            }
            Output::AbortFlush(key) => self.commands.abort_flush(key),
            Output::SaveVotes(serial, votes) => self.votes.save(serial, *votes),
            Output::Wake(key) => self.woken.push(key),
            Output::Answer(Ticket::UNAWAITED, _) => {}
            Output::Answer(ticket, _) if self.roll_calls.has(ticket) => self.roll_calls.end(ticket),
            Output::Answer(ticket, answer) => {
                self.note_removal(ticket);
                match &self.health {
                    Some(handle) if ticket.0 >= health::FIRST_TICKET => {
                        handle.send(health::Message::Answered(ticket));
                    }
                    _ => self.replies.send((ticket, Reply::Answer(answer))),
                }
            }
            Output::Query(event) => self.replies.send((Ticket(0), Reply::Query(event))),
            Output::Event(event) => {
                if let RingEvent::Member(..)
                | RingEvent::Ordered(Change::Added(_) | Change::Removed(_)) = event
                {
                    self.member_names.list_changed();
                }
                self.ring_history
                    .lock()
                    .happened(&event, self.now.date, self.now.mono);
                // A proxy that serves alone has said that, and is in no ring that could be synced.
                if !matches!(event, RingEvent::Synced(_)) || !self.machine.ring().split().is_alone()
                {
                    self.log.event(&event, self.now.mono);
                }
            }
        }
    }

    fn dial(&mut self, id: ConnId, proxy: MemberId, to: SocketAddr) {
        let until = clock::mono().after(DIAL_LIMIT);
        self.member_names.look_up(proxy);
        let dialled = match proxy.is_named() && to == proxy.default_locator() {
            true => Err(io::Error::other("its name has no address yet")),
            false => socket(self.own, to).and_then(|fd| self.io.dial(fd, to, until, owner(id))),
        };
        match dialled {
            Ok(sock) => {
                self.conns
                    .insert(id, RingSocket::dialled(sock, proxy, to.ip()));
            }
            Err(error) => {
                self.log.not_reached(proxy, &error);
                self.member_names.connection_failed(proxy, to.ip());
                self.answers.push_back(Input::DialFailed(id));
            }
        }
    }

    /// Writes what waits, once to each connection. False: nothing did.
    fn write(&mut self) -> bool {
        self.output = 0;
        let mut written: Vec<(ConnId, usize)> = Vec::new();
        let (conns, io) = (&mut self.conns, &mut self.io);
        self.machine.unwritten(&mut |id, bytes| {
            if bytes.is_empty() {
                return;
            }
            match conns.get_mut(&id) {
                Some(conn) => {
                    conn.send(bytes, &mut **io);
                    conn.unsent = io.waiting(conn.sock);
                    written.push((id, conn.unsent));
                }
                // Its end is not known to the machine yet.
                None => bytes.clear(),
            }
        });
        for &(id, unsent) in &written {
            self.handle(Input::Written(id, unsent));
        }
        !written.is_empty()
    }

    /// Tells serving cores what concerns those that wait.
    fn tell_cores(&mut self) {
        if self.machine.take_published() {
            self.cores.wake_all();
        }
        if !self.woken.is_empty() {
            self.cores.wake_users(std::mem::take(&mut self.woken));
        }
        if std::mem::take(&mut self.lost) {
            self.cores.try_all();
        }
    }
}

/// What the driver calls a connection. They are numbered from 1, and four billion are not reached.
fn owner(id: ConnId) -> u32 {
    id.0 as u32
}

fn now() -> Now {
    Now {
        mono: clock::mono(),
        wall: clock::wall(),
        date: clock::real(),
    }
}

#[cfg(test)]
mod tests;

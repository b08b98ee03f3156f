//! Serves Dovecot's login processes: relays their connections to auth, answers their lookups, and ends their sessions.
//! This file has the [`Relay`] of one serving core.
//!
//! | module | what it does |
//! |---|---|
//! | [`lookup_service`] | starts the serving cores, and gives them their listeners |
//! | [`cores`], `serving_core` | the mailboxes of all cores; the loop of one |
//! | [`sessions`] | lists and ends sessions through Dovecot's ipc or anvil, and runs flush scripts |
//! | `lookup_batch` | lookups of one read, answered together |
//! | [`upgrade`] | connections from one process to the next |
//! | [`login_process`] | the state of one connection, as a value |
//! | [`requests`] | what requests said, remembered until they are answered |
//! | `pace`, [`waits`] | how fast lookups come; whether some wait |
//! | `forward` | moves bytes between a client and auth |
//! | `lookups` | answers replies that ask for a backend, and those that had to wait |
//! | `homes` | gives a lookup the tag of its user's home, or refuses it |
//! | `report` | what is logged about lookups |
//!
//! A driver ([`driver`]) says what happens to the sockets; there is no task per connection.
//! Everything a connection is lies in [`login_process::LoginConnection`] and its driver, so that it can be written
//! out and taken up by another process.

pub mod cores;
mod forward;
mod homes;
pub mod login_process;
mod lookup_batch;
pub mod lookup_service;
mod lookups;
mod pace;
mod report;
pub mod requests;
mod serving_core;
pub mod sessions;
pub mod upgrade;
pub mod waits;

use std::collections::BTreeMap;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use homing_wire::outcomes::UserSample;
use homing_wire::wiping::wipe_all;
use slab::Slab;

use homing_core::outcomes::SampleGate;
use homing_core::parking::Parking;
use homing_core::snapshot::Snapshot;
use homing_core::stats::Stats;
use homing_core::{Mono, UserKey, Wall};
use homing_os::clock;
use homing_os::driver::{self, Driver, Event};
use homing_os::io::has_hung_up;
use homing_settings::ConfigCache;
use homing_user_table::{SnapshotCache, UserTable};
use login_process::{LoginConnection, Next, Role, Upstream};
use lookup_batch::LookupBatch;
use lookups::{Domains, Waiting};
use pace::Pace;
use report::Limits;
use waits::Waits;

/// Bytes read from a FIFO at once.
const READ_SIZE: usize = 64 * 1024;
/// Woken lookups tried in one turn, so that new ones are served in between.
const WOKEN_PER_TURN: usize = 256;

/// Lookups failed in one turn, as above.
const EXPIRED_PER_TURN: usize = 256;

/// How often it is looked whether clients have gone that are not read.
const STUCK_ROUND: u64 = Mono::SECOND;

/// Names a connection; stays unique while anything may still ask for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ConnId {
    key: u32,
    serial: u32,
}

impl ConnId {
    /// How the driver knows one side of it.
    fn owner(self, upstream: bool) -> u32 {
        self.key * 2 + u32::from(upstream)
    }
}

/// Has [`Relay::wake`] called for a user, from any thread.
pub type Waker = Arc<dyn Fn(UserKey) + Send + Sync>;

/// What a relay is given.
pub struct Setup {
    /// What happens to its sockets.
    pub io: driver::Any,
    /// The shared user table.
    pub user_table: Arc<UserTable>,
    /// Where the relay says whether lookups wait.
    pub waits: Arc<Waits>,
    /// The waker for lookups that wait for their user's home.
    pub waker: Waker,
    /// Seed of the jitter between dials.
    pub seed: u64,
}

/// All connections of one core.
pub struct Relay {
    conns: Slab<LoginConnection>,
    io: driver::Any,
    cx: Context,
    /// Connections whose clients are not read, since auth takes too little.
    stuck: Vec<ConnId>,
    /// When the stuck connections are looked at next.
    next_look: Mono,
    pace: Pace,
    next_serial: u32,
}

/// What the work on any one connection needs in addition to it.
struct Context {
    user_table: Arc<UserTable>,
    waits: Arc<Waits>,
    /// What was last said about whether lookups wait.
    said_waits: bool,
    waker: Waker,
    /// There is a map, or a suspension.
    has_homes: bool,
    config: ConfigCache,
    cache: SnapshotCache,
    snapshot: Arc<Snapshot>,
    parking: Parking<Waiting>,
    dials: BTreeMap<(Mono, ConnId), ()>,
    batch: LookupBatch,
    scratch: Vec<u8>,
    out: Vec<u8>,
    names: Vec<u8>,
    domains: Domains,
    stats: Stats,
    limits: Limits,
    /// The users whose successful lookups the verdict still needs.
    served_gate: SampleGate,
    /// Users whose success is recorded, each with the time until which that will do. Indexed by their hash.
    recorded: [(u32, Mono); UserSample::CAPACITY],
    /// When each slot of `recorded` may next remember the address of its user.
    next_client_read: [Mono; UserSample::CAPACITY],
    now: Mono,
    wall: Wall,
    random: u64,
}

impl Relay {
    /// A relay without connections.
    pub fn new(setup: Setup) -> Relay {
        let cache = setup.user_table.cache();
        let snapshot = setup.user_table.snapshot();
        let random = setup.seed | 1;
        let mut cx = Context {
            config: setup.user_table.config().cache(),
            user_table: setup.user_table,
            waits: setup.waits,
            said_waits: false,
            served_gate: SampleGate::default(),
            recorded: [(0, Mono(0)); UserSample::CAPACITY],
            next_client_read: [Mono(0); UserSample::CAPACITY],
            waker: setup.waker,
            has_homes: false,
            cache,
            snapshot,
            parking: Parking::default(),
            dials: BTreeMap::new(),
            batch: LookupBatch::default(),
            scratch: vec![0; READ_SIZE],
            out: Vec::new(),
            names: Vec::new(),
            domains: Domains::default(),
            stats: Stats::default(),
            limits: Limits::default(),
            now: clock::mono(),
            wall: clock::wall(),
            random,
        };
        cx.heed_homes();
        Relay {
            conns: Slab::new(),
            io: setup.io,
            next_look: cx.now,
            cx,
            stuck: Vec::new(),
            pace: Pace::new(clock::mono()),
            next_serial: 0,
        }
    }

    /// The relay's driver, for the listeners of the loop that drives it.
    pub fn io(&mut self) -> &mut dyn Driver {
        &mut *self.io
    }

    /// What this core counted, with its gauges brought up to date.
    pub fn stats(&mut self) -> &mut Stats {
        self.cx.stats.connections = self.conns.len() as u64;
        self.cx.stats.parked = self.cx.parking.len() as u64;
        &mut self.cx.stats
    }

    /// Whether lookups come so fast, in a ring, that they should gather: three proxies may share a CPU.
    fn is_busy(&mut self) -> bool {
        let answered = self.cx.stats.answered.iter().sum();
        self.pace.is_busy(answered, self.cx.now) && self.cx.snapshot.tell
    }

    /// When this turn began.
    pub fn now(&self) -> Mono {
        self.cx.now
    }

    /// Open connections.
    pub fn connections(&self) -> usize {
        self.conns.len()
    }

    /// Begins a turn: waits until something happens, for at most so long. The clocks are read once for all of it, and
    /// a new snapshot is taken up.
    ///
    /// # Errors
    /// The kernel refuses to wait.
    pub fn wait(&mut self, longest: Duration) -> io::Result<()> {
        let delay = match self.is_busy() {
            // A lookup passes three or four waits on its way to auth and back.
            true => u64::from(self.cx.config.load().lookup_batch_delay) * 1000 / 4,
            false => 0,
        };
        self.io.gather(Duration::from_nanos(delay));
        let longest = self.shorten(longest);
        self.io.wait(longest)?;
        self.cx.now = clock::mono();
        self.cx.wall = clock::wall();
        let snapshot = self.cx.cache.load();
        if snapshot.generation != self.cx.snapshot.generation {
            self.cx.snapshot = Arc::clone(snapshot);
            self.cx.parking.wake_all();
        }
        self.cx.heed_homes();
        Ok(())
    }

    /// Does what is due for its connections. Returns what has happened as well; `None`: no more.
    pub fn next_event(&mut self) -> Option<Event> {
        while let Some(event) = self.io.next() {
            let owner = match event {
                Event::Received(owner)
                | Event::Readable(owner)
                | Event::Connected(owner)
                | Event::Sent(owner)
                | Event::WriteClosed(owner)
                | Event::Ended(owner, _) => owner,
                event => return Some(event),
            };
            self.happened(owner, &event);
        }
        None
    }

    fn happened(&mut self, owner: u32, event: &Event) {
        let (key, is_auth) = (owner / 2, owner % 2 == 1);
        let Relay { conns, io, cx, .. } = self;
        let Some(conn) = conns.get_mut(key as usize) else {
            return;
        };
        let id = ConnId {
            key,
            serial: conn.serial,
        };
        let next = match event {
            Event::Received(_) if is_auth => forward::from_auth(conn, id, &mut **io, cx),
            Event::Received(_) => forward::from_client(conn, id, &mut **io, cx),
            Event::Readable(_) => forward::from_notifier(conn, &**io, cx),
            // Its last words come first, as soon as the client takes them.
            Event::WriteClosed(_) if is_auth => Next::Open,
            Event::Ended(..) if is_auth => forward::auth_ended(conn, cx),
            Event::Ended(..) | Event::WriteClosed(_) => Next::Close,
            _ => Next::Open,
        };
        self.go_on(id, next);
    }

    /// Ends a turn: dials to be tried again, woken lookups, and lookups whose deadline has come.
    pub fn end_turn(&mut self) {
        while let Some((&(when, id), ())) = self.cx.dials.first_key_value() {
            if when > self.cx.now {
                break;
            }
            self.cx.dials.remove(&(when, id));
            let Relay { conns, io, cx, .. } = self;
            let conn = conns.get_mut(id.key as usize);
            if let Some(conn) = conn.filter(|conn| conn.serial == id.serial) {
                let next = forward::dial_again(conn, id, &mut **io, cx);
                self.go_on(id, next);
            }
        }
        self.retry_woken(WOKEN_PER_TURN);
        self.fail_expired(EXPIRED_PER_TURN);
        self.close_gone();
        if self.cx.said_waits && self.cx.parking.is_empty() {
            self.cx.said_waits = false;
            self.cx.waits.set(false);
        }
    }

    /// Clients that are not read may have gone: auth may never take what they have said.
    fn close_gone(&mut self) {
        if self.stuck.is_empty() || self.cx.now < self.next_look {
            return;
        }
        self.next_look = self.cx.now.after(STUCK_ROUND);
        for id in std::mem::take(&mut self.stuck) {
            let Some(conn) = self.get(id) else {
                continue;
            };
            conn.stuck = false;
            let client = conn.client;
            let next = match has_hung_up(self.io.fd(client)) {
                true => Next::Close,
                false => Next::Open,
            };
            self.go_on(id, next);
        }
    }

    /// Something has changed for these users: their lookups that wait must be tried again.
    pub fn wake(&mut self, users: &[UserKey]) {
        if !self.cx.parking.is_empty() {
            users.iter().for_each(|&key| self.cx.parking.wake(key));
        }
    }

    /// All lookups that wait must be tried again.
    pub fn wake_all(&mut self) {
        self.cx.parking.wake_all();
    }

    /// How long the loop may wait: at most so long, or until something is due.
    fn shorten(&self, longest: Duration) -> Duration {
        if self.cx.parking.has_woken() {
            return Duration::ZERO;
        }
        let dial = self.cx.dials.first_key_value().map(|(&(when, _), ())| when);
        let look = (!self.stuck.is_empty()).then_some(self.next_look);
        let due = [self.cx.parking.next_deadline(), dial, look];
        match due.into_iter().flatten().min() {
            Some(next) => longest.min(Duration::from_nanos(next.since(self.cx.now))),
            None => longest,
        }
    }

    /// Takes over a new client connection.
    pub fn adopt(&mut self, role: Role, fd: OwnedFd) {
        let Some(id) = self.next_id() else {
            return;
        };
        match self.watch(role, fd, id) {
            Ok(conn) => {
                forward::greet(&conn, &mut *self.io);
                self.conns.insert(conn);
                self.go_on(id, Next::Open);
            }
            Err(error) => tracing::error!("cannot watch a connection, closing it: {error}"),
        }
    }

    fn watch(&mut self, role: Role, fd: OwnedFd, id: ConnId) -> io::Result<LoginConnection> {
        let owner = id.owner(false);
        let client = match role {
            // It may be a FIFO.
            Role::Notify => self.io.watch(fd, owner)?,
            Role::Relay(_) | Role::Authreply(_) => self.io.adopt(fd, owner)?,
        };
        Ok(LoginConnection::new(id.serial, role, client))
    }

    /// The place of the next connection that is inserted. `None`: there are more than can be numbered.
    fn next_id(&mut self) -> Option<ConnId> {
        let serial = self.next_serial;
        self.next_serial = self.next_serial.wrapping_add(1);
        // The driver's number of it has a bit for the side.
        let key = u32::try_from(self.conns.vacant_key()).ok()?;
        let key = (key <= u32::MAX / 2).then_some(key)?;
        Some(ConnId { key, serial })
    }

    fn get(&mut self, id: ConnId) -> Option<&mut LoginConnection> {
        self.conns
            .get_mut(id.key as usize)
            .filter(|conn| conn.serial == id.serial)
    }

    /// Has a connection go on, after something was done with it, or closes it.
    fn go_on(&mut self, id: ConnId, next: Next) {
        if next == Next::Close {
            return self.close(id);
        }
        let conn = self.conns.get_mut(id.key as usize);
        let Some(conn) = conn.filter(|conn| conn.serial == id.serial) else {
            return;
        };
        if forward::listen(conn, &mut *self.io) && !std::mem::replace(&mut conn.stuck, true) {
            self.stuck.push(id);
        }
    }

    /// Closes both sides at once: auth then forgets the client's requests, and may accept the
    /// same CPID again.
    fn close(&mut self, id: ConnId) {
        let Some(mut conn) = self.conns.try_remove(id.key as usize) else {
            return;
        };
        for place in conn.parked.drain(..) {
            self.cx.parking.remove(place);
        }
        self.io.close(conn.client);
        if let Upstream::Open(auth) = conn.upstream {
            self.io.close(auth);
        }
    }

    /// Closes everything.
    pub fn close_all(&mut self) {
        let all: Vec<ConnId> = self
            .conns
            .iter()
            .map(|(key, conn)| ConnId {
                key: key as u32,
                serial: conn.serial,
            })
            .collect();
        all.into_iter().for_each(|id| self.close(id));
    }
}

impl Drop for Context {
    /// Both buffers have held auth lines.
    fn drop(&mut self) {
        wipe_all(&mut self.scratch);
        wipe_all(&mut self.out);
    }
}

#[cfg(test)]
mod tests;

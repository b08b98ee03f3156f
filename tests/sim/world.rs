//! The simulated world: proxies, the network between them, users who log in, operators, faults.
//!
//! One queue of events in the order of their times; each event is handled to its end before the next.
//! Everything that is left to chance comes from the seed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::Arc;

use homing_core::UserKey;
use homing_core::records::Records;
use homing_core::ring::{Answer, ConnId, Flush, FlushResult, Kick, Ticket, TierCommand};
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

use crate::bugs::Bug;
use crate::claims::Claim;
use crate::commands::PendingCommand;
use crate::faults::Cure;
use crate::fencing::Leftover;
use crate::heal::Phase;
use crate::net::{LinkId, SimConnection};
use crate::node::Node;
use crate::options::{Fault, MS, Options, SECOND};
use crate::rng::Rng;
use crate::sessions::{Session, User};
use crate::trace::Trace;

/// No seed has so much to do, unless it does the same again and again.
const MOST_EVENTS: u64 = 4_000_000;

/// As long as sessions that began on two backends while a connection was reset may live when the ring is whole
/// again: the proxies tell each other at once, and kicks take a second.
const MENDED: u64 = 5 * SECOND;

/// A process, for as long as it lives: events for one that has died are forgotten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct At {
    pub node: usize,
    pub boot: u32,
}

#[derive(Debug)]
pub enum Event {
    Boot(usize),
    Tick(At),
    /// A process that stood still goes on.
    Resume(At),
    /// The control core takes the notes out of their queue.
    Drain(At),
    /// The control core visits the shards whose notes were lost.
    Visit(At),
    SweepStep(At),
    /// A lookup core begins a turn with the newest snapshot.
    CoreSees(At, usize),
    /// A lookup core hears that a user's lookups may go on.
    Wake(At, usize, UserKey),
    /// A backend has accepted a client's password.
    Claim(At, Claim),
    /// Some lookup's deadline has come.
    Deadline(At, usize),
    /// The proxies end sessions.
    Kick(At, Kick, u64),
    /// The mail threads go on with the connections that must end.
    MailTurn(At),
    Flushed(At, UserKey, FlushResult, u64),
    /// The kernel asks again for a connection that nobody answered; how often it has.
    Syn(At, ConnId, MemberId, u32),
    Accepted(LinkId),
    Connected(LinkId),
    Failed(At, ConnId),
    /// The first piece on the way from this side comes in at the other.
    Arrive(LinkId, usize),
    Written(LinkId, usize),
    /// This side learns that its connection is gone.
    Ends(LinkId, usize),
    /// The given records have reached the disk.
    RecordsWritten(At, Arc<Records>),
    HomesWritten(At, Arc<homing_core::home_records::HomeRecords>),
    /// The given votes, with their serial, are on the disk.
    VotesWritten(At, u64, Box<homing_wire::ring::SavedVotes>),
    /// The proxy's sessions at this backend have ended.
    BackendLeft(At, BackendId, u64),
    Login,
    Return(usize),
    KeepAlive(u64),
    SessionEnds(u64),
    Fault,
    Cure(Cure),
    Command,
    Heal,
    Look,
}

/// What must never be, and was.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The invariant's name.
    pub name: &'static str,
    pub text: String,
}

#[derive(Clone, Debug, Default)]
pub struct Stats {
    pub events: u64,
    pub simulated: u64,
    pub faults: u64,
    pub orders: u64,
    pub logins: u64,
    /// Logins while a machine was at work.
    pub beside: u64,
    pub answered: u64,
    /// How often a login has waited for its move in an evacuation.
    pub move_requests: u64,
    /// Logins through the proxy.
    pub claims: u64,
    /// Logins of the proxy that went to the wrong backend first.
    pub repeated: u64,
    pub clients: crate::mail_threads::ClientStats,
    pub timed_out: u64,
    pub refused: u64,
    /// The longest wait of a lookup that was answered, nanoseconds.
    pub longest_wait: u64,
    pub notes_lost: u64,
    pub kicks: u64,
    pub doubles: u64,
    /// How often a tag's logins have changed between primaries and standby.
    pub switches: u64,
    /// From the end of the last fault until all agreed on the backends, and on the users.
    pub agreed_backends: Option<u64>,
    pub agreed_users: Option<u64>,
    /// Lines on the ring, PING and PONG apart.
    pub lines: u64,
    pub bytes: u64,
    pub syncs: u64,
    pub pings: u64,
}

pub struct World {
    pub options: Options,
    pub bug: Option<Bug>,
    pub rng: Rng,
    /// Random numbers for what came to be simulated later.
    pub more: Rng,
    /// Random numbers for what comes beside the machine: lookups and sweeps.
    pub beside: Rng,
    /// Random numbers for logins through the proxy.
    pub claims: Rng,
    /// No lookups beside a machine until then.
    pub next_beside: u64,
    pub now: u64,
    pub nodes: Vec<Node>,
    pub links: BTreeMap<LinkId, SimConnection>,
    pub next_link: LinkId,
    /// From, to: nothing gets through.
    pub blocked: BTreeSet<(usize, usize)>,
    /// Where the names of proxies lead now.
    pub dns: BTreeMap<MemberId, IpAddr>,
    pub users: Vec<User>,
    pub sessions: BTreeMap<u64, Session>,
    pub next_session: u64,
    pub leftovers: Vec<Leftover>,
    /// Addresses of backends whose users were forgotten by an operator's command, and when.
    pub forced: BTreeMap<BackendId, u64>,
    /// Users, by hash, whose sessions are excused, and until when.
    pub forced_users: BTreeMap<u32, u64>,
    /// Where users were last ordered to move, and when.
    pub moved: BTreeMap<u32, (BackendId, u64)>,
    /// The highest stamp that a USER-MOVE of each user has had, and its backend.
    pub latest_moves: BTreeMap<u32, (u64, BackendId)>,
    /// Commands that are given one after the other when the ring is whole again.
    pub to_command: VecDeque<TierCommand>,
    /// When the last of those was given, or the first one was prepared.
    pub command_given_at: u64,
    /// The backend that was drained in the end: once, since it may be waited for, and the time then counts again.
    pub drained: Option<BackendId>,
    /// When a proxy was dialled last.
    pub dialled: u64,
    /// Weights that operators gave last, as far as they were told that it is done.
    pub weights: BTreeMap<BackendId, u32>,
    /// Whether operators last set each backend down or up, as far as they were told that it is done.
    pub downs: BTreeMap<BackendId, bool>,
    /// Requests that were not answered yet.
    pub asked: BTreeMap<Ticket, PendingCommand>,
    pub next_ticket: u64,
    /// The last one that failed.
    pub refused: Option<Ticket>,
    pub last_answer: Option<Answer>,
    /// A request whose answer a scenario waits for, and that answer.
    pub watched: Option<(Ticket, Option<Answer>)>,
    /// When the last of the kicks ends that [`Options::late_kicks`] has delayed.
    pub late_kicks_end: u64,
    /// The ring was disturbed until then, as far as is known now.
    pub disturbed: u64,
    /// When a connection was last too narrow for the ring's news.
    pub clogged: Option<u64>,
    /// A connection was reset, which both sides know from then on, and the ring was not whole since.
    pub torn: Option<u64>,
    /// When the ring was whole again.
    pub mended: u64,
    /// Furthest that a wall clock ever was off, if it was too much.
    pub skewed: u64,
    pub pair: crate::standby::PairHistory,
    pub pods: crate::pods::Pods,
    pub topology: crate::topology::Topology,
    pub farm: crate::farm::Farm,
    pub processes: crate::processes::Processes,
    pub rules: Option<crate::rules::RuleFiles>,
    pub phase: Phase,
    pub trace: Trace,
    pub violation: Option<Violation>,
    pub stats: Stats,
    pub next_kick: u64,
    /// Sorted by time, the next event last. Most events are due soon, so this is cheaper than a heap.
    queue: Vec<(u64, Box<Event>)>,
}

/// Bytes under way on a connection for which a ring needs no seconds.
const ENOUGH: usize = 4096;

impl World {
    pub fn new(seed: u64, bug: Option<Bug>, print: bool) -> World {
        let mut rng = Rng::new(seed);
        let mut more = Rng::new(!seed);
        let mut options = Options::draw(&mut rng);
        options.draw_more(&mut more);
        options.keeps_replaced_timers = true;
        // Seeds without any mean what they meant before there were any.
        let mut beside = Rng::new(seed.rotate_left(32) + 1);
        let often = beside.pick(&[0, 2, 20]);
        // A strict ring must have room for what is said of this many lookups.
        if !options.strict || options.window >= ENOUGH {
            options.beside = often;
        }
        let mut world = World::of(options, (rng, more), bug, print);
        world.beside = beside;
        world.claims = Rng::new(seed.rotate_left(16) + 1);
        world.options.proxied = world.claims.pick(&[0, 0, 50, 100]);
        let has_faults = !world.options.strict && !world.options.faults.is_empty();
        if has_faults && Rng::new(seed.rotate_left(8) + 1).percent(25) {
            world.options.faults.push(Fault::LinkCut);
        }
        world
    }

    /// A world of one's own.
    pub fn of(options: Options, (rng, more): (Rng, Rng), bug: Option<Bug>, print: bool) -> World {
        let mut world = World {
            bug,
            now: 0,
            nodes: Vec::new(),
            links: BTreeMap::new(),
            next_link: 0,
            blocked: BTreeSet::new(),
            dns: BTreeMap::new(),
            users: Vec::new(),
            sessions: BTreeMap::new(),
            next_session: 0,
            leftovers: Vec::new(),
            forced: BTreeMap::new(),
            forced_users: BTreeMap::new(),
            moved: BTreeMap::new(),
            latest_moves: BTreeMap::new(),
            to_command: VecDeque::new(),
            command_given_at: 0,
            drained: None,
            dialled: 0,
            weights: BTreeMap::new(),
            downs: BTreeMap::new(),
            asked: BTreeMap::new(),
            next_ticket: 0,
            refused: None,
            last_answer: None,
            watched: None,
            processes: crate::processes::Processes::default(),
            late_kicks_end: 0,
            disturbed: 0,
            clogged: None,
            torn: None,
            mended: 0,
            skewed: if options.skew > SECOND {
                options.skew
            } else {
                0
            },
            pair: Default::default(),
            pods: Default::default(),
            topology: Default::default(),
            farm: Default::default(),
            rules: None,
            phase: Phase::Run,
            trace: Trace::new(print),
            violation: None,
            stats: Stats::default(),
            next_kick: 0,
            queue: Vec::new(),
            options,
            rng,
            more,
            beside: Rng::new(0),
            claims: Rng::new(0),
            next_beside: 0,
        };
        world.populate();
        world
    }

    fn populate(&mut self) {
        if self.trace.is_printed() {
            println!("{:#?}", self.options);
        }
        let ids: Vec<MemberId> = (0..self.options.proxies)
            .map(|n| self.proxy_id(n))
            .collect();
        for (n, id) in ids.iter().enumerate() {
            self.add_node(*id);
            let when = self.rng.below(3 * SECOND);
            if !self.options.named {
                self.at(when, Event::Boot(n));
            }
        }
        // Where a second process of some identity is started.
        let twin = self.rng.index(ids.len());
        self.add_node(ids[twin]);
        self.invent_users();
        self.at(SECOND, Event::Login);
        if !self.options.faults.is_empty() {
            let first = self.rng.between(SECOND, self.options.fault_every + SECOND);
            self.at(first, Event::Fault);
        }
        if self.options.command_every > 0 {
            self.at(20 * SECOND, Event::Command);
        }
        self.at(self.options.run, Event::Heal);
    }

    fn proxy_id(&self, n: usize) -> MemberId {
        let n = u8::try_from(n).unwrap();
        let (last, port) = if self.options.shared_ip {
            (1, 9090 + u16::from(n))
        } else {
            (n + 1, 9090)
        };
        MemberId::new(IpAddr::V4(Ipv4Addr::new(192, 0, 2, last)), port)
    }

    fn add_node(&mut self, id: MemberId) {
        let skew = self.skew();
        self.nodes.push(Node::new(id, skew));
    }

    /// Adds a host that is switched off. Each proxy lists it from its next start.
    pub fn add_host(&mut self) {
        // Before the second process with the identity of another.
        let n = self.options.proxies;
        self.nodes.insert(n, Node::new(self.proxy_id(n), 0));
        self.options.proxies += 1;
    }

    pub fn skew(&mut self) -> i64 {
        let furthest = self.options.skew;
        let skew = self.rng.between(0, 2 * furthest);
        skew.cast_signed() - furthest.cast_signed()
    }

    pub fn at(&mut self, when: u64, event: Event) {
        let when = when.max(self.now);
        let place = self.queue.partition_point(|(time, _)| *time > when);
        self.queue.insert(place, (when, Box::new(event)));
    }

    pub fn after(&mut self, delay: u64, event: Event) {
        self.at(self.now + delay, event);
    }

    /// Remembers the first violation; nothing after it counts.
    pub fn fail(&mut self, name: &'static str, text: String) {
        if self.violation.is_none() {
            self.violation = Some(Violation { name, text });
        }
    }

    /// Nothing separates the proxies, for so long that they must have found together.
    pub fn is_calm(&self) -> bool {
        if self.is_clogged() {
            return false;
        }
        if self.options.strict {
            return true;
        }
        // Users near their end are confirmed, so that clocks may be this far apart, and no more.
        let near = u64::from(self.options.expire_secs / 10).clamp(3, 30) * SECOND;
        if 2 * self.skewed >= near {
            return false;
        }
        // A proxy whose table is full does not take in what it is told.
        if self.options.user_limit <= self.users.len() as u64 {
            return false;
        }
        if self.torn.is_some() || self.now < self.mended + MENDED {
            return false;
        }
        // A clock that was set back keeps users for as much longer.
        self.now >= self.disturbed + 120 * SECOND + 2 * self.skewed
    }

    /// Whether connections are so narrow or so long that a round can take seconds without any fault.
    pub fn has_slow_connections(&self) -> bool {
        self.options.window < ENOUGH || self.options.latency.1 > 20 * MS
    }

    /// Whether a reset is over.
    fn mend(&mut self) {
        if self.torn.is_some_and(|known| self.now > known)
            && self.is_whole()
            && self.disagreement().is_none()
        {
            (self.torn, self.mended) = (None, self.now);
        }
    }

    /// Runs until the end, or the first violation.
    pub fn run(&mut self) {
        while self.violation.is_none() && self.phase != Phase::Done && !self.queue.is_empty() {
            self.step();
        }
    }

    fn step(&mut self) {
        let Some((when, event)) = self.queue.pop() else {
            return;
        };
        self.now = when;
        if let Some(node) = self.actor(&event)
            && self.nodes[node].paused_until > when
        {
            let resumes = self.nodes[node].paused_until;
            return self.at(resumes, *event);
        }
        self.stats.events += 1;
        if self.stats.events > MOST_EVENTS {
            self.fail(
                "L4 storm",
                format!("{MOST_EVENTS} events in {} s", when / SECOND),
            );
        }
        self.trace.number(when);
        self.dispatch(*event);
        self.mend();
    }

    /// Runs until a time, or the first violation.
    pub fn run_until(&mut self, end: u64) {
        while self.violation.is_none() && self.queue.last().is_some_and(|(time, _)| *time <= end) {
            self.step();
        }
        self.now = self.now.max(end);
    }

    pub fn is_current(&self, at: At) -> bool {
        let node = &self.nodes[at.node];
        node.boot == at.boot && node.process.is_some()
    }

    /// Which process does something at this event. It waits while that one stands still.
    fn actor(&self, event: &Event) -> Option<usize> {
        let link = |id: &LinkId, side: usize| Some(self.links.get(id)?.ends[side].at.node);
        if let Some(at) = process_of(event) {
            return Some(at.node);
        }
        match event {
            Event::Accepted(id) => link(id, 1),
            Event::Connected(id) => link(id, 0),
            Event::Arrive(id, from) => link(id, 1 - from),
            Event::Written(id, side) | Event::Ends(id, side) => link(id, *side),
            Event::KeepAlive(id) => self.sessions.get(id).map(|session| session.at.node),
            _ => None,
        }
    }

    fn dispatch(&mut self, event: Event) {
        if process_of(&event).is_some_and(|at| !self.is_current(at)) {
            return;
        }
        match event {
            Event::Boot(n) => self.boot(n),
            Event::Tick(at) => self.tick(at.node),
            Event::Resume(at) => self.resume(at.node),
            Event::Drain(at) => self.drain(at.node),
            Event::Visit(at) => self.visit_lost(at.node),
            Event::SweepStep(at) => self.sweep_step(at.node),
            Event::CoreSees(at, core) => self.core_sees(at.node, core),
            Event::Wake(at, core, key) => self.wake(at.node, core, key),
            Event::Claim(at, claim) => self.claim(at.node, claim),
            Event::Deadline(at, core) => self.deadline(at.node, core),
            Event::Kick(at, kick, serial) => self.kick_connections(at.node, kick, serial),
            Event::MailTurn(at) => self.mail_turn(at.node),
            Event::Flushed(at, key, result, serial) => self.flushed(at.node, key, result, serial),
            Event::Syn(at, conn, to, tries) => self.syn(at.node, conn, to, tries),
            Event::Accepted(id) => self.accepted(id),
            Event::Connected(id) => self.connected(id),
            Event::Failed(at, conn) => self.dial_failed(at.node, conn),
            Event::Arrive(id, from) => self.arrive(id, from),
            Event::Written(id, side) => self.written(id, side),
            Event::Ends(id, side) => self.ends(id, side),
            Event::HomesWritten(at, records) => self.homes_written(at.node, records),
            Event::RecordsWritten(at, records) => self.records_written(at.node, &records),
            Event::VotesWritten(at, serial, votes) => self.votes_written(at.node, serial, *votes),
            Event::BackendLeft(at, backend, serial) => self.backend_left(at.node, backend, serial),
            Event::Login => self.somebody_logs_in(),
            Event::Return(user) => self.user_logs_in(user),
            Event::KeepAlive(id) => self.keep_alive(id),
            Event::SessionEnds(id) => self.session_ends(id),
            Event::Fault => self.fault(),
            Event::Cure(cure) => self.cure(cure),
            Event::Command => self.order(),
            Event::Heal => self.heal(),
            Event::Look => self.look(),
        }
    }

    /// A time that a process or a machine needs for a step.
    pub fn moment(&mut self) -> u64 {
        self.rng.below(MS)
    }

    /// A flush script runs; it takes anything from no time to longer than a move may.
    pub fn run_flush(&mut self, at: At, flush: &Flush) {
        let serial = self.next_kick;
        self.next_kick += 1;
        if let Some(process) = self.nodes[at.node].process.as_mut() {
            process.flushes.insert(flush.key, serial);
        }
        let mut time = self.rng.pick(&[0, 100 * MS, 3 * SECOND, 60 * SECOND]);
        let mut result = if self.rng.percent(70) {
            FlushResult::Succeeded
        } else {
            FlushResult::Failed
        };
        if self.is_healing() {
            (time, result) = (time.min(100 * MS), FlushResult::Succeeded);
        }
        if self.options.scripts_hang && self.more.percent(30) {
            return;
        }
        self.after(time, Event::Flushed(at, flush.key, result, serial));
    }
}

/// The process that an event belongs to; of no other one.
fn process_of(event: &Event) -> Option<At> {
    match event {
        Event::Tick(at)
        | Event::Resume(at)
        | Event::Drain(at)
        | Event::MailTurn(at)
        | Event::Visit(at)
        | Event::SweepStep(at)
        | Event::CoreSees(at, _)
        | Event::Wake(at, _, _)
        | Event::Deadline(at, _)
        | Event::Claim(at, _)
        | Event::Kick(at, _, _)
        | Event::Flushed(at, _, _, _)
        | Event::RecordsWritten(at, _)
        | Event::HomesWritten(at, _)
        | Event::VotesWritten(at, ..)
        | Event::BackendLeft(at, ..)
        | Event::Syn(at, ..)
        | Event::Failed(at, _) => Some(*at),
        _ => None,
    }
}

//! Several machines, joined by streams without delay.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::task::Poll;

use homing_wire::ring::QuietTest;

use super::*;
use crate::homes::{HomeVerdict, LocalHomes};
use crate::registry::EndSessions;
use crate::snapshot_builder::{Config, Seed};
use crate::user_hash::Template;
use crate::users::{Decision, Note, SHARDS, Shard, shard_of};
use crate::{DelayReason, Mono, Refusal, TagId, UserHash, Via};
use homing_wire::identity::BackendId;
use homing_wire::ring::{Closure, HomeQuestion, LoginNews};

mod connections;
mod discovery;
mod drains;
mod everywhere;
mod floods;
mod graceful;
mod history;
mod homes;
mod leases;
mod login_news;
mod news;
mod planned;
mod queries;
mod reports;
mod requests;
mod rings;
mod rules;
mod scripted;
mod times;
mod traps;
mod vectors;

/// The time at which every test begins.
const START: u64 = 1_790_000_000;

pub(super) struct Users {
    shards: Vec<Shard>,
    pub(super) published: u64,
    /// Notes are to come that are older than what was published.
    pub(super) behind: bool,
    /// Something is under way in sessions of these.
    pub(super) busy: BTreeSet<UserHash>,
    /// The users with a task. `None`: no listener serves any.
    pub(super) tasks: Option<BTreeSet<UserHash>>,
    /// The opposite of [`LocalProxy::knows_all_tasks`].
    pub(super) misses_tasks: bool,
    /// The arguments of [`LocalProxy::stop_new_tasks`].
    pub(super) stopped: Vec<UserHash>,
    /// The stopped users whom [`LocalProxy::allow_new_tasks`] has not named since.
    pub(super) still_stopped: BTreeSet<UserHash>,
    /// How often all sessions were ended.
    pub(super) fenced: u32,
    /// The arguments of [`EndSessions::Displaced`].
    pub(super) displaced: Vec<Option<UserHash>>,
    homes: homes::FakeHomes,
    /// Users who are never silent.
    active: BTreeMap<UserHash, Active>,
    /// Users whom the proxy asks for, and the answers.
    inquiries: Vec<UserHash>,
    silent_elsewhere: BTreeMap<UserHash, bool>,
}

impl Users {
    fn new() -> Users {
        Users {
            shards: (0..SHARDS).map(|_| Shard::new(1)).collect(),
            published: 1,
            behind: false,
            busy: BTreeSet::new(),
            tasks: None,
            misses_tasks: false,
            stopped: Vec::new(),
            still_stopped: BTreeSet::new(),
            fenced: 0,
            displaced: Vec::new(),
            active: BTreeMap::new(),
            inquiries: Vec::new(),
            silent_elsewhere: BTreeMap::new(),
            homes: homes::FakeHomes::default(),
        }
    }
}

/// How a user is never silent.
#[derive(Clone, Copy, Debug)]
enum Active {
    InOneSession,
    InShortSessions,
}

impl Table for Users {
    fn publish(&mut self, snapshot: &Arc<Snapshot>) {
        assert!(snapshot.generation > self.published, "S6");
        self.published = snapshot.generation;
    }

    fn is_caught_up(&self) -> bool {
        !self.behind
    }

    fn with<R>(&mut self, shard: usize, action: impl FnOnce(&mut Shard) -> R) -> R {
        action(&mut self.shards[shard])
    }

    fn room(&self) -> Result<(), Refusal> {
        Ok(())
    }

    fn proxy(&mut self) -> &mut impl LocalProxy {
        self
    }
}

/// The simulator has the connections to backends.
impl BackendConnections for Users {
    fn clientele(&self) -> Clientele {
        Clientele::Direct
    }

    fn open_connections(&self, _: UserHash, _: BackendId) -> OpenConnections {
        OpenConnections::None
    }

    fn has_connections_at(&self, _: BackendId) -> bool {
        false
    }

    fn take_given_up(&mut self, _: bool) -> Vec<GivenUpConnection> {
        Vec::new()
    }

    fn backend_is_off(&mut self, _: BackendId) {}

    fn has_doveadm_at(&self, backend: BackendId) -> bool {
        self.can_kick_at(backend)
    }

    fn can_kick_at(&self, _: BackendId) -> bool {
        false
    }

    fn look_at(&mut self, _: UserHash, _: BackendId) -> Poll<Option<UserListing>> {
        Poll::Ready(None)
    }

    fn kick_at(&mut self, _: UserHash, _: BackendId) -> Option<UserListing> {
        None
    }

    fn watch_at(&mut self, _: UserHash, _: BackendId) -> Closure {
        Closure::Free
    }

    fn take_listed_users(&mut self, _: BackendId, _: Mono) -> Option<Vec<UserHash>> {
        None
    }
}

impl LocalProxy for Users {
    fn is_quiet(&mut self, user: UserHash, test: QuietTest, _ends: bool) -> bool {
        match self.active.get(&user) {
            _ if self.busy.contains(&user) => false,
            None => true,
            Some(Active::InOneSession) => matches!(test, QuietTest::LastCall { .. }),
            Some(Active::InShortSessions) => {
                !matches!(test, QuietTest::Silence | QuietTest::Inquiry)
            }
        }
    }

    fn take_quiet_inquiries(&mut self, most: usize) -> Vec<UserHash> {
        self.inquiries
            .drain(..most.min(self.inquiries.len()))
            .collect()
    }

    fn quiet_inquiry_answered(&mut self, user: UserHash, is_silent: bool) {
        self.silent_elsewhere.insert(user, is_silent);
    }

    fn knows_all_tasks(&self) -> bool {
        !self.misses_tasks
    }

    fn has_clients(&self) -> bool {
        false
    }

    fn serves_tasks(&self) -> bool {
        self.tasks.is_some()
    }

    fn stop_new_tasks(&mut self, user: UserHash) -> Option<LocalTask> {
        self.stopped.push(user);
        self.still_stopped.insert(user);
        self.tasks.as_ref()?.get(&user).map(|user| LocalTask {
            user: format!("u{}\t", user.0).into(),
            activity: "doveadm purge".to_owned(),
            seconds: 7,
        })
    }

    fn allow_new_tasks(&mut self, user: UserHash) {
        self.still_stopped.remove(&user);
    }

    fn local_homes(&self) -> LocalHomes {
        self.homes.local
    }

    fn take_home_questions(&mut self) -> Vec<(u64, HomeQuestion)> {
        std::mem::take(&mut self.homes.questions)
    }

    fn home_decided(&mut self, number: u64, verdict: HomeVerdict) {
        self.homes.verdicts.push((number, verdict));
    }

    fn disputes_home(&mut self, question: &HomeQuestion) -> bool {
        question.tag.as_deref() != Some(self.homes.tag.as_bytes())
    }

    fn end_sessions(&mut self, request: EndSessions<'_>) -> usize {
        let is_meant = self.count_sessions(request) > 0;
        if let Some((_, is_ending)) = &mut self.homes.session {
            *is_ending |= is_meant;
        }
        match request {
            EndSessions::Displaced(user) => self.displaced.push(user),
            EndSessions::Fenced => self.fenced += 1,
            _ => {}
        }
        0
    }

    fn count_sessions(&self, request: EndSessions<'_>) -> usize {
        match (request, &self.homes.session) {
            (EndSessions::Suspended(_) | EndSessions::AccountSuspended(_), Some(_)) => 1,
            (EndSessions::NewHome { tag, .. }, Some((own, _))) if own.as_bytes() != tag => 1,
            _ => 0,
        }
    }

    fn map_sums(&self) -> Vec<u64> {
        Vec::new()
    }

    fn ending_users(&self) -> Vec<UserHash> {
        Vec::new()
    }

    fn take_login_news(&mut self) -> Vec<LoginNews> {
        Vec::new()
    }

    fn login_news(&mut self, _: MemberId, _: &LoginNews) {}
}

pub(super) struct Node {
    pub(super) ring: Ring,
    pub(super) users: Users,
    /// Where it really listens, whatever the others think.
    pub(super) address: SocketAddr,
    /// Our connections, and the other end of each: node and connection there.
    ends: BTreeMap<ConnId, (usize, ConnId)>,
    pub(super) up: bool,
    pub(super) events: Vec<Event>,
    pub(super) kicks: Vec<Kick>,
    pub(super) wakes: Vec<UserKey>,
    pub(super) answers: Vec<(Ticket, Answer)>,
}

pub(super) struct World {
    pub(super) nodes: Vec<Node>,
    pub(super) mono: u64,
    /// Lines that went over each connection, by sender.
    pub(super) lines: Vec<(usize, usize, String)>,
    /// VERSION says nothing of Homing on its way.
    pub(super) plain: bool,
    /// A node that takes the others for Dovecot's directors, and is taken for one by them.
    pub(super) dovecot: Option<usize>,
    /// Pairs of nodes whose connection went over to TLS.
    pub(super) secured: Vec<(usize, usize)>,
    /// Lines of these words are not delivered to this node, nor those that it sends.
    pub(super) held_back: Option<(usize, &'static [&'static str])>,
}

pub(super) fn id(node: usize) -> MemberId {
    MemberId::new(IpAddr::from([127, 0, 0, node as u8 + 1]), 9090)
}

fn backend(n: u8) -> BackendId {
    BackendId::from([10, 0, 0, n])
}

fn machine(node: usize, nodes: usize, backends: u8, now: Now) -> Ring {
    let config = Config {
        expire_secs: 900,
        username_hash: Arc::new(Template::parse("%Lu", &|_| None).unwrap()),
        master_user_separator: None,
        hasher: ahash::RandomState::with_seed(1),
    };
    let seed = |n| Seed {
        backend: backend(n),
        name: None,
        tag: "",
        weight: 100,
    };
    let proxy = SnapshotBuilder::new(config, (1..=backends).map(seed)).unwrap();
    Ring::new(proxy, id(node), (0..nodes).map(id), limits(node), now).unwrap()
}

pub(super) fn limits(node: usize) -> Limits {
    Limits {
        ping_idle: Duration::from_secs(30),
        ping_max: Duration::from_secs(60),
        kick_delay: Duration::from_secs(2),
        move_limit: Duration::from_secs(30),
        max_parallel_moves: 100,
        has_move_limit: false,
        max_parallel_kicks: 100,
        output_buffer: 10 << 20,
        flush_script: false,
        tls: Tls::Off,
        jitter: node as u64 * 7_919_000_001,
    }
}

impl World {
    pub(super) fn new(nodes: usize, backends: u8) -> World {
        let mut world = World {
            nodes: Vec::new(),
            mono: 1,
            lines: Vec::new(),
            plain: false,
            dovecot: None,
            secured: Vec::new(),
            held_back: None,
        };
        for node in 0..nodes {
            world.nodes.push(Node {
                ring: machine(node, nodes, backends, world.now()),
                users: Users::new(),
                address: id(node).default_locator(),
                ends: BTreeMap::new(),
                up: false,
                events: Vec::new(),
                kicks: Vec::new(),
                wakes: Vec::new(),
                answers: Vec::new(),
            });
        }
        world
    }

    pub(super) fn now(&self) -> Now {
        Now {
            mono: Mono(self.mono),
            wall: Wall(START + self.mono / Mono::SECOND),
            date: Wall(START + self.mono / Mono::SECOND),
        }
    }

    pub(super) fn start(&mut self, node: usize) {
        self.nodes[node].up = true;
        self.input(node, Input::Start);
        self.settle();
    }

    pub(super) fn restart_empty(&mut self, node: usize, backends: u8) {
        self.forget(node, backends);
        self.start(node);
    }

    /// Another process takes the place of one that is not up.
    pub(super) fn forget(&mut self, node: usize, backends: u8) {
        let (count, now) = (self.nodes.len(), self.now());
        self.nodes[node].ring = machine(node, count, backends, now);
        self.nodes[node].users = Users::new();
    }

    /// The process dies; the others notice.
    pub(super) fn kill(&mut self, node: usize) {
        self.nodes[node].up = false;
        let ends = std::mem::take(&mut self.nodes[node].ends);
        for (other, conn) in ends.into_values() {
            self.nodes[other].ends.remove(&conn);
            self.input(other, Input::Ended(conn));
        }
        self.settle();
    }

    pub(super) fn input(&mut self, node: usize, input: Input<'_>) {
        let now = self.now();
        let Node { ring, users, .. } = &mut self.nodes[node];
        ring.handle(input, now, users);
    }

    pub(super) fn command(
        &mut self,
        node: usize,
        command: TierCommand,
    ) -> Result<(), CommandError> {
        let now = self.now();
        let Node { ring, users, .. } = &mut self.nodes[node];
        let done = ring.command(&command, now, users);
        self.settle();
        done
    }

    pub(super) fn request(&mut self, node: usize, ticket: u64, request: &Request) {
        self.input(node, Input::Request(Ticket(ticket), request));
        self.settle();
    }

    /// Carries out everything until nothing more happens.
    pub(super) fn settle(&mut self) {
        for _ in 0..100_000 {
            let moved = (0..self.nodes.len()).any(|node| self.outputs(node) | self.bytes(node));
            if !moved {
                return;
            }
        }
        panic!("the ring does not become quiet");
    }

    fn outputs(&mut self, node: usize) -> bool {
        let outputs = self.nodes[node].ring.take_outputs();
        let any = !outputs.is_empty();
        for output in outputs {
            match output {
                Output::Dial(conn, _, locator) => self.dial(node, conn, locator),
                Output::Close(conn, rest) => self.close(node, conn, &rest),
                Output::Kick(kick) => {
                    self.input(
                        node,
                        match kick {
                            Kick::Moved(key) => Input::Kicked(key),
                            _ => Input::KickOver,
                        },
                    );
                    self.nodes[node].kicks.push(kick);
                }
                Output::Wake(key) => self.nodes[node].wakes.push(key),
                Output::Event(event) => {
                    if std::env::var_os("TRACE").is_some() {
                        eprintln!("{:.3} {node}: {event}", self.mono as f64 / 1e9);
                    }
                    self.nodes[node].events.push(event);
                }
                Output::Answer(ticket, answer) => self.nodes[node].answers.push((ticket, answer)),
                Output::Secure(conn) => self.secure(node, conn),
                Output::AbortKick(_)
                | Output::AbortFlush(_)
                | Output::Flush(_)
                | Output::Promote(_)
                | Output::SaveVotes(..)
                | Output::Query(_) => {}
            }
        }
        any
    }

    fn dial(&mut self, node: usize, conn: ConnId, to: SocketAddr) {
        let other = (0..self.nodes.len())
            .find(|&other| self.nodes[other].address == to && self.nodes[other].up);
        let Some(other) = other else {
            return self.input(node, Input::DialFailed(conn));
        };
        let far = self.nodes[other].ring.next_conn();
        self.nodes[node].ends.insert(conn, (other, far));
        self.nodes[other].ends.insert(far, (node, conn));
        self.input(node, Input::Connected(conn));
        let source = self.nodes[node].address.ip();
        self.input(other, Input::Accepted { conn: far, source });
    }

    /// What the driver does with certificates and keys is left out: both sides hear that it went well.
    fn secure(&mut self, node: usize, conn: ConnId) {
        if let Some(&(other, far)) = self.nodes[node].ends.get(&conn) {
            self.secured.push((node, other));
            self.nodes[other]
                .ring
                .unwritten()
                .for_each(|(_, bytes)| bytes.clear());
            self.input(other, Input::Secured(far));
            self.input(node, Input::Secured(conn));
        }
    }

    fn close(&mut self, node: usize, conn: ConnId, rest: &[u8]) {
        if let Some((other, far)) = self.nodes[node].ends.remove(&conn) {
            self.nodes[other].ends.remove(&far);
            self.input(other, Input::Received(far, rest));
            self.input(other, Input::Ended(far));
        }
    }

    fn bytes(&mut self, node: usize) -> bool {
        let taken: Vec<(ConnId, Vec<u8>)> = self.nodes[node]
            .ring
            .unwritten()
            .map(|(conn, bytes)| (conn, std::mem::take(bytes)))
            .collect();
        let any = !taken.is_empty();
        for (conn, bytes) in taken {
            self.input(node, Input::Written(conn, 0));
            let Some(&(other, far)) = self.nodes[node].ends.get(&conn) else {
                continue;
            };
            let mut text = String::from_utf8(bytes).unwrap();
            if self.plain || self.dovecot == Some(node) || self.dovecot == Some(other) {
                text = text.replace("\thoming=21", "");
            }
            if let Some((held, words)) = self.held_back
                && (held == other || held == node)
            {
                let word = |line: &str| {
                    line.trim_end()
                        .split('\t')
                        .next()
                        .unwrap_or_default()
                        .to_owned()
                };
                let keep = |line: &&str| !words.contains(&word(line).as_str());
                text = text.split_inclusive('\n').filter(keep).collect();
            }
            for line in text.lines() {
                if std::env::var_os("TRACE").is_some() {
                    eprintln!("{:.3} {node}->{other} {line}", self.mono as f64 / 1e9);
                }
                self.lines.push((node, other, line.to_owned()));
            }
            let bytes = text.into_bytes();
            self.input(other, Input::Received(far, &bytes));
        }
        any
    }

    /// Lets time pass, with everything that is due in it.
    pub(super) fn pass(&mut self, seconds: u64) {
        let end = self.mono + seconds * Mono::SECOND;
        for _ in 0..100_000 {
            let up = self.nodes.iter().filter(|node| node.up);
            let next = up.filter_map(|node| node.ring.next_deadline()).min();
            match next {
                Some(at) if at.0 <= end => {
                    self.mono = self.mono.max(at.0);
                    for node in 0..self.nodes.len() {
                        let due = self.nodes[node].ring.next_deadline();
                        if self.nodes[node].up && due.is_some_and(|at| at.0 <= self.mono) {
                            self.input(node, Input::Tick);
                        }
                    }
                    self.settle();
                }
                _ => {
                    self.mono = end;
                    return;
                }
            }
        }
        panic!("time does not pass");
    }

    /// A login at a node; what it notes is told.
    pub(super) fn login(&mut self, node: usize, hash: u32) -> Decision {
        let now = self.now();
        let key = key(hash);
        let Node { ring, users, .. } = &mut self.nodes[node];
        let snapshot = Arc::clone(ring.snapshot());
        let login =
            users.shards[shard_of(key.hash)].login(Via::Proxy, key, now.wall, &snapshot, || Ok(()));
        if login.note != Note::None {
            self.input(node, Input::Notes(&[key]));
            self.settle();
        }
        login.decision
    }

    /// Where a node thinks that a user lives.
    pub(super) fn home(&self, node: usize, hash: u32) -> Option<BackendId> {
        let Node { ring, users, .. } = &self.nodes[node];
        let snapshot = ring.snapshot();
        let entry =
            users.shards[shard_of(UserHash(hash))].peek(key(hash), self.now().wall, snapshot)?;
        Some(snapshot.backend(entry.backend())?.id)
    }

    pub(super) fn assert_whole(&self) {
        let up: Vec<usize> = (0..self.nodes.len())
            .filter(|&node| self.nodes[node].up)
            .collect();
        for (at, &node) in up.iter().enumerate() {
            let ring = &self.nodes[node].ring;
            let right = up[(at + 1) % up.len()];
            let left = up[(at + up.len() - 1) % up.len()];
            let alone = up.len() == 1;
            assert_eq!(ring.right(), (!alone).then(|| id(right)), "right of {node}");
            assert_eq!(ring.left(), (!alone).then(|| id(left)), "left of {node}");
            let standing = ring.standing();
            assert!(
                standing.synced && standing.handshaked,
                "node {node}: {standing:?}"
            );
        }
    }
}

impl Ring {
    /// Carries out a command whether or not it would have to wait.
    pub(super) fn command<T: Table>(
        &mut self,
        command: &TierCommand,
        now: Now,
        table: &mut T,
    ) -> Result<(), CommandError> {
        self.tier.mesh.set_now(now);
        let done = self.carry_out(command, Asker::Operator, table);
        self.settle(table);
        done
    }
}

pub(super) fn key(hash: u32) -> UserKey {
    UserKey {
        tag: TagId(0),
        hash: UserHash(hash),
    }
}

pub(super) fn waits(decision: Decision) -> Option<DelayReason> {
    match decision {
        Decision::Wait(reason) => Some(reason),
        Decision::Go(_) | Decision::Refuse(_) => None,
    }
}

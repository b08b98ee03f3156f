//! What `src/cluster/health` does around the real [`Health`] of each proxy: probes, votes, and requests to the ring.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use homing_core::UserHash;
use homing_core::evidence::Sign;
use homing_core::health::already_sent::AlreadySent;
use homing_core::health::{
    Backend, Decision, Failure, FailureKind, Health, Policy, Probe, ProbeBudget, Row, Step, View,
};
use homing_core::pairs::PairRole;
use homing_core::ring::{Request, Ticket, TierCommand};
use homing_core::users::shard_of;
use homing_wire::health::{Line, MarkLine};
use homing_wire::identity::BackendId;

use crate::bugs::Bug;
use crate::farm::{Mount, Response};
use crate::options::SECOND;
use crate::sickness::Sickness;
use crate::trace::say;
use crate::world::{At, World};

/// How often each thread has a turn.
const TICK: u64 = SECOND / 4;
/// How often votes are sent if nothing is new, and how often a missing connection is dialled.
const HEARTBEAT: u64 = SECOND;
/// A connection on which nothing arrives for so long is closed.
const SILENCE: u64 = 15 * SECOND;

/// The health threads of all proxies. Each starts, stands still and ends with its process.
pub struct HealthThreads {
    pub policy: Policy,
    threads: BTreeMap<usize, HealthThread>,
    /// The marks in the state file of each proxy.
    saved_marks: BTreeMap<usize, Vec<MarkLine>>,
}

struct HealthThread {
    at: At,
    health: Health,
    /// The probes under way, with the time and the result of their end.
    probes: Vec<(u64, Probe, Result<(), Failure>)>,
    /// The connections on which the other proxies vote, by sender.
    incoming: BTreeMap<usize, VoteConnection>,
    flushes: BTreeMap<Ticket, BackendId>,
    /// The backend whose fence command runs, and when that ends.
    fence_command: Option<(BackendId, u64)>,
    budget: ProbeBudget,
    /// What the ring was last told.
    signs: Vec<(BackendId, Sign)>,
    next_beat: u64,
    sent_news: u64,
}

/// Carries the lines of one process to another, with the latency and the partitions of the ring's network.
struct VoteConnection {
    sender: At,
    already_sent: AlreadySent,
    /// Whole lines, and the earliest time of their arrival.
    wire: VecDeque<(u64, Vec<u8>)>,
    last_read: u64,
}

impl HealthThreads {
    pub fn new(policy: Policy) -> HealthThreads {
        HealthThreads {
            policy,
            threads: BTreeMap::new(),
            saved_marks: BTreeMap::new(),
        }
    }

    /// Runs the world for a quarter of a second, in which the threads have their turns one after the other.
    pub fn tick(&mut self, world: &mut World) {
        for n in 0..world.options.proxies {
            world.pass(TICK / world.options.proxies as u64);
            self.threads.retain(|_, thread| world.is_current(thread.at));
            if world.nodes[n].process.is_some() && world.nodes[n].paused_until <= world.now {
                self.turn(n, world);
            }
        }
    }

    /// Writes the state file of each running proxy, for its next start.
    pub fn save(&mut self, world: &mut World) {
        self.threads.retain(|_, thread| world.is_current(thread.at));
        for (&n, thread) in &self.threads {
            world.nodes[n].memory = Some(crate::past::save(world, n));
            self.saved_marks.insert(n, thread.health.all_marks());
        }
    }

    /// Deletes all state files.
    pub fn lose_files(&mut self, world: &mut World) {
        self.saved_marks.clear();
        world.nodes.iter_mut().for_each(|node| node.memory = None);
    }

    /// The health of a proxy that runs.
    pub fn at(&mut self, n: usize) -> Option<&mut Health> {
        self.threads.get_mut(&n).map(|thread| &mut thread.health)
    }

    fn turn(&mut self, n: usize, world: &mut World) {
        let mut thread = self.threads.remove(&n).unwrap_or_else(|| {
            // Each process has its own budget.
            for (_, lost) in world
                .farm
                .cut
                .iter_mut()
                .filter(|((from, _), _)| *from == n)
            {
                *lost = 0;
            }
            let marks = self.saved_marks.remove(&n).unwrap_or_default();
            let policy = Policy {
                has_clients: world.farm.witness != Some(n),
                ..self.policy.clone()
            };
            let health = Health::new(policy).recalling(marks);
            HealthThread::new(world.nodes[n].at(n), health)
        });
        let is_reached = |other: &&HealthThread| {
            let connection = other.incoming.get(&n);
            connection.is_some_and(|connection| connection.sender == thread.at)
        };
        let reached = self.threads.values().filter(is_reached).count();
        thread
            .health
            .set_unreached(world.options.proxies - 1 - reached);
        thread.read_votes(world);
        thread.take_results(world);
        thread.probe_sessions(world);
        thread.decide(world);
        thread.begin_probes(world);
        if thread.next_beat <= world.now || thread.sent_news != thread.health.news() {
            thread.next_beat = world.now + HEARTBEAT;
            thread.sent_news = thread.health.news();
            for receiver in self.threads.values_mut() {
                thread.send_votes(receiver, world);
            }
        }
        self.threads.insert(n, thread);
    }
}

impl HealthThread {
    fn new(at: At, health: Health) -> HealthThread {
        HealthThread {
            at,
            health,
            probes: Vec::new(),
            incoming: BTreeMap::new(),
            flushes: BTreeMap::new(),
            fence_command: None,
            budget: ProbeBudget::default(),
            signs: Vec::new(),
            next_beat: 0,
            sent_news: 0,
        }
    }

    fn read_votes(&mut self, world: &mut World) {
        let n = self.at.node;
        let now = world.now;
        let mono = world.nodes[n].clocks(now).mono;
        self.incoming.retain(|&from, connection| {
            let sender = world.nodes[from].id;
            let is_reachable = !world.blocked.contains(&(from, n)) && !world.nodes[from].dark;
            let arrived = (connection.wire.iter())
                .take_while(|(arrival, _)| is_reachable && *arrival <= now)
                .count();
            for (_, bytes) in connection.wire.drain(..arrived) {
                connection.last_read = now;
                world.trace.bytes(&bytes);
                for line in bytes
                    .strip_suffix(b"\n")
                    .unwrap()
                    .split(|byte| *byte == b'\n')
                {
                    let mut line = Line::parse(line).unwrap().unwrap();
                    if let Line::Ring { joined, .. } = &mut line {
                        *joined |= world.bug == Some(Bug::LeaderWithoutQuorum);
                    }
                    self.health.heard(sender, &line, mono);
                }
            }
            let is_reset = is_reachable && !world.is_current(connection.sender);
            let has_ended = is_reset || now >= connection.last_read + SILENCE;
            if has_ended {
                self.health.lost(sender);
            }
            !has_ended
        });
    }

    fn send_votes(&self, receiver: &mut HealthThread, world: &mut World) {
        let n = self.at.node;
        let to = receiver.at.node;
        let is_open = world.farm.sickness(n).is_none_or(Sickness::is_heard)
            && world.farm.sickness(to).is_none_or(Sickness::hears_votes);
        if is_open && !world.is_separated(n, to) && world.nodes[to].paused_until <= world.now {
            receiver
                .incoming
                .entry(n)
                .or_insert_with(|| VoteConnection {
                    sender: self.at,
                    already_sent: AlreadySent::default(),
                    wire: VecDeque::new(),
                    last_read: world.now,
                });
        }
        if let Some(connection) = receiver.incoming.get_mut(&n)
            && connection.sender == self.at
        {
            let mut bytes = Vec::new();
            connection.already_sent.say(&self.health, &mut bytes);
            connection
                .wire
                .push_back((world.now + world.latency(), bytes));
        }
    }

    /// Tells health of the probes, the fence command and the flushes that have ended.
    fn take_results(&mut self, world: &mut World) {
        let now = world.nodes[self.at.node].clocks(world.now);
        for (_, probe, result) in self.probes.extract_if(.., |(end, ..)| *end <= world.now) {
            let repeats = match world.bug {
                Some(Bug::MissedProbeIsOutage) if result.is_err() => 3,
                _ => 1,
            };
            for _ in 0..repeats {
                self.health
                    .probed(probe, result.clone(), now.mono, now.wall);
            }
        }
        if let Some((backend, _)) = self.fence_command.take_if(|(_, end)| *end <= world.now) {
            let result = if world.farm.unfenceable.contains(&backend) {
                Err("no route".to_owned())
            } else {
                world.farm.fenced.insert(backend);
                world.end_sessions_at(backend);
                Ok(())
            };
            self.health.fence_ended(result, now.mono);
        }
        let answered = (self.flushes).extract_if(.., |ticket, _| !world.asked.contains_key(ticket));
        for (_, backend) in answered {
            self.health.flushed(backend, now.mono);
        }
    }

    fn decide(&mut self, world: &mut World) {
        let n = self.at.node;
        let now = world.nodes[n].clocks(world.now);
        let view = view(world, n);
        let steps = (self.health).look(view, || world.more.next(), now.mono, now.wall);
        let signs = self.health.signs();
        if world.options.fencing && signs != self.signs {
            self.signs.clone_from(&signs);
            self.ask(&Request::Signs(signs), world);
        }
        for step in steps {
            match step {
                Step::Say(_, text) => {
                    say!(world, "[{n}] {text}");
                    world.trace.bytes(text.as_bytes());
                }
                Step::Ask(request) => self.ask(&request, world),
                Step::Withdraw(backend) => self.ask(&Request::Withdraw(backend), world),
                Step::RunFence { backend, until, .. } => {
                    if let Some(event) = world.farm.harmless_event
                        && world.farm.broken != Some(backend)
                    {
                        world.fail(
                            "R2 needless fence",
                            format!("[{n}] fences {backend} for {event:?}"),
                        );
                    }
                    check_accused(backend, world);
                    let hangs = world.farm.unfenceable.contains(&backend) && world.more.percent(50);
                    let end = if hangs {
                        world.nodes[n].simulated(until)
                    } else {
                        world.now + 2 * SECOND
                    };
                    self.fence_command = Some((backend, end));
                }
                Step::Fenced { .. } | Step::Recovered(_) => {}
                Step::KillFence => {
                    self.fence_command = None;
                    self.health.fence_ended(Err("killed".to_owned()), now.mono);
                }
            }
        }
    }

    fn ask(&mut self, request: &Request, world: &mut World) {
        let n = self.at.node;
        let mono = world.nodes[n].clocks(world.now).mono;
        let backends = &self.health.view().unwrap().backends;
        let ticket = Ticket(Ticket::FIRST_OF_HEALTH.0 + world.next_ticket().0);
        match *request {
            Request::ResetUsers {
                backend: Some(backend),
                ..
            } => {
                if !backends[&backend].down {
                    world.fail(
                        "R2 sessions",
                        format!("[{n}] flushes {backend}, which is up"),
                    );
                }
                let is_tied = |row: &Row| row.tally.good > 0 && row.tally.good == row.tally.failed;
                if world.bug == Some(Bug::TieBlocksFlush)
                    && self.health.rows(mono).iter().any(is_tied)
                {
                    return self.health.flushed(backend, mono);
                }
                self.flushes.insert(ticket, backend);
            }
            Request::Command(TierCommand::Down(backend)) => {
                check_accused(backend, world);
                let is_emptied = world.farm.drains.contains(&backend)
                    && backends[&backend].weight == 0
                    && world.sessions.values().all(|it| it.backend != backend);
                let needs_fence = self.health.policy().fence_limit.is_some()
                    && PairRole::serves(backends[&backend].role)
                    && !is_emptied;
                if needs_fence && !world.farm.fenced.contains(&backend) {
                    world.fail(
                        "S1 fence command",
                        format!("[{n}] takes {backend} down unfenced"),
                    );
                }
            }
            Request::Command(TierCommand::Up(backend)) => {
                world.farm.fenced.remove(&backend);
            }
            _ => {}
        }
        world.ask_with(n, ticket, request);
    }

    fn begin_probes(&mut self, world: &mut World) {
        let n = self.at.node;
        let mono = world.nodes[n].clocks(world.now).mono;
        for probe in self.health.due(usize::MAX, || world.more.next(), mono) {
            let plan = &self.health.policy().checks[probe.check];
            let response = world.farm.probe(n, probe.backend, plan);
            let lacks_greeting = matches!(response, Response::Silence | Response::Unreachable);
            let time = if lacks_greeting || response == Response::NoInbox(Mount::Hung) {
                plan.rhythm.timeout
            } else {
                world.latency()
            };
            if matches!(response, Response::Greeting | Response::Silence)
                && self.health.is_failing(probe)
            {
                self.budget.reset(probe.backend);
            }
            let is_shared = |row: &Row| matches!(row.decision, Decision::SharedFailure { .. });
            let result = match response {
                Response::Greeting
                    if world.bug == Some(Bug::PassesDiscarded)
                        && self.health.view().unwrap().backends[&probe.backend].down
                        && self.health.rows(mono).iter().any(is_shared) =>
                {
                    self.health.not_probed(probe, "discarded".to_owned());
                    continue;
                }
                Response::Greeting => Ok(()),
                Response::Rejection if world.bug == Some(Bug::RejectionPasses) => Ok(()),
                _ => Err(Failure {
                    why: format!("{response:?}"),
                    has_connected: !matches!(response, Response::Refused | Response::Unreachable),
                    kind: match response {
                        _ if lacks_greeting => FailureKind::NoGreeting,
                        Response::Refused if world.bug != Some(Bug::RestartFenced) => {
                            FailureKind::Refused
                        }
                        Response::Rejection if world.bug != Some(Bug::RejectionVotes) => {
                            FailureKind::Rejected
                        }
                        Response::Closed if world.bug == Some(Bug::GreetingExcusesClose) => {
                            FailureKind::NoGreeting
                        }
                        Response::Closed => FailureKind::ClosedAtLogin,
                        Response::NoInbox(_) => FailureKind::AfterLogin,
                        _ => FailureKind::Other,
                    },
                }),
            };
            self.probes.push((world.now + time, probe, result));
        }
    }

    /// Sends a command in one session at each backend without a greeting. On a path that is cut it ends the session.
    fn probe_sessions(&mut self, world: &mut World) {
        let n = self.at.node;
        let mono = world.nodes[n].clocks(world.now).mono;
        for backend in self.health.backends_in_doubt(mono) {
            let session = world.sessions_at(n, backend).next();
            let Some(session) = session.filter(|&session| self.budget.charge(backend, session))
            else {
                continue;
            };
            self.health.session_probed(backend, mono);
            if world.processes.are_kept && world.farm.is_cut(n, backend) {
                world.session_ends(session);
            } else if let Some(lost) = world.farm.cut.get_mut(&(n, backend)) {
                world.sessions.remove(&session);
                *lost += 1;
                if *lost > 2 {
                    world.fail(
                        "R2 sessions",
                        format!("[{n}] probes end a third session at {backend}"),
                    );
                }
            } else if !world.farm.completes_commands(backend) {
                self.budget.refund(backend, session);
            } else {
                self.budget.reset(backend);
                self.health.session_passed(backend, "imap", mono);
            }
        }
    }
}

/// Health may end the sessions of a backend only if that has failed for a majority.
fn check_accused(backend: BackendId, world: &mut World) {
    if !world.farm.accepts_any_verdict
        && world.farm.accusers.get(&backend).map_or(0, BTreeSet::len) < world.majority()
    {
        world.fail(
            "R2 sessions",
            format!("{backend} goes down, and has failed for no majority"),
        );
    }
}

/// The users whom a proxy's table has at the backend in this slot.
pub fn users_at(world: &World, n: usize, slot: usize) -> u64 {
    let table = &world.nodes[n].process.as_ref().unwrap().table;
    // Only these few shards have entries.
    let numbers = BTreeSet::from_iter(world.users.iter().map(|user| shard_of(UserHash(user.hash))));
    let shards = numbers.iter().map(|&number| &table.shards[number]);
    let counts = shards.filter_map(|shard| shard.users_per_backend().get(slot));
    counts.copied().map(u64::from).sum()
}

/// What health is shown of the ring, of the published snapshot, of the user table and of the sessions.
fn view(world: &World, n: usize) -> View {
    let process = world.nodes[n].process.as_ref().unwrap();
    let ring = process.ring.view();
    let slots = process.table.snapshot.backends.iter().enumerate();
    let backends = slots.filter_map(|(slot, listed)| {
        let listed = listed.as_ref()?;
        let shown = listed.shown;
        let has_sessions = world.sessions_at(n, listed.id).next().is_some()
            || world.bug == Some(Bug::SessionsAssumed);
        let backend = Backend {
            tag: process.ring.backends().tag_name(shown.tag).to_vec(),
            weight: shown.weight,
            down: shown.down,
            is_drained: ring.drained.contains(&listed.id)
                || shown.weight == 0 && world.bug == Some(Bug::FullUncounted),
            changed: shown.last_updown_change,
            users: if shown.down || ring.drained.contains(&listed.id) {
                users_at(world, n, slot)
            } else {
                0
            },
            sessions: has_sessions.then_some("imap").into_iter().collect(),
            role: shown.role,
            is_missing_from_dns: false,
            is_dormant: shown.is_dormant,
            standby_dispute: ring.rules.held_down.get(&listed.id).copied(),
        };
        Some((listed.id, backend))
    });
    View {
        backends: backends.collect(),
        me: ring.me,
        proxies: ring.proxies,
        neighbours: ring.neighbours,
        handshaked: ring.handshaked,
        joined: ring.joined,
        half_of: ring.fencing.as_ref().and_then(|fencing| fencing.half_of),
        stopped: ring.fencing.as_ref().and_then(|fencing| fencing.stopped),
        is_unsettled: ring.fencing.is_some_and(|fencing| fencing.is_unsettled),
    }
}

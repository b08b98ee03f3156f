//! What `src/cluster/health` does around the real [`Health`] of each proxy: probes, votes, and requests to the ring.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use homing_core::health::already_sent::AlreadySent;
use homing_core::health::{Backend, Failure, Health, Policy, Probe, Step, View};
use homing_core::ring::{Request, Ticket};
use homing_wire::health::{Line, MINOR, MarkLine};
use homing_wire::identity::BackendId;

use crate::node::Process;
use crate::options::SECOND;
use crate::trace::say;
use crate::world::{At, World};

/// How often each thread has a turn.
const TICK: u64 = SECOND / 4;
/// How often votes are sent if nothing is new, and how often a missing connection is dialled.
const HEARTBEAT: u64 = SECOND;
/// A connection on which nothing arrives for so long is closed.
const SILENCE: u64 = 15 * SECOND;

/// How a backend fails.
#[derive(Debug)]
pub struct Outage {
    /// The proxies whose probes fail. For the others the backend works.
    pub seen_by: BTreeSet<usize>,
    /// Whether probes time out. Otherwise they are refused.
    pub hangs: bool,
}

/// The health threads of all proxies. Each starts, stands still and ends with its process.
pub struct HealthThreads {
    policy: Policy,
    threads: BTreeMap<usize, HealthThread>,
    /// The marks in the state file of each proxy.
    saved_marks: BTreeMap<usize, Vec<MarkLine>>,
    pub outages: BTreeMap<BackendId, Outage>,
}

struct HealthThread {
    at: At,
    health: Health,
    /// The probes under way, with the time and the result of their end.
    probes: Vec<(u64, Probe, Result<(), Failure>)>,
    /// The connections on which the other proxies vote, by sender.
    incoming: BTreeMap<usize, VoteConnection>,
    flushes: BTreeMap<Ticket, BackendId>,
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
            outages: BTreeMap::new(),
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

    fn turn(&mut self, n: usize, world: &mut World) {
        let mut thread = self.threads.remove(&n).unwrap_or_else(|| {
            let marks = self.saved_marks.remove(&n).unwrap_or_default();
            let health = Health::new(self.policy.clone()).recalling(marks);
            HealthThread::new(world.nodes[n].at(n), health)
        });
        thread.read_votes(world);
        thread.take_results(world);
        thread.decide(world);
        thread.begin_probes(&self.outages, world);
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
                    let line = Line::parse(line).unwrap().unwrap();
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
        if !world.is_separated(n, to) && world.nodes[to].paused_until <= world.now {
            receiver
                .incoming
                .entry(n)
                .or_insert_with(|| VoteConnection {
                    sender: self.at,
                    already_sent: AlreadySent::to(MINOR),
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

    /// Tells health of the probes and the flushes that have ended.
    fn take_results(&mut self, world: &World) {
        let now = world.nodes[self.at.node].clocks(world.now);
        for (_, probe, result) in self.probes.extract_if(.., |(end, ..)| *end <= world.now) {
            self.health.probed(probe, result, now.mono, now.wall);
        }
        let answered = (self.flushes).extract_if(.., |ticket, _| !world.asked.contains_key(ticket));
        for (_, backend) in answered {
            self.health.flushed(backend, now.mono);
        }
    }

    fn decide(&mut self, world: &mut World) {
        let n = self.at.node;
        let now = world.nodes[n].clocks(world.now);
        let view = view(world.nodes[n].process.as_ref().unwrap());
        for step in self
            .health
            .look(view, || world.more.next(), now.mono, now.wall)
        {
            match step {
                Step::Say(_, text) => {
                    say!(world, "[{n}] {text}");
                    world.trace.bytes(text.as_bytes());
                }
                Step::Ask(request) => {
                    if let Request::ResetUsers {
                        backend: Some(backend),
                        ..
                    } = request
                    {
                        self.flushes.insert(Ticket(world.next_ticket), backend);
                    }
                    world.ask(n, &request);
                }
                Step::RunFence { .. } | Step::KillFence => panic!("there is no fence command"),
            }
        }
    }

    fn begin_probes(&mut self, outages: &BTreeMap<BackendId, Outage>, world: &mut World) {
        let n = self.at.node;
        let mono = world.nodes[n].clocks(world.now).mono;
        for probe in self.health.due(usize::MAX, || world.more.next(), mono) {
            let outage = outages
                .get(&probe.backend)
                .filter(|outage| outage.seen_by.contains(&n));
            let time = match outage {
                Some(outage) if outage.hangs => {
                    self.health.policy().checks[probe.check].rhythm.timeout
                }
                _ => world.latency(),
            };
            let failure = outage.map(|outage| Failure {
                why: "outage".to_owned(),
                lacks_greeting: outage.hangs,
            });
            self.probes
                .push((world.now + time, probe, failure.map_or(Ok(()), Err)));
        }
    }
}

/// What health is shown of the ring, of the published snapshot and of the user table.
fn view(process: &Process) -> View {
    let ring = process.ring.view();
    let users_at = |slot: usize| {
        let shards = process.table.shards.iter();
        let counts = shards.filter_map(|shard| shard.users_per_backend().get(slot));
        counts.copied().map(u64::from).sum()
    };
    let slots = process.table.snapshot.backends.iter().enumerate();
    let backends = slots.filter_map(|(slot, listed)| {
        let listed = listed.as_ref()?;
        let shown = listed.shown;
        let backend = Backend {
            tag: process.ring.backends().tag_name(shown.tag).to_vec(),
            weight: shown.weight,
            down: shown.down,
            is_drained: ring.drained.contains(&listed.id),
            changed: shown.last_updown_change,
            users: if shown.down { users_at(slot) } else { 0 },
            sessions: BTreeSet::new(),
            role: shown.role,
            is_missing_from_dns: false,
            is_dormant: shown.is_dormant,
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
    }
}

//! Proxies that check the same backends: what they request, alone and together.
//!
//! [`World`] has any number of proxies, each a real [`Health`]. Links, rings and what probes see are switches;
//! a command changes the lists of all proxies that are in one ring with the proxy that gave it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use proptest::prelude::*;

use super::already_sent::AlreadySent;
use super::decide::MARK_PROPAGATION;
use super::floor::needed;
use super::weights::{is_step, share};
use super::*;
use crate::ring::{Level, TierCommand};
use homing_wire::health::{RecoveryException, STEPS};
use homing_wire::identity::BackendId;
use homing_wire::line::Splitter;

mod alone;
mod fence;
mod full;
mod ordinary_days;
mod partly;
mod rejections;
mod settings;
mod sick_proxy;
mod standby;
mod together;
mod two_proxies;
mod under_way;
mod unusable;

/// How often everybody looks.
const TICK: u64 = Mono::SECOND / 4;
const RHYTHM: Rhythm = Rhythm {
    interval: Mono::SECOND,
    timeout: Mono::SECOND,
    rise: 2,
    fall: 3,
    fall_share: 60,
};
/// Three failed probes, and what follows.
const SOON: u64 = 8;

fn policy() -> Policy {
    Policy {
        checks: vec![Plan {
            name: "imap".to_owned(),
            rhythm: RHYTHM,
            port: 143,
            protocol: "imap",
            tag: None,
            except_tags: BTreeSet::new(),
            backends: BTreeSet::new(),
            failover: true,
        }],
        default_checks: Vec::new(),
        quorum: 0,
        floor: 50,
        slow_start: 0,
        relapse_wait: 0,
        act: true,
        has_clients: true,
        fence_limit: None,
    }
}

fn proxy(n: usize) -> MemberId {
    MemberId::new([10, 0, 0, 41 + n as u8].into(), 9090)
}

fn ip(n: u8) -> BackendId {
    [10, 1, 0, n].into()
}

struct Node {
    health: Health,
    list: BTreeMap<BackendId, Backend>,
    /// Backends that its probes cannot reach.
    blind: BTreeSet<BackendId>,
    /// Backends to which its probes get no connection.
    unrouted: BTreeSet<BackendId>,
    /// How the probes of a backend fail, where that matters.
    kinds: BTreeMap<BackendId, FailureKind>,
    /// The backend of each [`Step::Recovered`].
    recovered: Vec<BackendId>,
    /// This many of a hundred of its probes of a backend fail.
    partly: BTreeMap<BackendId, u64>,
    /// Backends that do not greet its first `ungreeted_checks` checks.
    ungreeted: BTreeSet<BackendId>,
    ungreeted_checks: usize,
    /// Backends that complete the commands of its sessions.
    sessions: BTreeSet<BackendId>,
    /// Backends at which the probes of its sessions get no response.
    hung_sessions: BTreeSet<BackendId>,
    /// The second check fails at all backends.
    no_login: bool,
    /// The proxy's fence command does not end when it is killed.
    ignores_kills: bool,
    already_sent: BTreeMap<usize, AlreadySent>,
    news: u64,
    alive: bool,
    /// Proxies with another number are in another ring.
    ring: u8,
    /// Proxies with another number cannot be reached.
    net: u8,
    /// What the proxy has requested.
    requests: Vec<Request>,
    said: Vec<(Level, String)>,
}

struct World {
    nodes: Vec<Node>,
    now: Mono,
    /// A Dovecot director in every ring.
    dovecot: bool,
    /// As in the [`View`] of every proxy.
    half_of: Option<MemberId>,
    stopped: Option<MemberId>,
    is_unsettled: bool,
    random: u64,
    /// Backends from which users were moved while one that could take them had failed.
    misled: Vec<BackendId>,
    /// Links that carry no votes, from one proxy to another.
    cut_links: BTreeSet<(usize, usize)>,
    commands: fence::Commands,
}

impl World {
    fn new(proxies: usize, backends: u8, policy: &Policy) -> World {
        let list: BTreeMap<BackendId, Backend> = (1..=backends)
            .map(|n| {
                let backend = Backend {
                    is_dormant: false,
                    standby_dispute: None,
                    tag: Vec::new(),
                    weight: 100,
                    down: false,
                    is_drained: false,
                    changed: Wall(0),
                    users: 10,
                    sessions: ["imap"].into(),
                    role: None,
                    is_missing_from_dns: false,
                };
                (ip(n), backend)
            })
            .collect();
        let node = |_| Node {
            health: Health::new(policy.clone()),
            list: list.clone(),
            blind: BTreeSet::new(),
            unrouted: BTreeSet::new(),
            kinds: BTreeMap::new(),
            recovered: Vec::new(),
            partly: BTreeMap::new(),
            ungreeted: BTreeSet::new(),
            ungreeted_checks: 1,
            sessions: BTreeSet::new(),
            hung_sessions: BTreeSet::new(),
            no_login: false,
            ignores_kills: false,
            already_sent: BTreeMap::new(),
            news: 0,
            alive: true,
            ring: 0,
            net: 0,
            requests: Vec::new(),
            said: Vec::new(),
        };
        World {
            nodes: (0..proxies).map(node).collect(),
            now: Mono(0),
            dovecot: false,
            half_of: None,
            stopped: None,
            is_unsettled: false,
            random: 1,
            misled: Vec::new(),
            cut_links: BTreeSet::new(),
            commands: fence::Commands::default(),
        }
    }

    fn wall(&self) -> Wall {
        Wall(1_000 + self.now.0 / Mono::SECOND)
    }

    fn view(&self, at: usize) -> View {
        let proxies: BTreeSet<MemberId> = (0..self.nodes.len()).map(proxy).collect();
        let near = |other: &usize| {
            let node = &self.nodes[*other];
            *other != at && node.alive && node.ring == self.nodes[at].ring
        };
        let count = self.nodes.len();
        let right = (1..count).map(|n| (at + n) % count).find(near);
        let left = (1..count).map(|n| (at + count - n) % count).find(near);
        let mut neighbours: Vec<(MemberId, bool)> = [left, right]
            .into_iter()
            .flatten()
            .map(|n| (proxy(n), true))
            .collect();
        let joined = !neighbours.is_empty() || count == 1;
        if self.dovecot {
            neighbours[0] = (proxy(200), false);
        }
        View {
            me: proxy(at),
            proxies,
            neighbours,
            handshaked: true,
            joined,
            half_of: self.half_of,
            stopped: self.stopped,
            is_unsettled: self.is_unsettled,
            backends: self.nodes[at].list.clone(),
        }
    }

    /// This many seconds pass.
    fn run(&mut self, seconds: u64) {
        self.run_ticks(seconds * Mono::SECOND / TICK);
    }

    fn run_ticks(&mut self, ticks: u64) {
        for _ in 0..ticks {
            self.now = self.now.after(TICK);
            for at in 0..self.nodes.len() {
                if self.nodes[at].alive {
                    self.tick(at);
                }
            }
        }
    }

    fn tick(&mut self, at: usize) {
        let (now, wall, view) = (self.now, self.wall(), self.view(at));
        let mut random = self.random;
        let mut next = move || {
            random = random
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(7);
            random >> 33
        };
        self.random = self.random.wrapping_add(0x9e37_79b9);
        let node = &mut self.nodes[at];
        let cut = self.cut_links.iter().filter(|(from, _)| *from == at);
        node.health.set_unreached(cut.count());
        if let Some(result) = self.commands.result(at, now) {
            node.health.fence_ended(result, now);
        }
        let rests = node.health.is_steady(now) && !now.0.is_multiple_of(Mono::SECOND);
        let steps = match rests {
            true => Vec::new(),
            false => node.health.look(view, &mut next, now, wall),
        };
        for probe in node.health.due(100, &mut next, now) {
            let part = node.partly.get(&probe.backend).copied().unwrap_or(0);
            let fails = node.blind.contains(&probe.backend)
                || node.unrouted.contains(&probe.backend)
                || next() % 100 < part
                || node.no_login && probe.check == 1;
            let lacks_greeting = !fails
                && probe.check < node.ungreeted_checks
                && node.ungreeted.contains(&probe.backend);
            let why = "refused".to_owned();
            let result = match fails || lacks_greeting {
                true => Err(Failure {
                    why,
                    has_connected: !node.unrouted.contains(&probe.backend),
                    kind: match node.kinds.get(&probe.backend) {
                        Some(kind) => *kind,
                        None if lacks_greeting => FailureKind::NoGreeting,
                        None => FailureKind::Other,
                    },
                }),
                false => Ok(()),
            };
            node.health.probed(probe, result, now, wall);
        }
        for id in node.health.backends_in_doubt(now) {
            if node.sessions.contains(&id) || node.hung_sessions.contains(&id) {
                node.health.session_probed(id, now);
            }
            if node.sessions.contains(&id) {
                node.health.session_passed(id, "imap", now);
            }
        }
        for step in steps {
            match step {
                Step::Say(level, text) => self.nodes[at].said.push((level, text)),
                Step::Ask(request) => self.carry_out(at, request),
                Step::RunFence {
                    backend,
                    until,
                    is_relapse,
                } => {
                    self.commands.relapses.push(is_relapse);
                    self.commands.start(at, backend, until, now);
                }
                Step::Fenced { began, .. } => self.commands.successes.push(began),
                Step::Recovered(backend) => self.nodes[at].recovered.push(backend),
                Step::Withdraw(_) => {}
                Step::KillFence if self.nodes[at].ignores_kills => {}
                Step::KillFence => {
                    self.commands.kill(at);
                    let killed = Err("killed".to_owned());
                    self.nodes[at].health.fence_ended(killed, now);
                }
            }
        }
        let news = self.nodes[at].health.news();
        if now.0.is_multiple_of(Mono::SECOND) || news != self.nodes[at].news {
            self.nodes[at].news = news;
            self.talk(at);
        }
    }

    fn carry_out(&mut self, at: usize, request: Request) {
        let (ring, wall, now) = (self.nodes[at].ring, self.wall(), self.now);
        if let Request::ResetUsers {
            backend: Some(backend),
            ..
        } = request
        {
            let node = &self.nodes[at];
            let mut takers = node.list.iter().filter(|(_, it)| !it.down && it.weight > 0);
            if takers.any(|(backend, _)| node.blind.contains(backend)) {
                self.misled.push(backend);
            }
            self.nodes[at].health.flushed(backend, now);
        }
        for node in self
            .nodes
            .iter_mut()
            .filter(|it| it.ring == ring && it.alive)
        {
            let (backend, change): (BackendId, Change) = match &request {
                Request::Command(TierCommand::Down(backend)) => (*backend, state(true, wall)),
                Request::Command(TierCommand::Up(backend)) => (*backend, state(false, wall)),
                Request::Command(TierCommand::UpdateBackend {
                    backend, weight, ..
                }) => {
                    let weight = weight.unwrap();
                    (*backend, Box::new(move |it| it.weight = weight))
                }
                Request::ResetUsers {
                    backend: id,
                    max: None,
                } => (id.unwrap(), Box::new(|it| it.users = 0)),
                other => panic!("health requests {other:?}"),
            };
            change(node.list.get_mut(&backend).unwrap());
        }
        self.nodes[at].requests.push(request);
    }

    /// Everything that a proxy has to say to the others.
    fn talk(&mut self, from: usize) {
        for to in 0..self.nodes.len() {
            if to == from {
                continue;
            }
            let reaches = self.nodes[to].alive && self.nodes[to].net == self.nodes[from].net;
            if !reaches || self.cut_links.contains(&(from, to)) {
                self.nodes[from].already_sent.remove(&to);
                self.nodes[to].health.lost(proxy(from));
                continue;
            }
            let mut bytes = Vec::new();
            let node = &mut self.nodes[from];
            node.already_sent
                .entry(to)
                .or_default()
                .say(&node.health, &mut bytes);
            let now = self.now;
            let health = &mut self.nodes[to].health;
            let fed = Splitter::default().feed(&bytes, 1024, |line| {
                let line = Line::parse(line).unwrap().unwrap();
                health.heard(proxy(from), &line, now);
            });
            fed.unwrap();
        }
    }

    /// The process ends; what it knew is gone.
    fn kill(&mut self, at: usize) {
        self.nodes[at].alive = false;
        for other in &mut self.nodes {
            other.already_sent.remove(&at);
            other.health.lost(proxy(at));
        }
    }

    /// A proxy starts again, and joins the ring of another one.
    fn start(&mut self, at: usize, beside: usize) {
        let policy = self.nodes[at].health.policy().clone();
        let (list, ring, net) = {
            let other = &self.nodes[beside];
            (other.list.clone(), other.ring, other.net)
        };
        let node = &mut self.nodes[at];
        node.health = Health::new(policy);
        (node.list, node.ring, node.net, node.alive) = (list, ring, net, true);
        node.already_sent.clear();
    }

    /// All proxies lose their power. Each begins again with its state on disk: the backends as they were, and marks.
    fn power_cut(&mut self) {
        for node in &mut self.nodes {
            let marks = node.health.all_marks();
            node.health = Health::new(node.health.policy().clone()).recalling(marks);
            node.already_sent.clear();
            node.news = 0;
        }
    }

    fn fail(&mut self, backend: u8) {
        for node in &mut self.nodes {
            node.blind.insert(ip(backend));
        }
    }

    fn mend(&mut self, backend: u8) {
        for node in &mut self.nodes {
            node.blind.remove(&ip(backend));
        }
    }

    fn down(&self, at: usize) -> Vec<u8> {
        let list = self.nodes[at].list.iter();
        let down = list.filter(|(_, it)| it.down);
        down.map(|(ip, _)| match ip.wire_form() {
            IpAddr::V4(ip) => ip.octets()[3],
            IpAddr::V6(_) => 0,
        })
        .collect()
    }

    fn request_count(&self) -> usize {
        self.nodes.iter().map(|node| node.requests.len()).sum()
    }

    fn decision(&self, at: usize, backend: u8) -> String {
        let rows = self.nodes[at].health.rows(self.now);
        let row = rows.iter().find(|row| row.backend == ip(backend)).unwrap();
        row.decision.to_string()
    }

    fn weight(&self, backend: u8) -> u32 {
        self.nodes[0].list[&ip(backend)].weight
    }
}

type Change = Box<dyn Fn(&mut Backend)>;

fn state(down: bool, at: Wall) -> Change {
    Box::new(move |it| {
        if it.down != down {
            (it.down, it.changed) = (down, at);
        }
    })
}

fn slow(seconds: u64) -> Policy {
    Policy {
        slow_start: seconds * Mono::SECOND,
        ..policy()
    }
}

//! Seeds in which backends fail and health decides (docs/guides/failover.md). The checks read only what logins would:
//! the backends and the users of each proxy.

use std::collections::BTreeSet;

use homing_core::backends::Backend;
use homing_core::health::{Plan, Policy, Rhythm};
use homing_wire::identity::BackendId;

use crate::flush::left_behind;
use crate::health_threads::{HealthThreads, Outage};
use crate::node::backend_ip;
use crate::options::{Fault, MS, Options, SECOND};
use crate::report::Report;
use crate::rng::Rng;
use crate::size::calm_options;
use crate::trace::say;
use crate::world::World;
use crate::{Outcome, finish, number, run_all};

/// Seeds of a run that says nothing else.
const SEEDS: u64 = 6;
const ONE_SEED: &str = "HOMING_SIM_HEALTH_SEED";

/// With four, the floor of 50 % would let health take a second one down: only the quorum keeps that in service.
const BACKENDS: usize = 4;
/// Time enough for three probes to time out, for the votes, and for a command to go round the ring.
const VERDICT: u64 = 20 * SECOND;
/// From the end of the last fault to the result of a failover or a return. Failed probes count for a minute, a lost
/// command is repeated after 35 s, and a slow start takes 20 s.
const SETTLED: u64 = 120 * SECOND;

const FAULTS: [Fault; 8] = [
    Fault::Cut,
    Fault::Partition,
    Fault::OneWay,
    Fault::LinkCut,
    Fault::Crash,
    Fault::PowerLoss,
    Fault::Pause,
    Fault::Leave,
];

/// One backend fails for a majority of the proxies and recovers, while another one fails for a minority.
struct Failover<'a> {
    world: &'a mut World,
    threads: HealthThreads,
    /// The backend that has failed for a majority. No other one may ever be down.
    dead: Option<BackendId>,
    has_state_files: bool,
}

impl Failover<'_> {
    fn run(&mut self) {
        self.pass(15 * SECOND);
        let proxies = self.world.options.proxies;
        let first = self.world.rng.index(BACKENDS);
        let dead = backend_ip(first);
        let weight = copies(self.world, dead).next().unwrap().weight;

        let disputed = backend_ip((first + 1) % BACKENDS);
        let minority = self.begin_outage(disputed, proxies / 2);
        if !self.world.options.strict && self.world.rng.percent(50) {
            // The minority hears no vote against its own.
            self.world.split(|n| minority.contains(&n));
        }
        self.pass(VERDICT);
        if proxies.is_multiple_of(2) {
            // While the votes on one backend are tied, health may move no user away from another one.
            self.threads
                .outages
                .get_mut(&disputed)
                .unwrap()
                .seen_by
                .pop_first();
        }

        let majority = self.world.rng.pick(&[proxies / 2 + 1, proxies]);
        self.begin_outage(dead, majority);
        self.dead = Some(dead);
        self.disturb();
        let is_down = |world: &World| copies(world, dead).all(|backend| backend.down);
        self.expect("health: failover", |world| {
            is_down(world) && left_behind(world, &[dead]).is_none()
        });
        let end = self.world.now + VERDICT;
        if self.pass_until(end, |world| !is_down(world)) {
            self.world
                .fail("health: quorum", format!("{dead} is back, and still fails"));
        }

        say!(self.world, "{dead} recovers");
        self.threads.outages.remove(&dead);
        self.disturb();
        self.expect("health: return", |world| {
            copies(world, dead).all(|backend| {
                !backend.down
                    && (backend.weight == weight || has_lost_last_step(world, backend, weight))
            })
        });
    }

    /// Makes a backend fail for `count` proxies, and returns them.
    fn begin_outage(&mut self, backend: BackendId, count: usize) -> BTreeSet<usize> {
        let proxies = self.world.options.proxies;
        let first = self.world.rng.index(proxies);
        let seen_by: BTreeSet<usize> = (first..first + count).map(|n| n % proxies).collect();
        let outage = Outage {
            seen_by: seen_by.clone(),
            hangs: self.world.rng.percent(50),
        };
        say!(self.world, "{backend}: {outage:?}");
        self.threads.outages.insert(backend, outage);
        seen_by
    }

    /// Begins up to two faults of proxies while health is at work.
    fn disturb(&mut self) {
        for _ in 0..self.world.rng.below(3) {
            let time = self.world.rng.below(VERDICT);
            self.pass(time);
            if self.has_state_files {
                self.threads.save(self.world);
            }
            let fault = match self.world.options.strict {
                true => Fault::Leave,
                false => self.world.rng.pick(&FAULTS),
            };
            self.world.begin_fault(fault);
        }
    }

    /// Waits for the end of all faults. The ring must then come to be whole, with `is_done` true of it.
    fn expect(&mut self, name: &'static str, is_done: impl Fn(&World) -> bool) {
        self.pass(self.world.disturbed.saturating_sub(self.world.now));
        let is_settled =
            |world: &World| world.is_whole() && is_done(world) && world.disagreement().is_none();
        if !self.pass_until(self.world.now + SETTLED, is_settled) {
            let copies = self.dead.iter().flat_map(|&dead| copies(self.world, dead));
            let states = Vec::from_iter(copies.map(|backend| (backend.down, backend.weight)));
            self.world
                .fail(name, format!("down and weight at each proxy: {states:?}"));
        }
    }

    fn pass(&mut self, time: u64) {
        self.pass_until(self.world.now + time, |_| false);
    }

    /// Returns whether `is_reached` became true before `end`, and before any violation.
    fn pass_until(&mut self, end: u64, is_reached: impl Fn(&World) -> bool) -> bool {
        while self.world.now < end && self.world.violation.is_none() {
            if is_reached(self.world) {
                return true;
            }
            self.threads.tick(self.world);
            self.check_quorum();
        }
        false
    }

    fn check_quorum(&mut self) {
        let mut working = (0..BACKENDS)
            .map(backend_ip)
            .filter(|&id| Some(id) != self.dead);
        if let Some(id) = working.find(|&id| copies(self.world, id).any(|backend| backend.down)) {
            let text = format!("{id} is down, and has failed for no majority");
            self.world.fail("health: quorum", text);
        }
    }
}

/// A backend as each running proxy has it.
fn copies(world: &World, id: BackendId) -> impl Iterator<Item = &Backend> {
    let processes = world.nodes.iter().filter_map(|node| node.process.as_ref());
    processes.map(move |process| process.ring.backends().find(id).unwrap())
}

/// Whether a slow start has ended one step short of `weight`, because a proxy was joining. The list of backends in its
/// handshake can undo a command that has overtaken it, as it can an operator's.
fn has_lost_last_step(world: &World, backend: &Backend, weight: u32) -> bool {
    let dialled = world.nodes[0].clocks(world.dialled).wall;
    backend.weight == weight * 4 / 5
        && backend.ordered.0.abs_diff(dialled.0) <= 3
        && world.now > world.dialled + VERDICT
}

fn policy(rng: &mut Rng) -> Policy {
    let check = Plan {
        name: "imap".to_owned(),
        rhythm: Rhythm {
            interval: 2 * SECOND,
            timeout: 3 * SECOND,
            rise: 2,
            fall: 3,
            fall_share: 60,
        },
        port: 143,
        protocol: "imap",
        tag: None,
        except_tags: BTreeSet::new(),
        backends: BTreeSet::new(),
        failover: true,
    };
    Policy {
        checks: vec![check],
        default_checks: Vec::new(),
        quorum: 0,
        floor: 50,
        slow_start: rng.pick(&[0, 20, 20]) * SECOND,
        relapse_wait: 600 * SECOND,
        act: true,
        fence_limit: None,
    }
}

/// A third of the seeds is strict and a third has fencing: in both no fault excuses a user on two backends.
fn run(seed: u64, print: bool) -> Outcome {
    let mut rng = Rng::new(seed ^ 0x4ea1_7400);
    let fencing = seed % 3 == 1;
    let slowest = rng.pick(&[2 * MS, 20 * MS, 100 * MS]);
    let options = Options {
        strict: seed.is_multiple_of(3),
        fencing,
        proxied: if fencing { 100 } else { 50 },
        users: 20,
        backends: BACKENDS,
        // No user leaves the dead backend by expiring.
        expire_secs: 900,
        login_every: SECOND,
        latency: (slowest / 20, slowest),
        skew: 499 * MS,
        kick_time: rng.pick(&[MS, 800 * MS]),
        ..calm_options(rng.pick(&[3, 3, 4, 5]))
    };
    let threads = HealthThreads::new(policy(&mut rng));
    let has_state_files = rng.percent(50);
    let world = World::of(options, (rng, Rng::new(!seed)), None, print);
    let outcome = finish(seed, world, |world| {
        let mut failover = Failover {
            world,
            threads,
            dead: None,
            has_state_files,
        };
        failover.run();
    });
    Outcome {
        variable: ONE_SEED,
        ..outcome
    }
}

/// As [`crate::seeds`], with HOMING_SIM_HEALTH_SEED for one alone.
#[test]
fn health_seeds() {
    if std::env::var(ONE_SEED).is_ok() {
        assert_eq!(run(number(ONE_SEED, 0), true).violation, None);
        return;
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", SEEDS);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, false)));
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
    assert!(report.logins_succeed());
}

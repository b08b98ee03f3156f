//! A proxy starts behind a link that is slow, or that loses large packets. The ring that has worked without it goes on
//! placing and moving users, and takes it in when it has the table. S1 holds throughout, also beside Dovecot.

use homing_core::UserHash;
use homing_core::ring::{Request, TierCommand};

use crate::bugs::Bug;
use crate::node::backend_ip;
use crate::options::{MS, Options, SECOND};
use crate::past::save;
use crate::report::Report;
use crate::rng::Rng;
use crate::sessions::User;
use crate::size::calm_options;
use crate::trace::say;
use crate::world::World;
use crate::{Outcome, finish, number, run_all};

const ONE_SEED: &str = "HOMING_SIM_SLOW_JOIN_SEED";
/// Seeds of a run that says nothing else: each scenario with and without fencing.
const SEEDS: u64 = 2 * SCENARIOS.len() as u64;
const USERS: usize = 40;
const STEP: u64 = 100 * MS;
/// What the table takes over a slow link.
const TABLE_TIME: u64 = 12 * SECOND;
/// The longest wait of a new user at another proxy.
const NEW_USER_WAIT: u64 = 5 * SECOND;
/// The longest move beside a proxy that gets no table. Only its first attempt holds a move up.
const MOVE_TIME: u64 = 10 * SECOND;
/// The longest move that waits for a proxy that answers lookups, or for the lease of its last process.
const LONG_MOVE_TIME: u64 = 45 * SECOND;
/// After this time nobody waits for a proxy that has stopped.
const LONG_ABSENCE: u64 = 40 * SECOND;
/// The time in which a majority recovers from restarts, and a repaired proxy joins it.
const RECOVERY: u64 = 70 * SECOND;
/// The time of R1.
const LATEST_RECOVERY: u64 = 120 * SECOND;

/// What is wrong with the links of the proxy that starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scenario {
    /// Large packets are lost in both directions.
    WrongMtu,
    Slow,
    /// Large packets to the proxy are lost.
    WrongMtuInbound,
    /// Large packets from the proxy are lost. With fencing it cannot pass the table on.
    WrongMtuOutbound,
    /// Large packets are lost only between the proxy and its left.
    WrongMtuAtLeft,
    /// The same with TLS, so that these two never greet each other.
    HangingTlsAtLeft,
    /// The proxy, or another one, is Dovecot's director. New users may wait.
    SlowBesideDovecot,
}

const SCENARIOS: [Scenario; 7] = [
    Scenario::WrongMtu,
    Scenario::Slow,
    Scenario::WrongMtuInbound,
    Scenario::WrongMtuOutbound,
    Scenario::WrongMtuAtLeft,
    Scenario::HangingTlsAtLeft,
    Scenario::SlowBesideDovecot,
];

struct SlowJoin<'a> {
    world: &'a mut World,
    scenario: Scenario,
    joiner: usize,
    /// All other proxies.
    majority: Vec<usize>,
}

impl SlowJoin<'_> {
    fn run(&mut self) {
        self.world.pass(35 * SECOND);
        (0..USERS).for_each(|user| self.world.login(self.majority[0], 0, user));
        self.world.pass(SECOND);
        let absence = self
            .world
            .rng
            .pick(&[0, 3 * SECOND, LONG_ABSENCE, LONG_ABSENCE]);
        self.stop(self.joiner);
        self.world.pass(absence);

        say!(self.world, "[{}] starts: {:?}", self.joiner, self.scenario);
        self.spoil_links();
        self.world.boot(self.joiner);
        match self.scenario {
            Scenario::SlowBesideDovecot => self.move_users(4 * TABLE_TIME, |_, _| None),
            Scenario::Slow => self.watch(LONG_MOVE_TIME, absence == LONG_ABSENCE),
            _ => self.stay_sick(absence),
        }
        let end = self.world.now + RECOVERY;
        while self.world.now < end && self.world.disagreement().is_some() {
            self.world.pass(SECOND);
        }
        if let Some(text) = self.world.disagreement() {
            self.world.fail("L1 agreement", text);
        }
    }

    /// Half of the proxies have a state file.
    fn stop(&mut self, proxy: usize) {
        let has_file = self.world.rng.percent(50);
        self.world.nodes[proxy].memory = has_file.then(|| save(self.world, proxy));
        self.world.stop(proxy, false);
    }

    fn spoil_links(&mut self) {
        let (joiner, proxies) = (self.joiner, self.world.options.proxies);
        let left = (joiner + proxies - 1) % proxies;
        let topology = &mut self.world.topology;
        topology.has_large_greetings = self.scenario == Scenario::HangingTlsAtLeft;
        let both_ways = |&other: &usize| [(other, joiner), (joiner, other)];
        let others = self.majority.iter();
        match self.scenario {
            Scenario::Slow | Scenario::SlowBesideDovecot => topology.narrow.extend([joiner]),
            Scenario::WrongMtu => topology.loses_large.extend(others.flat_map(both_ways)),
            Scenario::WrongMtuInbound => {
                let inbound = others.map(|&other| (other, joiner));
                topology.loses_large.extend(inbound)
            }
            Scenario::WrongMtuOutbound => {
                let outbound = others.map(|&other| (joiner, other));
                topology.loses_large.extend(outbound)
            }
            Scenario::WrongMtuAtLeft | Scenario::HangingTlsAtLeft => {
                topology.loses_large.extend(both_ways(&left))
            }
        }
    }

    /// The majority serves beside the sick proxy, also after restarts of its own. At last the link is repaired.
    fn stay_sick(&mut self, absence: u64) {
        if absence < LONG_ABSENCE {
            self.watch(LONG_MOVE_TIME, false);
        }
        // A proxy that has the table answers lookups.
        let has_table = self.scenario == Scenario::WrongMtuOutbound;
        self.watch(if has_table { LONG_MOVE_TIME } else { MOVE_TIME }, true);
        // A proxy that some other one reaches may become a member while its left is away.
        let is_cut_off = matches!(
            self.scenario,
            Scenario::WrongMtu | Scenario::WrongMtuInbound
        );
        if is_cut_off && self.majority.len() > 1 {
            self.restart_others();
            self.watch(MOVE_TIME, true);
        }
        say!(self.world, "the link is repaired");
        self.world.topology.loses_large.clear();
        self.watch(LONG_MOVE_TIME, false);
    }

    /// One proxy of the majority restarts, or all proxies do so from their state files.
    fn restart_others(&mut self) {
        let restarted = if self.world.rng.percent(30) {
            let file = save(self.world, self.majority[0]);
            for proxy in 0..self.world.options.proxies {
                self.world.nodes[proxy].memory = Some(file.clone());
                self.world.stop(proxy, false);
            }
            Vec::from_iter(0..self.world.options.proxies)
        } else {
            let proxy = self.world.rng.pick(&self.majority);
            self.stop(proxy);
            vec![proxy]
        };
        say!(self.world, "{restarted:?} restart");
        self.world.disturb(RECOVERY);
        let absence = self.world.rng.pick(&[0, 3 * SECOND, LONG_ABSENCE]);
        self.world.pass(absence);
        for proxy in restarted {
            self.world.boot(proxy);
        }
        self.world.pass(RECOVERY);
        // A majority that has lost its leases waits for those that the sick proxy may have granted.
        if !self
            .majority
            .iter()
            .all(|&proxy| self.world.may_relay(proxy))
        {
            self.world.disturb(LATEST_RECOVERY - RECOVERY);
            self.world.pass(LATEST_RECOVERY - RECOVERY);
        }
    }

    /// Each proxy of the majority must keep serving, and end each move within `move_time`. `fails_over`: a backend is
    /// taken down and flushed meanwhile, as by health.
    fn watch(&mut self, move_time: u64, fails_over: bool) {
        let mut last_open = vec![self.world.now; self.world.options.proxies];
        let mut trouble = |world: &World, proxy: usize| {
            if world.is_open(proxy) {
                last_open[proxy] = world.now;
            }
            let is_overdue = |since: u64| world.now > since + move_time;
            if !world.may_relay(proxy) {
                Some("does not relay")
            } else if world.now > last_open[proxy] + NEW_USER_WAIT {
                Some("places no new users")
            } else if world.oldest_move(proxy).is_some_and(is_overdue) {
                Some("holds a move")
            } else {
                None
            }
        };
        let before = self.world.rng.below(TABLE_TIME);
        self.move_users(before, &mut trouble);
        if !fails_over {
            return self.move_users(3 * TABLE_TIME, &mut trouble);
        }
        let (failed, leader) = (backend_ip(0), self.world.rng.pick(&self.majority));
        let flush = Request::ResetUsers {
            backend: Some(failed),
            max: None,
        };
        let down = Request::Command(TierCommand::Down(failed));
        self.world.ask(leader, &down);
        self.world.ask(leader, &flush);
        self.move_users(move_time + TABLE_TIME, &mut trouble);
        for &proxy in &self.majority {
            let known = (0..USERS).filter_map(|user| self.world.known_at(proxy, user));
            let stranded = known.filter(|(backend, _)| *backend == failed).count();
            if stranded > 0 {
                let text = format!("[{proxy}] has {stranded} users at the failed backend");
                self.world.fail("R3 sick proxy", text);
            }
        }
        let up = Request::Command(TierCommand::Up(failed));
        self.world.ask(leader, &up);
        self.move_users(NEW_USER_WAIT, &mut trouble);
    }

    /// Lets time pass, in which users are moved. `trouble` judges each proxy of the majority at each step.
    fn move_users(
        &mut self,
        time: u64,
        mut trouble: impl FnMut(&World, usize) -> Option<&'static str>,
    ) {
        let world = &mut *self.world;
        let end = world.now + time;
        while world.now < end && world.violation.is_none() {
            world.pass(STEP);
            if world.rng.percent(3) {
                let proxy = world.rng.pick(&self.majority);
                let user = UserHash(world.users[world.rng.index(USERS)].hash);
                let backend = backend_ip(1 + world.rng.index(world.options.backends - 1));
                world.give_command(proxy, TierCommand::Move(user, backend));
            }
            for &proxy in &self.majority {
                if let Some(trouble) = trouble(world, proxy) {
                    world.fail("R3 sick proxy", format!("[{proxy}] {trouble}"));
                }
            }
        }
    }
}

/// Odd seeds have fencing. The seed draws the size of the ring, and the place of the proxy that starts.
pub fn run(seed: u64, bug: Option<Bug>, print: bool) -> Outcome {
    let fencing = seed % 2 == 1;
    let scenario = match SCENARIOS[usize::try_from(seed / 2).unwrap() % SCENARIOS.len()] {
        // The proxy would become a member whose link is bad.
        Scenario::WrongMtuOutbound if !fencing => Scenario::Slow,
        scenario => scenario,
    };
    let mut rng = Rng::new(seed ^ 0x5107_1019);
    // One proxy of two is no majority. Without fencing it serves alone, and so does one that nobody can greet.
    let may_be_two = !fencing && scenario != Scenario::HangingTlsAtLeft;
    let proxies = rng.pick(&[if may_be_two { 2 } else { 3 }, 3, 3, 4, 5]);
    let joiner = rng.index(proxies);
    let options = Options {
        fencing,
        strict: !fencing,
        old: (scenario == Scenario::SlowBesideDovecot).then(|| (rng.index(proxies), 9)),
        users: USERS,
        proxied: if fencing { 100 } else { 50 },
        login_every: 500 * MS,
        ..calm_options(proxies)
    };
    let mut world = World::of(options, (rng, Rng::new(!seed)), bug, print);
    // Scattered over the shards, so that each has a line of its own.
    let user = |number: u32| User {
        hash: number.wrapping_mul(0x9e37_79b1),
        tag: 0,
    };
    world.users = (1..).map(user).take(USERS).collect();
    world.topology.line_time = TABLE_TIME / USERS as u64;
    let outcome = finish(seed, world, |world| {
        let mut join = SlowJoin {
            world,
            scenario,
            joiner,
            majority: (0..proxies).filter(|&proxy| proxy != joiner).collect(),
        };
        join.run();
    });
    Outcome {
        variable: ONE_SEED,
        ..outcome
    }
}

/// A move comes by the right before the table has its user. TLS begins to hang late. A stalled proxy is a short cut for
/// the moves of a failover. A proxy that serves alone moves a user while another one joins. A move reaches the joining
/// proxy twice.
#[test]
fn joins_succeed_in_rare_races() {
    for seed in [144, 148, 178, 259, 700, 1135, 132, 730] {
        assert_eq!(run(seed, None, false).violation, None, "seed {seed}");
    }
}

/// As [`crate::seeds`], with HOMING_SIM_SLOW_JOIN_SEED for one alone.
#[test]
fn slow_join_seeds() {
    if std::env::var(ONE_SEED).is_ok() {
        assert_eq!(run(number(ONE_SEED, 0), None, true).violation, None);
        return;
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", SEEDS);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, None, false)));
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
    assert!(report.logins_succeed());
}

//! A proxy starts behind a link that is slow, or that loses large packets. The ring that has worked without it goes on
//! placing and moving users, and takes it in when it has the table.

use homing_core::UserHash;
use homing_core::ring::TierCommand;

use crate::bugs::Bug;
use crate::node::backend_ip;
use crate::options::{MS, Options, SECOND};
use crate::report::Report;
use crate::rng::Rng;
use crate::sessions::User;
use crate::size::calm_options;
use crate::trace::say;
use crate::world::World;
use crate::{Outcome, finish, number, run_all};

const ONE_SEED: &str = "HOMING_SIM_SLOW_JOIN_SEED";
/// Seeds of a run that says nothing else: each link with and without fencing.
const SEEDS: u64 = 6;
const USERS: usize = 60;
const STEP: u64 = 100 * MS;
/// What the table takes over a slow link.
const TABLE_TIME: u64 = 20 * SECOND;
/// The longest wait of a new user at another proxy.
const NEW_USER_WAIT: u64 = 5 * SECOND;
/// The longest move beside a proxy that gets no table. Only its first attempt holds a move up.
const MOVE_TIME: u64 = 10 * SECOND;
/// The time in which a majority recovers from the restart of one of its proxies.
const RECOVERY: u64 = 120 * SECOND;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Link {
    Slow,
    /// Large packets to the proxy are lost.
    LosesInbound,
    LosesBothWays,
}

/// The proxies that work, and since when each has placed no new user.
struct Majority {
    proxies: Vec<usize>,
    last_open: Vec<u64>,
    /// The longest that a move may take.
    move_time: u64,
}

impl Majority {
    /// Lets time pass, in which users are moved. Each proxy must keep serving.
    fn watch(&mut self, world: &mut World, time: u64) {
        let end = world.now + time;
        self.last_open.fill(world.now);
        while world.now < end && world.violation.is_none() {
            world.pass(STEP);
            if world.rng.percent(3) {
                let n = world.rng.pick(&self.proxies);
                let user = UserHash(world.users[world.rng.index(USERS)].hash);
                let backend = backend_ip(world.rng.index(world.options.backends));
                world.give_command(n, TierCommand::Move(user, backend));
            }
            for &n in &self.proxies {
                if world.is_open(n) {
                    self.last_open[n] = world.now;
                }
                let is_overdue = |since: u64| world.now > since + self.move_time;
                let trouble = if !world.may_relay(n) {
                    "does not relay"
                } else if world.now > self.last_open[n] + NEW_USER_WAIT {
                    "places no new users"
                } else if world.oldest_move(n).is_some_and(is_overdue) {
                    "holds a move"
                } else {
                    continue;
                };
                world.fail("R3 sick proxy", format!("[{n}] {trouble}"));
            }
        }
    }

    /// One of the proxies restarts. The ring must close again without the sick one.
    fn restart_one(&self, world: &mut World) {
        let n = world.rng.pick(&self.proxies);
        say!(world, "[{n}] restarts");
        world.disturb(RECOVERY);
        world.stop(n, false);
        let pause = world.rng.pick(&[0, 3 * SECOND, 40 * SECOND]);
        world.pass(pause);
        world.boot(n);
        world.pass(RECOVERY);
    }
}

fn world(seed: u64, bug: Option<Bug>, print: bool) -> World {
    let mut rng = Rng::new(seed ^ 0x5107_1019);
    let fencing = seed % 2 == 1;
    let options = Options {
        fencing,
        strict: !fencing,
        users: USERS,
        proxied: if fencing { 100 } else { 50 },
        login_every: 500 * MS,
        ..calm_options(rng.pick(&[if fencing { 3 } else { 2 }, 3, 3, 4, 5]))
    };
    let mut world = World::of(options, (rng, Rng::new(!seed)), bug, print);
    // Scattered over the shards, so that each has a line of its own.
    let user = |number: u32| User {
        hash: number.wrapping_mul(0x9e37_79b1),
        tag: 0,
    };
    world.users = (1..).map(user).take(USERS).collect();
    world.topology.line_time = TABLE_TIME / USERS as u64;
    world
}

pub fn run(seed: u64, bug: Option<Bug>, print: bool) -> Outcome {
    let link = [Link::LosesBothWays, Link::LosesInbound, Link::Slow][(seed / 2 % 3) as usize];
    let outcome = finish(seed, world(seed, bug, print), |world| {
        let proxies = world.options.proxies;
        let joiner = world.rng.index(proxies);
        let mut majority = Majority {
            proxies: (0..proxies).filter(|&n| n != joiner).collect(),
            last_open: vec![0; proxies],
            // Moves wait for a proxy that answers lookups.
            move_time: MOVE_TIME + u64::from(link == Link::Slow) * 2 * TABLE_TIME,
        };
        world.pass(35 * SECOND);
        (0..USERS).for_each(|user| world.login(majority.proxies[0], 0, user));
        world.stop(joiner, false);
        world.pass(40 * SECOND);

        say!(world, "[{joiner}] starts: {link:?}");
        let topology = &mut world.topology;
        topology
            .narrow
            .extend((link == Link::Slow).then_some(joiner));
        topology
            .no_large_to
            .extend((link != Link::Slow).then_some(joiner));
        topology
            .no_large_from
            .extend((link == Link::LosesBothWays).then_some(joiner));
        world.boot(joiner);
        majority.watch(world, 4 * TABLE_TIME);
        if link != Link::Slow {
            if proxies > 2 {
                majority.restart_one(world);
            }
            majority.watch(world, 40 * SECOND);
            say!(world, "the link is repaired");
            world.topology.no_large_to.clear();
            world.topology.no_large_from.clear();
            majority.move_time += 2 * TABLE_TIME;
            majority.watch(world, 45 * SECOND);
        }
        world.pass(5 * SECOND);
        if let Some(text) = world.disagreement() {
            world.fail("L1 agreement", text);
        }
    });
    Outcome {
        variable: ONE_SEED,
        ..outcome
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

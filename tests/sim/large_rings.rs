//! Fenced rings of up to 48 proxies in two data centres, whose user table takes 30 s to send. The majority must keep its
//! leases when any minority is lost, and while a proxy joins.

use std::collections::BTreeSet;

use homing_core::UserHash;
use homing_core::ring::TierCommand;

use crate::bugs::Bug;
use crate::fencing::assert_serving;
use crate::node::backend_ip;
use crate::options::{MS, Options, SECOND};
use crate::report::Report;
use crate::rng::Rng;
use crate::sessions::User;
use crate::size::calm_options;
use crate::trace::say;
use crate::upgrades::Transferred;
use crate::world::World;
use crate::{Outcome, finish, number, run_all, scenario_seeds};

const ONE_SEED: &str = "HOMING_SIM_LARGE_SEED";
const USERS: usize = 150;
const TABLE_TIME: u64 = 30 * SECOND;
/// From the fault until new users are served again. A joining proxy gets the table, and passes it on.
const RECOVERY: u64 = 5 * TABLE_TIME;
const STEP: u64 = 100 * MS;

#[derive(Clone, Copy, Debug)]
enum Scenario {
    /// The smaller data centre is lost, and returns.
    LostSite,
    /// Any minority is lost, so the ring has many gaps.
    LostMinority,
    Restart,
    Upgrade,
}

const SCENARIOS: [Scenario; 4] = [
    Scenario::LostSite,
    Scenario::LostMinority,
    Scenario::Restart,
    Scenario::Upgrade,
];

fn world(proxies: usize, seed: u64, bug: Option<Bug>, print: bool) -> World {
    let options = Options {
        fencing: true,
        strict: false,
        users: USERS,
        proxied: 100,
        login_every: 2 * SECOND,
        ..calm_options(proxies)
    };
    let mut world = World::of(options, (Rng::new(seed), Rng::new(!seed)), bug, print);
    // Scattered over the shards, so that each has a line of its own.
    let user = |number: u32| User {
        hash: number.wrapping_mul(0x9e37_79b1),
        tag: 0,
    };
    world.users = (1..).map(user).take(USERS).collect();
    world.topology.remote.extend(proxies / 2 + 1..proxies);
    world.topology.line_time = TABLE_TIME / USERS as u64;
    // The ring is never so calm that a late answer would be a fault.
    world.disturbed = u64::MAX / 4;
    world
}

impl World {
    /// Runs until no proxy counts as restarted any more, and enters all users.
    fn fill_table(&mut self) {
        self.pass(35 * SECOND);
        assert_eq!(self.disagreement(), None);
        for user in 0..USERS {
            self.login(user % self.options.proxies, 0, user);
        }
        let pause = self.rng.between(SECOND, 2 * SECOND);
        self.pass(pause);
    }

    /// The proxies lose their power, or go on beyond a cut line. All links between the others are narrow.
    fn lose(&mut self, lost: &BTreeSet<usize>) -> Vec<usize> {
        let survivors = Vec::from_iter((0..self.options.proxies).filter(|n| !lost.contains(n)));
        let has_power = self.rng.percent(50);
        say!(self, "{lost:?} are lost, with power: {has_power}");
        for &n in lost {
            if has_power {
                self.blocked
                    .extend(survivors.iter().flat_map(|&other| [(n, other), (other, n)]));
            } else {
                self.stop(n, true);
            }
        }
        self.topology.narrow.extend(&survivors);
        survivors
    }

    /// The links to the returning data centre are narrow, and those within it are fast.
    fn restore_site(&mut self) {
        self.blocked.clear();
        for n in self.topology.remote.clone() {
            if self.nodes[n].process.is_none() {
                self.boot(n);
            }
        }
    }

    fn draw_minority(&mut self) -> BTreeSet<usize> {
        let mut all = Vec::from_iter(0..self.options.proxies);
        let most = (all.len() - 1) / 2;
        let count = self.rng.pick(&[most, most, most.div_ceil(2)]);
        (0..count)
            .map(|_| all.swap_remove(self.rng.index(all.len())))
            .collect()
    }

    /// One proxy behind a narrow link gets a new process. Returns the proxies that must keep their leases.
    fn rejoin_slowly(&mut self, is_upgrade: bool) -> Vec<usize> {
        let joiner = self.rng.index(self.options.proxies);
        self.topology.narrow.insert(joiner);
        if is_upgrade {
            assert!(self.upgrade(joiner, Transferred::Whole));
        } else {
            self.stop(joiner, false);
            let pause = self.rng.pick(&[0, 3 * SECOND, 15 * SECOND]);
            self.pass(pause);
            self.boot(joiner);
        }
        (0..self.options.proxies)
            .filter(|&n| is_upgrade || n != joiner)
            .collect()
    }

    fn move_a_user_at(&mut self, n: usize) {
        let user = self.rng.index(USERS);
        let backend = backend_ip(self.rng.index(self.options.backends));
        self.give_command(
            n,
            TierCommand::Move(UserHash(self.users[user].hash), backend),
        );
    }

    fn serves_new_user(&mut self, n: usize) -> bool {
        let (before, user) = (self.stats.answered, self.new_user());
        self.login(n, 0, user);
        self.stats.answered > before
    }

    fn is_in_closed_ring(&self, n: usize) -> bool {
        let standing = self.nodes[n].process.as_ref().unwrap().ring.standing();
        standing.synced && !standing.open
    }

    /// Moves users until the ring is closed and serves new ones. No lease of `holders` may fall to `least` meanwhile.
    fn expect_leases(&mut self, holders: &[usize], least: u64) {
        let begun = self.now;
        let is_whole_list =
            self.blocked.is_empty() && self.running_proxies().count() == self.options.proxies;
        while self.now < begun + RECOVERY && self.violation.is_none() {
            self.pass(STEP);
            if let Some(n) = holders
                .iter()
                .find(|&&n| self.lease_end(n) <= self.now + least)
            {
                let text = format!(
                    "[{n}] is left {} s, {} ms after the fault",
                    least / SECOND,
                    (self.now - begun) / MS
                );
                return self.fail("L6 leases", text);
            }
            let n = self.rng.pick(holders);
            if self.rng.percent(2) {
                self.move_a_user_at(n);
            }
            if self.now > begun + TABLE_TIME
                && holders.iter().all(|&n| self.is_in_closed_ring(n))
                && (!is_whole_list || self.disagreement().is_none())
                && self.serves_new_user(n)
            {
                say!(self, "recovered after {} s", (self.now - begun) / SECOND);
                return;
            }
        }
        self.fail(
            "L6 leases",
            format!("the ring stays open: {:?}", self.disagreement()),
        );
    }
}

/// The first seeds are one of each scenario in the smallest ring.
fn run(seed: u64, print: bool) -> Outcome {
    let index = usize::try_from(seed).unwrap();
    let scenario = SCENARIOS[index % SCENARIOS.len()];
    let proxies = [13, 25, 48, 13, 5][index / SCENARIOS.len() % 5];
    let outcome = finish(seed, world(proxies, seed, None, print), |world| {
        world.fill_table();
        let (holders, least) = match scenario {
            Scenario::LostSite => (world.lose(&world.topology.remote.clone()), 0),
            Scenario::LostMinority => {
                let lost = world.draw_minority();
                (world.lose(&lost), 0)
            }
            Scenario::Restart => (world.rejoin_slowly(false), 8 * SECOND),
            Scenario::Upgrade => (world.rejoin_slowly(true), 8 * SECOND),
        };
        world.expect_leases(&holders, least);
        if matches!(scenario, Scenario::LostSite) {
            world.restore_site();
            world.expect_leases(&holders, 8 * SECOND);
        }
    });
    Outcome {
        variable: ONE_SEED,
        ..outcome
    }
}

/// Four seeds for each 500 of HOMING_SIM_SEEDS, or HOMING_SIM_LARGE_SEED alone.
#[test]
fn large_ring_seeds() {
    if std::env::var(ONE_SEED).is_ok() {
        assert_eq!(run(number(ONE_SEED, 0), true).violation, None);
        return;
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + scenario_seeds(SCENARIOS.len() as u64);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, false)));
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
}

/// A proxy loses its connections, and misses the moves of its users. It keeps its lease while the table with these
/// moves is on its way. Returns the name of the invariant that their logins elsewhere break.
pub fn miss_moves(bug: Option<Bug>) -> Option<&'static str> {
    let mut world = world(5, 1, bug, false);
    world.fill_table();
    let users = 0..12;
    // Half of all sessions are short.
    for user in users.clone().cycle().take(100) {
        world.login(4, 0, user);
    }
    let first_target = backend_ip(usize::from(
        world.known_at(3, 0).unwrap().0 == backend_ip(0),
    ));
    for user in users.clone() {
        let (backend, _) = world.known_at(3, user).unwrap();
        let target = backend_ip(usize::from(backend == backend_ip(0)));
        world.give_command(
            3,
            TierCommand::Move(UserHash(world.users[user].hash), target),
        );
    }
    world.await_announcement(3, 0, first_target);
    for link in world
        .links
        .values_mut()
        .filter(|link| link.ends.iter().any(|end| end.at.node == 4))
    {
        link.pipes.iter_mut().for_each(|pipe| pipe.dead = true);
    }
    world.topology.narrow.extend([3, 4]);
    world.topology.line_time *= 2;
    for _ in 0..16 {
        assert!(world.may_relay(4) || world.violation.is_some());
        world.pass(5 * SECOND);
        users.clone().for_each(|user| world.login(3, 0, user));
    }
    world.violation.map(|violation| violation.name)
}

#[test]
fn an_extended_lease_serves_known_users_and_places_no_new_ones() {
    let mut world = world(5, 1, None, false);
    world.fill_table();
    world.lose(&BTreeSet::from([4]));
    world.pass(15 * SECOND);
    assert!(world.serves_new_user(1));
    world.pass(6 * SECOND);
    assert!(!world.serves_new_user(1));
    let before = world.stats.answered;
    world.login(1, 0, 0);
    assert!(world.may_relay(1) && world.stats.answered > before);
}

#[test]
fn a_proxy_that_returns_while_its_gap_is_being_closed_costs_the_others_no_lease() {
    for seconds in [9, 14, 25] {
        let mut world = world(5, seconds, None, false);
        world.fill_table();
        world.topology.narrow.extend([3, 4]);
        world.isolate(4);
        assert_serving(&mut world, &[0, 1, 2, 3], seconds);
        world.blocked.clear();
        world.expect_leases(&[0, 1, 2, 3], 0);
        assert_eq!(world.violation, None, "after {seconds} s");
    }
}

//! A rack is drained and refilled in the time that its operator has given
//! (docs/protocol/ring-extensions.md, the pace of planned moves).

use std::num::NonZeroU32;

use homing_core::UserHash;
use homing_core::ring::{DrainPace, Graceful, Request, TierCommand};
use homing_wire::identity::BackendId;

use crate::node::backend_ip;
use crate::options::{MS, Options, SECOND};
use crate::report::Report;
use crate::rng::Rng;
use crate::size::calm_options;
use crate::upgrades::Transferred;
use crate::world::World;
use crate::{Outcome, finish, number, run_all};

/// Seeds of a run that says nothing else.
const SEEDS: u64 = 3;
const ONE_SEED: &str = "HOMING_SIM_PACE_SEED";
/// The time of a drain and of a refill. Within the limit on parallel moves, a tenth of the users fit in.
const WITHIN: u32 = 20;
/// The last moves begin at the end of the time, and take the kick delay.
const KEPT: u64 = (WITHIN as u64 + 5) * SECOND;

/// A calm ring of three with 40 backends. The first 20 are the rack, whose users have entries and no sessions.
struct Rack {
    world: World,
    backends: Vec<BackendId>,
    users: Vec<usize>,
}

impl Rack {
    fn new(change: impl FnOnce(&mut Options)) -> Rack {
        let mut options = Options {
            fencing: true,
            users: 2000,
            backends: 40,
            max_parallel_moves: 10,
            note_capacity: 65_536,
            ..calm_options(3)
        };
        change(&mut options);
        let backends = Vec::from_iter((0..options.backends / 2).map(backend_ip));
        let mut world = World::of(options, (Rng::new(1), Rng::new(2)), None, false);
        world.pass(30 * SECOND);
        let mut users = Vec::from_iter(0..world.users.len());
        for &user in &users {
            world.decide(0, 0, user);
        }
        world.pass(SECOND);
        users.retain(|&user| backends.contains(&world.known_at(0, user).unwrap().0));
        Rack {
            world,
            backends,
            users,
        }
    }

    fn is_inside(&self, user: usize) -> bool {
        self.backends
            .contains(&self.world.known_at(0, user).unwrap().0)
    }

    /// How many of the rack's users are on its backends.
    fn inside(&self) -> usize {
        self.users
            .iter()
            .filter(|&&user| self.is_inside(user))
            .count()
    }

    /// Gives the commands of `homing backend drain RANGE`, each backend's at another proxy.
    fn drain(&mut self, is_paced: bool, seconds: u32) {
        let proxies = self.world.options.proxies;
        let askers = Vec::from_iter((0..proxies).filter(|&n| !self.world.options.is_dovecot(n)));
        for is_deferred in [true, false] {
            for (&backend, &n) in self.backends.iter().zip(askers.iter().cycle()) {
                let is_there = |user: &&usize| self.world.known_at(0, **user).unwrap().0 == backend;
                let rate = rate_for(self.users.iter().filter(is_there).count(), seconds);
                let drain = TierCommand::Drain(
                    backend,
                    DrainPace {
                        rate,
                        is_paced,
                        is_deferred,
                    },
                );
                let mut request = Request::Command(drain);
                // Beside Dovecot a graceful command is refused, so only a rate can be given.
                if self.world.options.old.is_none() {
                    request = graceful(request, seconds, None);
                }
                self.world.ask(n, &request);
            }
            self.world.pass(500 * MS);
        }
    }

    fn refill(&mut self) {
        for &backend in &self.backends {
            self.world
                .ask(0, &Request::Command(TierCommand::CancelDrain(backend)));
        }
        self.world.pass(2 * SECOND);
        self.world
            .ask(0, &rebalance(rate_for(self.users.len(), WITHIN), WITHIN));
    }

    fn pass(&mut self, time: u64) {
        self.world.pass(time);
        assert_eq!(self.world.violation, None);
    }
}

fn rate_for(users: usize, seconds: u32) -> NonZeroU32 {
    NonZeroU32::new(u32::try_from(users).unwrap().div_ceil(seconds)).unwrap_or(NonZeroU32::MIN)
}

fn graceful(request: Request, seconds: u32, rate: Option<NonZeroU32>) -> Request {
    Request::Graceful(Graceful {
        request: Box::new(request),
        user: UserHash(0),
        seconds,
        rate,
    })
}

fn rebalance(rate: NonZeroU32, seconds: u32) -> Request {
    graceful(
        Request::ResetUsers {
            backend: None,
            max: None,
        },
        seconds,
        Some(rate),
    )
}

#[test]
fn the_drain_of_a_rack_and_its_refill_are_spread_over_their_time() {
    for fencing in [false, true] {
        let mut rack = Rack::new(|options| options.fencing = fencing);
        let all = rack.users.len();
        let about_half = all / 4..all * 3 / 4;
        rack.drain(true, WITHIN);
        rack.pass(8 * SECOND);
        assert!(
            about_half.contains(&rack.inside()),
            "{} of {all}",
            rack.inside()
        );
        rack.pass(KEPT - 8 * SECOND);
        assert_eq!(rack.inside(), 0, "fencing {fencing}");

        rack.refill();
        rack.pass(8 * SECOND);
        assert!(
            about_half.contains(&rack.inside()),
            "{} of {all}",
            rack.inside()
        );
        rack.pass(KEPT - 8 * SECOND);
        assert_eq!(rack.inside(), all, "fencing {fencing}");
    }
}

#[test]
fn the_limit_holds_unless_the_pace_is_given_and_every_proxy_allows_it() {
    type Change = fn(&mut Options);
    let cases: [(&str, bool, Change); 4] = [
        ("no time is given", false, |_| {}),
        ("a limit is set", true, |options| {
            options.has_move_limit = true
        }),
        ("a flush script", true, |options| {
            options.flush_script = true
        }),
        ("Dovecot", true, |options| options.old = Some((1, 9))),
    ];
    for (name, is_paced, change) in cases {
        let mut rack = Rack::new(|options| {
            options.users = 800;
            change(options);
        });
        rack.drain(is_paced, 5);
        rack.pass(9 * SECOND);
        // Ten moves of 2 s at a time. The three proxies may each begin theirs before they hear of the others'.
        let moved = rack.users.len() - rack.inside();
        assert!((10..=3 * 60).contains(&moved), "{name}: {moved}");
    }
}

#[test]
fn drains_pause_for_the_upgrade_of_another_proxy() {
    let mut rack = Rack::new(|options| options.users = 800);
    rack.drain(true, 2 * WITHIN);
    rack.pass(5 * SECOND);
    let begun = rack.world.now;
    assert!(rack.world.upgrade(1, Transferred::Whole));
    assert!(rack.world.now - begun < 10 * SECOND && rack.inside() > 0);
    rack.pass(2 * KEPT);
    assert_eq!(rack.inside(), 0);
}

/// The world checks S1 at each login.
#[test]
fn a_proxy_that_is_cut_off_during_the_refill_has_nobody_on_a_second_backend() {
    for fencing in [false, true] {
        let mut rack = Rack::new(|options| {
            options.fencing = fencing;
            options.strict = fencing;
            options.users = 800;
        });
        rack.drain(true, WITHIN);
        rack.pass(KEPT);
        rack.refill();
        rack.pass(3 * SECOND);
        let users = rack.users.clone();
        users.iter().for_each(|&user| rack.world.login(2, 0, user));
        rack.world.disturb(100 * SECOND);
        rack.world.isolate(2);
        for turn in 0..160 {
            if turn == 100 {
                rack.world.blocked.clear();
            }
            rack.world.login(turn % 3, 0, users[turn * 7 % users.len()]);
            rack.pass(SECOND);
        }
        assert_eq!(rack.inside(), users.len(), "fencing {fencing}");
        assert_eq!(rack.world.disagreement(), None);
    }
}

/// A seed with fencing and all faults, in which one backend after the other is drained and refilled.
fn run(seed: u64, print: bool) -> Outcome {
    let mut world = World::fenced(seed, None, print);
    world.options.max_parallel_moves = 1;
    world.options.login_every = world.options.login_every.min(SECOND);
    let outcome = finish(seed, world, |world| {
        world.run_until(30 * SECOND);
        while world.now < world.options.run && world.violation.is_none() {
            let backend = backend_ip(world.rng.index(world.options.backends));
            let n = world.rng.index(world.options.proxies);
            let rate = NonZeroU32::new(world.rng.pick(&[1, 5, 100])).unwrap();
            let pace = DrainPace {
                rate,
                is_paced: true,
                is_deferred: false,
            };
            world.give_command(n, TierCommand::Drain(backend, pace));
            world.pass(10 * SECOND);
            world.give_command(n, TierCommand::CancelDrain(backend));
            world.pass(SECOND);
            world.ask(n, &rebalance(rate, 8));
            world.pass(10 * SECOND);
        }
        world.pass(45 * SECOND);
    });
    Outcome {
        variable: ONE_SEED,
        ..outcome
    }
}

/// As [`crate::seeds`], with HOMING_SIM_PACE_SEED for one alone.
#[test]
fn pace_seeds() {
    if std::env::var(ONE_SEED).is_ok() {
        assert_eq!(run(number(ONE_SEED, 0), true).violation, None);
        return;
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", SEEDS);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, false)));
    assert!(report.is_clean(), "{}", report.failures());
}

//! Backends with many users go down, and those who come back are moved first
//! (docs/protocol/ring-extensions.md, evacuations).

use homing_core::ring::{Request, Ticket, TierCommand};
use homing_wire::identity::BackendId;

use crate::node::backend_ip;
use crate::options::{MS, Options, SECOND};
use crate::report::Report;
use crate::rng::Rng;
use crate::size::calm_options;
use crate::world::{Stats, World};
use crate::{Outcome, failover, finish, number, run_all};

/// Seeds of a run that says nothing else. In the first ones no login has to wait.
const SEEDS: u64 = 5;
const ONE_SEED: &str = "HOMING_SIM_EVACUATION_SEED";

/// A calm ring of three, whose users have entries and no sessions. Half of its backends are down.
struct Outage {
    world: World,
    down: Vec<BackendId>,
    /// The users of those backends, the last in the order of a flush first.
    users: Vec<usize>,
}

impl Outage {
    fn new(options: Options) -> Outage {
        let down = Vec::from_iter((options.backends / 2..options.backends).map(backend_ip));
        let mut world = World::of(options, (Rng::new(1), Rng::new(2)), None, false);
        world.run_until(30 * SECOND);
        let mut users = Vec::from_iter(0..world.users.len());
        for &user in &users {
            world.decide(0, 0, user);
        }
        world.run_until(world.now + SECOND);
        users.retain(|&user| down.contains(&world.known_at(0, user).unwrap().0));
        users.sort_by_key(|&user| !world.users[user].hash);
        for &backend in &down {
            world.ask(0, &Request::Command(TierCommand::Down(backend)));
        }
        world.run_until(world.now + 5 * SECOND);
        // Every world begins with one login.
        world.sessions.clear();
        world.stats = Stats::default();
        Outage { world, down, users }
    }

    /// Flushes each backend, as health does.
    fn flush(&mut self) {
        for (&backend, ticket) in self.down.iter().zip(Ticket::FIRST_OF_HEALTH.0..) {
            self.world.ask_with(0, Ticket(ticket), &flush_of(backend));
        }
        self.world.run_until(self.world.now + 100 * MS);
    }

    /// Users come back at all proxies, `pause` apart. Returns the longest wait, once all are served.
    fn come_back(&mut self, count: usize, pause: u64) -> u64 {
        let world = &mut self.world;
        for (at, &user) in self.users[..count].iter().enumerate() {
            world.login(at % 3, 0, user);
            world.run_until(world.now + pause);
        }
        world.run_until(world.now + 10 * SECOND);
        assert_eq!(world.violation, None);
        assert_eq!(world.stats.answered, count as u64);
        world.stats.longest_wait
    }

    fn sessions_at_down_backends(&self) -> usize {
        let sessions = self.world.sessions.values();
        sessions
            .filter(|session| self.down.contains(&session.backend))
            .count()
    }

    fn moved(&self) -> usize {
        let has_left = |user: &&usize| {
            !self
                .down
                .contains(&self.world.known_at(0, **user).unwrap().0)
        };
        self.users.iter().filter(has_left).count()
    }
}

fn flush_of(backend: BackendId) -> Request {
    Request::ResetUsers {
        backend: Some(backend),
        max: None,
    }
}

/// More flushes than can be active. Kicks take as long as at a frozen backend, so that a steady stream of moves would
/// overflow every roll call.
#[test]
fn users_who_come_back_are_served_within_five_seconds() {
    for fencing in [false, true] {
        let mut outage = Outage::new(Options {
            fencing,
            users: 2400,
            backends: 40,
            kick_time: 500 * MS,
            latency: (MS, 20 * MS),
            note_capacity: 65_536,
            ..calm_options(3)
        });
        outage.flush();
        let longest = outage.come_back(900, 7 * MS);
        assert!(longest < 5 * SECOND, "fencing {fencing}: {longest} ns");
        assert_eq!(outage.sessions_at_down_backends(), 0);
        outage.world.run_until(outage.world.now + 30 * SECOND);
        assert_eq!(outage.moved(), outage.users.len());
    }
}

#[test]
fn nobody_is_moved_before_the_flush() {
    let mut outage = Outage::new(calm_options(3));
    assert_eq!(outage.come_back(20, MS), 0);
    assert_eq!(outage.moved(), 0);
}

#[test]
fn the_users_who_are_left_stay_at_a_backend_that_returns_in_a_slow_start() {
    let mut outage = Outage::new(Options {
        max_parallel_moves: 1,
        ..calm_options(3)
    });
    outage.flush();
    for &backend in &outage.down {
        let low_weight = TierCommand::UpdateBackend {
            backend,
            tag: None,
            weight: Some(1),
        };
        outage.world.ask(0, &Request::Command(low_weight));
        outage
            .world
            .ask(0, &Request::Command(TierCommand::Up(backend)));
    }
    outage.world.run_until(outage.world.now + 20 * SECOND);
    assert_eq!(outage.moved(), 1);
}

/// Each move takes 2 s, so ten seconds have six rounds.
#[test]
fn waiting_users_go_first_within_the_limit_of_the_operator() {
    let mut outage = Outage::new(Options {
        max_parallel_moves: 5,
        has_move_limit: true,
        ..calm_options(3)
    });
    outage.flush();
    outage.come_back(10, MS);
    assert_eq!(outage.sessions_at_down_backends(), 0);
    assert!(outage.moved() <= 6 * 5, "{}", outage.moved());
}

/// A backend that an operator has disabled may work.
#[test]
fn logins_go_to_the_old_backend_if_the_limit_is_too_low_for_them() {
    let mut outage = Outage::new(Options {
        max_parallel_moves: 1,
        has_move_limit: true,
        ..calm_options(3)
    });
    outage.flush();
    outage.come_back(50, 20 * MS);
    assert!(outage.sessions_at_down_backends() > 0);
}

/// One move at a time makes the flush of a few users an evacuation.
fn narrow(seed: u64, options: &mut Options) {
    options.max_parallel_moves = 1;
    options.has_move_limit = seed % 5 == 4;
    options.login_every = options.login_every.min(SECOND);
}

/// A seed with fencing and all faults, in which one backend after the other is disabled.
fn run_fenced(seed: u64, print: bool) -> Outcome {
    let mut world = World::fenced(seed, None, print);
    narrow(seed, &mut world.options);
    finish(seed, world, |world| {
        world.run_until(30 * SECOND);
        // The last round ends before the run, since its commands would cross those that follow the run.
        while world.now + 16 * SECOND < world.options.run && world.violation.is_none() {
            let backend = backend_ip(world.rng.index(world.options.backends));
            let at = world.rng.index(world.options.proxies);
            world.give_command(at, TierCommand::Down(backend));
            world.run_until(world.now + SECOND);
            world.ask(at, &flush_of(backend));
            world.run_until(world.now + 15 * SECOND);
            world.give_command(at, TierCommand::Up(backend));
        }
        world.run_until(world.now + 45 * SECOND);
    })
}

/// Even seeds are those of fencing, and odd ones those of health.
fn run(seed: u64, print: bool) -> Outcome {
    let outcome = if seed.is_multiple_of(2) {
        run_fenced(seed, print)
    } else {
        failover::run_with(seed, None, print, |options| narrow(seed, options))
    };
    Outcome {
        variable: ONE_SEED,
        ..outcome
    }
}

/// As [`crate::seeds`], with HOMING_SIM_EVACUATION_SEED for one alone.
#[test]
fn evacuation_seeds() {
    if std::env::var(ONE_SEED).is_ok() {
        assert_eq!(run(number(ONE_SEED, 0), true).violation, None);
        return;
    }
    let from = number("HOMING_SIM_FROM", 0);
    let outcomes = run_all(from..from + number("HOMING_SIM_SEEDS", SEEDS), |seed| {
        run(seed, false)
    });
    let has_requests = |outcome: &&Outcome| outcome.stats.move_requests > 0;
    let with_requests = outcomes.iter().filter(has_requests).count();
    println!("logins have requested their moves in {with_requests} seeds");
    let report = Report::of(|| outcomes);
    assert!(report.is_clean(), "{}", report.failures());
    assert!(with_requests > 0);
}

#[test]
fn the_latest_move_of_a_serial_drain_is_not_overdue() {
    assert_eq!(run(826, false).violation, None);
}

/// The drain has left no session, so the backend needs no fence command.
#[test]
fn a_backend_that_fails_after_its_drain_goes_down_unfenced() {
    assert_eq!(run(791, false).violation, None);
}

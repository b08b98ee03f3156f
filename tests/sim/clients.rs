//! Seeds and scenarios with the simulator on both sides of the seam: clients log in, give commands and get mail, while
//! the ring moves and kicks them.

use homing_core::UserHash;
use homing_core::ring::{Graceful, Request, TierCommand};
use homing_wire::identity::BackendId;

use crate::mail_threads::ClientStats;
use crate::node::backend_ip;
use crate::options::{MS, Options, SECOND};
use crate::report::Report;
use crate::rng::Rng;
use crate::size::calm_options;
use crate::world::World;
use crate::{Outcome, finish, number, run_all};

/// Seeds of a run that says nothing else.
const SEEDS: u64 = 10;
const ONE_SEED: &str = "HOMING_SIM_CLIENT_SEED";

fn world(seed: u64, options: Options, print: bool) -> World {
    let options = Options {
        proxied: 100,
        has_clients: true,
        keeps_replaced_timers: !options.fencing,
        ..options
    };
    let mut world = World::of(options, (Rng::new(seed), Rng::new(!seed)), None, print);
    world.claims = Rng::new(seed.rotate_left(16) + 1);
    world
}

/// Even seeds have no faults. Odd ones have fencing, and all its faults. So no fault excuses anything.
fn run(seed: u64, print: bool) -> Outcome {
    let mut options = World::fenced(seed, None, false).options;
    options.run = 120 * SECOND;
    options.users = options.users.min(10);
    options.login_every = 300 * MS;
    options.late_kicks = 0;
    if seed.is_multiple_of(2) {
        options.fencing = false;
        options.strict = true;
        options.faults.clear();
        options.skew = options.skew.min(499 * MS);
    }
    let outcome = finish(seed, world(seed, options, print), |world| {
        world.run_until(world.options.run + 30 * SECOND);
    });
    Outcome {
        variable: ONE_SEED,
        ..outcome
    }
}

#[test]
fn client_seeds() {
    if std::env::var(ONE_SEED).is_ok() {
        return assert_eq!(run(number(ONE_SEED, 0), true).violation, None);
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", SEEDS);
    let mut stats = Vec::new();
    let report = Report::of(|| {
        let all = run_all(seeds, |seed| run(seed, false));
        stats.extend(all.iter().map(|outcome| outcome.stats.clients.clone()));
        all
    });
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
    let occurs = |count: fn(&ClientStats) -> u64| stats.iter().any(|seed| count(seed) > 0);
    assert!(occurs(|seed| seed.turned_back));
    assert!(occurs(|seed| seed.held_up));
    assert!(occurs(|seed| seed.kicked_logins));
    assert!(occurs(|seed| seed.graceful_ends));
}

/// No backend is in service. A delayed USERS line brings a user back while the flush waits for another one.
#[test]
fn a_flush_kicks_a_user_who_has_arrived_during_its_pass() {
    assert_eq!(run(676, false).violation, None);
}

/// The backend gets its weight back between two passes of a graceful flush.
#[test]
fn a_flush_forgets_nobody_on_a_backend_that_is_in_service_again() {
    assert_eq!(run(926, false).violation, None);
}

/// A calm ring whose only user logs in, or gets mail, several times a second.
fn with_busy_user() -> World {
    let options = Options {
        users: 1,
        login_every: 300 * MS,
        ..calm_options(3)
    };
    let mut world = world(1, options, false);
    world.run_until(40 * SECOND);
    world
}

fn home(world: &World) -> BackendId {
    world.known_at(0, 0).expect("the user has logged in").0
}

/// Moves the busy user five times, each time by the request that `wrap` makes of the move.
fn move_busy_user(wrap: impl Fn(Request, UserHash) -> Request) -> ClientStats {
    let mut world = with_busy_user();
    let user = UserHash(world.users[0].hash);
    for _ in 0..5 {
        let to = backend_ip(usize::from(home(&world) == backend_ip(0)));
        world.ask(
            0,
            &wrap(Request::Command(TierCommand::Move(user, to)), user),
        );
        world.pass(60 * SECOND);
        assert_eq!(world.violation, None);
        assert_eq!(home(&world), to);
    }
    world.stats.clients
}

#[test]
fn a_planned_move_cuts_commands_but_no_delivery() {
    let stats = move_busy_user(|request, _| request);
    assert!(stats.cut_commands > 0 && stats.held_up > 0, "{stats:?}");
    assert_eq!(stats.cut_tasks, 0);
}

#[test]
fn a_graceful_move_of_a_user_who_is_never_quiet_cuts_no_command() {
    let stats = move_busy_user(|request, user| {
        Request::Graceful(Graceful {
            rate: None,
            request: Box::new(request),
            user,
            seconds: 40,
        })
    });
    assert!(stats.graceful_ends > 0, "{stats:?}");
    assert_eq!(stats.cut_commands, 0, "{stats:?}");
}

#[test]
fn the_move_of_a_forgotten_user_ends_its_sessions_without_a_kick() {
    let mut world = with_busy_user();
    let old = home(&world);
    let user = UserHash(world.users[0].hash);
    let new = backend_ip(usize::from(old == backend_ip(0)));
    world.options.login_every = 1_000_000 * SECOND;
    world.pass(20 * SECOND);
    for command in [TierCommand::ForgetUsers(old), TierCommand::Move(user, new)] {
        assert!(world.give_command(0, command));
        world.pass(3 * SECOND);
    }
    assert_eq!(world.violation, None);
    assert_eq!(world.stats.kicks, 0);
    assert!(world.stats.clients.displaced > 0);
    assert!(
        world
            .sessions
            .values()
            .all(|session| session.backend != old)
    );
}

//! The world of `rules` with a pair: files gain and lose their `standby` while backends go down and come back.
//!
//! The seeds have fencing and partitions, so no fault excuses a user on both sides.

use homing_core::ring::{Answer, CommandError, Request, RequestError, TierCommand};

use crate::bugs::Bug;
use crate::options::{MS, SECOND};
use crate::report::Report;
use crate::rng::Rng;
use crate::rules::{Operation, RuleFiles};
use crate::standby::{backend, draw};
use crate::world::World;
use crate::{Outcome, finish, number, run_all};

/// Seeds of a run that says nothing else.
const SEEDS: u64 = 4;
const VARIABLE: &str = "HOMING_SIM_PAIR_RULES_SEED";
const STEPS: usize = 20;

fn order(n: usize, command: TierCommand, world: &mut World) {
    world.ask(n, &Request::Command(command));
}

fn operate(world: &mut World, rng: &mut Rng) {
    use Operation::{Reload, Reset, Restart, Upgrade, WriteStandby};
    let [n, other] = [(); 2].map(|()| rng.index(world.options.proxies));
    match rng.below(12) {
        0..=2 => order(n, TierCommand::Down(backend(0)), world),
        3..=4 => order(n, TierCommand::Up(backend(0)), world),
        5 => world.set_primaries(n, TierCommand::Down),
        6 => {
            world.set_primaries(n, TierCommand::Up);
            world.pass(SECOND);
            world.fail_back(other);
        }
        _ => {
            world.operate(n, WriteStandby(rng.percent(50)));
            world.operate(n, rng.pick(&[Reload, Reload, Upgrade, Restart, Reset]));
            // Perhaps before the others have heard of the change.
            if rng.percent(30) {
                order(other, TierCommand::Up(backend(0)), world);
            }
        }
    }
    world.pass(rng.pick(&[0, 50 * MS, 3 * SECOND, 15 * SECOND]));
}

fn world(seed: u64, print: bool) -> World {
    // Every fourth seed of `standby` lacks fencing.
    let mut world = draw(4 * seed + 1, print).with_rules(RuleFiles::default());
    world.options.login_every = 300 * MS;
    world
}

pub fn run(seed: u64, bug: Option<Bug>, print: bool) -> Outcome {
    let mut rng = Rng::new(seed ^ 0x7061_6972);
    let mut world = world(seed, print);
    world.bug = bug;
    let outcome = finish(seed, world, |world| {
        world.pass(20 * SECOND);
        for _ in 0..STEPS {
            operate(world, &mut rng);
        }
    });
    Outcome {
        variable: VARIABLE,
        ..outcome
    }
}

#[test]
fn pair_rules_seeds() {
    if std::env::var(VARIABLE).is_ok() {
        return assert_eq!(run(number(VARIABLE, 0), None, true).violation, None);
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", SEEDS);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, None, false)));
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
    assert!(
        report.has_claims(),
        "a tier that serves nobody splits nobody"
    );
}

/// A proxy is upgraded without the standby while another one enables it. Users are left at a standby that is down. A
/// tag fails back while its standby is down, or while a proxy drops the setting. A proxy learns its users from one that
/// waits with another setting. All proxies restart in turn during a failback.
#[test]
fn rare_races_put_nobody_on_both_sides() {
    for seed in [57, 146, 23, 396, 739, 828, 1685, 1071] {
        assert_eq!(run(seed, None, false).violation, None, "seed {seed}");
    }
}

#[test]
fn a_standby_stays_down_until_all_serving_proxies_have_it() {
    let mut world = world(0, false);
    world.options.faults.clear();
    let command = |world: &mut World, command| {
        order(0, command, world);
        world.pass(5 * SECOND);
        world.last_answer.take()
    };
    let set_standby = |world: &mut World, has_it, step| {
        world.operate(1, Operation::WriteStandby(has_it));
        assert!(world.operate(1, step));
        world.pass(40 * SECOND);
        assert_eq!(world.serving().len(), world.options.proxies);
    };
    world.pass(40 * SECOND);
    command(&mut world, TierCommand::Down(backend(0)));
    set_standby(&mut world, false, Operation::Restart);
    let Some(Answer::Failed(RequestError::Command(CommandError::DisputedStandby(_, dispute)))) =
        command(&mut world, TierCommand::Up(backend(0)))
    else {
        panic!("the standby is up");
    };
    assert_eq!(dispute.primary_at, world.nodes[1].id);
    set_standby(&mut world, true, Operation::Reload);
    assert_eq!(
        command(&mut world, TierCommand::Up(backend(0))),
        Some(Answer::Done)
    );
    assert_eq!(world.violation, None);
}

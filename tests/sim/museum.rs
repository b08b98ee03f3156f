//! The simulator is worth as much as it finds: bugs are put in, and must be found.

use std::time::Duration;

use homing_core::UserHash;
use homing_core::ring::{Limits, TierCommand};

use crate::node::{backend_ip, limits};
use crate::options::{Options, SECOND};
use crate::rng::Rng;
use crate::size::{calm, calm_options};
use crate::{Bug, Outcome, World, run};

/// Seeds in which a bug must show.
const SEEDS: usize = 1000;

/// A seed that fails with the bug, and not in the same way without it. The one that found the bug last
/// is tried first: a search takes a minute.
fn finds(bug: Bug, first: u64) -> Option<(u64, &'static str)> {
    (first..).take(SEEDS).find_map(|seed| {
        let found = run(seed, Some(bug), false).violation?;
        let without = run(seed, None, false).violation;
        (without.as_ref().map(|it| it.name) != Some(found.name)).then_some((seed, found.name))
    })
}

fn assert_found(bug: Bug, first: u64) {
    let found = finds(bug, first);
    println!("{bug:?}: {found:?}");
    assert!(found.is_some(), "{bug:?} is not found within {SEEDS} seeds");
}

/// The canary: if this is not found, nothing is.
#[test]
fn users_that_nobody_is_told_of_are_found() {
    assert_found(Bug::UsersUntold, 4);
}

/// A ring repairs itself without CONNECT too, so seeds do not find this bug. It only takes longer.
#[test]
fn b2012_no_connect() {
    let is_back_at_once = |bug| {
        let options = Options {
            old: Some((1, 8)),
            ..calm_options(3)
        };
        let mut world = World::of(options, (Rng::new(1), Rng::new(2)), None, false);
        world.run_until(120 * SECOND);
        world.stop(1, false);
        world.run_until(world.now + 70 * SECOND);
        world.bug = bug;
        world.boot(1);
        world.run_until(world.now + 3 * SECOND);
        world.disagreement().is_none()
    };
    assert!(is_back_at_once(None));
    assert!(!is_back_at_once(Some(Bug::NoConnect)));
}

/// Between Homing proxies the stamps of commands decide, so seeds do not find this bug. Dovecot sends none.
#[test]
fn b2010_joiner_wins() {
    let weight_after_restart = |bug| {
        let options = Options {
            old: Some((1, 8)),
            ..calm_options(2)
        };
        let mut world = World::of(options, (Rng::new(1), Rng::new(2)), bug, false);
        world.run_until(120 * SECOND);
        let backend = backend_ip(0);
        let command = TierCommand::SetBackend {
            backend,
            tag: None,
            weight: Some(150),
        };
        assert!(world.give_command(0, command));
        world.run_until(world.now + 60 * SECOND);
        world.stop(1, false);
        world.run_until(world.now + 70 * SECOND);
        world.boot(1);
        world.run_until(world.now + 60 * SECOND);
        let ring = &world.nodes[0].process.as_ref().unwrap().ring;
        ring.backends().find(backend).unwrap().weight
    };
    assert_eq!(weight_after_restart(None), 150);
    assert_eq!(weight_after_restart(Some(Bug::JoinerWins)), 10);
}

/// Only Dovecot needs DIRECTOR to be known as restarted. Without it, distant proxies keep the number of its
/// last command, and drop the next ones as duplicates.
#[test]
fn b2012_proxies_untold() {
    let forgets_numbers_at_restart = |bug| {
        let options = Options {
            old: Some((1, 8)),
            ..calm_options(5)
        };
        let mut world = World::of(options, (Rng::new(1), Rng::new(2)), None, false);
        let last_number = |world: &World| {
            let distant = &world.nodes[3].process.as_ref().unwrap().ring;
            distant.members().get(world.nodes[1].id).unwrap().last_seq
        };
        world.pass(120 * SECOND);
        for user in 0..20 {
            let user = UserHash(world.users[user].hash);
            assert!(world.give_command(1, TierCommand::Move(user, backend_ip(0))));
        }
        world.pass(40 * SECOND);
        let before = last_number(&world);
        world.bug = bug;
        world.stop(1, false);
        world.pass(70 * SECOND);
        world.boot(1);
        world.pass(20 * SECOND);
        last_number(&world) < before
    };
    assert!(forgets_numbers_at_restart(None));
    assert!(!forgets_numbers_at_restart(Some(Bug::ProxiesUntold)));
}

/// A proxy with a shorter `director_user_kick_delay` may move a user again while the others still wait.
#[test]
fn b2016_kills_untold() {
    let second_move_ends = |bug| {
        let mut world = calm(3);
        world.bug = bug;
        let limits = Limits {
            kick_delay: Duration::from_millis(100),
            ..limits(&world.options, world.nodes[0].clocks(world.now))
        };
        let process = world.nodes[0].process.as_mut().unwrap();
        process.ring.set_limits(limits);
        let user = UserHash(world.users[0].hash);
        for backend in 0..3 {
            assert!(world.give_command(0, TierCommand::Move(user, backend_ip(backend))));
            world.pass(if backend == 0 { 10 * SECOND } else { SECOND });
        }
        world.pass(5 * SECOND);
        let flags = &world.nodes[0].process.as_ref().unwrap().flags;
        flags.values().all(|flags| flags.killing.is_none())
    };
    assert!(second_move_ends(None));
    assert!(!second_move_ends(Some(Bug::KillsUntold)));
}

/// A test for each bug, with the seed that is tried first.
macro_rules! found {
    ($($name:ident: $bug:ident $first:literal,)*) => {
        $(
            #[test]
            fn $name() {
                assert_found(Bug::$bug, $first);
            }
        )*
    };
}

found! {
    b2010_no_pings: NoPings 2,
    b2012_sync_once: SyncOnce 274,
    b2014_no_conflict_kick: NoConflictKick 122,
    b2014_weak_unreturned: WeakUnreturned 88,
    b2015_hash_unsaid: HashUnsaid 46,
    b2017_move_late: MoveLate 95,
    joiner_untold: JoinerUntold 4,
    notes_forgotten: NotesForgotten 88,
    no_wakes: NoWakes 653,
    no_sweep: NoSweep 17,
}

fn assert_health_breaks(invariant: &str, bug: Bug, first: u64) {
    assert_breaks(crate::failover::run, invariant, bug, first);
}

/// The seeds of this kind must find that the bug breaks this invariant. `first` is the one that found it last.
fn assert_breaks(
    run: fn(u64, Option<Bug>, bool) -> Outcome,
    invariant: &str,
    bug: Bug,
    first: u64,
) {
    assert_breaks_in(first.., run, invariant, bug);
}

fn assert_breaks_in(
    seeds: impl Iterator<Item = u64>,
    run: fn(u64, Option<Bug>, bool) -> Outcome,
    invariant: &str,
    bug: Bug,
) {
    let found = seeds.take(SEEDS).find(|&seed| {
        let violation = |bug| run(seed, bug, false).violation;
        violation(Some(bug)).is_some_and(|found| found.name.starts_with(invariant))
            && violation(None).is_none()
    });
    println!("{bug:?}: {found:?}");
    assert!(found.is_some(), "{bug:?} is not found within {SEEDS} seeds");
}

#[test]
fn sick_leader_without_quorum() {
    assert_breaks(crate::sickness::run, "R1", Bug::LeaderWithoutQuorum, 0);
}

#[test]
fn rules_of_a_refused_file() {
    assert_breaks(crate::rules::run, "R3", Bug::RulesUnsaved, 9);
}

#[test]
fn rules_of_a_returning_standby() {
    assert_breaks(
        crate::rules_of_pairs::run,
        "S1",
        Bug::DownStandbyUntold,
        463,
    );
}

#[test]
fn health_enable_unheard() {
    assert_health_breaks("R1", Bug::EnableUnheard, 10);
}

#[test]
fn health_restart_fenced() {
    assert_health_breaks("R2", Bug::RestartFenced, 7);
}

#[test]
fn health_rejection_votes() {
    assert_health_breaks("R2", Bug::RejectionVotes, 1);
}

#[test]
fn health_sessions_assumed() {
    assert_health_breaks("R1", Bug::SessionsAssumed, 35);
}

#[test]
fn health_passes_discarded() {
    assert_health_breaks("R1", Bug::PassesDiscarded, 60);
}

#[test]
fn health_tie_blocks_flush() {
    assert_health_breaks("R1", Bug::TieBlocksFlush, 222);
}

/// A test for each bug that `overlaps` must find, with the invariant and the seed that is tried first. The
/// further seeds have the same combination of outage and event.
macro_rules! found_in_overlaps {
    ($($name:ident: $bug:ident $invariant:literal $first:literal,)*) => {
        $(
            #[test]
            fn $name() {
                let seeds = ($first..).step_by(crate::overlaps::COMBINATIONS);
                assert_breaks_in(seeds, crate::overlaps::run, $invariant, Bug::$bug);
            }
        )*
    };
}

found_in_overlaps! {
    overlap_missed_probe_is_outage: MissedProbeIsOutage "R1 failover" 3048,
    overlap_rejecting_backend_returns: RejectionPasses "R2 rejecting backend" 0,
    overlap_rejecting_standby_takes_over: RejectionPasses "R2 needless failover" 447,
    overlap_emptied_passdb_is_fenced: RejectionVotes "R2 needless fence" 2600,
    overlap_greeting_excuses_close: GreetingExcusesClose "R1 failover" 84,
    overlap_full_backend_uncounted: FullUncounted "R1 failover" 1412,
}

#[test]
fn a_roll_call_that_overtakes_the_table_must_release_no_move() {
    let broken = crate::large_rings::miss_moves;
    assert_eq!(broken(Some(Bug::ReverseCallConfirms)), Some("S1 fenced"));
    assert_eq!(broken(None), None);
}

#[test]
fn a_proxy_behind_a_wrong_mtu_must_not_open_the_ring() {
    for seed in [0, 1] {
        let broken = |bug| crate::slow_joins::run(seed, bug, false).violation;
        let found = broken(Some(Bug::DoneAtOnce));
        assert_eq!(found.map(|found| found.name), Some("R3 sick proxy"));
        assert_eq!(broken(None), None);
    }
}

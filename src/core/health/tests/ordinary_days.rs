//! Events that need no failover, each beside its twin that does.

use super::fence::{fencing, tier};
use super::*;
use crate::pairs::PairRole;

const BOOTING: &str = "not fenced: it may be booting after a shared failure";

impl World {
    pub(super) fn fail_by(&mut self, backend: u8, kind: FailureKind) {
        self.fail(backend);
        self.let_fence_succeed(backend);
        for node in &mut self.nodes {
            node.kinds.insert(ip(backend), kind);
        }
    }

    #[track_caller]
    pub(super) fn assert_untouched_for(&mut self, seconds: u64) {
        self.run(seconds);
        assert_eq!((self.runners().len(), self.request_count()), (0, 0));
    }

    #[track_caller]
    pub(super) fn assert_down_after(&mut self, seconds: u64) {
        self.run(seconds);
        assert_eq!(self.down(0), [1]);
    }
}

/// All four backends have been off for longer than the boot time, and all but the first are back.
fn after_power_cut() -> World {
    let mut world = tier(3, 4);
    (1..=4).for_each(|backend| world.fail_by(backend, FailureKind::NoGreeting));
    world.assert_untouched_for(310);
    (2..=4).for_each(|backend| world.mend(backend));
    world.assert_untouched_for(10);
    world.all_say(1, BOOTING);
    world
}

#[test]
fn a_restart_is_not_fenced_and_a_crash_is() {
    let mut world = tier(3, 4);
    world.fail_by(1, FailureKind::Refused);
    world.assert_untouched_for(29);
    world.all_say(
        1,
        "not fenced: it refuses connections and may be restarting",
    );
    world.mend(1);
    world.assert_untouched_for(SOON);
    world.all_say(1, "in service");

    world.fail(1);
    world.assert_untouched_for(30);
    world.assert_down_after(SOON);
    assert_eq!(world.runners(), [0]);
}

#[test]
fn a_reload_with_another_check_keeps_the_results_and_waits_of_the_rest() {
    let mut policy = fencing();
    let added = Plan {
        name: "lmtp".to_owned(),
        failover: false,
        ..policy.checks[0].clone()
    };
    policy.checks.insert(0, added);
    let mut world = tier(3, 4);
    world.fail_by(1, FailureKind::Refused);
    world.assert_untouched_for(25);
    for node in &mut world.nodes {
        node.health.set_policy(policy.clone());
        assert_eq!(node.health.verdict(ip(1)).0, Verdict::Failed);
    }
    world.assert_untouched_for(4);
    world.assert_down_after(SOON);
}

#[test]
fn a_slow_check_shows_no_old_failure_when_its_backend_returns() {
    let mut policy = policy();
    policy.checks.push(Plan {
        name: "storage".to_owned(),
        rhythm: Rhythm {
            interval: 100 * Mono::SECOND,
            ..RHYTHM
        },
        failover: false,
        ..policy.checks[0].clone()
    });
    let mut world = World::new(1, 4, &policy);
    let failing = |world: &World| {
        let rows = world.nodes[0].health.rows(world.now);
        rows.iter().filter(|row| row.is_failing).count()
    };
    world.fail(1);
    for _ in 0..110 {
        if failing(&world) < 2 {
            world.run(1);
        }
    }
    world.assert_down_after(SOON);
    assert_eq!(failing(&world), 2);
    world.mend(1);
    world.run(SOON);
    assert_eq!((world.down(0).len(), failing(&world)), (0, 0));
}

#[test]
fn a_frozen_backend_gets_no_delay_nor_a_stopped_one_without_a_fence_command() {
    for (policy, kind) in [
        (fencing(), FailureKind::NoGreeting),
        (policy(), FailureKind::Refused),
    ] {
        let mut world = World::new(3, 4, &policy);
        world.run(5);
        world.fail_by(1, kind);
        world.assert_down_after(SOON);
    }
}

#[test]
fn a_backend_of_a_shared_failure_gets_five_minutes_once() {
    let mut world = after_power_cut();
    world.kill(0);
    world.start(0, 1);
    world.assert_untouched_for(100);
    (2..=4).for_each(|backend| world.fail(backend));
    world.assert_untouched_for(20);
    (2..=4).for_each(|backend| world.mend(backend));
    world.assert_untouched_for(165);
    world.assert_down_after(15);
}

#[test]
fn a_pass_an_overrule_or_a_lower_floor_ends_the_five_minutes() {
    let endings: [fn(&mut World); 3] = [
        |world| {
            world.mend(1);
            world.run(2);
            world.fail(1);
        },
        |world| world.nodes[1].health.overrule_fence(ip(1), world.now),
        |world| {
            for node in &mut world.nodes {
                node.health.set_policy(Policy {
                    floor: 25,
                    ..fencing()
                });
            }
        },
    ];
    for end in endings {
        let mut world = after_power_cut();
        end(&mut world);
        world.assert_down_after(SOON);
    }
}

#[test]
fn a_proxy_that_starts_without_its_network_grants_no_time() {
    let mut world = tier(3, 4);
    world.kill(0);
    world.start(0, 1);
    world.nodes[0].blind.extend((1..=4).map(ip));
    world.run(2);
    world.fail_by(1, FailureKind::NoGreeting);
    (2..=4).for_each(|backend| world.mend(backend));
    world.assert_down_after(SOON);
}

#[test]
fn a_check_that_fails_everywhere_grants_no_time_for_another_failure() {
    let mut policy = fencing();
    policy.checks.push(policy.checks[0].clone());
    let mut world = World::new(3, 4, &policy);
    world.nodes.iter_mut().for_each(|node| node.no_login = true);
    world.assert_untouched_for(20);
    world.fail_by(1, FailureKind::NoGreeting);
    world.assert_down_after(SOON);
}

#[test]
fn a_drained_backend_is_fenced_only_with_users_or_in_a_pair() {
    for (users, role, commands) in [(0, None, 0), (1, None, 1), (0, Some(PairRole::Primary), 1)] {
        let mut world = tier(3, 4);
        for node in &mut world.nodes {
            let backend = node.list.get_mut(&ip(1)).unwrap();
            *backend = Backend {
                weight: 0,
                is_drained: true,
                users,
                role,
                ..backend.clone()
            };
        }
        world.fail_by(1, FailureKind::NoGreeting);
        world.assert_down_after(SOON);
        assert_eq!(world.runners().len(), commands);
    }
}

#[test]
fn a_missed_probe_elsewhere_grants_no_boot_time_and_a_check_that_is_down_does() {
    for (missed, is_outage) in [(1, false), (2, false), (3, true)] {
        let mut world = tier(1, 2);
        (1..=2).for_each(|backend| world.fail_by(backend, FailureKind::NoGreeting));
        let probe = Probe {
            backend: ip(2),
            check: 0,
        };
        let failures = |world: &World| {
            let watch = &world.nodes[0].health.watches[&probe];
            watch.against + 3 * u32::from(watch.state == State::Down)
        };
        for _ in 0..20 {
            if failures(&world) < missed {
                world.run_ticks(1);
            }
        }
        world.mend(2);
        if is_outage {
            world.assert_untouched_for(280);
        }
        world.assert_down_after(SOON + 25 * u64::from(is_outage));
    }
}

/// The first backend is back so soon that it passes a probe before the check of the second is down.
#[test]
fn a_check_that_is_down_and_has_begun_to_pass_grants_the_boot_time() {
    let mut world = tier(1, 2);
    let watch = |world: &World, backend| {
        let mut watches = world.nodes[0].health.watches_of(ip(backend));
        let (_, watch) = watches.next().unwrap();
        (watch.state, watch.against)
    };
    let run_until = |world: &mut World, backend, expected| {
        let is_reached = (0..100).any(|_| {
            world.run_ticks(1);
            watch(world, backend) == expected
        });
        assert!(is_reached, "{expected:?}");
    };
    world.fail_by(2, FailureKind::NoGreeting);
    run_until(&mut world, 2, (State::Up, 1));
    world.fail_by(1, FailureKind::NoGreeting);
    run_until(&mut world, 2, (State::Down, 0));
    world.mend(2);
    let probe = Probe {
        backend: ip(2),
        check: 0,
    };
    // A probe that was waiting for its connection passes at once.
    let now = world.now;
    let second = world.nodes[0].health.watches.get_mut(&probe).unwrap();
    second.recheck(now);
    run_until(&mut world, 2, (State::Down, 1));
    assert_eq!(watch(&world, 1).0, State::Up);
    world.assert_untouched_for(280);
    world.assert_down_after(SOON + 25);
}

#[test]
fn after_a_start_one_failed_probe_elsewhere_grants_the_boot_time() {
    let mut world = tier(1, 2);
    (1..=2).for_each(|backend| world.fail_by(backend, FailureKind::NoGreeting));
    world.power_cut();
    world.run_ticks(6);
    world.mend(2);
    world.assert_untouched_for(280);
    world.assert_down_after(40);
}

#[test]
fn the_command_is_told_of_a_relapse_and_all_proxies_of_its_success() {
    let mut world = World::new(
        3,
        4,
        &Policy {
            relapse_wait: 60 * Mono::SECOND,
            ..fencing()
        },
    );
    for good_for in [5, 20, 120] {
        world.mend(1);
        world.run(good_for);
        let failed = world.now;
        world.fail_by(1, FailureKind::NoGreeting);
        world.assert_down_after(SOON);
        world.all_say(1, "down by health, and fenced: imap: refused");
        let successes = std::mem::take(&mut world.commands.successes);
        assert!(
            successes.len() == 3 && successes.iter().all(|began| *began > failed),
            "{successes:?}"
        );
    }
    assert_eq!(world.commands.relapses, [false, true, false]);

    let mut world = after_power_cut();
    world.nodes[0].health.overrule_fence(ip(1), world.now);
    world.assert_down_after(SOON);
    assert!(world.commands.successes.is_empty());
    assert_eq!(world.decision(0, 1), "down by health");
}

#[test]
fn a_backend_that_has_stayed_in_service_recovers_with_its_last_check() {
    let mut policy = fencing();
    policy.checks.push(policy.checks[0].clone());
    let mut world = World::new(3, 4, &policy);
    world.run(5);
    (1..=4).for_each(|backend| world.fail(backend));
    world.assert_untouched_for(20);
    world.nodes[0].no_login = true;
    (1..=4).for_each(|backend| world.mend(backend));
    world.run(SOON);
    assert_eq!([0, 1].map(|at| world.nodes[at].recovered.len()), [0, 4]);
}

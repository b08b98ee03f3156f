//! Which failovers count as under way, at the leader and at the other proxies.

use super::fence::tier;
use super::*;

impl World {
    fn stop(&mut self, backend: u8) {
        self.fail(backend);
        for node in &mut self.nodes {
            node.kinds.insert(ip(backend), FailureKind::Refused);
        }
    }

    #[track_caller]
    fn assert_under_way(&self, expected: &[u8]) {
        let expected = BTreeSet::from_iter(expected.iter().copied().map(ip));
        for node in &self.nodes {
            assert_eq!(
                node.health.failovers_under_way(),
                expected,
                "{:?}",
                self.now
            );
        }
    }
}

#[test]
fn a_failover_is_under_way_from_the_first_failed_probe_until_the_users_have_moved() {
    let mut world = tier(3, 4);
    world.assert_under_way(&[]);
    world.stop(1);
    world.let_fence_succeed(1);
    world.run(2);
    let has_users = |world: &World| world.nodes[0].list[&ip(1)].users > 0;
    let began = world.now;
    while has_users(&world) {
        assert!(world.now.since(began) < 60 * Mono::SECOND);
        world.assert_under_way(&[1]);
        world.run_ticks(1);
    }
    assert!(
        world.now.since(began) > 28 * Mono::SECOND,
        "the fence command has not waited"
    );
    world.run(1);
    world.assert_under_way(&[]);
}

#[test]
fn a_shared_failure_and_the_boot_time_after_it_are_no_failover() {
    let mut world = tier(3, 4);
    (1..=4).for_each(|backend| world.stop(backend));
    world.run(20);
    world.assert_under_way(&[]);
    (2..=4).for_each(|backend| world.mend(backend));
    world.run(20);
    world.all_say(1, "not fenced: it may be booting");
    world.assert_under_way(&[]);
}

#[test]
fn none_is_under_way_without_a_substitute_or_while_health_only_reports() {
    let reports = Policy {
        act: false,
        ..policy()
    };
    for (backends, policy) in [(1, policy()), (4, reports)] {
        let mut world = World::new(3, backends, &policy);
        world.run(5);
        world.stop(1);
        for _ in 0..SOON {
            world.run(1);
            world.assert_under_way(&[]);
        }
    }
}

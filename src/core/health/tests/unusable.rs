//! Checks that cannot be made.

use super::*;

/// Three proxies with two checks.
fn world() -> World {
    let mut policy = policy();
    policy.checks.push(policy.checks[0].clone());
    let mut world = World::new(3, 4, &policy);
    world.run(4);
    world
}

impl World {
    fn set_second_check_usable(&mut self, is_usable: bool) {
        let error = (!is_usable).then(|| (1, "no password".to_owned()));
        for node in &mut self.nodes {
            node.health
                .set_unusable_checks(error.clone().into_iter().collect());
        }
        self.run(SOON);
    }
}

#[test]
fn the_other_checks_vote_without_an_unusable_one() {
    let mut world = world();
    world.set_second_check_usable(false);
    let row = &world.nodes[0].health.rows(world.now)[1];
    assert_eq!(
        (row.state, row.error.as_deref(), row.tally.good),
        (State::Unknown, Some("not made: no password"), 3)
    );
    for restarts in [false, true] {
        if restarts {
            world.power_cut();
            world.set_second_check_usable(false);
        }
        world.fail(1);
        world.assert_down_after(SOON);
        world.mend(1);
        world.run(SOON);
        assert_eq!(world.down(0), [0; 0]);
    }
}

#[test]
fn a_backend_that_the_check_has_taken_down_stays_down_until_it_passes() {
    let mut world = world();
    world.fail(1);
    world.assert_down_after(SOON);
    world.set_second_check_usable(false);
    world.mend(1);
    world.assert_down_after(4 * SOON);
    world.power_cut();
    world.set_second_check_usable(false);
    world.assert_down_after(4 * SOON);
    world.set_second_check_usable(true);
    assert_eq!(world.down(0), [0; 0]);
}

#[test]
fn a_lack_of_descriptors_changes_no_state() {
    let mut world = world();
    let probe = Probe {
        backend: ip(1),
        check: 1,
    };
    let health = &mut world.nodes[0].health;
    health.not_probed(probe, "not made: too many open files".to_owned());
    let row = &health.rows(world.now)[1];
    assert_eq!((row.state, row.is_unusable), (State::Up, false));
    assert_eq!(health.verdict(ip(1)).0, Verdict::Good);
}

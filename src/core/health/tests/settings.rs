//! Proxies whose settings differ, or change.

use super::*;

fn without_checks() -> Policy {
    Policy {
        checks: Vec::new(),
        ..policy()
    }
}

fn only_tells() -> Policy {
    Policy {
        act: false,
        ..policy()
    }
}

#[test]
fn the_lowest_proxy_that_checks_and_acts_decides() {
    for idle in [only_tells(), without_checks()] {
        let mut world = World::new(3, 5, &policy());
        world.nodes[0].health.set_policy(idle.clone());
        world.run(5);
        world.fail(2);
        world.run(SOON);
        assert_eq!(world.down(0), [2], "{:?}", idle.act);
        assert!(world.nodes[0].requests.is_empty());
        assert_eq!(world.nodes[1].requests.len(), 2);
        assert_eq!(world.decision(1, 2), "down by health");
    }
}

#[test]
fn the_reason_is_the_true_one() {
    let mut world = World::new(3, 5, &only_tells());
    world.run(5);
    world.fail(2);
    world.run(SOON);
    for at in 0..3 {
        assert_eq!(world.decision(at, 2), "should be down: health_act is off");
    }
    // One of them acts, and hears nobody.
    world.nodes[2].health.set_policy(policy());
    world.kill(0);
    world.kill(1);
    world.run(SOON);
    let reason = "should be down: only 1 proxy heard, 2 must agree";
    assert_eq!(world.decision(2, 2), reason);
}

#[test]
fn what_health_took_down_it_names_until_it_brings_it_back() {
    let mut elsewhere = policy();
    elsewhere.checks[0].backends = [ip(2)].into();
    for (other, reason) in [
        (
            only_tells(),
            "health_act is off, homing backend enable brings it back",
        ),
        (without_checks(), "no check concerns it any more"),
        (elsewhere, "no check concerns it any more"),
    ] {
        let mut world = World::new(1, 4, &policy());
        world.run(2);
        world.fail(1);
        world.run(SOON);
        world.nodes[0].health.set_policy(other);
        world.mend(1);
        world.run(SOON);
        assert_eq!(world.down(0), [1]);
        assert!(
            world.decision(0, 1).contains(reason),
            "{}",
            world.decision(0, 1)
        );
        assert!(world.nodes[0].health.has_taken_down());
        let said = &world.nodes[0].said;
        let told = said
            .iter()
            .filter(|(level, text)| *level == Level::Warning && text.contains(reason));
        assert_eq!(told.count(), 1, "{said:?}");
        world.nodes[0].health.set_policy(policy());
        world.run(SOON);
        assert_eq!(world.down(0), [0u8; 0]);
        assert!(!world.nodes[0].health.has_taken_down());
    }
}

#[test]
fn after_a_restart_it_is_known_at_once_who_has_taken_a_backend_down() {
    let mut world = World::new(1, 4, &policy());
    world.run(2);
    world.fail(1);
    world.run(SOON);
    world.power_cut();
    world.run(1);
    assert_eq!(world.decision(0, 1), "down by health");
    let rows = world.nodes[0].health.rows(world.now);
    assert_eq!(rows[0].set_by(), "health");
}

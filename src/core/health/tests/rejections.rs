//! Checks whose password or certificate is rejected.

use super::fence::tier;
use super::*;

const KEPT_DOWN: &str = "down by health, and rejects a check that another backend has passed";

impl World {
    fn reject(&mut self, backend: u8) {
        self.fail_by(backend, FailureKind::Rejected);
    }

    fn exception(&self, backend: u8) -> Option<RecoveryException> {
        let rows = self.nodes[0].health.rows(self.now);
        let row = rows.iter().find(|row| row.backend == ip(backend));
        row.unwrap().exception
    }
}

#[test]
fn a_rejection_takes_no_backend_down() {
    let mut world = tier(3, 4);
    world.reject(1);
    world.assert_untouched_for(60);
    let row = &world.nodes[0].health.rows(world.now)[0];
    assert!(
        row.state == State::Down && row.is_rejected && row.passes_somewhere,
        "{row:?}"
    );
    assert!(!row.tally.is_any(), "{row:?}");
    assert_eq!(row.exception, Some(RecoveryException::RejectedCheck));
}

#[test]
fn a_backend_that_alone_rejects_stays_down_also_after_a_restart_of_the_proxies() {
    let mut world = tier(3, 4);
    world.fail_by(1, FailureKind::NoGreeting);
    world.assert_down_after(SOON);
    world.reject(1);
    world.assert_down_after(30);
    world.all_say(1, KEPT_DOWN);
    for _ in 0..10 {
        let requests = world.request_count();
        world.power_cut();
        world.assert_down_after(30);
        assert_eq!(world.request_count(), requests);
    }
    world.mend(1);
    world.run(SOON);
    world.all_say(1, "in service");
}

#[test]
fn with_an_expired_account_a_backend_fails_over_and_returns_as_usual() {
    let mut world = tier(3, 4);
    (1..=4).for_each(|backend| world.reject(backend));
    world.assert_untouched_for(30);
    assert_eq!(world.exception(1), None);
    world.fail_by(1, FailureKind::NoGreeting);
    world.run(1);
    world.reject(1);
    world.assert_untouched_for(SOON);
    world.fail_by(1, FailureKind::NoGreeting);
    world.assert_down_after(SOON);
    world.reject(1);
    world.run(SOON);
    world.all_say(1, "in service");
}

#[test]
fn a_standby_that_rejects_takes_over_only_if_its_primary_has_rejected_too() {
    for has_expired_everywhere in [false, true] {
        let mut world = super::standby::world(3, 2, false);
        world.reject(2);
        if has_expired_everywhere {
            world.reject(1);
        }
        world.assert_untouched_for(SOON);
        let warning = (!has_expired_everywhere).then_some(RecoveryException::RejectedCheck);
        assert_eq!(world.exception(2), warning);
        world.fail_by(1, FailureKind::Refused);
        world.run(60);
        assert_eq!(world.down(0) == [1], has_expired_everywhere);
    }
}

#[test]
fn a_pair_fails_over_by_its_own_rejections_whatever_another_pair_passes() {
    for has_primary_rejected in [false, true] {
        let mut world = World::new(3, 4, &policy());
        for (&id, backend) in world.nodes.iter_mut().flat_map(|node| &mut node.list) {
            let tag = if id <= ip(2) { "one" } else { "two" };
            backend.tag = tag.into();
            backend.role = Some(PairRole::of(id == ip(2) || id == ip(4), false));
            backend.users *= u64::from(PairRole::serves(backend.role));
        }
        world.run(5);
        world.reject(2);
        if has_primary_rejected {
            world.reject(1);
        }
        world.assert_untouched_for(SOON);
        let standby = &world.nodes[0].health.rows(world.now)[1];
        assert_eq!(standby.passes_somewhere, !has_primary_rejected);
        world.fail_by(1, FailureKind::Refused);
        world.run(60);
        assert_eq!(world.down(0) == [1], has_primary_rejected);
    }
}

#[test]
fn the_last_pass_of_a_backend_that_is_off_counts_unless_it_is_disabled() {
    for is_disabled in [false, true] {
        let mut world = tier(3, 5);
        for node in &mut world.nodes {
            node.list.get_mut(&ip(5)).unwrap().down = is_disabled;
        }
        world.fail_by(5, FailureKind::NoGreeting);
        world.run(2 * SOON);
        world.fail_by(1, FailureKind::NoGreeting);
        world.run(2 * SOON);
        assert_eq!(world.down(0), [1, 5]);
        (1..=4).for_each(|backend| world.reject(backend));
        world.run(2 * SOON);
        assert_eq!(world.down(0) == [5], is_disabled);
    }
}

#[test]
fn the_host_of_a_dormant_standby_proves_no_password() {
    let mut world = World::new(1, 3, &policy());
    let standby = world.nodes[0].list.get_mut(&ip(3)).unwrap();
    standby.tag = b"pair".to_vec();
    standby.role = Some(PairRole::Standby);
    standby.is_dormant = true;
    (1..=2).for_each(|backend| world.reject(backend));
    world.run(SOON);
    assert_eq!(world.nodes[0].health.verdict(ip(1)).0, Verdict::Good);
}

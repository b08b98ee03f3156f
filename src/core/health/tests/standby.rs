//! Tags with a standby. The ring's switch is not part of these tests.

use super::*;

/// The last backend is the standby.
pub(super) fn world(proxies: usize, backends: u8, has_failed_over: bool) -> World {
    let mut world = World::new(proxies, backends, &policy());
    for (address, backend) in world.nodes.iter_mut().flat_map(|it| &mut it.list) {
        backend.role = Some(PairRole::of(*address == ip(backends), has_failed_over));
        backend.users *= u64::from(PairRole::serves(backend.role));
    }
    world.run(5);
    world
}

#[test]
fn a_healthy_standby_lets_the_last_primaries_go() {
    for (proxies, backends) in [(1, 2), (3, 2), (3, 4)] {
        let mut world = world(proxies, backends, false);
        (1..backends).for_each(|it| world.fail(it));
        world.run(2 * SOON);
        assert_eq!(world.down(0), Vec::from_iter(1..backends));
        let said = &world.nodes[0].said;
        assert!(said.iter().all(|it| it.0 != Level::Error), "{said:?}");
    }
}

#[test]
fn the_floor_counts_only_primaries_while_one_of_them_works() {
    let mut world = world(1, 4, false);
    for backend in [1, 2] {
        world.fail(backend);
        world.run(SOON);
    }
    assert_eq!(world.down(0), [1]);
    assert!(world.decision(0, 2).contains("2 serve, 2 must"));
    world.fail(3);
    world.run(SOON);
    assert_eq!(world.down(0), [1, 2, 3]);
}

#[test]
fn a_primary_stays_while_its_standby_fails_too() {
    let mut world = world(1, 2, false);
    world.fail(1);
    world.fail(2);
    world.run(2 * SOON);
    assert_eq!(world.down(0), [2]);
    // It is behind until the primary is back.
    world.mend(2);
    world.run(2 * SOON);
    assert_eq!(world.down(0), [2]);
    world.mend(1);
    world.run(2 * SOON);
    assert_eq!(world.down(0), [0; 0]);
}

#[test]
fn an_active_standby_is_the_last_backend_whatever_its_primary_does() {
    let mut world = world(1, 2, true);
    world.fail(2);
    world.run(2 * SOON);
    assert_eq!(world.request_count(), 0);
    assert!(world.decision(0, 2).contains("1 serve, 1 must"));
    world.fail(1);
    world.run(SOON);
    assert_eq!(world.down(0), [1]);
}

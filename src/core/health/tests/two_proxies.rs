//! One of two proxies, after the other is lost or has stopped.

use super::fence::fencing;
use super::*;

/// The second proxy has gone, and then backend 1 fails.
fn survivor(quorum: u32, tell: impl FnOnce(&mut World)) -> World {
    let mut world = World::new(
        2,
        4,
        &Policy {
            quorum,
            ..fencing()
        },
    );
    world.let_fence_succeed(1);
    world.run(5);
    world.kill(1);
    tell(&mut world);
    world.fail(1);
    world.run(3 * SOON);
    world
}

#[test]
fn a_half_runs_no_fence_command_and_gives_no_command() {
    for quorum in [0, 1] {
        let world = survivor(quorum, |world| world.half_of = Some(proxy(1)));
        assert_eq!((world.runners().len(), world.request_count()), (0, 0));
        assert_eq!(
            world.decision(0, 1),
            "should be down: proxy 10.0.0.42:9090 is lost, and one of two moves nobody"
        );
    }
}

#[test]
fn a_proxy_that_has_stopped_does_not_count_for_the_quorum() {
    for quorum in [0, 2] {
        let silent = survivor(quorum, |_| {});
        assert_eq!(silent.request_count(), 0);
        let world = survivor(quorum, |world| world.stopped = Some(proxy(1)));
        assert_eq!((world.runners(), world.down(0)), (vec![0], vec![1]));
        assert_eq!(world.nodes[0].health.lacking_quorum(world.now), None);
    }
}

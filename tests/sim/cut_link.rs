//! The link between two proxies is cut, and both reach all others. The ring closes through those.

use homing_core::ring::{Answer, Request, TierCommand};

use crate::node::backend_ip;
use crate::options::{MS, SECOND};
use crate::size::calm;
use crate::world::World;

/// Runs for some seconds, in which no proxy may decide alone.
fn assert_together(world: &mut World, seconds: u64, what: &str) {
    for _ in 0..seconds * 20 {
        world.run_until(world.now + 50 * MS);
        for process in world.nodes.iter().filter_map(|node| node.process.as_ref()) {
            let standing = process.ring.standing();
            assert!(!(standing.alone && standing.synced), "{what}");
        }
    }
    assert_eq!(world.disagreement(), None, "{what}");
    assert_eq!(world.violation, None, "{what}");
}

#[test]
fn commands_and_logins_work_again_and_the_direct_way_returns() {
    for proxies in 3..=5 {
        for a in 0..proxies {
            let b = (a + 1) % proxies;
            let what = format!("{a} and {b} of {proxies}");
            let mut world = calm(proxies);
            world.blocked.extend([(a, b), (b, a)]);
            assert_together(&mut world, 15, &what);
            assert!(world.give_command(a, TierCommand::Down(backend_ip(0))));
            assert_together(&mut world, 1, &what);
            assert_eq!(world.last_answer, Some(Answer::Done), "{what}");
            let user = world.new_user();
            world.login(b, 0, user);
            assert_together(&mut world, 30, &what);
            assert!(world.known_at(a, user).is_some(), "{what}");
            world.blocked.clear();
            assert_together(&mut world, 10, &what);
            let before = world.stats.lines;
            assert_together(&mut world, 5, &what);
            assert_eq!(world.stats.lines, before, "{what}: a tunnel is left");
        }
    }
}

#[test]
fn each_proxy_can_start_while_a_link_is_cut() {
    for n in 0..3 {
        let mut world = calm(3);
        let user = world.new_user();
        world.login(0, 0, user);
        world.blocked.extend([(0, 2), (2, 0)]);
        world.run_until(world.now + 15 * SECOND);
        world.stop(n, false);
        world.run_until(world.now + 10 * SECOND);
        world.boot(n);
        world.run_until(world.now + 15 * SECOND);
        assert_together(&mut world, 5, &format!("[{n}]"));
        assert!(world.known_at(n, user).is_some());
    }
}

#[test]
fn only_a_proxy_that_is_away_or_late_has_not_confirmed() {
    let unconfirmed = |world: &mut World, seconds| {
        assert!(world.give_command(0, TierCommand::KickUser(b"ann".to_vec())));
        world.last_answer = None;
        world.ask(0, &Request::Confirmations);
        world.run_until(world.now + seconds * SECOND);
        world.last_answer.take()
    };
    let mut world = calm(3);
    let ids = [0, 1, 2].map(|n| world.nodes[n].id);
    assert_eq!(
        unconfirmed(&mut world, 1),
        Some(Answer::Unconfirmed(vec![]))
    );
    world.blocked.extend([(0, 2), (2, 0)]);
    assert_eq!(
        unconfirmed(&mut world, 15),
        Some(Answer::Unconfirmed(vec![]))
    );
    world.isolate(2);
    assert_eq!(
        unconfirmed(&mut world, 15),
        Some(Answer::Unconfirmed(vec![ids[2]]))
    );
    world.nodes[1]
        .process
        .as_mut()
        .unwrap()
        .table
        .ending
        .insert(u64::MAX, homing_core::UserHash(7));
    assert_eq!(unconfirmed(&mut world, 29), None);
    world.run_until(world.now + 2 * SECOND);
    assert_eq!(
        world.last_answer,
        Some(Answer::Unconfirmed(ids[1..].to_vec()))
    );
}

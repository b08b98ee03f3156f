//! One proxy has a closed health port, or no route to the backends.

use super::*;
use crate::placement_rules::StandbyDispute;

impl World {
    fn lose_route(&mut self, at: usize) {
        self.nodes[at].unrouted = self.nodes[at].list.keys().copied().collect();
    }

    /// The proxies that are not ready at any moment of the next seconds.
    fn unready_within(&mut self, seconds: u64) -> Vec<usize> {
        let mut unready = BTreeSet::new();
        for _ in 0..seconds * Mono::SECOND / TICK {
            self.run_ticks(1);
            let all = 0..self.nodes.len();
            unready.extend(all.filter(|&at| self.nodes[at].health.reaches_no_backend()));
        }
        unready.into_iter().collect()
    }
}

#[test]
fn the_others_fail_over_and_back_beside_a_closed_health_port() {
    let (incoming, outgoing) = ([(1, 0), (2, 0)], [(0, 1), (0, 2)]);
    for cut in [&incoming[..], &outgoing, &[incoming, outgoing].concat()] {
        let mut world = World::new(3, 4, &policy());
        world.cut_links.extend(cut);
        world.run(5);
        world.fail(1);
        world.run(SOON);
        assert_eq!(world.down(0), [1], "{cut:?}");
        let lacks_quorum = |node: &Node| node.health.lacking_quorum(world.now).is_some();
        assert!(
            world
                .nodes
                .iter()
                .map(lacks_quorum)
                .eq([true, false, false])
        );
        let exception = world.nodes[0].health.rows(world.now)[0].exception;
        assert_ne!(exception, Some(RecoveryException::HeldDown));
        world.mend(1);
        world.run(SOON);
        assert!(world.down(0).is_empty() && world.nodes[0].requests.is_empty());
    }
}

#[test]
fn two_neighbours_without_a_vote_may_hide_a_director_of_dovecots() {
    let mut world = World::new(5, 4, &policy());
    for (silent, other) in (0..2).flat_map(|silent| (0..5).map(move |other| (silent, other))) {
        world.cut_links.extend([(silent, other), (other, silent)]);
    }
    world.fail(1);
    world.run(3 * SOON);
    assert!(world.decision(2, 1).ends_with("has no vote"));
    assert_eq!(world.request_count(), 0);
}

#[test]
fn a_proxy_without_a_route_is_not_ready_while_a_majority_has_one() {
    let mut world = World::new(3, 4, &policy());
    world.lose_route(0);
    assert_eq!(world.unready_within(SOON), [0]);
    world.fail(1);
    world.run(SOON);
    assert_eq!(world.down(0), [1]);
    assert!(world.nodes[0].requests.is_empty());

    world.nodes[0].unrouted.remove(&ip(2));
    world.run(2);
    assert_eq!(world.unready_within(SOON), [0; 0]);
    world.lose_route(0);
    assert_eq!(world.unready_within(SOON), [0]);
    world.lose_route(1);
    world.run(2);
    assert_eq!(world.unready_within(SOON), [0; 0]);
}

#[test]
fn a_fault_of_the_whole_tier_leaves_all_ready_when_it_begins_and_ends() {
    let mut policy = policy();
    policy.checks[0].rhythm.interval = 10 * Mono::SECOND;
    let mut world = World::new(5, 1, &policy);
    world.run(15);
    (0..5).for_each(|at| world.lose_route(at));
    assert_eq!(world.unready_within(60), [0; 0]);
    for node in &mut world.nodes {
        node.unrouted.clear();
    }
    assert_eq!(world.unready_within(60), [0; 0]);
}

#[test]
fn a_proxy_stays_ready_in_doubt() {
    let doubts: [fn(&mut World, &mut Policy, &mut Policy); 5] = [
        |_, own, _| own.checks[0].failover = false,
        |_, own, _| own.act = false,
        |_, own, _| own.checks[0].backends = [ip(1)].into(),
        |_, _, others| others.has_clients = false,
        |world, _, _| world.nodes[0].blind = std::mem::take(&mut world.nodes[0].unrouted),
    ];
    for (number, doubt) in doubts.into_iter().enumerate() {
        let mut world = World::new(3, 4, &policy());
        let (mut own, mut others) = (policy(), policy());
        world.lose_route(0);
        doubt(&mut world, &mut own, &mut others);
        for (node, policy) in world.nodes.iter_mut().zip([own, others.clone(), others]) {
            node.health.set_policy(policy);
        }
        assert_eq!(world.unready_within(2 * SOON), [0; 0], "{number}");
    }
}

#[test]
fn a_backend_does_not_return_while_only_some_take_it_for_a_standby() {
    let mut world = World::new(1, 4, &policy());
    let dispute = |world: &mut World, dispute| {
        world.nodes[0].list.get_mut(&ip(1)).unwrap().standby_dispute = dispute;
        world.run(SOON);
    };
    world.fail(1);
    world.run(SOON);
    world.mend(1);
    let (standby_at, primary_at) = (proxy(0), proxy(1));
    dispute(
        &mut world,
        Some(StandbyDispute {
            standby_at,
            primary_at,
        }),
    );
    assert_eq!(world.down(0), [1]);
    assert!(
        world
            .decision(0, 1)
            .contains("proxy 10.0.0.42:9090 would give it users")
    );
    dispute(&mut world, None);
    assert!(world.down(0).is_empty());
}

//! Backends that fail partly, together and again.

use super::*;
use homing_wire::identity::BackendId;

fn flushes(world: &World) -> Vec<BackendId> {
    let requests = world.nodes.iter().flat_map(|node| &node.requests);
    let host = |request: &Request| match request {
        Request::ResetUsers { backend: host, .. } => *host,
        _ => None,
    };
    requests.filter_map(host).collect()
}

fn told(world: &World, what: &str) -> usize {
    let said = world.nodes.iter().flat_map(|node| &node.said);
    said.filter(|(_, text)| text.contains(what)).count()
}

#[test]
fn one_that_fails_again_loses_its_users_at_once() {
    let mut world = World::new(1, 3, &policy());
    world.run(2);
    for times in 1..=3 {
        world.fail(1);
        world.run(SOON);
        assert_eq!(flushes(&world).len(), times);
        world.mend(1);
        world.run(4);
        assert_eq!(world.down(0), [0u8; 0]);
        world.nodes[0].list.get_mut(&ip(1)).unwrap().users = 21;
    }
}

#[test]
fn when_all_fail_together_nobody_is_moved() {
    for (proxies, fall, seconds) in [
        (1, 3, 7),
        (1, 1, 7),
        (1, 2, 4),
        (1, 2, 5),
        (3, 3, 4),
        (3, 3, 6),
        (3, 1, 30),
        (3, 2, 9),
    ] {
        let mut policy = slow(8);
        policy.checks[0].rhythm.fall = fall;
        for random in 0..4 {
            let mut world = World::new(proxies, 6, &policy);
            world.random = random;
            world.run(4);
            (1..=6).for_each(|n| world.fail(n));
            world.run(seconds);
            (1..=6).for_each(|n| world.mend(n));
            world.run(20);
            let what = format!("{proxies} directors, fall {fall}, {seconds} s, random {random}");
            assert_eq!(world.request_count(), 0, "{what}");
            if seconds > 5 {
                let said = told(&world, "6 of 6 backends fail at about the same time");
                assert_eq!(said, proxies, "once at each: {what}");
                assert_eq!(told(&world, "check imap applies again"), proxies, "{what}");
            }
        }
    }
}

#[test]
fn four_of_six_that_fail_together_stay_until_there_are_fewer() {
    let mut world = World::new(1, 6, &policy());
    world.run(4);
    (1..=4).for_each(|n| world.fail(n));
    world.run(60);
    assert_eq!(world.request_count(), 0);
    let reason = "should be down: 4 of 6 fail together, 3 must serve (health_floor)";
    assert_eq!(world.decision(0, 3), reason);
    assert_eq!(world.decision(0, 5), "in service");
    world.mend(4);
    world.run(SOON);
    assert_eq!(world.down(0), [1, 2, 3]);
    assert!(world.misled.is_empty(), "{:?}", world.misled);
}

#[test]
fn a_backend_returns_while_the_others_share_a_failure() {
    for proxies in [1, 3] {
        let mut world = World::new(proxies, 3, &policy());
        world.run(4);
        world.fail(1);
        world.run(SOON);
        world.fail(2);
        world.fail(3);
        world.run(SOON);
        assert_eq!(world.down(0), [1]);
        world.mend(1);
        world.run(SOON);
        assert_eq!(world.down(0), [0u8; 0]);
        assert_eq!(flushes(&world), [ip(1)]);
    }
}

#[test]
fn a_login_that_fails_everywhere_hides_no_dead_backend() {
    let mut policy = policy();
    policy.checks.push(Plan {
        name: "login".to_owned(),
        ..policy.checks[0].clone()
    });
    let mut world = World::new(1, 6, &policy);
    world.run(4);
    world.nodes[0].no_login = true;
    world.run(30);
    assert_eq!(world.request_count(), 0);
    world.fail(2);
    world.run(SOON);
    assert_eq!(world.down(0), [2]);
    assert_eq!(flushes(&world), [ip(2)]);
    world.mend(2);
    world.run(SOON);
    assert_eq!(world.down(0), [0u8; 0]);
}

#[test]
fn a_check_without_failover_is_shown_and_decides_nothing() {
    // At one backend, and at all, which would count as a shared failure.
    for backends in [[ip(2)].into(), BTreeSet::new()] {
        let mut policy = policy();
        policy.checks.push(Plan {
            name: "lmtp".to_owned(),
            backends,
            failover: false,
            ..policy.checks[0].clone()
        });
        let mut world = World::new(1, 6, &policy);
        world.run(4);
        world.nodes[0].no_login = true;
        world.run(30);
        assert_eq!(world.request_count(), 0);
        assert_eq!(world.decision(0, 2), "in service");
        let rows = world.nodes[0].health.rows(world.now);
        let row = rows
            .iter()
            .find(|it| it.backend == ip(2) && it.check == "lmtp");
        assert_eq!(row.map(|it| it.state), Some(State::Down));
        let said = &world.nodes[0].said;
        assert!(said.iter().all(|it| it.0 != Level::Error), "{said:?}");
        // Nor does it keep a backend from coming back.
        world.fail(2);
        world.run(SOON);
        assert_eq!(world.down(0), [2]);
        world.mend(2);
        world.run(SOON);
        assert_eq!(world.down(0), [0u8; 0]);
    }
}

#[test]
fn many_go_down_first_and_then_their_users_leave() {
    for proxies in [1, 3] {
        for random in 0..4 {
            let mut world = World::new(proxies, 12, &policy());
            world.random = random;
            world.run(4);
            (1..=6).for_each(|n| world.fail(n));
            world.run(2 * SOON);
            assert_eq!(world.down(0), [1, 2, 3, 4, 5, 6]);
            let requests = &world.nodes[0].requests;
            let is_down = |it: &Request| matches!(it, Request::Command(TierCommand::Down(_)));
            assert!(requests[..6].iter().all(is_down), "{requests:?}");
            assert_eq!(flushes(&world).len(), 6);
            assert!(world.misled.is_empty(), "{:?}", world.misled);
        }
    }
}

#[test]
fn the_log_names_a_tag_that_operators_and_health_have_left_alone() {
    let mut world = World::new(1, 2, &policy());
    world.run(2);
    world.fail(1);
    world.run(SOON);
    world.nodes[0].list.get_mut(&ip(2)).unwrap().down = true;
    world.run(60);
    assert_eq!(told(&world, "no backend is in service"), 1);
}

#[test]
fn each_relapse_makes_it_wait_longer() {
    let policy = Policy {
        relapse_wait: 100 * Mono::SECOND,
        ..policy()
    };
    let mut world = World::new(3, 4, &policy);
    world.run(2);
    for wait in [0, 30, 60, 100, 100] {
        world.fail(1);
        world.run(SOON);
        assert_eq!(world.down(0), [1]);
        world.mend(1);
        let mut took = 0;
        while world.down(0) == [1] {
            world.run(1);
            took += 1;
        }
        assert!((wait..wait + SOON).contains(&took), "{took} s, not {wait}");
    }
    // One that has served for as long is like any other.
    world.run(101);
    world.fail(1);
    world.run(SOON);
    world.mend(1);
    world.run(SOON);
    assert_eq!(world.down(0), [0u8; 0]);
}

#[test]
fn one_that_waits_is_needed_when_another_one_fails() {
    let policy = Policy {
        relapse_wait: 1000 * Mono::SECOND,
        ..policy()
    };
    let mut world = World::new(1, 2, &policy);
    world.run(2);
    for _ in 0..2 {
        world.fail(1);
        world.run(SOON);
        world.mend(1);
        world.run(5);
    }
    assert!(
        world.decision(0, 1).contains("waits 2"),
        "{}",
        world.decision(0, 1)
    );
    world.fail(2);
    world.run(2 * SOON);
    assert_eq!(world.down(0), [2]);
}

#[test]
fn one_that_fails_two_probes_of_three_is_found() {
    for proxies in [1, 3] {
        let mut world = World::new(proxies, 4, &policy());
        // Never three in a row.
        world.run(2);
        for _ in 0..40 {
            world.fail(1);
            world.run(2);
            world.mend(1);
            world.run(1);
        }
        assert_eq!(world.down(0), [1]);
        assert_eq!(flushes(&world)[0], ip(1));
    }
}

/// A backend fails again at a step of its slow start, and is good before it was taken down.
#[test]
fn a_slow_start_that_is_broken_off_ends_with_the_whole_weight() {
    let policy = Policy {
        relapse_wait: 40 * Mono::SECOND,
        ..slow(4)
    };
    let mut world = World::new(3, 6, &policy);
    world.random = 12_544_752_936_767_040_227;
    world.run(4);
    world.fail(2);
    for node in &mut world.nodes {
        node.partly.extend([(ip(1), 72)]);
    }
    world.run(81);
    world.mend(2);
    world.nodes.iter_mut().for_each(|it| it.partly.clear());
    world.run(100);
    assert_eq!((world.weight(1), world.weight(2)), (100, 100));
}

#[derive(Clone, Debug)]
enum Deed {
    Fail(u8),
    Partly(u8, u64),
    Mend(u8),
    Wait(u64),
}

fn any_deed() -> impl Strategy<Value = Deed> {
    let backend = || 1u8..=6;
    prop_oneof![
        3 => backend().prop_map(Deed::Fail),
        1 => (backend(), 10u64..100).prop_map(|(n, part)| Deed::Partly(n, part)),
        3 => backend().prop_map(Deed::Mend),
        3 => (0u64..25).prop_map(Deed::Wait),
    ]
}

/// This many seconds after it has died nobody is sent to a backend any more: three probes, those of others that may die
/// with it, and the commands.
const DETECTION: u64 = 12;

proptest! {
    #![proptest_config(ProptestConfig { cases: 16, ..ProptestConfig::default() })]

    #[test]
    fn nobody_is_sent_to_a_dead_backend_for_long_and_no_healthy_one_stays_out(
        deeds in prop::collection::vec(any_deed(), 1..30),
        proxies in prop::sample::select(vec![1usize, 3]),
        random: u64,
    ) {
        let policy = Policy { relapse_wait: 40 * Mono::SECOND, ..slow(4) };
        let mut world = World::new(proxies, 6, &policy);
        world.random = random;
        world.run(4);
        let (mut dead, mut ill) = (BTreeSet::new(), BTreeSet::new());
        let mut dead_for = [0u64; 7];
        for deed in deeds {
            let mut seconds = 0;
            match deed {
                Deed::Fail(n) => {
                    world.fail(n);
                    dead.insert(n);
                }
                Deed::Partly(n, part) => {
                    world.nodes.iter_mut().for_each(|it| it.partly.extend([(ip(n), part)]));
                    ill.insert(n);
                }
                Deed::Mend(n) => {
                    world.mend(n);
                    world.nodes.iter_mut().for_each(|it| it.partly.retain(|it, _| *it != ip(n)));
                    dead.remove(&n);
                    ill.remove(&n);
                }
                Deed::Wait(some) => seconds = some,
            }
            for _ in 0..seconds {
                world.run(1);
                let down = world.down(0);
                prop_assert!(down.len() <= 3, "three of six must serve");
                // Whatever else is out or may fail leaves no room for one that dies.
                let out: BTreeSet<u8> = down.into_iter().chain(dead.iter().copied()).chain(ill.iter().copied()).collect();
                for n in 1..=6u8 {
                    let backend = &world.nodes[0].list[&ip(n)];
                    let takes_users = !backend.down || backend.users > 0;
                    let counts = dead.contains(&n) && takes_users && out.len() <= 3;
                    let it = &mut dead_for[usize::from(n)];
                    *it = if counts { *it + 1 } else { 0 };
                    prop_assert!(*it <= DETECTION, "backend {} at {:?}", n, world.now);
                }
            }
        }
        for n in 1..=6 {
            world.mend(n);
            world.nodes.iter_mut().for_each(|it| it.partly.clear());
        }
        world.run(100);
        for at in 0..proxies {
            prop_assert_eq!(world.down(at), Vec::<u8>::new());
        }
        prop_assert_eq!((1..=6).map(|n| world.weight(n)).collect::<Vec<_>>(), vec![100; 6]);
    }
}

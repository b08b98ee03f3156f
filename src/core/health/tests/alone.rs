//! One proxy.

use super::*;
use homing_wire::identity::BackendId;

fn world(backends: u8) -> World {
    World::new(1, backends, &policy())
}

#[test]
fn a_backend_that_fails_is_taken_down_emptied_and_brought_back() {
    let mut world = world(4);
    world.run(5);
    assert_eq!(world.request_count(), 0);
    world.fail(2);
    world.run(SOON);
    assert_eq!(world.down(0), [2]);
    let down = Request::Command(TierCommand::Down(ip(2)));
    let flush = Request::ResetUsers {
        backend: Some(ip(2)),
        max: None,
    };
    assert_eq!(world.nodes[0].requests, [down, flush], "in this order");
    assert_eq!(world.decision(0, 2), "down by health");
    world.mend(2);
    world.run(SOON);
    assert_eq!(world.down(0), [0u8; 0]);
    assert_eq!(world.decision(0, 2), "in service");
    assert_eq!(world.nodes[0].health.marks().get(ip(2)).kind, Kind::Auto);
    assert_eq!(world.request_count(), 3);
}

#[test]
fn one_that_only_stumbles_is_left_alone() {
    let mut world = world(4);
    for _ in 0..10 {
        world.fail(1);
        world.run(2);
        world.mend(1);
        world.run(2);
    }
    assert_eq!(world.request_count(), 0);
}

#[test]
fn users_that_stay_are_told_to_leave_again() {
    let mut world = world(4);
    world.fail(1);
    world.run(SOON);
    assert_eq!(world.request_count(), 2);
    world.nodes[0].list.get_mut(&ip(1)).unwrap().users = 3;
    world.run(1);
    assert_eq!(world.request_count(), 2, "not at once");
    world.run(5);
    assert_eq!(world.request_count(), 3);
}

#[test]
fn the_floor_keeps_a_share_of_each_tag_in_service() {
    let mut world = world(4);
    for (n, backend) in world.nodes[0].list.values_mut().enumerate() {
        backend.tag = if n < 2 { b"a".to_vec() } else { b"b".to_vec() };
    }
    world.run(2);
    world.fail(1);
    world.run(SOON);
    world.fail(2);
    world.fail(3);
    world.run(SOON);
    assert_eq!(world.down(0), [1, 3], "one of each tag");
    assert_eq!(
        world.decision(0, 2),
        "should be down: 1 serve, 1 must (health_floor)"
    );
    // Anyone who is good again makes room for the other.
    world.mend(1);
    world.run(2 * SOON);
    assert_eq!(world.down(0), [2, 3]);
}

#[test]
fn one_after_the_other_fails_and_half_stays() {
    let mut world = world(5);
    world.run(2);
    for n in 1..=5 {
        world.fail(n);
        world.run(SOON);
    }
    assert_eq!(world.down(0), [1, 2], "three of five are needed");
}

#[test]
fn the_last_one_stays_even_without_a_floor() {
    let mut world = World::new(
        1,
        3,
        &Policy {
            floor: 0,
            ..policy()
        },
    );
    world.run(2);
    for n in 1..=3 {
        world.fail(n);
        world.run(SOON);
    }
    assert_eq!(world.down(0), [1, 2]);
}

#[test]
fn backends_that_an_operator_has_taken_out_do_not_count_for_the_floor() {
    let mut world = world(6);
    for n in 1..=4 {
        world.nodes[0].list.get_mut(&ip(n)).unwrap().down = true;
    }
    world.run(2);
    world.fail(5);
    world.run(SOON);
    assert_eq!(world.down(0), [1, 2, 3, 4, 5], "one of two serving is half");
    world.fail(6);
    world.run(SOON);
    assert!(!world.down(0).contains(&6));
}

#[test]
fn what_was_set_by_hand_stays_until_it_is_released() {
    let mut world = world(4);
    world.run(2);
    // Up by hand, and bad.
    world.nodes[0].health.hold(ip(1));
    world.fail(1);
    world.run(4 * SOON);
    assert_eq!(world.request_count(), 0);
    assert_eq!(world.decision(0, 1), "manual override");
    world.nodes[0].health.release(ip(1));
    world.run(SOON);
    assert_eq!(world.down(0), [1]);
    // Down by hand although it is down already: good, and not brought back.
    world.nodes[0].health.hold(ip(1));
    world.mend(1);
    world.run(4 * SOON);
    assert_eq!(world.down(0), [1]);
    world.nodes[0].health.release(ip(1));
    world.run(SOON);
    assert_eq!(world.down(0), [0u8; 0]);
}

#[test]
fn one_that_was_held_when_it_was_removed_is_left_to_health_when_it_comes_back() {
    let mut world = world(4);
    world.run(2);
    world.nodes[0].health.hold(ip(1));
    world.nodes[0].list.get_mut(&ip(1)).unwrap().down = true;
    world.run(2);
    assert_eq!(world.decision(0, 1), "manual override");
    // In one script: nobody sees that it is gone.
    world.nodes[0].health.hold(ip(1));
    let now = world.now;
    world.nodes[0].health.removed(ip(1), now);
    let wall = world.wall();
    let backend = world.nodes[0].list.get_mut(&ip(1)).unwrap();
    (backend.down, backend.changed) = (false, wall);
    world.run(2);
    assert_eq!(world.decision(0, 1), "in service");
    world.fail(1);
    world.run(SOON);
    assert_eq!(world.down(0), [1]);
}

#[test]
fn one_that_was_found_down_is_not_touched_before_it_is_released() {
    let mut world = world(4);
    world.nodes[0].list.get_mut(&ip(3)).unwrap().down = true;
    world.run(30);
    assert_eq!((world.request_count(), world.down(0)), (0, vec![3]));
    assert_eq!(world.decision(0, 3), "down by manual override");
    world.nodes[0].health.release(ip(3));
    world.run(SOON);
    assert_eq!(world.down(0), [0u8; 0]);
}

#[test]
fn one_that_somebody_has_taken_up_while_it_is_bad_stays_up() {
    let mut world = world(4);
    world.run(2);
    world.fail(1);
    world.run(SOON);
    assert_eq!(world.down(0), [1]);
    // By a tool that this process hears nothing of.
    let wall = world.wall();
    let backend = world.nodes[0].list.get_mut(&ip(1)).unwrap();
    (backend.down, backend.changed) = (false, wall);
    world.run(60);
    assert_eq!(world.down(0), [0u8; 0]);
    assert_eq!(world.decision(0, 1), "manual override");
}

/// Backend 1 was down, and is good again: its slow start is about to begin.
fn coming_back(proxies: usize, slow_start: u64) -> World {
    let mut world = World::new(proxies, 4, &slow(slow_start));
    world.run(2);
    world.fail(1);
    world.run(SOON);
    world.mend(1);
    world
}

#[test]
fn slow_start_gives_the_weight_back_in_steps() {
    let mut world = coming_back(1, 40);
    let mut seen = vec![world.weight(1)];
    for _ in 0..60 {
        world.run(1);
        let up = !world.down(0).contains(&1);
        if up && seen.last() != Some(&world.weight(1)) {
            seen.push(world.weight(1));
        }
    }
    assert_eq!(
        seen,
        [100, 20, 40, 60, 80, 100],
        "never up with more than a step"
    );
    assert_eq!(world.nodes[0].health.marks().get(ip(1)).weight, None);
    let first = world.nodes[0].requests.iter().position(|it| {
        matches!(
            it,
            Request::Command(TierCommand::UpdateBackend {
                weight: Some(20),
                ..
            })
        )
    });
    let up = world.nodes[0]
        .requests
        .iter()
        .position(|it| *it == Request::Command(TierCommand::Up(ip(1))));
    assert!(first < up, "the weight is small before it is up");
}

#[test]
fn a_step_of_a_slow_start_waits_for_a_settled_ring_but_not_for_ever() {
    for settles in [true, false] {
        let mut world = coming_back(1, 40);
        world.is_unsettled = true;
        world.run(SOON + 20);
        assert_eq!((world.weight(1), world.down(0)), (20, vec![]));
        world.is_unsettled = !settles;
        if !settles {
            world.run(240);
            assert_eq!(world.weight(1), 20);
        }
        world.run(if settles { 5 } else { 60 });
        assert!(world.weight(1) > 20);
        world.run(if settles { 120 } else { 1200 });
        assert_eq!(world.weight(1), 100);
    }
}

#[test]
fn a_step_of_a_slow_start_waits_as_soon_as_the_votes_of_a_proxy_end() {
    let mut world = coming_back(1, 40);
    let is_reached = (0..60).any(|_| {
        world.run(1);
        world.weight(1) == 40
    });
    assert!(is_reached);
    world.run(9);
    world.nodes[0].health.lost(proxy(1));
    world.run(2);
    assert_eq!(world.weight(1), 40);
    world.run(3);
    assert_eq!(world.weight(1), 60);
}

#[test]
fn a_weight_given_during_a_slow_start_is_the_operators_and_ends_it() {
    let mut world = coming_back(1, 40);
    world.run(15);
    assert!((20..100).contains(&world.weight(1)));
    let before = world.request_count();
    world.nodes[0].list.get_mut(&ip(1)).unwrap().weight = 50;
    world.run(60);
    assert_eq!((world.weight(1), world.request_count()), (50, before));
    assert_eq!(world.decision(0, 1), "in service");
}

#[test]
fn an_operators_weight_may_be_that_of_a_step() {
    let mut world = coming_back(1, 40);
    world.run(15);
    let step = world.weight(1);
    assert!((20..100).contains(&step));
    let before = world.request_count();
    world.nodes[0].health.weighed(ip(1), 0);
    world.nodes[0].health.weighed(ip(1), step);
    world.run(60);
    assert_eq!((world.weight(1), world.request_count()), (step, before));
    assert_eq!(world.decision(0, 1), "in service");
}

#[test]
fn a_weight_that_the_ring_has_refused_leaves_the_slow_start_alone() {
    let mut world = coming_back(1, 40);
    world.run(15);
    assert!((20..100).contains(&world.weight(1)));
    world.nodes[0].health.weighed(ip(1), 70);
    world.run(60);
    assert_eq!(world.weight(1), 100);
}

#[test]
fn one_that_fails_during_its_slow_start_keeps_the_operators_weight() {
    let mut world = coming_back(1, 40);
    world.run(15);
    assert!(world.weight(1) < 100);
    world.fail(1);
    world.run(SOON + 2);
    assert_eq!((world.down(0), world.weight(1)), (vec![1], 100));
    world.mend(1);
    world.run(80);
    assert_eq!((world.down(0), world.weight(1)), (vec![], 100));
}

#[test]
fn holding_a_backend_in_its_slow_start_gives_it_the_operators_weight() {
    let mut world = coming_back(1, 400);
    world.run(SOON);
    assert_eq!(world.weight(1), 20);
    world.nodes[0].health.hold(ip(1));
    world.run(5);
    assert_eq!(world.weight(1), 100);
    assert_eq!(world.decision(0, 1), "manual override");
}

#[test]
fn a_drain_stops_a_slow_start_and_its_end_resumes_it() {
    let mut world = coming_back(1, 40);
    world.run(SOON);
    let before = world.weight(1);
    world.nodes[0].list.get_mut(&ip(1)).unwrap().weight = 0;
    world.run(60);
    assert_eq!(world.weight(1), 0);
    world.nodes[0].list.get_mut(&ip(1)).unwrap().weight = before;
    world.run(60);
    assert_eq!(world.weight(1), 100);
}

#[test]
fn without_leave_to_act_it_only_tells() {
    let mut world = World::new(
        1,
        4,
        &Policy {
            act: false,
            ..policy()
        },
    );
    world.run(2);
    world.fail(1);
    world.run(60);
    assert_eq!(world.request_count(), 0);
    assert_eq!(world.decision(0, 1), "should be down: health_act is off");
    let told = |what: &str| {
        let said = &world.nodes[0].said;
        said.iter().filter(|(_, text)| text.contains(what)).count()
    };
    assert_eq!(told("10.1.0.1 fails check imap: refused"), 1);
    assert_eq!(told("should be down"), 1, "once");
}

#[test]
fn a_slow_start_ends_with_the_operators_weight_when_acting_is_switched_off() {
    let only_tells = Policy {
        act: false,
        ..slow(400)
    };
    // Of three proxies, the one that decides.
    for proxies in [1, 3] {
        let mut world = coming_back(proxies, 400);
        world.run(SOON);
        assert_eq!(world.weight(1), 20);
        let before = world.request_count();
        for node in &mut world.nodes {
            node.health.set_policy(only_tells.clone());
        }
        world.run(SOON);
        assert_eq!((world.weight(1), world.down(0)), (100, vec![]));
        assert_eq!(world.request_count(), before + 1);
        let mark = world.nodes[0].health.marks().get(ip(1));
        assert_eq!((mark.kind, mark.weight), (Kind::Auto, None));
    }
}

#[test]
fn acting_is_switched_off_before_a_backend_that_is_good_again_is_up() {
    let mut world = coming_back(1, 400);
    while world.weight(1) == 100 {
        world.run_ticks(1);
    }
    assert_eq!(world.down(0), [1], "the weight is small before it is up");
    world.nodes[0].health.set_policy(Policy {
        act: false,
        ..slow(400)
    });
    world.run(SOON);
    assert_eq!((world.weight(1), world.down(0)), (100, vec![1]));
    world.nodes[0].health.set_policy(slow(0));
    world.run(SOON);
    assert_eq!((world.weight(1), world.down(0)), (100, vec![]));
}

#[test]
fn a_weight_that_an_operator_has_given_meanwhile_is_not_given_back() {
    for weight in [0, 50] {
        let mut world = coming_back(1, 400);
        world.run(SOON);
        world.nodes[0].list.get_mut(&ip(1)).unwrap().weight = weight;
        world.nodes[0].health.hold(ip(1));
        world.run(SOON);
        assert_eq!(world.weight(1), weight, "held");
        world.nodes[0].health.set_policy(Policy {
            act: false,
            ..slow(400)
        });
        world.run(SOON);
        assert_eq!(world.weight(1), weight, "not acting");
    }
}

#[test]
fn checks_are_for_their_tag_and_their_backends() {
    let mut policy = policy();
    policy.checks[0].tag = Some(b"a".to_vec());
    policy.checks.push(Plan {
        name: "only".to_owned(),
        tag: None,
        backends: [ip(4)].into(),
        ..policy.checks[0].clone()
    });
    let mut world = World::new(1, 6, &policy);
    for n in 1..=2 {
        world.nodes[0].list.get_mut(&ip(n)).unwrap().tag = b"a".to_vec();
    }
    world.run(2);
    let rows: Vec<(BackendId, String)> = world.nodes[0]
        .health
        .rows(world.now)
        .into_iter()
        .map(|row| (row.backend, row.check))
        .collect();
    let expected = [(ip(1), "imap"), (ip(2), "imap"), (ip(4), "only")];
    assert_eq!(
        rows,
        expected.map(|(backend, check)| (backend, check.to_owned()))
    );
    // What is not checked is never touched.
    [1, 3, 4, 5, 6].iter().for_each(|&n| world.fail(n));
    world.run(60);
    assert_eq!(world.down(0), [1, 4]);
}

#[test]
fn a_reload_with_other_checks_begins_anew_and_with_the_same_goes_on() {
    let mut world = world(4);
    world.run(2);
    world.fail(1);
    world.run(SOON);
    let state = |world: &World| world.nodes[0].health.verdict(ip(1)).0;
    world.nodes[0].health.set_policy(slow(10));
    assert_eq!(state(&world), Verdict::Failed);
    let mut other = policy();
    other.checks[0].rhythm.fall = 4;
    world.nodes[0].health.set_policy(other);
    assert_eq!(state(&world), Verdict::Unknown);
    world.run(60);
    assert_eq!(world.down(0), [1], "nobody is brought back by it");
}

#[test]
fn numbers() {
    let needed_of = [
        (1, 50, 1),
        (2, 50, 1),
        (3, 50, 2),
        (10, 0, 1),
        (10, 33, 4),
        (7, 100, 7),
    ];
    for (total, floor, expected) in needed_of {
        assert_eq!(needed(total, floor), expected, "{floor} % of {total}");
    }
    let shares: Vec<u32> = (0..STEPS).map(|step| share(100, step)).collect();
    assert_eq!(shares, [20, 40, 60, 80, 100]);
    assert!([20, 40, 60, 80, 100].map(|it| is_step(100, it)) == [true; 5]);
    assert!(!is_step(100, 50) && !is_step(100, 0) && is_step(0, 0));
    assert_eq!(share(1, 0), 1);
    assert_eq!(share(0, 0), 0);
    assert_eq!(share(u32::MAX, STEPS - 1), u32::MAX);
    const { assert!(MARK_PROPAGATION < Mono::SECOND) };
}

proptest! {
    #[test]
    fn a_share_never_goes_back(weight in 0u32..1_000_001, step in 0..STEPS) {
        let now = share(weight, step);
        prop_assert!(now <= weight && (weight == 0 || now > 0));
        if step + 1 < STEPS {
            prop_assert!(share(weight, step + 1) >= now);
        } else {
            prop_assert_eq!(now, weight);
        }
    }
}

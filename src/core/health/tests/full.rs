//! Backends that greet no new client, with and without sessions that work.

use super::*;

const NOT_ACCEPTING: &str = "not accepting: its sessions stay, new users go elsewhere";
const KEEPS_WEIGHT: &str = "not accepting: its sessions stay, new users still go there";

impl World {
    /// The backend greets nobody, and has working sessions at the last proxy only.
    fn fill(&mut self, backend: u8) {
        self.freeze(backend);
        let last = self.nodes.last_mut().unwrap();
        last.sessions.insert(ip(backend));
    }

    fn freeze(&mut self, backend: u8) {
        for node in &mut self.nodes {
            node.ungreeted.insert(ip(backend));
            node.sessions.remove(&ip(backend));
        }
    }

    fn greet(&mut self, backend: u8) {
        for node in &mut self.nodes {
            node.ungreeted.remove(&ip(backend));
        }
    }

    /// Three proxies, whose second backend has lost its weight.
    fn with_full_backend(policy: &Policy) -> World {
        let mut world = World::new(3, 4, policy);
        world.run(4);
        world.fill(2);
        world.run(SOON);
        assert_eq!((world.weight(2), world.down(0)), (0, vec![]));
        world
    }

    fn ticks_until_down(&mut self, backend: u8) -> u64 {
        let is_down = |_: &u64| {
            self.run_ticks(1);
            self.down(0) == [backend]
        };
        (1..100).find(is_down).expect("it goes down")
    }
}

#[test]
fn a_full_backend_loses_only_its_weight_and_starts_slowly() {
    let mut world = World::with_full_backend(&Policy {
        fence_limit: Some(Duration::from_secs(9)),
        ..slow(20)
    });
    world.run(120);
    assert_eq!(world.request_count(), 1);
    for at in 0..3 {
        assert_eq!(world.decision(at, 2), NOT_ACCEPTING);
        assert_eq!(world.nodes[at].health.unfenced_backends(world.now), []);
    }
    world.greet(2);
    world.run(5);
    assert_eq!(world.weight(2), 20);
    world.fill(2);
    world.run(SOON);
    assert_eq!(world.weight(2), 0);
    world.greet(2);
    world.run(40);
    assert_eq!(
        (world.weight(2), &*world.decision(0, 2)),
        (100, "in service")
    );
}

#[test]
fn a_frozen_backend_goes_down_as_fast_as_one_that_refuses() {
    let ticks = |fault: fn(&mut World, u8)| {
        let mut world = World::with_full_backend(&policy());
        // The signs of life of an earlier overload do not count.
        world.greet(2);
        world.run(70);
        fault(&mut world, 2);
        world.ticks_until_down(2)
    };
    assert_eq!(ticks(World::freeze), ticks(World::fail));
}

#[test]
fn a_full_backend_that_fails_goes_down_and_returns_with_its_weight() {
    for fault in [World::freeze, World::fail] {
        let mut world = World::with_full_backend(&policy());
        fault(&mut world, 2);
        assert!(world.ticks_until_down(2) < SOON * 4);
        world.mend(2);
        world.greet(2);
        world.run(SOON);
        assert_eq!((world.weight(2), world.down(0)), (100, vec![]));
    }
}

#[test]
fn sessions_are_not_probed_while_the_others_get_a_greeting() {
    let mut world = World::new(3, 4, &policy());
    world.run(4);
    world.nodes[2].ungreeted.insert(ip(2));
    world.run(SOON);
    assert!(
        world.nodes[2]
            .health
            .backends_in_doubt(world.now)
            .is_empty()
    );
    world.nodes[1].ungreeted.insert(ip(2));
    world.run(2);
    assert!(
        !world.nodes[2]
            .health
            .backends_in_doubt(world.now)
            .is_empty()
    );
}

#[test]
fn an_upgrade_of_the_proxy_with_the_sessions_is_no_failover() {
    let mut world = World::with_full_backend(&policy());
    world.kill(2);
    world.run(1);
    world.start(2, 0);
    world.run(SOON);
    assert_eq!((world.request_count(), world.down(0)), (1, vec![]));

    world.kill(2);
    world.run(4 * SOON);
    assert_eq!(world.down(0), [2], "nobody sees it work any more");
}

#[test]
fn a_release_right_after_a_start_wins_over_the_saved_mark() {
    let mut world = World::new(1, 2, &policy());
    world.nodes[0].health.hold(ip(2));
    world.run(4);
    world.power_cut();
    world.nodes[0].health.release(ip(2));
    world.run(SOON);
    assert_eq!(world.decision(0, 2), "in service");
}

#[test]
fn one_other_failure_among_missing_greetings_is_no_failover() {
    let mut world = World::with_full_backend(&policy());
    world.fail(2);
    world.run_ticks(3);
    world.mend(2);
    world.run(SOON);
    assert_eq!(world.request_count(), 1);
}

#[test]
fn the_floor_keeps_the_weight_of_further_full_backends() {
    let mut world = World::with_full_backend(&policy());
    for backend in [1, 3, 4] {
        world.fill(backend);
        world.run(SOON);
    }
    assert_eq!([1, 2, 3, 4].map(|it| world.weight(it)), [0, 0, 100, 100]);
    assert_eq!(world.decision(0, 4), KEEPS_WEIGHT);
    assert_eq!(world.request_count(), 2);
}

#[test]
fn a_greeting_at_another_port_protects_only_sessions() {
    // The failing check, the one that passes, its port, the sessions, and whether the backend stays.
    for row @ (failing, passing, port, sessions, stays) in [
        ("imap", "lmtp", 24, Some("imap"), true),
        ("pop3", "lmtp", 24, Some("imap"), true),
        ("pop3", "lmtp", 24, Some("pop3"), true),
        ("imap", "lmtp", 24, None, false),
        ("imap", "lmtp", 24, Some("pop3"), false),
        ("imap", "imap", 143, Some("imap"), false),
        ("imap", "tcp", 24, Some("imap"), false),
        ("imap", "submission", 587, Some("imap"), false),
    ] {
        let mut policy = policy();
        policy.checks[0].protocol = failing;
        policy.checks.push(Plan {
            port,
            protocol: passing,
            failover: false,
            ..policy.checks[0].clone()
        });
        let mut world = World::new(3, 4, &policy);
        for (node, sessions) in world.nodes.iter_mut().zip([None, None, sessions]) {
            node.list.get_mut(&ip(2)).unwrap().sessions = sessions.into_iter().collect();
        }
        world.run(4);
        world.freeze(2);
        // The proxy with the sessions happens to find a free process.
        world.nodes[2].ungreeted.clear();
        world.run(SOON);
        assert_eq!(world.down(0).is_empty(), stays, "{row:?}");
    }
}

#[test]
fn a_full_primary_is_not_replaced_by_its_standby() {
    let mut world = World::new(1, 2, &policy());
    for (backend, role) in [(1, PairRole::Primary), (2, PairRole::Standby)] {
        world.nodes[0].list.get_mut(&ip(backend)).unwrap().role = Some(role);
    }
    world.run(4);
    world.fill(1);
    world.run(60);
    assert_eq!(
        (world.request_count(), &*world.decision(0, 1)),
        (0, KEEPS_WEIGHT)
    );
}

#[test]
fn the_weight_comes_back_when_health_stops_deciding() {
    let ends: [fn(&mut World); 3] = [
        |world| world.nodes[1].health.hold(ip(2)),
        |world| set_policy(world, |policy| policy.act = false),
        |world| {
            world.power_cut();
            world.greet(2);
        },
    ];
    for end in ends {
        let mut world = World::with_full_backend(&policy());
        end(&mut world);
        world.run(2 * SOON);
        assert_eq!(world.weight(2), 100);
        assert_eq!(world.nodes[0].health.marks().get(ip(2)).weight, None);
    }
}

fn set_policy(world: &mut World, change: fn(&mut Policy)) {
    for node in &mut world.nodes {
        let mut policy = node.health.policy().clone();
        change(&mut policy);
        node.health.set_policy(policy);
    }
}

#[test]
fn an_operators_drain_or_weight_outlasts_the_overload() {
    let change = |world: &mut World, change: &dyn Fn(&mut Backend)| {
        for node in &mut world.nodes {
            change(node.list.get_mut(&ip(2)).unwrap());
        }
        world.run(SOON);
    };
    let mut world = World::with_full_backend(&policy());
    change(&mut world, &|backend| backend.is_drained = true);
    world.greet(2);
    world.run(SOON);
    assert_eq!((world.weight(2), &*world.decision(0, 2)), (0, "in service"));
    change(&mut world, &|backend| backend.is_drained = false);
    assert_eq!(world.weight(2), 100);

    for weight in [0, 20, 55] {
        let mut world = World::with_full_backend(&policy());
        world.nodes[0].health.weighed(ip(2), weight);
        change(&mut world, &|backend| backend.weight = weight);
        assert_eq!(world.weight(2), 0);
        world.greet(2);
        world.run(SOON);
        assert_eq!(world.weight(2), weight);
    }
}

/// A backend that has just returned shows life before its next probe passes, as a full one does.
#[test]
fn an_early_return_from_a_shared_failure_leaves_the_others_their_boot_time() {
    for ticks in 14..18 {
        let mut world = super::fence::tier(3, 2);
        world.let_fence_succeed(1);
        (1..=2).for_each(|backend| world.freeze(backend));
        world.run_ticks(ticks);
        world.greet(2);
        for node in &mut world.nodes {
            node.sessions.insert(ip(2));
        }
        world.run(60);
        assert_eq!(world.runners().len(), 0, "after {ticks} ticks");
        world.run(260);
        assert_eq!(world.down(0), [1], "after {ticks} ticks");
    }
}

/// The first check is slow, and its last pass is no sign of life.
#[test]
fn any_check_shows_that_a_crash_beside_a_full_backend_is_no_shared_failure() {
    let mut policy = super::fence::fencing();
    policy.checks.push(policy.checks[0].clone());
    policy.checks[0].rhythm.interval = 30 * Mono::SECOND;
    for start in 62..92 {
        let mut world = World::new(1, 2, &policy);
        world.nodes[0].ungreeted_checks = 2;
        world.run(start);
        (1..=2).for_each(|backend| world.freeze(backend));
        world.run(2);
        world.fill(2);
        world.run(SOON);
        let health = &world.nodes[0].health;
        assert_eq!(health.verdict(ip(1)).0, Verdict::Failed);
        assert_eq!(health.own_fence_delay(ip(1)), None, "after {start} s");
    }
}

#[test]
fn a_backend_that_dies_beside_a_full_one_goes_down_and_the_full_one_takes_its_users() {
    for (backends, weight_meanwhile) in [(2, 100), (3, 0)] {
        let mut world = World::new(3, backends, &policy());
        world.run(4);
        world.fill(2);
        world.run(SOON);
        assert_eq!(world.weight(2), 0);
        world.fail(1);
        world.run(2 * SOON);
        assert_eq!(world.down(0), [1]);
        assert_eq!(world.nodes[0].list[&ip(1)].users, 0);
        assert_eq!(world.weight(2), weight_meanwhile);
        let shown = if backends == 2 {
            KEEPS_WEIGHT
        } else {
            NOT_ACCEPTING
        };
        assert_eq!(world.decision(0, 2), shown);
        world.mend(1);
        world.run(2 * SOON);
        assert_eq!((world.down(0), world.weight(2)), (vec![], 0));
    }
}

#[test]
fn a_full_backend_that_dies_with_the_other_one_shares_its_failure() {
    let mut world = World::new(3, 2, &policy());
    world.run(4);
    world.fill(2);
    world.run(SOON);
    (1..=2).for_each(|backend| world.fail(backend));
    world.run(4 * SOON);
    assert_eq!(world.down(0), [0; 0]);
}

#[test]
fn only_a_completed_command_excuses_a_close_at_the_login_where_a_session_can_be_probed() {
    use FailureKind::{ClosedAtLogin, NoGreeting};
    // How the check fails, whether the last proxy's session completes a probe, and whether the backend stays.
    for row @ (kind, completes, stays) in [
        (ClosedAtLogin, Some(false), false),
        (ClosedAtLogin, Some(true), true),
        (ClosedAtLogin, None, true),
        (NoGreeting, Some(false), true),
    ] {
        let mut policy = policy();
        policy.checks.push(Plan {
            port: 24,
            protocol: "lmtp",
            failover: false,
            ..policy.checks[0].clone()
        });
        let mut world = World::new(3, 4, &policy);
        world.run(4);
        world.freeze(2);
        for node in &mut world.nodes {
            node.kinds.insert(ip(2), kind);
        }
        let last = &mut world.nodes[2];
        match completes {
            Some(true) => last.sessions.insert(ip(2)),
            Some(false) => last.hung_sessions.insert(ip(2)),
            None => false,
        };
        world.run(4 * SOON);
        assert_eq!(world.down(0).is_empty(), stays, "{row:?}");
    }
}

/// A close at the login fails a probe at once, before a session can show life again.
#[test]
fn one_passed_probe_of_a_full_backend_is_followed_by_no_failover() {
    for proxies in [1, 3] {
        let mut world = World::new(proxies, 4, &policy());
        world.run(4);
        world.fill(2);
        world.run(SOON);
        let last = proxies - 1;
        world.nodes[last].ungreeted.clear();
        let has_passed = |_: &u64| {
            world.run_ticks(1);
            world.nodes[last].health.verdict(ip(2)).0 == Verdict::Unknown
        };
        (0..100).find(has_passed).expect("a probe passes");
        // The session is slow to respond.
        world.freeze(2);
        world.run_ticks(RHYTHM.interval / TICK + 2);
        world.fill(2);
        world.run(SOON);
        assert_eq!((world.request_count(), world.down(0)), (1, vec![]));
    }
}

#[test]
fn a_late_greeting_hastens_a_check_and_only_its_passes_count() {
    let mut policy = policy();
    policy.checks[0].rhythm.interval = 60 * Mono::SECOND;
    for (is_frozen, probes) in [(false, 5), (true, 0)] {
        let mut world = World::new(1, 2, &policy);
        world.run(70);
        if is_frozen {
            world.freeze(2);
        }
        let mut begun = BTreeSet::new();
        let last_probe = |world: &World| {
            let mut watches = world.nodes[0].health.watches_of(ip(2));
            watches.next().unwrap().1.probed
        };
        let before = last_probe(&world);
        for _ in 0..10 * Mono::SECOND / TICK {
            world.nodes[0].health.hasten(ip(2), 143, world.now);
            world.run_ticks(1);
            begun.insert(last_probe(&world));
        }
        begun.remove(&before);
        assert_eq!(begun.len(), probes);
    }
}

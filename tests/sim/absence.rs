//! A proxy misses the flush of a backend, because it stands still or is cut off. It must not undo it when it returns.

use homing_core::ring::{Request, TierCommand};
use homing_wire::identity::BackendId;

use crate::flush::{busy, left_behind};
use crate::node::backend_ip;
use crate::options::{MS, SECOND};
use crate::world::World;

const SEEDS: u64 = 24;

/// A ring of three or five in which the last proxy has a session of every user.
fn ring(seed: u64) -> (World, usize) {
    let proxies = [3, 5][usize::from(seed.is_multiple_of(3))];
    let mut world = busy(seed, |options| {
        (options.proxies, options.expire_secs) = (proxies, 300);
        (options.strict, options.flush_script) = (false, false);
    });
    for user in 0..world.users.len() {
        world.login(proxies - 1, 0, user);
    }
    world.run_until(world.now + 2 * SECOND);
    // Two backends are excused from here on. The tests say what must hold.
    world.disturbed = u64::MAX / 4;
    (world, proxies - 1)
}

/// The first proxy takes the backend with the lowest address down, which would win every conflict, and flushes it.
fn flush(world: &mut World) -> BackendId {
    let backend = backend_ip(0);
    world.ask(0, &Request::Command(TierCommand::Down(backend)));
    let (backend, max) = (Some(backend), None);
    world.ask(0, &Request::ResetUsers { backend, max });
    backend_ip(0)
}

fn assert_flushed(world: &World, backend: BackendId, seed: u64) {
    assert_eq!(world.violation, None, "seed {seed}");
    assert_eq!(world.disagreement(), None, "seed {seed}");
    let ring = &world.nodes[0].process.as_ref().unwrap().ring;
    assert!(
        ring.backends().find(backend).unwrap().down,
        "seed {seed}: it is up again"
    );
    assert_eq!(left_behind(world, &[backend]), None, "seed {seed}");
    for user in 0..world.users.len() {
        let spread = world.spread(user);
        assert!(
            spread.len() < 2 && !spread.contains(&backend),
            "seed {seed}: user {user} is on {spread:?}"
        );
    }
}

#[test]
fn a_proxy_that_stood_still_relays_nothing_to_a_flushed_backend() {
    for seed in crate::sample(SEEDS) {
        let (mut world, sleeper) = ring(seed);
        let time = world.rng.pick(&[14, 20, 60]) * SECOND;
        let woken = world.now + time;
        world.pause_for(sleeper, time);
        let backend = flush(&mut world);
        world.run_until(woken);
        while world.now < woken + 20 * SECOND {
            let relayed = world
                .sessions
                .values()
                .filter(|it| it.at.node == sleeper && !it.doomed);
            let moved = |user| world.known_at(0, user).is_some_and(|it| it.0 != backend);
            let stale = relayed
                .filter(|it| it.backend == backend && moved(it.user))
                .count();
            assert!(
                stale == 0 || !world.may_relay(sleeper),
                "seed {seed}: {stale} sessions"
            );
            world.run_until(world.now + 10 * MS);
        }
        assert!(world.may_relay(sleeper), "seed {seed}");
        assert_flushed(&world, backend, seed);
    }
}

#[test]
fn a_proxy_that_stood_still_and_finds_nobody_goes_on_alone() {
    let (mut world, sleeper) = ring(1);
    world.pause_for(sleeper, 10 * SECOND);
    (0..sleeper).for_each(|n| world.stop(n, false));
    let home = world.known_at(sleeper, 0).map(|it| it.0);
    world.run_until(world.now + 25 * SECOND);
    assert!(!world.may_relay(sleeper));
    world.run_until(world.now + 10 * SECOND);
    assert!(world.may_relay(sleeper));
    assert_eq!(world.known_at(sleeper, 0).map(|it| it.0), home);
}

#[test]
fn a_proxy_that_was_cut_off_does_not_undo_a_flush() {
    for seed in crate::sample(SEEDS) {
        let (mut world, absent) = ring(seed);
        world.isolate(absent);
        world.run_until(world.now + 12 * SECOND);
        let backend = flush(&mut world);
        world.run_until(world.now + 20 * SECOND);
        world.blocked.clear();
        world.run_until(world.now + 20 * SECOND);
        assert_flushed(&world, backend, seed);
    }
}

#[test]
fn the_later_command_of_two_parts_wins() {
    for (first, second) in [(0, 2), (2, 0)] {
        let (mut world, absent) = ring(1);
        world.isolate(absent);
        world.run_until(world.now + 20 * SECOND);
        let hash = homing_core::UserHash(world.users[0].hash);
        let home = world.known_at(0, 0).map(|it| it.0);
        let mut others = (0..3)
            .map(backend_ip)
            .filter(|&backend| Some(backend) != home);
        let (lower, higher) = (others.next().unwrap(), others.next().unwrap());
        for (at, to, weight) in [(first, lower, 5), (second, higher, 50)] {
            let (backend, tag, weight) = (backend_ip(3), None, Some(weight));
            assert!(world.give_command(at, TierCommand::Move(hash, to)));
            assert!(world.give_command(
                at,
                TierCommand::SetBackend {
                    backend,
                    tag,
                    weight
                }
            ));
            world.run_until(world.now + 10 * SECOND);
        }
        world.blocked.clear();
        world.run_until(world.now + 20 * SECOND);
        assert_eq!(world.disagreement(), None);
        for n in 0..3 {
            assert_eq!(world.known_at(n, 0).map(|it| it.0), Some(higher));
            let ring = &world.nodes[n].process.as_ref().unwrap().ring;
            assert_eq!(ring.backends().find(backend_ip(3)).unwrap().weight, 50);
        }
    }
}

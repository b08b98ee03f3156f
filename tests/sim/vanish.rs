//! Proxies that vanish together, as with a rack, a switch or the line between two sites: nobody there
//! answers, and nobody refuses. The others close the ring and go on serving.

use homing_core::ring::{Request, TierCommand};

use crate::node::backend_ip;
use crate::options::{MS, SECOND};
use crate::size::calm;
use crate::world::World;

/// No login waits longer for proxies that have vanished, whatever was ordered meanwhile.
const HELD: u64 = 10 * SECOND;
/// Each further proxy that has vanished costs so much until the next one is dialled.
const NEXT: u64 = 2 * SECOND;

/// The neighbours from `first` on, `count` of them.
fn neighbours(proxies: usize, first: usize, count: usize) -> Vec<usize> {
    (first..first + count).map(|n| n % proxies).collect()
}

/// Logins of new names at the proxies that live, until the ring is whole; how long that took.
fn serve_until_whole(world: &mut World, gone: &[usize], most: u64) -> u64 {
    let begun = world.now;
    let living: Vec<usize> = (0..world.options.proxies)
        .filter(|n| !gone.contains(n))
        .collect();
    let mut turn = 0;
    while world.now < begun + most + SECOND {
        let user = world.new_user();
        world.login(living[turn % living.len()], 0, user);
        turn += 1;
        world.run_until(world.now + 100 * MS);
        // Nobody can know before.
        let is_known = world.now > begun + 8 * SECOND;
        if is_known && world.disagreement().is_none() {
            break;
        }
    }
    let took = world.now - begun;
    assert_eq!(
        world.disagreement(),
        None,
        "{gone:?} are gone for {} s",
        took / SECOND
    );
    took
}

fn assert_served(world: &World, most: u64, what: &str) {
    assert_eq!(world.violation, None, "{what}");
    assert_eq!(world.stats.timed_out, 0, "{what}");
    let longest = world.stats.longest_wait;
    assert!(
        longest <= most,
        "{what}: a login waited {} ms",
        longest / MS
    );
}

/// Rings of two to six, of which any neighbours vanish at once.
#[test]
fn neighbours_that_vanish_together_hold_nobody_up_for_long() {
    for proxies in 2..=6 {
        for count in 1..proxies {
            for order in [false, true] {
                let first = (proxies + count) % proxies;
                let gone = neighbours(proxies, first, count);
                let what = format!("{gone:?} of {proxies}, with an order: {order}");
                let mut world = calm(proxies);
                for &n in &gone {
                    world.stop(n, true);
                }
                let most = HELD + count as u64 * NEXT;
                if order {
                    world.run_until(world.now + 2 * SECOND);
                    let living = neighbours(proxies, first + count, 1)[0];
                    assert!(world.give_command(living, TierCommand::Down(backend_ip(0))));
                }
                serve_until_whole(&mut world, &gone, most);
                assert_served(&world, most, &what);
            }
        }
    }
}

/// Between the moment in which a gap is noticed and that in which it is closed nobody says that the ring is synced.
#[test]
fn those_who_are_not_next_to_a_gap_know_of_it() {
    let mut world = calm(5);
    for n in [2, 3] {
        world.stop(n, true);
    }
    let standing = |world: &World, n: usize| {
        let process = world.nodes[n].process.as_ref();
        process.map(|process| process.ring.standing())
    };
    let begun = world.now;
    while standing(&world, 1).is_some_and(|it| it.synced) {
        assert!(world.now < begun + HELD, "a neighbour notices it");
        world.run_until(world.now + 10 * MS);
    }
    world.run_until(world.now + 100 * MS);
    let far = standing(&world, 0);
    assert!(far.is_some_and(|it| it.synced && it.open), "{far:?}");
    let before = world.stats.answered;
    let user = world.new_user();
    world.login(0, 0, user);
    assert_eq!(world.stats.answered, before + 1, "logins go on there");
    world.run_until(world.now + 5 * SECOND);
    assert_eq!(world.disagreement(), None);
}

/// An operator who removes them from the ring does not wait for anything.
#[test]
fn proxies_that_have_vanished_can_be_removed_at_once() {
    let mut world = calm(5);
    for n in [2, 3] {
        world.stop(n, true);
    }
    world.run_until(world.now + SECOND);
    assert!(world.give_command(0, TierCommand::Down(backend_ip(0))));
    let begun = world.now;
    for n in [2, 3] {
        let removed = TierCommand::RemoveProxy(world.nodes[n].id);
        world.ask(0, &Request::Command(removed));
    }
    world.run_until(begun + SECOND);
    assert_eq!(world.disagreement(), None);
    assert!(world.asked.is_empty(), "{:?}", world.asked);
    assert_eq!(world.violation, None);
}

/// After a power cut only some come back; the others have no power yet, so that nobody refuses.
#[test]
fn a_cold_start_waits_for_nobody_who_is_not_there() {
    for living in [[0, 1, 4], [0, 2, 4], [1, 2, 3]] {
        let mut world = calm(5);
        let gone: Vec<usize> = (0..5).filter(|n| !living.contains(n)).collect();
        for n in 0..5 {
            world.stop(n, true);
        }
        world.run_until(world.now + 60 * SECOND);
        for n in living {
            world.boot(n);
        }
        serve_until_whole(&mut world, &gone, HELD);
        assert_served(&world, HELD, &format!("{living:?}"));
    }
}

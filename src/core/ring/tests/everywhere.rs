//! What all proxies of a ring know although one of them was asked: its drains, and who gave which command.

use std::num::NonZeroU32;

use super::*;
use homing_wire::audit::AuditEntry;

const USERS: u32 = 90;

/// Three proxies; the first one is told to drain the first backend, one user a second.
fn draining() -> World {
    let mut world = World::new(3, 3);
    (0..3).for_each(|node| world.start(node));
    world.pass(5);
    for user in 1..=USERS {
        world.login(0, user * 20_000_003);
    }
    assert!(left(&world, 0) > 10);
    drain(&mut world, 0, 1);
    world.pass(3);
    world
}

fn drain(world: &mut World, node: usize, rate: u32) {
    let rate = NonZeroU32::new(rate).unwrap();
    world
        .command(node, TierCommand::Drain(backend(1), rate.into()))
        .unwrap();
}

/// Users of the first backend, as a proxy knows them.
fn left(world: &World, node: usize) -> usize {
    let home = |user: &u32| world.home(node, user * 20_000_003) == Some(backend(1));
    (1..=USERS).filter(home).count()
}

fn shown(world: &World, node: usize) -> Option<Draining> {
    world.nodes[node].ring.drains().first().copied()
}

fn weight(world: &World, node: usize) -> u32 {
    let backends = world.nodes[node].ring.backends();
    backends.find(backend(1)).unwrap().weight
}

#[test]
fn all_proxies_know_a_drain_and_any_of_them_ends_it() {
    let mut world = draining();
    for node in 0..3 {
        let drain = shown(&world, node).expect("a drain");
        assert_eq!((drain.proxy, drain.weight), (id(0), Some(100)));
        assert_eq!(drain.state, DrainState::Draining);
    }
    world
        .command(2, TierCommand::CancelDrain(backend(1)))
        .unwrap();
    world.pass(1);
    let stay = left(&world, 0);
    world.pass(20);
    assert!(
        stay > 0 && left(&world, 0) == stay,
        "nobody leaves any more"
    );
    for node in 0..3 {
        assert_eq!((shown(&world, node), weight(&world, node)), (None, 100));
    }
    let early = |event: &Event| matches!(event, Event::DrainEnded(..));
    assert!(!world.nodes[0].events.iter().any(early));
}

#[test]
fn it_goes_on_after_a_restart_of_its_proxy() {
    let mut world = draining();
    world.kill(0);
    world.pass(30);
    let stay = left(&world, 1);
    assert!(stay > 0);
    assert_eq!(shown(&world, 1).unwrap().state, DrainState::Waiting);
    world.restart_empty(0, 3);
    world.pass(10 + u64::try_from(stay).unwrap() + 10);
    for node in 0..3 {
        let drain = shown(&world, node).expect("a drain");
        assert_eq!((left(&world, node), drain.state), (0, DrainState::Done));
        assert_eq!((drain.proxy, drain.weight), (id(0), Some(100)));
    }
}

#[test]
fn another_proxy_goes_on_with_it() {
    let mut world = draining();
    world.kill(0);
    world.pass(30);
    drain(&mut world, 1, 50);
    world.pass(10);
    assert_eq!(shown(&world, 2).unwrap().proxy, id(1));
    assert_eq!((left(&world, 1), left(&world, 2)), (0, 0));
    // Who comes back takes it from there, and knows what to give back.
    world.restart_empty(0, 3);
    world.pass(30);
    assert_eq!(shown(&world, 0).unwrap().proxy, id(1));
    world
        .command(0, TierCommand::CancelDrain(backend(1)))
        .unwrap();
    world.pass(2);
    assert_eq!([0, 1, 2].map(|node| weight(&world, node)), [100; 3]);
}

#[test]
fn what_was_saved_goes_on_and_an_old_memory_does_not() {
    let mut world = draining();
    let saved = world.nodes[0].ring.snapshot().drains.to_vec();
    assert_eq!(saved.len(), 1);
    world.kill(0);
    world.pass(30);
    world
        .command(1, TierCommand::CancelDrain(backend(1)))
        .unwrap();
    world.pass(30);
    let (mono, stay) = (world.mono, left(&world, 1));
    world.forget(0, 3);
    world.nodes[0].ring.recall_drains(&saved);
    world.start(0);
    world.pass(40);
    assert!(world.mono > mono);
    assert_eq!((0..3).filter_map(|node| shown(&world, node)).count(), 0);
    assert_eq!((left(&world, 1), weight(&world, 1)), (stay, 100));
}

#[test]
fn who_gave_which_command_is_in_the_logs_of_all() {
    let mut world = World::new(4, 3);
    (0..4).for_each(|node| world.start(node));
    world.pass(5);
    let text = "pid 7 uid 1000 (ann): HOST-DOWN 10.2.0.11";
    world.input(1, Input::Audit(&AuditEntry::decode(text)));
    world.settle();
    world.input(1, Input::Audit(&AuditEntry::decode(text)));
    world.settle();
    world.pass(5);
    let told = |node: usize| {
        let events = world.nodes[node].events.iter();
        let of = |event: &&Event| matches!(event, Event::Audit(at, _) if *at == id(1));
        events.filter(of).map(Event::to_string).collect::<Vec<_>>()
    };
    let line = format!(
        "at proxy {}:9090: admin client {text}",
        id(1).default_locator().ip()
    );
    for node in [0, 2, 3] {
        assert_eq!(told(node), [line.clone(), line.clone()]);
    }
    assert!(told(1).is_empty(), "its own log has it already");
}

#[test]
fn all_know_who_has_left_until_it_joins_or_restarts() {
    let mut world = World::new(4, 3);
    (0..4).for_each(|node| world.start(node));
    world.pass(5);
    let all_know = |world: &World, absent: &[usize]| {
        for node in &world.nodes {
            let absent = absent.iter().map(|&it| id(it));
            assert_eq!(node.ring.view().absent, absent.collect());
        }
    };
    world.input(1, Input::HasLeft(true));
    world.input(3, Input::HasLeft(true));
    world.pass(60);
    all_know(&world, &[1, 3]);
    world.input(1, Input::HasLeft(false));
    world.pass(7);
    all_know(&world, &[3]);
    world.restart_empty(3, 3);
    world.pass(15);
    all_know(&world, &[]);
}

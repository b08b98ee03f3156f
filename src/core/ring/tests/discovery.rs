//! Targets of an SRV set become backends, and a removal wins against DNS.

use super::*;
use crate::backends::{Backends, GONE_SECS, MAX_GONE};
use homing_wire::dns_name::DnsName;

const NODES: usize = 3;

fn name() -> DnsName {
    "imap-0.example.org".parse().unwrap()
}

fn target() -> BackendId {
    BackendId::of_name(&name())
}

fn discover(world: &mut World, node: usize) {
    let command = TierCommand::Discover {
        names: vec![name()],
        tag: Vec::new(),
    };
    world.command(node, command).unwrap();
    world.pass(1);
}

/// Which proxies have the target.
fn listed(world: &World) -> Vec<bool> {
    let has = |node: &Node| node.ring.backends().find(target()).is_some();
    world.nodes.iter().map(has).collect()
}

/// A ring whose only backend was discovered and removed.
fn after_removal() -> World {
    let mut world = World::new(NODES, 0);
    (0..NODES).for_each(|node| world.start(node));
    world.pass(5);
    discover(&mut world, 1);
    assert_eq!(listed(&world), [true; NODES]);
    world.command(2, TierCommand::Remove(target())).unwrap();
    world.pass(5);
    world
}

#[test]
fn a_removed_target_returns_only_by_a_command() {
    let mut world = after_removal();
    discover(&mut world, 0);
    assert_eq!(listed(&world), [false; NODES]);
    let add = TierCommand::SetNamed {
        name: name(),
        tag: None,
        weight: None,
    };
    world.command(0, add).unwrap();
    world.pass(5);
    assert_eq!(listed(&world), [true; NODES]);
}

#[test]
fn proxies_that_have_lost_their_state_do_not_bring_a_removed_target_back() {
    for keeper in 0..NODES {
        let mut world = after_removal();
        let others = Vec::from_iter((0..NODES).filter(|node| *node != keeper));
        // The one that remembers the removal is cut off, and the others start again without it.
        others.iter().for_each(|&node| world.kill(node));
        world.nodes[keeper].up = false;
        others.iter().for_each(|&node| world.restart_empty(node, 0));
        world.pass(30);
        discover(&mut world, others[0]);
        assert!(listed(&world)[others[1]]);
        world.nodes[keeper].up = true;
        world.pass(120);
        for _ in 0..2 {
            assert_eq!(listed(&world), [false; NODES], "{keeper}");
            others.iter().for_each(|&node| discover(&mut world, node));
        }
        world.assert_whole();
    }
}

#[test]
fn a_proxy_that_has_not_heard_of_a_removal_learns_it_when_it_finds_the_target() {
    let mut world = World::new(NODES, 0);
    (0..NODES).for_each(|node| world.start(node));
    world.pass(5);
    let now = world.now().wall;
    world.nodes[2].ring.tier.note_removal(target(), now);
    discover(&mut world, 0);
    world.pass(30);
    assert_eq!(listed(&world), [false; NODES]);
    world.assert_whole();
}

#[test]
fn the_removal_of_a_name_outlasts_those_of_addresses() {
    let mut backends = Backends::new();
    backends.note_removal(target(), Wall(1), Wall(1));
    let later = Wall(2 * GONE_SECS);
    for number in 0..MAX_GONE as u32 {
        backends.note_removal(number.to_be_bytes().into(), later, later);
    }
    assert_eq!(backends.gone_since(target()), Some(Wall(1)));
}

#[test]
fn the_removal_of_a_configured_address_does_not_expire() {
    let [configured, other] = [1, 2].map(|host: u8| [10, 0, 0, host].into());
    let mut backends = Backends::new();
    backends.keep_removals_of([configured].into());
    let mut recalled = backends.blank();
    for backend in [configured, other] {
        recalled.note_removal(backend, Wall(1), Wall(2 * GONE_SECS));
    }
    assert_eq!(Vec::from_iter(recalled.gone()), [(configured, Wall(1))]);
}

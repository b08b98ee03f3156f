//! The lease that an upgrade hands to the new process.

use super::*;

/// Three proxies with fencing. The first one has taken over a lease that lasts this many seconds.
fn upgraded(seconds: u64) -> World {
    let mut world = World::new(3, 2);
    let until = world.now().mono.after(seconds * Mono::SECOND);
    for node in &mut world.nodes {
        node.ring.enable_fencing();
    }
    world.nodes[0].ring.restore_lease(until);
    world.start(0);
    world.settle();
    world
}

fn has_lease(world: &World) -> bool {
    let tier = &world.nodes[0].ring.tier;
    !tier.leases().is_fenced(&tier.mesh)
}

#[test]
fn a_restored_lease_expires_like_any_other() {
    let mut world = upgraded(15);
    world.pass(14);
    assert!(has_lease(&world));
    assert_eq!(world.nodes[0].users.fenced, 0);
    world.pass(2);
    assert!(!has_lease(&world));
    assert_eq!(world.nodes[0].users.fenced, 1);
    let expired = Event::Notice(Notice::LeaseExpired);
    assert!(world.nodes[0].events.contains(&expired));

    // Its kernel may still retransmit, and no other proxy remembers a lease for as long.
    let mut flags = homing_wire::ring::RollFlags::default();
    let tier = &world.nodes[0].ring.tier;
    tier.leases().sign(&mut flags, &tier.mesh);
    assert!(flags.ending_others && flags.just_fenced);
}

#[test]
fn a_restored_lease_that_is_renewed_ends_no_session() {
    let mut world = upgraded(15);
    world.start(1);
    world.start(2);
    for _ in 0..40 {
        world.pass(1);
        assert!(has_lease(&world));
    }
    assert_eq!(world.nodes[0].users.fenced, 0);
}

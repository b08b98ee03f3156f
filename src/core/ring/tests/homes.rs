//! Proxies compare their user maps, and clear the way for a user (docs/protocol/ring-extensions.md, homes).

use super::*;
use crate::homes::{MapAgreement, Unsupported};
use crate::records::{RecordChange, RecordKind};
use homing_wire::ring::Objection;

/// One proxy's map, logins and sessions. There is one user with a session.
#[derive(Default)]
pub(super) struct FakeHomes {
    pub local: LocalHomes,
    /// Every user's tag.
    pub tag: &'static str,
    pub questions: Vec<(u64, HomeQuestion)>,
    pub verdicts: Vec<(u64, HomeVerdict)>,
    /// The session's tag, and whether it was told to end.
    pub session: Option<(&'static str, bool)>,
}

fn set_map(world: &mut World, node: usize, tag: &'static str) {
    let homes = &mut world.nodes[node].users.homes;
    homes.tag = tag;
    homes.local = LocalHomes {
        is_used: true,
        digest: Some(crc32fast::hash(tag.as_bytes()).into()),
        aliases: None,
        has_state_path: true,
        confirmations: 0,
    };
    if world.nodes[node].up {
        world.input(node, Input::Homes);
        world.settle();
    }
}

fn started(mut world: World) -> World {
    for node in 0..world.nodes.len() {
        set_map(&mut world, node, "old");
        world.start(node);
    }
    world.pass(30);
    world
}

fn ask(world: &mut World, node: usize, tag: &str, count: u64) -> Vec<HomeVerdict> {
    let question = HomeQuestion {
        mailbox: b"ann@example.org".to_vec(),
        tag: Some(tag.into()),
        is_from_map: true,
        name: None,
        objection: Objection::None,
    };
    world.nodes[node].users.homes.questions = (0..count).map(|it| (it, question.clone())).collect();
    world.input(node, Input::Homes);
    world.settle();
    world.pass(3);
    let verdicts = std::mem::take(&mut world.nodes[node].users.homes.verdicts);
    assert!(
        verdicts.iter().map(|it| it.0).eq(0..count),
        "each is answered once"
    );
    verdicts.into_iter().map(|it| it.1).collect()
}

fn differing(world: &World) -> Vec<bool> {
    let maps = world.nodes.iter().map(|it| it.ring.snapshot().homes.maps);
    maps.map(|it| it != MapAgreement::Agree).collect()
}

#[test]
fn a_new_map_at_one_proxy_is_known_to_all_at_once_and_until_all_have_it() {
    let mut world = started(World::new(4, 2));
    assert_eq!(differing(&world), [false; 4]);
    set_map(&mut world, 1, "new");
    assert_eq!(differing(&world), [true; 4]);
    assert_eq!(ask(&mut world, 1, "new", 1), [HomeVerdict::Disputed]);
    assert_eq!(ask(&mut world, 3, "old", 1), [HomeVerdict::Disputed]);
    assert_eq!(
        world.nodes[3].ring.snapshot().homes.maps,
        MapAgreement::Differ(id(1))
    );
    [0, 2, 3]
        .into_iter()
        .for_each(|node| set_map(&mut world, node, "new"));
    world.pass(2);
    assert_eq!(differing(&world), [false; 4]);
    let logged = world.nodes[3].events.iter().filter_map(|it| match it {
        Event::Homes(event) => Some(event.clone()),
        _ => None,
    });
    assert!(logged.eq([HomesEvent::MapsDiffer(id(1)), HomesEvent::MapsAgree]));
}

#[test]
fn a_proxy_that_dies_with_another_map_counts_no_more_and_again_when_it_is_back() {
    let mut world = started(World::new(3, 2));
    set_map(&mut world, 2, "new");
    world.kill(2);
    world.pass(10);
    assert_eq!(differing(&world)[..2], [false; 2]);
    world.forget(2, 2);
    set_map(&mut world, 2, "new");
    world.start(2);
    world.pass(10);
    assert_eq!(differing(&world), [true; 3]);
}

#[test]
fn the_way_is_clear_only_when_the_sessions_at_the_old_tag_are_gone() {
    let mut world = started(World::new(3, 2));
    (0..3).for_each(|node| set_map(&mut world, node, "new"));
    world.nodes[2].users.homes.session = Some(("old", false));
    assert_eq!(ask(&mut world, 0, "new", 1), [HomeVerdict::AskAgain]);
    assert_eq!(world.nodes[2].users.homes.session, Some(("old", true)));
    world.nodes[2].users.homes.session = Some(("new", false));
    assert_eq!(ask(&mut world, 0, "new", 500), [HomeVerdict::Clear; 500]);
    assert_eq!(world.nodes[2].users.homes.session, Some(("new", false)));
    world.held_back = Some((1, &["HOMES"]));
    assert_eq!(ask(&mut world, 0, "new", 1), [HomeVerdict::AskAgain]);
}

#[test]
fn a_ring_with_dovecots_director_or_without_state_path_ends_no_session() {
    let mut mixed = World::new(4, 2);
    mixed.dovecot = Some(2);
    let mut stateless = started(World::new(4, 2));
    stateless.nodes[2].users.homes.local.has_state_path = false;
    stateless.input(2, Input::Homes);
    stateless.pass(2);
    for (mut world, why) in [
        (started(mixed), Unsupported::Dovecot(id(2))),
        (stateless, Unsupported::NoStatePath(id(2))),
    ] {
        for node in [0, 1, 3] {
            assert_eq!(
                world.nodes[node].ring.snapshot().homes.unsupported,
                Some(why)
            );
        }
        assert_eq!(ask(&mut world, 0, "old", 1), [HomeVerdict::Clear]);
        world.nodes[3].users.homes.session = Some(("other", false));
        assert_eq!(
            ask(&mut world, 0, "old", 1),
            [HomeVerdict::Unsupported(why)]
        );
        assert_eq!(world.nodes[3].users.homes.session, Some(("other", false)));
    }
}

#[test]
fn a_suspension_ends_sessions_everywhere_and_a_ring_without_maps_falls_silent() {
    let mut world = World::new(3, 2);
    (0..3).for_each(|node| world.start(node));
    world.pass(30);
    world.nodes[2].users.homes.session = Some(("", false));
    let change = RecordChange {
        kind: RecordKind::Suspension,
        key: b"ann".to_vec(),
        text: Some("why".to_owned()),
    };
    world.request(0, 1, &Request::Record(change));
    assert_eq!(world.nodes[2].users.homes.session, Some(("", true)));
    world.lines.clear();
    world.pass(60);
    for node in &world.nodes {
        assert_eq!(node.kicks, vec![Kick::AtDovecot(b"ann".to_vec()); 2]);
    }
    assert!(
        world
            .lines
            .iter()
            .all(|it| it.2.starts_with("PING") || it.2.starts_with("PONG"))
    );
}

#[test]
fn with_fencing_a_changed_home_waits_until_the_lease_of_a_missing_proxy_has_expired() {
    let with_missing_proxy = |is_known: bool| {
        let mut world = World::new(3, 2);
        for node in &mut world.nodes {
            node.ring.enable_fencing();
        }
        let mut world = started(world);
        world.pass(10);
        if is_known {
            let hash = &world.nodes[2].ring.snapshot().username_hash;
            let hash = hash.hash(b"ann@example.org", &mut Vec::new());
            world.login(2, hash.0);
            world.pass(1);
            assert!(world.home(0, hash.0).is_some());
        }
        world.kill(2);
        (0..2).for_each(|node| set_map(&mut world, node, "new"));
        world.pass(25);
        world
    };
    let mut world = with_missing_proxy(true);
    assert_eq!(ask(&mut world, 0, "new", 1), [HomeVerdict::AskAgain]);
    world.pass(7);
    assert_eq!(ask(&mut world, 0, "new", 1), [HomeVerdict::Clear]);
    // A user who is at no other tag has no session there.
    let mut world = with_missing_proxy(false);
    assert_eq!(ask(&mut world, 0, "new", 1), [HomeVerdict::Clear]);
}

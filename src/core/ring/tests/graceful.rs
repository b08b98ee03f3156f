//! Commands that wait for quiet sessions (docs/protocol/ring-extensions.md, graceful commands).

use std::num::NonZeroU32;

use super::*;
use crate::ring::Graceful;
use homing_wire::identity::BackendId;

/// A user whom the hash ring places on the first backend.
const ANN: u32 = 20_000_003;

/// A ring, in which Ann is known and something is under way in a session of hers at the last proxy.
fn ring(nodes: usize) -> World {
    let mut world = World::new(nodes, 3);
    (0..nodes).for_each(|node| world.start(node));
    world.pass(5);
    world.login(0, ANN);
    busy(&mut world, nodes - 1, true);
    world
}

fn busy(world: &mut World, node: usize, is_busy: bool) {
    let busy = &mut world.nodes[node].users.busy;
    match is_busy {
        true => busy.insert(UserHash(ANN)),
        false => busy.remove(&UserHash(ANN)),
    };
}

fn elsewhere(world: &World) -> BackendId {
    let home = world.home(0, ANN);
    let other = (1..=3).map(backend).find(|id| Some(*id) != home);
    other.unwrap()
}

fn gracefully(request: Request, seconds: u32) -> Request {
    Request::Graceful(Graceful {
        rate: None,
        request: Box::new(request),
        user: UserHash(ANN),
        seconds,
    })
}

fn answers(world: &mut World, node: usize) -> Vec<Answer> {
    let answers = std::mem::take(&mut world.nodes[node].answers);
    answers.into_iter().map(|(_, answer)| answer).collect()
}

#[test]
fn a_user_moves_when_it_is_quiet_at_all_proxies() {
    for nodes in 1..=4 {
        let mut world = ring(nodes);
        let (old, new) = (world.home(0, ANN), elsewhere(&world));
        let command = gracefully(Request::Command(TierCommand::Move(UserHash(ANN), new)), 600);
        world.request(0, 1, &command);
        world.pass(30);
        assert_eq!(
            world.home(0, ANN),
            old,
            "{nodes}: new logins go to the old backend"
        );
        assert_eq!(answers(&mut world, 0), []);
        busy(&mut world, nodes - 1, false);
        world.pass(5);
        assert_eq!(answers(&mut world, 0), [Answer::Done], "{nodes} directors");
        for node in 0..nodes {
            assert_eq!(world.home(node, ANN), Some(new));
            assert_eq!(world.nodes[node].kicks, [Kick::Moved(key(ANN))]);
        }
    }
}

#[test]
fn it_moves_in_any_case_when_the_time_is_over() {
    let mut world = ring(3);
    let new = elsewhere(&world);
    let command = gracefully(Request::Command(TierCommand::Move(UserHash(ANN), new)), 60);
    world.request(0, 1, &command);
    world.pass(58);
    assert_ne!(world.home(0, ANN), Some(new));
    world.pass(5);
    assert_eq!(world.home(2, ANN), Some(new));
    assert_eq!(answers(&mut world, 0), [Answer::Done]);
}

#[test]
fn a_user_who_is_never_silent_moves_between_two_sessions_or_near_the_end() {
    for nodes in [1, 3] {
        for (active, moves_at) in [(Active::InShortSessions, 10), (Active::InOneSession, 110)] {
            let mut world = ring(nodes);
            busy(&mut world, nodes - 1, false);
            let users = &mut world.nodes[nodes - 1].users;
            users.active.insert(UserHash(ANN), active);
            let new = elsewhere(&world);
            let command = gracefully(Request::Command(TierCommand::Move(UserHash(ANN), new)), 120);
            world.request(0, 1, &command);
            world.pass(moves_at - 1);
            assert_eq!(world.nodes[0].kicks, [], "{active:?} at {nodes}");
            world.pass(3);
            assert_eq!(
                world.nodes[0].kicks,
                [Kick::Moved(key(ANN))],
                "{active:?} at {nodes}"
            );
        }
    }
}

#[test]
fn a_proxy_learns_which_of_its_users_are_silent_elsewhere() {
    for (nodes, dovecot, is_ann_silent) in [(1, None, true), (3, None, false), (3, Some(1), true)] {
        let mut world = World::new(nodes, 3);
        world.dovecot = dovecot;
        (0..nodes).for_each(|node| world.start(node));
        world.pass(5);
        busy(&mut world, nodes - 1, true);
        let users = (1..=200).chain([ANN]).map(UserHash);
        world.nodes[0].users.inquiries.extend(users.clone());
        world.input(0, Input::QuietInquiries);
        world.settle();
        let expected = users.map(|user| (user, user.0 != ANN || is_ann_silent));
        assert_eq!(
            world.nodes[0].users.silent_elsewhere,
            expected.collect(),
            "{nodes}, {dovecot:?}"
        );
    }
}

#[test]
fn users_who_are_never_silent_all_leave_within_the_time() {
    let drain = Request::Command(TierCommand::Drain(backend(1), NonZeroU32::MAX.into()));
    let flush = Request::ResetUsers {
        backend: None,
        max: None,
    };
    for (request, emptied) in [(drain, 1), (flush, 2)] {
        let mut world = ring(2);
        busy(&mut world, 1, false);
        let users = Vec::from_iter((1..=1800).map(|user| user * 1_000_003));
        for &user in &users {
            world.login(0, user);
            let active = &mut world.nodes[1].users.active;
            active.insert(UserHash(user), Active::InOneSession);
        }
        for id in (1..=emptied).map(backend) {
            let weight = Some(0);
            let update = TierCommand::UpdateBackend {
                backend: id,
                tag: None,
                weight,
            };
            world.command(0, update).unwrap();
            world.pass(3);
        }
        let is_left = |world: &World, user| {
            (1..=emptied).any(|number| world.home(0, user) == Some(backend(number)))
        };
        let count = |world: &World| users.iter().filter(|&&user| is_left(world, user)).count();
        let before = count(&world);
        world.request(0, 1, &gracefully(request, 120));
        world.pass(59);
        assert_eq!(count(&world), before);
        world.pass(60);
        assert_eq!(count(&world), 0, "of {before} on {emptied} backends");
    }
}

#[test]
fn sessions_that_nobody_sees_into_count_as_busy() {
    let mut world = ring(2);
    busy(&mut world, 1, false);
    let shard = &mut world.nodes[1].users.shards[shard_of(UserHash(ANN))];
    shard.note_unseen_session(key(ANN));
    let kick = gracefully(Request::Command(TierCommand::KickUser(b"ann".to_vec())), 60);
    world.request(0, 1, &kick);
    world.pass(50);
    assert_eq!(answers(&mut world, 0), []);
    world.pass(15);
    assert_eq!(answers(&mut world, 0), [Answer::Done]);
    assert_eq!(world.nodes[1].kicks, [Kick::User(b"ann".to_vec())]);
}

#[test]
fn it_is_refused_while_a_proxy_does_not_know_the_question() {
    for dovecot in 1..4 {
        let mut world = World::new(4, 3);
        world.dovecot = Some(dovecot);
        (0..4).for_each(|node| world.start(node));
        world.pass(5);
        world.login(0, ANN);
        let command = Request::Command(TierCommand::Move(UserHash(ANN), elsewhere(&world)));
        world.request(0, 1, &gracefully(command.clone(), 600));
        world.pass(1);
        let refused = CommandError::NotGraceful(id(dovecot));
        assert_eq!(answers(&mut world, 0), [Answer::Failed(refused.into())]);
        let told = |line: &str| line.starts_with("QUIET") || line.starts_with("NOT-ASKED");
        let reached = |it: &(usize, usize, String)| it.1 == dovecot && told(&it.2);
        assert!(!world.lines.iter().any(reached));
        world.request(0, 2, &command);
        assert_eq!(
            answers(&mut world, 0),
            [Answer::Done],
            "the plain command works"
        );
    }
}

#[test]
fn a_later_command_counts() {
    let mut world = ring(2);
    let (old, new) = (world.home(0, ANN).unwrap(), elsewhere(&world));
    let to = |backend| Request::Command(TierCommand::Move(UserHash(ANN), backend));
    world.request(0, 1, &gracefully(to(new), 600));
    world.request(0, 2, &to(old));
    let overtaken = Answer::Failed(CommandError::Overtaken.into());
    let advice = CommandError::Overtaken.to_string();
    assert!(advice.contains("`homing user show USER`"), "{advice}");
    assert_eq!(answers(&mut world, 0), [overtaken, Answer::Done]);
    busy(&mut world, 1, false);
    world.pass(700);
    assert_ne!(world.home(0, ANN), Some(new));
}

#[test]
fn a_mistyped_backend_is_refused_at_once() {
    let mut world = ring(2);
    let nowhere = BackendId::from([10, 0, 0, 99]);
    let command = gracefully(
        Request::Command(TierCommand::Move(UserHash(ANN), nowhere)),
        600,
    );
    world.request(0, 1, &command);
    let unknown = crate::backends::BackendError::Unknown(nowhere);
    let refused = Answer::Failed(CommandError::from(unknown).into());
    assert_eq!(answers(&mut world, 0), [refused]);
}

#[test]
fn no_more_quiet_users_move_at_a_time_than_may() {
    let mut world = ring(1);
    let (users, _) = crowd(&mut world);
    world.nodes[0].users.busy.clear();
    let down = TierCommand::UpdateBackend {
        backend: backend(1),
        tag: None,
        weight: Some(0),
    };
    world.command(0, down).unwrap();
    let flush = Request::ResetUsers {
        backend: Some(backend(1)),
        max: Some(2),
    };
    world.request(0, 1, &gracefully(flush, 3600));
    let moving = |world: &World| world.nodes[0].ring.moves.running().moving();
    let mut most = 0;
    for _ in 0..200 {
        world.pass(1);
        most = most.max(moving(&world));
    }
    assert_eq!(most, 2);
    assert_ne!(world.home(0, users[0]), Some(backend(1)));
}

/// Users on the first backend; every fourth one is busy at one proxy or the other.
fn crowd(world: &mut World) -> (Vec<u32>, Vec<u32>) {
    let users = (1..=120).map(|user| user * 20_000_003);
    users.clone().for_each(|user| {
        world.login(0, user);
    });
    let here: Vec<u32> = users
        .filter(|it| world.home(0, *it) == Some(backend(1)))
        .collect();
    assert!(here.len() > 20);
    let busy: Vec<u32> = here.iter().copied().step_by(4).collect();
    for (at, user) in busy.iter().enumerate() {
        let count = world.nodes.len();
        world.nodes[at % count].users.busy.insert(UserHash(*user));
    }
    (here, busy)
}

fn left(world: &World, users: &[u32]) -> Vec<u32> {
    let home = |user: &&u32| world.home(world.nodes.len() - 1, **user) == Some(backend(1));
    users.iter().filter(home).copied().collect()
}

#[test]
fn a_backend_is_drained_and_flushed_user_by_user() {
    let rate = NonZeroU32::new(1000).unwrap();
    let drain = Request::Command(TierCommand::Drain(backend(1), rate.into()));
    let flush = Request::ResetUsers {
        backend: Some(backend(1)),
        max: None,
    };
    for (request, is_flush) in [(drain, false), (flush, true)] {
        let mut world = ring(3);
        let (users, busy) = crowd(&mut world);
        if is_flush {
            let down = TierCommand::UpdateBackend {
                backend: backend(1),
                tag: None,
                weight: Some(0),
            };
            world.command(1, down).unwrap();
            world.pass(3);
        }
        world.request(0, 1, &gracefully(request, 120));
        world.pass(60);
        assert_eq!(left(&world, &users), busy);
        // A flush is answered when it is over.
        assert_eq!(answers(&mut world, 0).len(), usize::from(!is_flush));
        world
            .nodes
            .iter_mut()
            .for_each(|node| node.users.busy.clear());
        world.pass(10);
        assert_eq!(left(&world, &users).len(), 0);
        assert_eq!(answers(&mut world, 0).len(), usize::from(is_flush));
    }
}

#[test]
fn a_drain_ends_with_its_time_though_its_rate_is_low() {
    let mut world = ring(3);
    let (users, _) = crowd(&mut world);
    let drain = Request::Command(TierCommand::Drain(backend(1), NonZeroU32::MIN.into()));
    world.request(0, 1, &gracefully(drain, 10));
    world.pass(6);
    assert!(left(&world, &users).len() > users.len() / 2);
    world.pass(18);
    assert_eq!(left(&world, &users).len(), 0);
}

#[test]
fn a_question_of_a_proxy_that_has_gone_ends() {
    let mut world = ring(4);
    let question = format!("QUIET\t{}\t9090\t77\t{ANN}\n", id(0).default_locator().ip());
    world.kill(0);
    world.pass(60);
    world.lines.clear();
    // The ring of three closes, and the question is still there.
    let left = world.nodes[2].ring.tier.mesh.left().unwrap();
    world.input(2, Input::Received(left, question.as_bytes()));
    world.settle();
    let told = world.lines.iter().filter(|it| it.2.starts_with("QUIET"));
    assert_eq!(told.count(), 3);
}

#[test]
fn a_command_rests_during_an_upgrade_and_goes_on_if_that_fails() {
    let mut world = ring(2);
    let (old, new) = (world.home(0, ANN), elsewhere(&world));
    let command = gracefully(Request::Command(TierCommand::Move(UserHash(ANN), new)), 600);
    world.request(0, 1, &command);
    world.pass(1);
    world.input(0, Input::Upgrading(true));
    world.input(0, Input::Hurry);
    world.pass(1);
    assert_eq!(answers(&mut world, 0), []);
    busy(&mut world, 1, false);
    world.pass(30);
    assert_eq!(world.home(0, ANN), old, "the new process would not know");
    busy(&mut world, 1, true);
    world.input(0, Input::Upgrading(false));
    world.pass(560);
    assert_eq!(world.home(0, ANN), old);
    world.pass(30);
    assert_eq!(world.home(1, ANN), Some(new), "its deadline holds");
    assert_eq!(answers(&mut world, 0), [Answer::Done]);
}

#[test]
fn a_later_move_overtakes_one_that_is_set_aside() {
    let mut world = ring(1);
    let (old, new) = (world.home(0, ANN).unwrap(), elsewhere(&world));
    let to = |backend| {
        gracefully(
            Request::Command(TierCommand::Move(UserHash(ANN), backend)),
            5,
        )
    };
    world.input(0, Input::Upgrading(true));
    world.request(0, 1, &to(new));
    world.request(0, 2, &to(old));
    assert_eq!(world.nodes[0].ring.waiting_commands().len(), 1);
    world.input(0, Input::Upgrading(false));
    world.pass(30);
    assert_eq!(world.home(0, ANN), Some(old));
}

#[test]
fn nobody_counts_as_quiet_while_a_proxy_may_be_in_an_upgrade() {
    let mut world = ring(2);
    let (old, new) = (world.home(0, ANN), elsewhere(&world));
    let command = gracefully(Request::Command(TierCommand::Move(UserHash(ANN), new)), 600);
    world.request(0, 1, &command);
    world.pass(1);
    world.kill(1);
    world.pass(3);
    assert_eq!(world.home(0, ANN), old, "its sessions may go on");
    world.pass(10);
    assert_eq!(world.home(0, ANN), Some(new));
}

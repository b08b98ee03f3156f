//! Planned moves wait for deliveries and commands (docs/protocol/ring-extensions.md, deliveries and commands).

use std::num::NonZeroU32;

use super::*;
use homing_wire::identity::BackendId;

const ANN: u32 = 20_000_003;

/// A ring in which only the node `proxy` serves tasks. Ann is known, and has one there.
fn ring_with(mut world: World, proxy: usize) -> World {
    world.nodes[proxy].users.tasks = Some([UserHash(ANN)].into());
    (0..world.nodes.len()).for_each(|node| world.start(node));
    world.pass(30);
    world.login(0, ANN);
    world
}

/// The last node is the proxy.
fn ring(nodes: usize) -> World {
    ring_with(World::new(nodes, 3), nodes - 1)
}

fn end_tasks(world: &mut World) {
    let tasks = world.nodes.iter_mut().flat_map(|it| &mut it.users.tasks);
    tasks.for_each(BTreeSet::clear);
}

fn home(world: &World) -> BackendId {
    world.home(0, ANN).unwrap()
}

fn move_away(world: &World, hash: u32) -> Request {
    let other = (1..=3)
        .map(backend)
        .find(|id| Some(*id) != world.home(0, hash));
    Request::Command(TierCommand::Move(UserHash(hash), other.unwrap()))
}

fn flush(backend: BackendId) -> Request {
    let (backend, max) = (Some(backend), None);
    Request::ResetUsers { backend, max }
}

fn drain(backend: BackendId) -> Request {
    Request::Command(TierCommand::Drain(
        backend,
        NonZeroU32::new(1000).unwrap().into(),
    ))
}

fn gracefully(request: Request, seconds: u32) -> Request {
    let (request, user) = (Box::new(request), UserHash(ANN));
    Request::Graceful(Graceful {
        rate: None,
        request,
        user,
        seconds,
    })
}

/// Takes the weight of Ann's backend away, after some of `users` more have come there. Returns it.
fn emptied(world: &mut World, users: u32) -> BackendId {
    (1..=users).for_each(|user| _ = world.login(0, user.wrapping_mul(0x9e37_79b9)));
    let (backend, tag, weight) = (home(world), None, Some(0));
    world
        .command(
            0,
            TierCommand::UpdateBackend {
                backend,
                tag,
                weight,
            },
        )
        .unwrap();
    backend
}

fn users_on(world: &World, backend: BackendId) -> usize {
    let Node { ring, users, .. } = &world.nodes[0];
    let slot = ring.backends().find(backend).unwrap().slot;
    let all = users.shards.iter();
    let all = all.flat_map(|it| it.living(world.now().wall, ring.snapshot()));
    all.filter(|it| it.backend() == slot).count()
}

/// The answers of a node since the last call, as operators read them.
fn answers(world: &mut World, node: usize) -> Vec<String> {
    let text = |(_, answer)| match answer {
        Answer::Failed(error) => error.to_string(),
        other => format!("{other:?}"),
    };
    world.nodes[node].answers.drain(..).map(text).collect()
}

fn questions(world: &World) -> usize {
    let lines = world.lines.iter();
    lines.filter(|it| it.2.starts_with("MAY-MOVE")).count()
}

#[test]
fn a_move_at_any_proxy_waits_for_a_task_at_any_other() {
    for (nodes, asker, proxy) in [(1, 0, 0), (2, 0, 1), (4, 0, 2), (4, 3, 2), (4, 1, 1)] {
        let mut world = ring_with(World::new(nodes, 3), proxy);
        let old = home(&world);
        world.request(asker, 1, &move_away(&world, ANN));
        world.pass(20);
        assert!(home(&world) == old && answers(&mut world, asker).is_empty());
        assert!(world.nodes.iter().all(|it| it.kicks.is_empty()));
        end_tasks(&mut world);
        world.pass(1);
        assert_eq!(answers(&mut world, asker), ["Done"]);
        for node in 0..nodes {
            assert_ne!(world.home(node, ANN), Some(old));
            assert!(world.nodes[node].users.stopped.contains(&UserHash(ANN)));
        }
    }
}

#[test]
fn a_move_without_a_kick_lets_new_tasks_begin_at_every_proxy() {
    let unknown = UserHash(7);
    for nodes in [1, 3] {
        let mut world = ring(nodes);
        world.request(0, 1, &move_away(&world, unknown.0));
        assert_eq!(answers(&mut world, 0), ["Done"]);
        for Node { users, kicks, .. } in &world.nodes {
            assert!(kicks.is_empty() && users.stopped.contains(&unknown));
            assert_eq!(users.still_stopped, BTreeSet::new());
        }
    }
}

#[test]
fn a_user_without_a_task_moves_at_once_also_with_fencing() {
    let mut world = World::new(3, 3);
    world
        .nodes
        .iter_mut()
        .for_each(|it| it.ring.enable_fencing());
    let mut world = ring_with(world, 2);
    world.nodes[1].users.busy.insert(UserHash(7));
    world.login(0, 7);
    world.request(0, 1, &move_away(&world, ANN));
    world.request(0, 2, &move_away(&world, 7));
    assert_eq!(world.nodes[0].answers, [(Ticket(2), Answer::Done)]);
    end_tasks(&mut world);
    world.pass(1);
    assert_eq!(answers(&mut world, 0), ["Done", "Done"]);
}

#[test]
fn a_move_fails_when_the_time_is_over_and_says_why() {
    for (nodes, is_graceful) in [(1, false), (3, false), (3, true)] {
        let mut world = ring(nodes);
        let (old, request) = (home(&world), move_away(&world, ANN));
        match is_graceful {
            true => world.request(0, 1, &gracefully(request, 5)),
            false => world.request(0, 1, &request),
        }
        world.pass(29);
        assert!(answers(&mut world, 0).is_empty());
        world.pass(7);
        let expected = format!(
            "user u{ANN}? was not moved: `doveadm purge` has run for 7 s at proxy 127.0.0.{nodes}:9090. Wait until it has \
             ended, or end its process on the backend, and then repeat the command"
        );
        assert_eq!(answers(&mut world, 0), [expected]);
        let asked = questions(&world);
        end_tasks(&mut world);
        world.pass(60);
        assert_eq!((home(&world), questions(&world)), (old, asked), "L4");
    }
}

#[test]
fn graceful_commands_move_the_user_when_its_task_has_ended() {
    for kind in 0..3 {
        let mut world = ring(3);
        let old = emptied(&mut world, 30);
        let request = [move_away(&world, ANN), flush(old), drain(old)][kind].clone();
        world.request(0, 1, &gracefully(request, 600));
        world.pass(100);
        assert_eq!(home(&world), old);
        assert!(kind == 0 || users_on(&world, old) == 1);
        end_tasks(&mut world);
        world.pass(10);
        assert_ne!(home(&world), old);
        assert_eq!(answers(&mut world, 0), ["Done"]);
    }
}

#[test]
fn a_flush_moves_all_others_and_names_one_who_stays() {
    for nodes in [1, 3] {
        let mut world = ring(nodes);
        let old = emptied(&mut world, 3000);
        let mut hashes = (1u32..).map(|user| user.wrapping_mul(0x9e37_79b9));
        let ben = hashes.find(|&it| world.home(0, it) == Some(old)).unwrap();
        world.nodes[0]
            .users
            .tasks
            .get_or_insert_default()
            .insert(UserHash(ben));
        world.request(0, 1, &flush(old));
        world.pass(25);
        assert!(users_on(&world, old) == 2 && answers(&mut world, 0).is_empty());
        world.pass(45);
        let answers = answers(&mut world, 0);
        assert!(answers[0].starts_with("2 users were not moved, among them u"));
        assert_eq!(users_on(&world, old), 2);
        let events = world.nodes[0].events.iter();
        assert_eq!(events.filter(|it| it.cause() == "stays").count(), 2);
    }
}

#[test]
fn a_flush_takes_no_longer_for_its_questions() {
    let took = |tasks: Option<BTreeSet<UserHash>>| {
        let mut world = World::new(3, 3);
        world.nodes[2].users.tasks = tasks;
        (0..3).for_each(|node| world.start(node));
        world.pass(30);
        world.login(0, ANN);
        let old = emptied(&mut world, 3000);
        world.request(0, 1, &flush(old));
        let is_over = |_: &u32| {
            world.pass(1);
            !world.nodes[0].answers.is_empty()
        };
        let seconds = (0..100).find(is_over).unwrap();
        assert_eq!(users_on(&world, old), 0);
        let mut lines = world.lines.iter();
        (
            seconds,
            lines.any(|it| it.2 == "ASK-FIRST"),
            questions(&world) > 0,
        )
    };
    let (seconds, is_told, has_asked) = took(None);
    assert!(
        !is_told && !has_asked,
        "a ring without tasks sends nothing new"
    );
    assert_eq!(took(Some(BTreeSet::new())), (seconds, true, true));
}

#[test]
fn a_flush_without_another_backend_does_not_forget_a_user_with_a_task() {
    let mut world = ring_with(World::new(2, 1), 1);
    let old = emptied(&mut world, 5);
    world.request(0, 1, &flush(old));
    world.pass(40);
    assert!(answers(&mut world, 0)[0].contains("was not moved"));
    assert_eq!(world.home(1, ANN), Some(old));
}

#[test]
fn a_drain_lets_mail_through_and_tries_again_later() {
    let mut world = ring(3);
    let old = emptied(&mut world, 300);
    world.request(0, 1, &drain(old));
    world.pass(35);
    assert_eq!(users_on(&world, old), 1);
    let mut events = world.nodes[0].events.iter().map(Event::to_string);
    assert!(events.any(|it| it.ends_with("127.0.0.3:9090; the drain tries again later")));
    let asked = questions(&world);
    end_tasks(&mut world);
    world.pass(50);
    assert_eq!(questions(&world), asked, "no task is held up meanwhile");
    world.pass(15);
    let mut events = world.nodes[0].events.iter();
    assert!(events.any(|it| matches!(it, Event::DrainOver(..))));
    assert_eq!(users_on(&world, old), 0);
}

#[test]
fn nobody_waits_to_leave_a_backend_that_is_down() {
    for (kind, is_down_before) in (0..3).flat_map(|kind| [(kind, true), (kind, false)]) {
        let mut world = ring(3);
        let old = emptied(&mut world, 0);
        let request = [move_away(&world, ANN), flush(old), drain(old)][kind].clone();
        if !is_down_before {
            world.request(0, 1, &request);
            world.pass(3);
            assert_eq!(home(&world), old);
        }
        world.command(1, TierCommand::Down(old)).unwrap();
        if is_down_before {
            world.request(0, 1, &request);
        }
        world.pass(1);
        assert_ne!(home(&world), old, "{request:?}");
        assert_eq!(questions(&world) == 0, is_down_before);
    }
}

#[test]
fn the_question_reaches_both_sides_of_dovecots_director() {
    for (asker, proxy) in [(0, 1), (0, 3), (1, 3), (3, 1)] {
        let mut world = World::new(4, 3);
        world.dovecot = Some(2);
        let mut world = ring_with(world, proxy);
        world.request(asker, 1, &move_away(&world, ANN));
        world.pass(5);
        assert!(answers(&mut world, asker).is_empty());
        end_tasks(&mut world);
        world.pass(1);
        assert_eq!(answers(&mut world, asker), ["Done"]);
        let mut dovecot = world.lines.iter().filter(|it| it.1 == 2);
        assert!(!dovecot.any(|it| it.2.starts_with("MAY-MOVE") || it.2 == "ASK-FIRST"));
    }
}

#[test]
fn a_proxy_that_is_gone_for_a_moment_is_waited_for_and_a_dead_one_is_not() {
    for nodes in [2, 3] {
        let (mut world, proxy) = (ring(nodes), nodes - 1);
        let old = home(&world);
        world.request(0, 1, &move_away(&world, ANN));
        world.kill(proxy);
        world.pass(2);
        world.forget(proxy, 3);
        world.nodes[proxy].users.tasks = Some([UserHash(ANN)].into());
        world.start(proxy);
        world.pass(10);
        world.kill(proxy);
        world.pass(4);
        assert_eq!(home(&world), old);
        world.pass(2);
        assert_eq!(answers(&mut world, 0), ["Done"]);
    }
}

#[test]
fn a_move_whose_questions_are_lost_fails() {
    let mut world = ring(3);
    world.held_back = Some((1, &["MAY-MOVE"]));
    world.request(0, 1, &move_away(&world, ANN));
    world.pass(31);
    assert!(answers(&mut world, 0)[0].contains("not all proxies have said"));
}

#[test]
fn a_flush_or_drain_without_answers_lets_its_users_stay() {
    for (is_drain, is_lost) in [(false, true), (true, true), (false, false), (true, false)] {
        let mut world = ring(3);
        let old = emptied(&mut world, 0);
        end_tasks(&mut world);
        match is_lost {
            true => world.held_back = Some((1, &["MAY-MOVE"])),
            false => world.nodes[2].users.misses_tasks = true,
        }
        world.request(0, 1, &if is_drain { drain(old) } else { flush(old) });
        world.pass(40);
        let answers = answers(&mut world, 0);
        assert!(is_drain || answers == [CommandError::TasksUnknown.to_string()]);
        let events = &world.nodes[0].events;
        assert!(
            events
                .iter()
                .any(|it| matches!(it, Event::TasksUnknown(_, 1)))
        );
        let asked = questions(&world);
        world.pass(30);
        assert_eq!((home(&world), questions(&world)), (old, asked));
    }
}

#[test]
fn a_flush_of_all_empties_a_dead_backend_before_it_waits_for_a_task() {
    for is_down_before in [true, false] {
        let mut world = ring(3);
        let request = Request::Command(TierCommand::Move(UserHash(ANN), backend(1)));
        end_tasks(&mut world);
        world.request(0, 1, &request);
        world.pass(10);
        world.nodes[2].users.tasks = Some([UserHash(ANN)].into());
        assert_eq!(emptied(&mut world, 60), backend(1));
        assert!(users_on(&world, backend(3)) > 0);
        let (id, max) = (None, None);
        let flush_all = Request::ResetUsers { backend: id, max };
        if !is_down_before {
            world.request(0, 2, &flush_all);
            world.pass(3);
        }
        world.command(1, TierCommand::Down(backend(3))).unwrap();
        if is_down_before {
            world.request(0, 2, &flush_all);
        }
        world.pass(10);
        assert_eq!(
            (users_on(&world, backend(3)), home(&world)),
            (0, backend(1))
        );
        end_tasks(&mut world);
        world.pass(15);
        assert_eq!(users_on(&world, backend(1)), 0);
        assert_eq!(answers(&mut world, 0), ["Done", "Done"]);
    }
}

#[test]
fn a_later_move_and_the_end_of_the_process_answer_one_that_waits() {
    let mut world = ring(2);
    world.request(0, 1, &move_away(&world, ANN));
    world.request(0, 2, &move_away(&world, ANN));
    assert_eq!(
        answers(&mut world, 0),
        [CommandError::Overtaken.to_string()]
    );
    world.input(0, Input::Hurry);
    world.pass(1);
    assert!(answers(&mut world, 0)[0].contains("doveadm purge"));
}

#[test]
fn an_upgrade_that_fails_neither_ends_a_waiting_move_nor_extends_its_wait() {
    let mut world = ring(2);
    world.request(0, 1, &move_away(&world, ANN));
    world.pass(20);
    world.input(0, Input::Upgrading(true));
    world.input(0, Input::Hurry);
    world.pass(30);
    world.input(0, Input::Upgrading(false));
    world.pass(8);
    assert!(answers(&mut world, 0).is_empty());
    world.pass(4);
    assert!(answers(&mut world, 0)[0].contains("doveadm purge"));
}

#[test]
fn a_flush_that_an_upgrade_has_interrupted_still_names_the_user_who_stays() {
    let mut world = ring(2);
    let first = emptied(&mut world, 0);
    let ring = &mut world.nodes[0].ring;
    let second = (1..=3).map(backend).find(|id| *id != first).unwrap();
    let command = crate::ring::commands::FlushCommand {
        has_own_limit: false,
        is_named: false,
        rate: None,
        ticket: Ticket(1),
        backends: vec![first, second],
        max_moves: 1,
        until: None,
    };
    ring.flushes.begin(command, 0, &mut ring.tier.mesh).unwrap();
    // A user on the second backend keeps the flush busy after it has given Ann up.
    let ben = UserHash(ANN + 1);
    world.command(0, TierCommand::Move(ben, second)).unwrap();
    world.nodes[1].users.tasks.as_mut().unwrap().insert(ben);
    world.pass(40);
    world.input(0, Input::Upgrading(true));
    world.input(0, Input::Upgrading(false));
    world.nodes[1].users.tasks.as_mut().unwrap().remove(&ben);
    world.pass(40);
    assert!(answers(&mut world, 0)[0].contains("was not moved"));
}

//! A user moves only when her old processes are gone: one test for each event, each with its harmless twin, and seeds that
//! mix them. The judge is [`World::check_processes`].

use std::collections::BTreeSet;
use std::time::Duration;

use homing_core::UserHash;
use homing_core::evidence::{Doubt, Obstacle};
use homing_core::health::{Plan, Policy, Rhythm};
use homing_core::records::RecordKind;
use homing_core::ring::{
    Answer, CommandError, DrainState, Input, Request, RequestError, Ticket, TierCommand,
};
use homing_wire::identity::BackendId;

use crate::closing::lockout;
use crate::failover::Site;
use crate::farm::Defect;
use crate::node::backend_ip;
use crate::options::{MS, Options, SECOND};
use crate::registry::Connection;
use crate::report::Report;
use crate::rng::Rng;
use crate::size::calm_options;
use crate::trace::say;
use crate::upgrades::Transferred;
use crate::world::World;
use crate::{Outcome, finish, number, run_all, sample};

const ONE_SEED: &str = "HOMING_SIM_EVIDENCE_SEED";
const BACKENDS: usize = 3;
const MINUTE: u64 = 60 * SECOND;

fn policy(has_fence_command: bool) -> Policy {
    let check = Plan {
        name: "imap".to_owned(),
        rhythm: Rhythm {
            interval: 2 * SECOND,
            timeout: 2 * SECOND,
            rise: 2,
            fall: 3,
            fall_share: 60,
        },
        port: 143,
        protocol: "imap",
        tag: None,
        except_tags: BTreeSet::new(),
        backends: BTreeSet::new(),
        failover: true,
    };
    Policy {
        checks: vec![check],
        default_checks: Vec::new(),
        quorum: 0,
        floor: 0,
        slow_start: 0,
        relapse_wait: 0,
        act: true,
        has_clients: true,
        fence_limit: has_fence_command.then_some(Duration::from_secs(10)),
    }
}

fn world(proxies: usize, seed: u64, print: bool, change: impl FnOnce(&mut Options)) -> World {
    let mut options = Options {
        strict: false,
        fencing: true,
        has_clients: true,
        proxied: 100,
        users: 12,
        backends: BACKENDS,
        // Expiry is not simulated for users without a session.
        expire_secs: 4 * 3600,
        ..calm_options(proxies)
    };
    change(&mut options);
    let mut world = World::of(options, (Rng::new(seed), Rng::new(!seed)), None, print);
    world.processes.are_kept = true;
    world.farm.accepts_any_verdict = true;
    world
}

/// A tier in which one user has a session through the last proxy.
struct Scene<'a> {
    site: Site<'a>,
    user: usize,
    backend: BackendId,
}

impl Site<'_> {
    fn wait(&mut self, time: u64) {
        let end = self.world.now + time;
        while self.world.now < end && self.world.violation.is_none() {
            self.threads.tick(self.world);
            self.world.follow_processes();
        }
    }

    /// Waits for the answer to a command at the first proxy that runs.
    fn command(&mut self, request: &Request) -> Option<Answer> {
        let ticket = Ticket(self.world.next_ticket);
        self.answer_to(ticket, |world, n| world.ask(n, request))
    }

    /// As [`Site::command`], by `doveadm director`.
    fn director_command(&mut self, request: &Request) -> Option<Answer> {
        let ticket = self.world.next_ticket().of_director();
        self.answer_to(ticket, |world, n| world.ask_with(n, ticket, request))
    }

    fn answer_to(&mut self, ticket: Ticket, ask: impl FnOnce(&mut World, usize)) -> Option<Answer> {
        let n = self.world.running_proxies().next()?;
        self.world.watched = Some((ticket, None));
        ask(self.world, n);
        for _ in 0..4 * 120 {
            if !self.world.asked.contains_key(&ticket) {
                break;
            }
            self.wait(250 * MS);
        }
        self.world.watched.take()?.1
    }

    fn stop_cleanly(&mut self, n: usize) {
        self.world.close_all_connections(n);
        self.world.take_leave(n);
        self.world.stop(n, false);
    }

    fn switch_off(&mut self, backend: BackendId) {
        self.world.farm.defects.insert(backend, Defect::Frozen);
        self.world.processes.switched_off.insert(backend);
        self.world.end_processes_at(backend, false);
    }

    fn repair(&mut self, backend: BackendId) {
        self.world.farm.repair(backend);
        if self.world.processes.switched_off.remove(&backend) {
            self.world.end_sessions_at(backend);
        }
    }
}

impl Scene<'_> {
    fn new(world: &mut World, has_fence_command: bool) -> Scene<'_> {
        let mut site = Site::start(world, policy(has_fence_command));
        site.wait(10 * SECOND);
        let last = site.world.options.proxies - 1;
        let user = site.world.new_user();
        site.world.open_lasting_session(last, user);
        site.wait(SECOND);
        let (backend, _) = site.world.known_at(0, user).expect("a backend");
        Scene {
            site,
            user,
            backend,
        }
    }

    fn other(&self) -> BackendId {
        let mut all = (0..BACKENDS).map(backend_ip);
        all.find(|&other| other != self.backend).unwrap()
    }

    /// Another user of the same backend, whose session has ended in order.
    fn neighbour(&mut self) -> usize {
        let world = &mut *self.site.world;
        for _ in 0..100 {
            let user = world.new_user();
            let session = world.open_lasting_session(0, user);
            world.session_ends(session);
            if world.known_at(0, user).unwrap().0 == self.backend {
                return user;
            }
        }
        panic!("no user hashes to the backend");
    }

    fn has_left(&self, user: usize) -> bool {
        assert_eq!(self.site.world.violation, None);
        self.site.world.known_at(0, user).unwrap().0 != self.backend
    }

    /// Whether any proxy would send a login of the user to a backend.
    fn is_served(&mut self) -> bool {
        let world = &mut *self.site.world;
        let hash = UserHash(world.users[self.user].hash);
        (0..world.options.proxies).any(|n| world.login_goes_to(n, hash).is_some())
    }

    /// The user logs in again and again, so that the judge sees where she may go.
    fn wait(&mut self, time: u64) {
        for _ in 0..time.div_ceil(5 * SECOND) {
            self.site.world.peek(0, self.user);
            self.site.wait(5 * SECOND);
        }
    }

    fn move_request(&self) -> Request {
        let hash = UserHash(self.site.world.users[self.user].hash);
        Request::Command(TierCommand::Move(hash, self.other()))
    }

    fn try_move(&mut self) -> Option<Answer> {
        self.site.command(&self.move_request())
    }

    fn assert_moves_within(&mut self, time: u64) {
        let began = self.site.world.now;
        assert_eq!(self.try_move(), Some(Answer::Done));
        assert!(self.site.world.now - began <= time);
        self.wait(40 * SECOND);
        assert!(self.has_left(self.user));
    }

    fn drain(&mut self) {
        let rate = std::num::NonZeroU32::new(100).unwrap();
        let drain = Request::Command(TierCommand::Drain(self.backend, rate.into()));
        assert_eq!(self.site.command(&drain), Some(Answer::Done));
    }

    /// Returns the flush that completes `backend disable` for the user's backend.
    fn disable_all_backends(&mut self) -> Request {
        self.disable((0..BACKENDS).map(backend_ip))
    }

    fn disable(&mut self, backends: impl IntoIterator<Item = BackendId>) -> Request {
        for backend in backends {
            let down = Request::Command(TierCommand::Down(backend));
            assert_eq!(self.site.command(&down), Some(Answer::Done));
        }
        Request::ResetUsers {
            backend: Some(self.backend),
            max: None,
        }
    }

    fn drain_state(&mut self) -> DrainState {
        let process = self.site.world.nodes[0].process.as_ref().unwrap();
        process.ring.drains()[0].state
    }

    fn overrule(&mut self) {
        let answer = self.site.command(&Request::Overrule(self.backend));
        assert_eq!(answer, Some(Answer::Done));
    }

    /// Whether some proxy's status says that users wait at the backend, which is down.
    fn pages(&self) -> bool {
        let nodes = self.site.world.nodes.iter();
        let mut views = nodes.filter_map(|node| Some(node.process.as_ref()?.ring.view()));
        views.any(|view| {
            let mut held = view.held_users.iter();
            held.any(|(held, is_down)| held.backend == self.backend && *is_down)
        })
    }
}

fn obstacle(answer: Option<Answer>) -> Obstacle {
    match answer {
        Some(Answer::Failed(RequestError::Command(CommandError::Held(held)))) => held.obstacle,
        other => panic!("the user does not stay: {other:?}"),
    }
}

fn doubt(answer: Option<Answer>) -> Doubt {
    match obstacle(answer) {
        Obstacle::GivenUp { doubt, .. } => doubt,
        other => panic!("nothing is given up: {other:?}"),
    }
}

#[test]
fn a_crashed_backend_fails_over_even_if_it_is_silent_by_then() {
    for (proxies, defect) in [(1, Defect::Stopped), (3, Defect::Frozen)] {
        let mut world = world(proxies, 1, false, |_| {});
        let mut scene = Scene::new(&mut world, false);
        scene.site.world.end_sessions_at(scene.backend);
        scene.site.world.farm.defects.insert(scene.backend, defect);
        scene.site.wait(15 * SECOND);
        assert!(scene.has_left(scene.user) && !scene.pages());
    }
}

#[test]
fn a_paused_or_cut_off_backend_keeps_only_the_users_with_connections() {
    for (proxies, is_cut) in [(1, false), (3, false), (3, true)] {
        let mut world = world(proxies, 1, false, |_| {});
        let mut scene = Scene::new(&mut world, false);
        let (neighbour, backend) = (scene.neighbour(), scene.backend);
        let farm = &mut scene.site.world.farm;
        if is_cut {
            farm.cut.extend((0..proxies).map(|n| ((n, backend), 0)));
        } else {
            farm.defects.insert(backend, Defect::Frozen);
        }
        scene.wait(2 * MINUTE);
        assert!(scene.has_left(neighbour) && !scene.has_left(scene.user) && scene.pages());

        scene.site.repair(backend);
        let served = scene.site.world.next_session;
        scene.wait(MINUTE);
        assert!(scene.site.world.next_session > served && !scene.pages());
        assert_eq!(scene.site.world.violation, None);
    }
}

#[test]
fn the_users_of_a_dead_host_leave_after_the_fence_command_or_an_overrule() {
    for has_fence_command in [false, true] {
        let mut world = world(3, 1, false, |_| {});
        let mut scene = Scene::new(&mut world, has_fence_command);
        scene.site.switch_off(scene.backend);
        scene.wait(MINUTE);
        assert_eq!(scene.has_left(scene.user), has_fence_command);
        scene.overrule();
        scene.wait(10 * SECOND);
        assert!(scene.has_left(scene.user) && !scene.pages());
    }
}

/// The control: the judge can fail.
#[test]
fn without_fencing_a_failover_puts_a_user_beside_her_paused_process() {
    let mut world = world(3, 1, false, |options| options.fencing = false);
    let mut scene = Scene::new(&mut world, false);
    let defects = &mut scene.site.world.farm.defects;
    defects.insert(scene.backend, Defect::Frozen);
    scene.wait(2 * MINUTE);
    assert_eq!(world.violation.unwrap().name, "S1 processes");
}

#[test]
fn behind_login_processes_a_refusal_is_evidence_and_silence_is_none() {
    for (defect, leaves) in [(Defect::Stopped, true), (Defect::Frozen, false)] {
        let mut world = world(3, 1, false, |_| {});
        let mut scene = Scene::new(&mut world, false);
        scene.site.world.table(1).unclosed.serves_dovecot = true;
        scene.site.world.end_sessions_at(scene.backend);
        scene.site.world.farm.defects.insert(scene.backend, defect);
        scene.wait(MINUTE);
        assert_eq!(scene.has_left(scene.user), leaves);
    }
}

/// Dovecot's login processes relay the user's session, and the backends have doveadm ports.
fn relayed_scene(world: &mut World) -> Scene<'_> {
    world.processes.has_doveadm = true;
    let scene = Scene::new(world, false);
    for n in 0..scene.site.world.options.proxies {
        let table = scene.site.world.table(n);
        table.unclosed.serves_dovecot = true;
        table.registry.connections.clear();
    }
    scene
}

#[test]
fn behind_login_processes_a_user_stays_while_the_backend_lists_her() {
    for proxies in [1, 3] {
        let mut world = world(proxies, 1, false, |_| {});
        let mut scene = relayed_scene(&mut world);
        let neighbour = scene.neighbour();
        scene.site.world.processes.stuck.insert(scene.user);
        assert!(matches!(obstacle(scene.try_move()), Obstacle::Survivors(_)));
        scene.site.wait(SECOND);
        let session = scene.site.world.open_lasting_session(0, scene.user);
        scene.site.world.table(0).registry.connections.clear();
        scene.drain();
        // That is longer than a record lasts without a renewal.
        for _ in 0..2 {
            scene.site.world.prolong_processes();
            scene.site.wait(18 * MINUTE);
        }
        assert!(scene.has_left(neighbour) && !scene.has_left(scene.user));
        assert!(scene.site.world.sessions.contains_key(&session));
        assert_eq!(scene.drain_state(), DrainState::Held);
        scene.site.world.processes.stuck.clear();
        scene.site.world.end_processes_at(scene.backend, true);
        scene.wait(20 * SECOND);
        assert!(scene.has_left(scene.user));
    }
}

#[test]
fn a_held_user_is_not_disconnected_again_after_an_upgrade_or_by_another_proxy() {
    for (is_relayed, upgrades) in [(true, true), (true, false), (false, true), (false, false)] {
        let mut world = world(3, 1, false, |_| {});
        world.processes.has_doveadm = true;
        let mut scene = match is_relayed {
            true => relayed_scene(&mut world),
            false => Scene::new(&mut world, false),
        };
        scene.site.world.processes.stuck.insert(scene.user);
        assert!(matches!(obstacle(scene.try_move()), Obstacle::Survivors(_)));
        scene.site.wait(SECOND);
        let session = scene.site.world.open_lasting_session(1, scene.user);
        if is_relayed {
            scene.site.world.table(1).registry.connections.clear();
        }
        for n in [0, 2] {
            match upgrades {
                true => assert!(scene.site.world.upgrade(n, Transferred::Whole)),
                false if n == 0 => scene.site.stop_cleanly(n),
                false => {}
            }
            scene.site.wait(20 * SECOND);
        }
        scene.drain();
        scene.site.wait(2 * MINUTE);
        assert!(scene.site.world.sessions.contains_key(&session));
        assert_eq!(scene.site.world.violation, None);
    }
}

#[test]
fn the_record_of_surviving_processes_expires_if_no_who_lists_them() {
    let mut world = world(1, 1, false, |_| {});
    let mut scene = relayed_scene(&mut world);
    scene.site.world.processes.stuck.insert(scene.user);
    assert!(matches!(obstacle(scene.try_move()), Obstacle::Survivors(_)));
    scene.site.world.end_processes_at(scene.backend, true);
    scene.site.world.processes.has_doveadm = false;
    for _ in 0..3 {
        scene.site.wait(10 * MINUTE);
        assert_eq!(doubt(scene.try_move()), Doubt::Kicked);
    }
    scene.site.wait(2 * MINUTE);
    scene.assert_moves_within(SECOND);
}

#[test]
fn the_move_of_the_director_counts_a_given_up_connection_as_closed() {
    for is_relayed in [false, true] {
        let mut world = world(3, 1, false, |_| {});
        let mut scene = match is_relayed {
            true => relayed_scene(&mut world),
            false => Scene::new(&mut world, false),
        };
        if is_relayed {
            scene.site.world.processes.is_doveadm_silent = true;
        } else {
            scene.site.world.stop(1, true);
            scene.site.wait(14 * SECOND);
        }
        doubt(scene.try_move());
        let answer = scene.site.director_command(&scene.move_request());
        assert_eq!(answer, Some(Answer::Done));
        scene.wait(40 * SECOND);
        assert!(scene.has_left(scene.user));
    }
}

#[test]
fn the_flush_of_the_director_empties_a_dead_backend_also_after_a_lost_proxy() {
    let mut world = world(3, 1, false, |_| {});
    let mut scene = relayed_scene(&mut world);
    let backend = scene.backend;
    let users = Vec::from_iter((0..30).map(|_| (stranger(scene.site.world), backend)));
    scene.site.world.stop(1, true);
    scene.site.switch_off(backend);
    scene.site.wait(40 * SECOND);
    let flush = scene.disable([backend]);
    assert!(!scene.has_left(scene.user) && scene.displaced(&users) < users.len());
    assert_eq!(scene.site.director_command(&flush), Some(Answer::Done));
    scene.wait(40 * SECOND);
    assert!(scene.has_left(scene.user));
    assert_eq!(scene.displaced(&users), users.len());
}

#[test]
fn an_open_connection_keeps_a_user_from_the_director_until_her_backend_is_down() {
    for is_last_backend in [false, true] {
        let mut world = world(3, 1, false, |_| {});
        let mut scene = Scene::new(&mut world, false);
        scene.site.switch_off(scene.backend);
        let answer = scene.site.director_command(&scene.move_request());
        assert!(matches!(obstacle(answer), Obstacle::Overdue(_)));
        let flush = match is_last_backend {
            true => scene.disable_all_backends(),
            false => scene.disable([scene.backend]),
        };
        assert_eq!(scene.site.director_command(&flush), Some(Answer::Done));
        scene.site.wait(10 * SECOND);
        let place = scene.site.world.known_at(0, scene.user);
        assert!(place.is_none_or(|(backend, _)| backend != scene.backend));
        assert_eq!(scene.is_served(), !is_last_backend);
    }
}

#[test]
fn behind_login_processes_a_who_that_times_out_is_no_evidence() {
    for (proxies, overrules) in [(1, false), (3, false), (3, true)] {
        let mut world = world(proxies, 1, false, |_| {});
        let mut scene = relayed_scene(&mut world);
        scene.site.world.processes.is_doveadm_silent = true;
        assert_eq!(doubt(scene.try_move()), Doubt::Reset);
        scene.site.wait(SECOND);
        let session = scene.site.world.open_lasting_session(0, scene.user);
        scene.site.world.table(0).registry.connections.clear();
        assert_eq!(doubt(scene.try_move()), Doubt::Reset);
        assert!(scene.site.world.sessions.contains_key(&session));
        match overrules {
            true => scene.overrule(),
            false => scene.site.world.processes.is_doveadm_silent = false,
        }
        scene.assert_moves_within(2 * SECOND);
    }
}

#[test]
fn a_disabled_backend_refuses_the_users_who_stay_until_they_have_moved() {
    for proxies in [1, 3] {
        let mut world = world(proxies, 1, false, |_| {});
        let mut scene = Scene::new(&mut world, false);
        let neighbour = scene.neighbour();
        scene.site.world.processes.stuck.insert(scene.user);
        let flush = scene.disable([scene.backend]);
        lockout(scene.site.command(&flush));
        assert!(scene.site.world.upgrade(0, Transferred::Whole));
        scene.site.wait(3 * SECOND);
        assert!(scene.pages());
        scene.site.wait(MINUTE);
        assert!(scene.has_left(neighbour) && !scene.has_left(scene.user));
        assert!(!scene.is_served() && scene.pages());

        scene.site.world.processes.stuck.clear();
        if proxies == 1 {
            // The upgrade has given her connection up.
            scene.site.world.end_processes_at(scene.backend, false);
            scene.overrule();
        }
        scene.site.wait(15 * SECOND);
        assert!(scene.has_left(scene.user) && scene.is_served());
        let records = &scene.site.world.table(0).snapshot.records;
        assert_eq!(records.count(RecordKind::Disabling), 0);
    }
}

#[test]
fn a_backend_that_was_enabled_again_serves_its_users_also_while_it_is_down() {
    let mut world = world(3, 1, false, |_| {});
    let mut scene = Scene::new(&mut world, false);
    scene.site.world.processes.stuck.insert(scene.user);
    let flush = scene.disable([scene.backend]);
    lockout(scene.site.command(&flush));
    for command in [TierCommand::Up, TierCommand::Down] {
        let answer = scene
            .site
            .command(&Request::Command(command(scene.backend)));
        assert_eq!(answer, Some(Answer::Done));
        scene.site.wait(10 * SECOND);
        assert!(scene.is_served() && !scene.has_left(scene.user) && !scene.pages());
    }
}

#[test]
fn a_flush_of_several_backends_counts_the_users_who_stay_at_each() {
    let mut world = world(1, 1, false, |_| {});
    let mut scene = Scene::new(&mut world, false);
    let (first, second) = (scene.backend, scene.other());
    let world = &mut *scene.site.world;
    let at_second = (0..100).filter_map(|_| {
        let user = stranger(world);
        let backend = world.login_goes_to(0, UserHash(world.users[user].hash));
        (backend == Some(second)).then_some(user)
    });
    for user in Vec::from_iter(at_second.take(2)) {
        world.open_lasting_session(0, user);
        world.processes.stuck.insert(user);
    }
    world.processes.stuck.insert(scene.user);
    scene.disable([first, second]);
    let flush = Request::ResetRange {
        backends: first.min(second)..=first.max(second),
        max: None,
    };
    let CommandError::HeldAtSeveral(held, others) = lockout(scene.site.command(&flush)) else {
        panic!("users stay at one backend only");
    };
    let expected = if held.backend == first {
        (1, 2)
    } else {
        (2, 1)
    };
    assert_eq!((held.count, others), expected);
}

#[test]
fn behind_login_processes_one_proxy_with_doveadm_sees_whether_a_process_has_ended() {
    // The command is given at the first proxy, and the session is at the last.
    for without_doveadm in [None, Some(0), Some(2)] {
        for is_stuck in [false, true] {
            let mut world = world(3, 1, false, |_| {});
            world.processes.without_doveadm = without_doveadm;
            let mut scene = relayed_scene(&mut world);
            if is_stuck {
                scene.site.world.processes.stuck.insert(scene.user);
                let found = obstacle(scene.try_move());
                match without_doveadm {
                    Some(0) => assert!(matches!(found, Obstacle::GivenUp { .. })),
                    _ => assert!(matches!(found, Obstacle::Survivors(_))),
                }
            } else {
                scene.assert_moves_within(SECOND);
            }
        }
    }
}

#[test]
fn a_user_stays_while_her_connection_is_open_and_is_disconnected_once() {
    let mut world = world(3, 1, false, |_| {});
    let mut scene = Scene::new(&mut world, false);
    let neighbour = scene.neighbour();
    scene.site.world.processes.stuck.insert(scene.user);
    assert!(matches!(
        obstacle(scene.try_move()),
        Obstacle::Overdue(Some(_))
    ));
    scene.site.wait(SECOND);
    let session = scene.site.world.open_lasting_session(0, scene.user);
    scene.drain();
    scene.site.wait(2 * MINUTE);
    assert!(scene.has_left(neighbour) && !scene.has_left(scene.user));
    assert!(scene.site.world.sessions.contains_key(&session));
    assert_eq!(scene.drain_state(), DrainState::Held);
    // An overrule does not close an open connection of a backend that answers.
    scene.overrule();
    let flush = Request::ResetUsers {
        backend: Some(scene.backend),
        max: None,
    };
    assert!(matches!(
        obstacle(scene.site.command(&flush)),
        Obstacle::Overdue(_)
    ));

    scene.site.world.processes.stuck.clear();
    scene.wait(25 * SECOND);
    assert!(scene.has_left(scene.user));
    assert_eq!(scene.drain_state(), DrainState::Done);
}

#[test]
fn the_last_backend_forgets_its_users_only_when_it_has_closed_their_connections() {
    for (proxies, is_stuck) in [(1, true), (3, true), (1, false), (3, false)] {
        let mut world = world(proxies, 1, false, |_| {});
        let mut scene = Scene::new(&mut world, false);
        scene.neighbour();
        (scene.site.world.processes.stuck).extend(is_stuck.then_some(scene.user));
        let flush = scene.disable_all_backends();
        if is_stuck {
            let cause = lockout(scene.site.command(&flush));
            let answer = Some(Answer::Failed(cause.into()));
            assert!(matches!(obstacle(answer), Obstacle::Overdue(_)));
            assert!(!scene.has_left(scene.user));

            // An upgrade cancels the departures.
            scene.site.world.ask(0, &flush);
            assert!(scene.site.world.upgrade(0, Transferred::Whole));
            scene.site.wait(MINUTE);
            assert!(!scene.has_left(scene.user) && !scene.is_served());

            scene.site.world.processes.stuck.clear();
            scene.site.wait(5 * SECOND);
            scene.overrule();
        }
        assert_eq!(scene.site.command(&flush), Some(Answer::Done));
        assert_eq!(scene.site.world.known_at(0, scene.user), None);
    }
}

#[test]
fn the_last_backend_keeps_a_user_who_logs_in_again_at_a_proxy_that_is_cut_off() {
    let mut logins = 0;
    // The cut comes at each stage of the flush.
    for delay in (0..30).map(|step| step * step * MS) {
        let mut world = world(3, 1, false, |_| {});
        let mut scene = Scene::new(&mut world, false);
        let (flush, user) = (scene.disable_all_backends(), scene.user);
        let world = &mut *scene.site.world;
        world.ask(0, &flush);
        world.run_until(world.now + delay);
        world.isolate(2);
        scene.site.wait(6 * SECOND);
        let world = &mut *scene.site.world;
        let hash = UserHash(world.users[user].hash);
        if world.known_at(0, user).is_none() || world.login_goes_to(2, hash).is_none() {
            continue;
        }
        logins += 1;
        world.open_lasting_session(2, user);
        world.processes.stuck.insert(user);
        world.blocked.clear();
        scene.site.wait(2 * MINUTE);
        assert!(scene.site.world.known_at(0, user).is_some(), "{delay}");
    }
    assert!(logins > 0);
}

#[test]
fn the_last_backend_ends_a_session_whose_user_has_no_entry() {
    let mut world = world(1, 1, false, |_| {});
    let mut scene = Scene::new(&mut world, false);
    let forgotten = scene.site.world.new_user();
    let world = &mut *scene.site.world;
    let session = world.begin_session(0, forgotten, scene.backend);
    let registry = &world.table(0).registry;
    let known = *registry.connections.values().next().unwrap();
    let connection = Connection {
        user: forgotten,
        identity: world.users[forgotten],
        backend: scene.backend,
        session: Some(session),
        ..known
    };
    world.table(0).registry.enter(connection);
    let flush = scene.disable_all_backends();
    assert_eq!(scene.site.command(&flush), Some(Answer::Done));
    assert!(!scene.site.world.sessions.contains_key(&session));
}

#[test]
fn only_the_flush_of_a_disabled_backend_forgets_users_at_a_lone_proxy() {
    let mut world = world(1, 1, false, |_| {});
    let mut scene = Scene::new(&mut world, false);
    (0..BACKENDS).for_each(|backend| scene.set_weight(backend_ip(backend), 0));
    let flush = Request::ResetUsers {
        backend: Some(scene.backend),
        max: None,
    };
    assert_eq!(scene.site.command(&flush), Some(Answer::Done));
    assert!(!scene.has_left(scene.user));
}

#[test]
fn the_last_backend_of_a_large_ring_forgets_many_users() {
    // The last has more users than one batch of kicks.
    let sizes = [(7, 100), (25, 300), (3, 12_000)];
    for (proxies, users) in sample(3).map(|size| sizes[size as usize]) {
        let mut world = world(proxies, 1, false, |_| {});
        let mut scene = Scene::new(&mut world, false);
        let users = Vec::from_iter((0..users).map(|_| scene.neighbour()));
        scene.site.wait(5 * SECOND);
        scene.disable_all_backends();
        let flush = Request::ResetUsers {
            backend: Some(scene.backend),
            max: Some(1000),
        };
        assert_eq!(scene.site.command(&flush), Some(Answer::Done));
        let world = &*scene.site.world;
        let is_known = |&user: &usize| world.known_at(proxies - 1, user).is_some();
        assert!(!users.iter().any(is_known));
    }
}

#[test]
fn an_open_connection_outlasts_a_restart_of_its_proxy() {
    let mut world = world(3, 1, false, |_| {});
    let mut scene = Scene::new(&mut world, false);
    scene.site.world.processes.stuck.insert(scene.user);
    scene.site.stop_cleanly(2);
    scene.site.world.boot(2);
    scene.site.wait(40 * SECOND);
    assert_eq!(doubt(scene.try_move()), Doubt::Reset);
}

#[test]
fn after_a_lost_proxy_moves_wait_for_31_minutes_and_end_no_session() {
    let mut world = world(3, 1, false, |_| {});
    let mut scene = Scene::new(&mut world, false);
    let session = scene.site.world.open_lasting_session(0, scene.user);
    scene.site.world.stop(2, true);
    scene.site.wait(14 * SECOND);
    assert_eq!(doubt(scene.try_move()), Doubt::LostProxy);
    scene.site.world.boot(2);
    scene.site.wait(29 * MINUTE);
    assert_eq!(doubt(scene.try_move()), Doubt::LostProxy);
    assert!(scene.site.world.sessions.contains_key(&session));
    scene.site.wait(2 * MINUTE + SECOND);
    scene.assert_moves_within(2 * SECOND);
}

#[test]
fn a_proxy_that_crashes_and_restarts_at_once_is_lost_also_alone() {
    for proxies in [1, 2, 3] {
        let mut world = world(proxies, 1, false, |_| {});
        let mut scene = Scene::new(&mut world, false);
        scene.site.threads.save(scene.site.world);
        scene.site.world.stop(proxies - 1, false);
        scene.site.world.boot(proxies - 1);
        scene.site.wait(40 * SECOND);
        assert_eq!(doubt(scene.try_move()), Doubt::LostProxy, "{proxies}");
    }
}

impl Scene<'_> {
    /// New users log in at the last proxy, and no other proxy or disk learns of them. Returns them with their backends.
    fn unannounced_users(&mut self) -> Vec<(usize, BackendId)> {
        self.site.threads.save(self.site.world);
        let world = &mut *self.site.world;
        let last = world.options.proxies - 1;
        world.isolate(last);
        let log_in = |_| {
            let user = stranger(world);
            let session = world.open_lasting_session(last, user);
            (user, world.sessions[&session].backend)
        };
        (0..30).map(log_in).collect()
    }

    /// Where the first proxy would send these users now.
    fn places(&self, users: &[(usize, BackendId)]) -> Vec<Option<BackendId>> {
        let world = &*self.site.world;
        let hashes = users.iter().map(|it| UserHash(world.users[it.0].hash));
        hashes.map(|hash| world.login_goes_to(0, hash)).collect()
    }

    /// How many of these users would log in at another backend now. None may wait.
    fn displaced(&self, users: &[(usize, BackendId)]) -> usize {
        let places = users.iter().zip(self.places(users));
        let displaced = places.filter(|((_, before), now)| now.expect("no wait") != *before);
        displaced.count()
    }

    fn set_weight(&mut self, backend: BackendId, weight: u32) {
        let command = Request::Command(set_weight(backend, weight));
        assert_eq!(self.site.command(&command), Some(Answer::Done));
    }

    fn has_held_hash_ring(&self) -> bool {
        let process = self.site.world.nodes[0].process.as_ref().unwrap();
        process.ring.view().held_hash_ring.is_some()
    }
}

/// A new user anywhere on the hash ring.
fn stranger(world: &mut World) -> usize {
    let user = world.new_user();
    world.users[user].hash = 1 + world.rng.below(u32::MAX.into()) as u32;
    user
}

fn set_weight(backend: BackendId, weight: u32) -> TierCommand {
    TierCommand::SetBackend {
        backend,
        tag: None,
        weight: Some(weight),
    }
}

#[test]
fn users_whom_a_lost_proxy_has_not_announced_keep_their_backends_through_changes() {
    let changes = [(0, 0), (0, 500), (BACKENDS, 100)];
    // After 14 s the ring has closed, and the loss is not recorded yet.
    for (proxies, delay) in [(1, 14), (3, 14), (3, 60)] {
        for (backend, weight) in changes {
            let mut world = world(proxies, 1, false, |_| {});
            let mut scene = Scene::new(&mut world, false);
            let users = scene.unannounced_users();
            scene.site.world.stop(proxies - 1, true);
            if proxies == 1 {
                scene.site.world.boot(0);
            }
            scene.site.wait(delay * SECOND);
            scene.set_weight(backend_ip(backend), weight);
            for _ in 0..4 * 30 {
                scene.site.wait(250 * MS);
                let mut places = users.iter().zip(scene.places(&users));
                assert!(places.all(|((_, before), now)| now.is_none_or(|now| now == *before)));
            }
            assert_eq!(scene.displaced(&users), 0, "{proxies} {delay} {weight}");
            assert!(scene.has_held_hash_ring(), "{proxies} {delay} {weight}");

            for backend in (0..BACKENDS).map(backend_ip) {
                scene.site.world.end_processes_at(backend, false);
                scene.site.command(&Request::Overrule(backend));
            }
            scene.site.wait(2 * SECOND);
            assert!(scene.displaced(&users) > 0 && !scene.has_held_hash_ring());
        }
    }
}

#[test]
fn unannounced_users_keep_their_backends_if_their_proxy_returns_early_without_its_state() {
    for is_lost in [true, false] {
        let mut world = world(3, 1, false, |_| {});
        let mut scene = Scene::new(&mut world, false);
        let users = scene.unannounced_users();
        scene.site.wait(11 * SECOND);
        scene.set_weight(backend_ip(0), 500);
        scene.site.wait(2 * SECOND);
        if is_lost {
            scene.site.world.stop(2, true);
            scene.site.threads.lose_files(scene.site.world);
            scene.site.world.nodes[2].records_file = None;
        }
        scene.site.mend_all();
        for _ in 0..4 * 60 {
            scene.site.wait(250 * MS);
            let mut places = users.iter().zip(scene.places(&users));
            assert!(places.all(|((_, before), now)| now.is_none_or(|now| now == *before)));
        }
        assert_eq!(scene.displaced(&users), 0);
        assert_eq!(scene.has_held_hash_ring(), is_lost);
    }
}

#[test]
fn an_operator_moves_a_user_whom_a_lost_proxy_has_not_announced_only_after_a_kick() {
    // At once no roll call has missed the proxy.
    for (delay, has_doveadm) in [(0, false), (0, true), (14, false), (14, true), (60, false)] {
        let mut world = world(3, 1, false, |_| {});
        world.processes.has_doveadm = has_doveadm;
        let mut scene = Scene::new(&mut world, false);
        (scene.user, scene.backend) = scene.unannounced_users()[0];
        scene.site.world.stop(2, true);
        scene.site.wait(delay * SECOND);
        if has_doveadm {
            scene.assert_moves_within((34 - delay) * SECOND);
        } else {
            assert_eq!(doubt(scene.try_move()), Doubt::LostProxy);
        }
    }
}

#[test]
fn an_earlier_hash_ring_outlasts_restarts_and_a_second_loss_and_ends_after_31_minutes() {
    let mut world = world(3, 1, false, |_| {});
    let mut scene = Scene::new(&mut world, false);
    let users = scene.unannounced_users();
    scene.site.world.stop(2, true);
    scene.site.wait(MINUTE);
    scene.set_weight(backend_ip(BACKENDS), 300);
    scene.site.mend_all();
    scene.site.wait(MINUTE);
    assert!(scene.site.world.upgrade(0, Transferred::Whole));
    scene.site.wait(5 * SECOND);
    assert_eq!(scene.displaced(&users), 0);
    scene.site.world.stop(0, false);
    scene.site.world.boot(0);
    scene.site.wait(30 * MINUTE);
    assert_eq!(scene.displaced(&users), 0);
    scene.site.wait(2 * MINUTE);
    assert!(scene.displaced(&users) > 0);
    let process = scene.site.world.nodes[0].process.as_ref().unwrap();
    let records = &process.ring.snapshot().records;
    assert_eq!(records.count(RecordKind::LostRing), 0);
}

#[test]
fn a_backend_without_known_users_is_emptied_only_when_its_who_has_named_the_others() {
    for (has_doveadm, drains) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut world = world(3, 1, false, |_| {});
        world.processes.has_doveadm = has_doveadm;
        let mut scene = Scene::new(&mut world, false);
        scene.backend = scene.other();
        let users = scene.unannounced_users();
        scene.site.world.stop(2, true);
        scene.site.wait(14 * SECOND);
        assert!(scene.site.world.has_orphans_at(scene.backend));
        scene.site.wait(26 * SECOND);
        if drains {
            scene.drain();
            scene.site.wait(5 * SECOND);
            assert_eq!(scene.drain_state() == DrainState::Done, has_doveadm);
        } else {
            let down = Request::Command(TierCommand::Down(scene.backend));
            assert_eq!(scene.site.command(&down), Some(Answer::Done));
            let answer = scene.site.command(&Request::ResetUsers {
                backend: Some(scene.backend),
                max: None,
            });
            assert_eq!(answer == Some(Answer::Done), has_doveadm);
            assert!(has_doveadm != scene.has_held_hash_ring() && has_doveadm != scene.pages());
            scene.site.wait(5 * SECOND);
        }
        let is_refused = !has_doveadm && !drains;
        let (refused, served): (Vec<_>, Vec<_>) =
            (users.iter()).partition(|(_, backend)| is_refused && *backend == scene.backend);
        assert!(scene.places(&refused).iter().all(Option::is_none));
        assert_eq!(scene.displaced(&served) > 0, has_doveadm);
        assert_eq!(scene.site.world.has_orphans_at(scene.backend), !has_doveadm);
    }
}

#[test]
fn new_users_stay_with_the_known_ones_at_a_backend_that_failed_with_a_proxy() {
    for (is_proxy_lost, is_flushed) in [(true, false), (true, true), (false, false)] {
        let mut world = world(3, 1, false, |_| {});
        let mut scene = Scene::new(&mut world, false);
        let backend = scene.backend;
        let users = Vec::from_iter((0..30).map(|_| (stranger(scene.site.world), backend)));
        let before = scene.displaced(&users);
        assert!(before < users.len());
        if is_proxy_lost {
            scene.site.world.isolate(2);
        }
        (scene.site.world.farm.defects).insert(backend, Defect::Frozen);
        scene.wait(MINUTE);
        let expected = if is_proxy_lost { before } else { users.len() };
        assert!(scene.displaced(&users) == expected && scene.pages());

        scene.site.switch_off(backend);
        if is_flushed {
            let forced = Request::Command(TierCommand::ForgetUsers(backend));
            assert_eq!(scene.site.command(&forced), Some(Answer::Done));
        } else {
            scene.overrule();
        }
        scene.site.wait(SECOND);
        assert_eq!(scene.displaced(&users), users.len());
    }
}

#[test]
fn a_kick_or_an_overrule_ends_the_wait_for_a_lost_proxy() {
    for has_doveadm in [false, true] {
        let mut world = world(3, 1, false, |_| {});
        world.processes.has_doveadm = has_doveadm;
        let mut scene = Scene::new(&mut world, false);
        scene.site.world.isolate(2);
        scene.site.wait(40 * SECOND);
        assert!(scene.site.world.has_orphans_at(scene.backend));
        if !has_doveadm {
            scene.site.world.end_processes_at(scene.backend, false);
            scene.overrule();
        }
        scene.assert_moves_within(2 * SECOND);
    }
}

#[test]
fn a_clean_stop_and_an_upgrade_are_no_loss() {
    for (proxies, restarts) in [(1, true), (2, false), (3, false), (3, true)] {
        let mut world = world(proxies, 1, false, |_| {});
        let mut scene = Scene::new(&mut world, false);
        let last = proxies - 1;
        assert!(scene.site.world.upgrade(last, Transferred::Whole));
        scene.site.wait(5 * SECOND);
        scene.site.threads.save(scene.site.world);
        scene.site.stop_cleanly(last);
        if restarts {
            scene.site.world.boot(last);
        }
        scene.site.wait(45 * SECOND);
        scene.assert_moves_within(2 * SECOND);
    }
}

#[test]
fn sessions_at_login_processes_hold_up_moves_until_their_proxy_is_back_or_removed() {
    for returns in [false, true] {
        let mut world = world(3, 1, false, |_| {});
        let mut scene = Scene::new(&mut world, false);
        scene.site.world.feed(2, Input::SessionsRemain);
        scene.site.stop_cleanly(2);
        scene.site.wait(40 * SECOND);
        let stopped = scene.site.world.nodes[2].id;
        assert_eq!(doubt(scene.try_move()), Doubt::Relayed(stopped));
        if returns {
            scene.site.world.boot(2);
        } else {
            let removal = Request::Command(TierCommand::RemoveProxy(stopped));
            assert_eq!(scene.site.command(&removal), Some(Answer::Done));
        }
        scene.site.wait(10 * SECOND);
        scene.assert_moves_within(2 * SECOND);
    }
}

impl Site<'_> {
    fn draw_fault_or_command(&mut self) {
        let world = &mut *self.world;
        let backend = backend_ip(world.rng.index(BACKENDS));
        let n = world.rng.index(world.options.proxies);
        let user = world.rng.index(world.users.len());
        let hash = UserHash(world.users[user].hash);
        let is_sound = world.farm.defects.is_empty() && world.farm.cut.is_empty();
        // The last proxy with a lease would take all knowledge of the users with it.
        let is_whole = (0..world.options.proxies).all(|n| world.may_relay(n));
        let may_fail = is_whole && world.options.proxies > 2;
        let event = world.rng.below(13);
        say!(world, "event {event}: {backend}, [{n}], user {user}");
        match event {
            0 if is_sound => _ = world.farm.defects.insert(backend, Defect::Frozen),
            1 if is_sound => {
                let all = (0..world.options.proxies).map(|n| ((n, backend), 0));
                world.farm.cut.extend(all);
            }
            2 if is_sound => {
                world.end_sessions_at(backend);
                world.farm.defects.insert(backend, Defect::Stopped);
            }
            3 if is_sound => self.switch_off(backend),
            4 => _ = world.processes.stuck.insert(user),
            5 if may_fail => world.stop(n, true),
            6 if may_fail => world.isolate(n),
            7 if may_fail => self.stop_cleanly(n),
            8 if is_whole => _ = world.upgrade(n, Transferred::Whole),
            9 | 10 => world.ask(n, &Request::Command(TierCommand::Move(hash, backend))),
            11 => {
                let flush = Request::ResetUsers {
                    backend: None,
                    max: None,
                };
                world.ask(n, &flush);
            }
            _ => self.mend_all(),
        }
    }

    /// An operator disables a backend for a while.
    fn disable_backend(&mut self) {
        let backend = backend_ip(self.world.rng.index(BACKENDS));
        self.command(&Request::Command(TierCommand::Down(backend)));
        self.command(&Request::ResetUsers {
            backend: Some(backend),
            max: None,
        });
        self.draw_fault_or_command();
        self.wait(20 * SECOND);
        let enable = Request::Command(TierCommand::Up(backend));
        // A proxy that is cut off takes no command.
        if self.command(&enable) != Some(Answer::Done) {
            self.mend_all();
            self.wait(MINUTE);
            self.command(&enable);
        }
    }

    /// An operator disables all backends, and enables them again.
    fn empty_all_backends(&mut self) {
        let first = self.world.rng.index(BACKENDS);
        let backends = || (0..BACKENDS).map(backend_ip);
        for backend in backends() {
            self.command(&Request::Command(TierCommand::Down(backend)));
        }
        for backend in backends().map(Some) {
            self.command(&Request::ResetUsers { backend, max: None });
        }
        for backend in backends().cycle().skip(first).take(BACKENDS) {
            self.command(&Request::Command(TierCommand::Up(backend)));
            self.wait(5 * SECOND);
        }
    }

    /// New users log in at a proxy just before its loss, or a weight changes.
    fn draw_loss_or_weight(&mut self) {
        let world = &mut *self.world;
        let (proxies, backend) = (world.options.proxies, world.rng.index(BACKENDS));
        let n = world.rng.index(proxies);
        let is_whole = (0..proxies).all(|n| world.may_relay(n)) && world.blocked.is_empty();
        if !is_whole || proxies < 3 || world.rng.percent(50) {
            let weight = world.rng.pick(&[10, 100, 400]);
            say!(world, "[{n}] gives backend {backend} the weight {weight}");
            let command = set_weight(backend_ip(backend), weight);
            return world.ask(n, &Request::Command(command));
        }
        say!(world, "[{n}] is lost with new users");
        // Another proxy must then know its weights.
        let has_state = !world.now.is_multiple_of(3);
        world.nodes[n].memory = has_state.then(|| crate::past::save(world, n));
        world.isolate(n);
        for _ in 0..4 {
            let user = stranger(world);
            let backend = world.login_goes_to(n, UserHash(world.users[user].hash));
            if backend.is_some_and(|backend| world.reaches(n, backend)) {
                world.open_lasting_session(n, user);
            }
        }
        world.stop(n, true);
    }

    fn mend_all(&mut self) {
        (0..BACKENDS).for_each(|backend| self.repair(backend_ip(backend)));
        self.world.processes.stuck.clear();
        self.world.blocked.clear();
        for n in 0..self.world.options.proxies {
            if self.world.nodes[n].process.is_none() {
                self.world.boot(n);
            }
        }
    }

    /// R1: once an operator has ended the old processes and said so, each user can move.
    fn expect_free_moves(&mut self) {
        self.mend_all();
        self.wait(MINUTE);
        for backend in (0..BACKENDS).map(backend_ip) {
            self.world.end_processes_at(backend, false);
            self.command(&Request::Overrule(backend));
        }
        for user in 0..3 {
            let hash = UserHash(self.world.users[user].hash);
            let command = Request::Command(TierCommand::Move(hash, backend_ip(user)));
            let answer = self.command(&command);
            if answer != Some(Answer::Done) {
                let text = format!("user {user} does not move: {answer:?}");
                self.world.fail("R1 evidence", text);
            }
        }
        self.wait(10 * SECOND);
    }
}

fn run(seed: u64, print: bool) -> Outcome {
    let mut rng = Rng::new(seed ^ 0xe71d);
    let slowest = rng.pick(&[2 * MS, 50 * MS]);
    let mut world = world(rng.pick(&[1, 2, 3, 3, 4]), seed, print, |options| {
        options.login_every = 2 * SECOND;
        options.latency = (slowest / 20, slowest);
    });
    world.processes.has_doveadm = rng.percent(50);
    let policy = policy(rng.percent(25));
    let outcome = finish(seed, world, |world| {
        let mut site = Site::start(world, policy);
        for _ in 0..16 {
            if seed % 4 == 3 && site.world.rng.percent(40) {
                site.draw_loss_or_weight();
            } else if seed % 8 == 4 && site.world.rng.percent(15) {
                site.empty_all_backends();
            } else if seed % 8 == 2 && site.world.rng.percent(25) {
                site.disable_backend();
            } else {
                site.draw_fault_or_command();
            }
            let pause = site
                .world
                .rng
                .pick(&[250 * MS, 3 * SECOND, 10 * SECOND, 40 * SECOND]);
            site.wait(pause);
        }
        site.expect_free_moves();
    });
    Outcome {
        variable: ONE_SEED,
        ..outcome
    }
}

/// A lost proxy has placed a user. A connection becomes overdue while an upgrade is under way. The hash ring changes
/// while a proxy restarts. An operator moves a user whom a missing proxy has placed. The weights change just before or
/// after a proxy returns without its state.
#[test]
fn no_user_moves_beside_her_process_in_rare_races() {
    for seed in [110, 289, 512, 753, 91, 839, 51, 227, 667] {
        assert_eq!(run(seed, false).violation, None, "seed {seed}");
    }
}

/// As [`crate::seeds`], with HOMING_SIM_EVIDENCE_SEED for one alone.
#[test]
fn evidence_seeds() {
    if std::env::var(ONE_SEED).is_ok() {
        assert_eq!(run(number(ONE_SEED, 0), true).violation, None);
        return;
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", 8);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, false)));
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
}

//! Fenced rings of one to five, and above all of two: long splits, splits in the middle of a change, goodbyes, upgrades,
//! and changes of the list. S1 holds without any exception, and a proxy that may be a half never stops serving.

use std::collections::BTreeMap;

use homing_core::ring::{
    Answer, CommandError, FencingStatus, Permission, Request, RequestError, TierCommand,
};
use homing_core::users::shard_of;
use homing_core::{UserHash, UserKey};
use homing_wire::identity::BackendId;

use crate::bugs::Bug;
use crate::faults::Cure;
use crate::fencing::{assert_serving, calm};
use crate::node::backend_ip;
use crate::options::{Fault, MS, Options, SECOND};
use crate::report::Report;
use crate::rng::Rng;
use crate::size::calm_options;
use crate::trace::say;
use crate::upgrades::Transferred;
use crate::world::{At, World};
use crate::{Outcome, finish, number, run_all};

/// Seeds of a run that says nothing else.
const SEEDS: u64 = 12;
const ONE_SEED: &str = "HOMING_SIM_HALF_SEED";
/// How long a split lasts, in seconds. Users expire after 180.
const SPLITS: [u64; 5] = [3, 15, 60, 200, 400];

/// What an operator or the network does, beside the faults of all seeds with fencing.
#[derive(Clone, Copy, Debug)]
enum Step {
    Split,
    /// A split begins while a move or a change of a backend is on its way.
    SplitInChange,
    /// A split begins while the removal of a proxy, or its return, is on its way.
    SplitInListChange,
    /// A split ends, and begins again while the proxies are meeting.
    Flap,
    Upgrade,
    /// A proxy stops with a goodbye, and stays off for long.
    PatchNight,
    /// A proxy loses its power, and is removed by force.
    Loss,
}

const STEPS: [Step; 10] = [
    Step::Split,
    Step::Split,
    Step::SplitInChange,
    Step::SplitInChange,
    Step::SplitInListChange,
    Step::Flap,
    Step::Upgrade,
    Step::Upgrade,
    Step::PatchNight,
    Step::Loss,
];

impl World {
    fn fencing_at(&self, n: usize) -> Option<FencingStatus> {
        self.nodes[n].process.as_ref()?.ring.view().fencing
    }

    fn is_half(&self, n: usize) -> bool {
        self.fencing_at(n)
            .is_some_and(|status| status.half_of.is_some())
    }

    /// Gives a command, and returns its answer if that comes within two seconds.
    fn answer_to(&mut self, n: usize, command: TierCommand) -> Option<Answer> {
        self.last_answer = None;
        self.ask(n, &Request::Command(command));
        self.pass(2 * SECOND);
        self.last_answer.take()
    }

    pub fn forced_removal(&self, gone: usize) -> TierCommand {
        let address = self.nodes[gone].id.wire_form();
        TierCommand::ForceRemoveProxy {
            ip: address.ip(),
            port: Some(address.port()),
        }
    }

    /// A bug: the move that a half has refused happens in its table all the same.
    pub fn move_in_half(&mut self, n: usize, hash: UserHash, to: BackendId) {
        let wall = self.nodes[n].clocks(self.now).wall;
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        let snapshot = std::sync::Arc::clone(&process.table.snapshot);
        if let Some(backend) = process.ring.backends().find(to)
            && snapshot.half.is_some()
        {
            let (key, slot) = (
                UserKey {
                    tag: backend.tag,
                    hash,
                },
                backend.slot,
            );
            process.table.touch(shard_of(hash), |shard| {
                let _ = shard.start_move(key, slot, wall, &snapshot, 0, || Ok(()));
                shard.end_move(key, wall, &snapshot);
            });
        }
    }
}

struct Story<'a> {
    world: &'a mut World,
    rng: Rng,
    /// The processes that have had a joint lease in a list of two, or are alone in their list.
    permanent: BTreeMap<usize, At>,
    /// Operators change the list of proxies, which may end that.
    changes_list: bool,
}

impl Story<'_> {
    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.world.pass(SECOND);
            self.judge();
        }
    }

    fn judge(&mut self) {
        let world = &mut *self.world;
        for n in 0..world.options.proxies {
            let Some(status) = world.fencing_at(n) else {
                continue;
            };
            let at = world.nodes[n].at(n);
            if self.permanent.get(&n) == Some(&at) && !world.may_relay(n) {
                world.fail("L6 half", format!("[{n}] has stopped serving: {status:?}"));
            }
            let is_whole = status.proxies <= 2 && status.present == status.proxies;
            let is_synced = world.disagreement().is_none() && status.half_of.is_none();
            if !self.changes_list && is_whole && is_synced && world.may_relay(n) {
                self.permanent.insert(n, at);
            }
        }
    }

    fn some_proxy(&mut self) -> usize {
        self.rng.index(self.world.options.proxies)
    }

    /// Lets some of the lines that are on their way arrive.
    fn pass_a_moment(&mut self, latencies: u64) {
        let moment = self.rng.below(latencies * self.world.options.latency.1);
        self.world.pass(moment);
    }

    fn split(&mut self) {
        let count = self.world.options.proxies;
        let first = self.some_proxy();
        let is_apart = Vec::from_iter(
            (0..count).map(|n| n == first || n != (first + 1) % count && self.rng.percent(50)),
        );
        say!(self.world, "split: {is_apart:?}");
        let pairs = (0..count).flat_map(|from| (0..count).map(move |to| (from, to)));
        let cut = Vec::from_iter(pairs.filter(|&(from, to)| is_apart[from] != is_apart[to]));
        self.world.blocked.extend(&cut);
        let seconds = self.rng.pick(&SPLITS);
        self.world.disturb(seconds * SECOND);
        self.pass(seconds / 2);
        if self.rng.percent(20) {
            self.upgrade();
        }
        self.pass(seconds / 2);
        self.world.cure(Cure::Unblock(cut));
    }

    fn upgrade(&mut self) {
        let n = self.some_proxy();
        let is_half = self.world.is_half(n) && self.permanent.contains_key(&n);
        let is_cut_off = self.world.blocked.iter().any(|&(from, _)| from == n);
        let is_upgraded =
            self.world.options.is_fenced(n) && self.world.upgrade(n, Transferred::Whole);
        // The table of a partner that is reached may be cut off in the middle.
        let is_plain = !self.changes_list && self.world.options.faults.is_empty();
        if is_upgraded && is_half && is_cut_off && is_plain {
            self.permanent.insert(n, self.world.nodes[n].at(n));
        }
    }

    fn change(&mut self) {
        let n = self.some_proxy();
        let backend = backend_ip(self.rng.index(self.world.options.backends));
        let user = UserHash(self.rng.pick(&self.world.users).hash);
        let weight = TierCommand::UpdateBackend {
            backend,
            tag: None,
            weight: Some(self.rng.pick(&[0, 5, 90])),
        };
        let commands = [
            TierCommand::Move(user, backend),
            TierCommand::Down(backend),
            TierCommand::Up(backend),
            weight,
        ];
        let command = commands[self.rng.index(commands.len())].clone();
        self.world.give_command(n, command);
    }

    fn change_list(&mut self) {
        let (n, other) = (self.some_proxy(), self.some_proxy());
        let id = self.world.nodes[other].id;
        let process = self.world.nodes[n].process.as_ref();
        if process.is_some_and(|process| process.ring.view().proxies.contains(&id)) {
            self.world.give_command(n, TierCommand::RemoveProxy(id));
        } else {
            self.world.give_command(n, TierCommand::AddProxy(id));
        }
    }

    fn lose(&mut self, gone: usize) {
        let survivor = (gone + 1) % self.world.options.proxies;
        self.world.stop(gone, true);
        self.world.disturb(200 * SECOND);
        self.pass(15);
        // Another fault may have started it again.
        if self.world.nodes[gone].process.is_none() && self.world.options.faults.is_empty() {
            let removal = Request::Command(self.world.forced_removal(gone));
            self.world.ask(survivor, &removal);
        }
        let seconds = self.rng.pick(&[5, 60, 200]);
        self.pass(seconds);
        self.world.cure(Cure::Restart(gone));
        self.pass(15);
        self.world.add_proxy(gone);
    }

    fn take(&mut self, step: Step) {
        say!(self.world, "step: {step:?}");
        self.world.stats.faults += 1;
        let n = self.some_proxy();
        let is_running = self.world.nodes[n].paused_until <= self.world.now;
        match step {
            Step::Split => self.split(),
            Step::SplitInChange => {
                for _ in 0..self.rng.between(1, 4) {
                    self.change();
                    self.pass_a_moment(3);
                }
                self.split();
            }
            Step::SplitInListChange if self.changes_list => {
                self.change_list();
                if self.rng.percent(70) {
                    self.pass_a_moment(4);
                    self.split();
                }
            }
            Step::Flap => {
                self.split();
                for _ in 0..5000 {
                    self.world.pass(MS);
                    if self.world.disagreement().is_none() || self.rng.percent(1) && self.has_met()
                    {
                        break;
                    }
                }
                self.split();
            }
            Step::Upgrade => {
                self.upgrade();
                if self.rng.percent(50) {
                    self.pass_a_moment(8);
                    self.split();
                }
            }
            Step::PatchNight if is_running => {
                self.world.take_leave(n);
                self.world.stop(n, false);
                let seconds = self.rng.pick(&SPLITS);
                self.world.disturb(seconds * SECOND);
                self.pass(seconds);
                self.world.cure(Cure::Restart(n));
                if self.rng.percent(50) {
                    self.pass_a_moment(12);
                    self.split();
                }
            }
            Step::Loss if self.changes_list && self.world.options.proxies > 1 => self.lose(n),
            Step::SplitInListChange | Step::PatchNight | Step::Loss => {}
        }
    }

    fn has_met(&self) -> bool {
        let mut processes = self.world.nodes.iter().flat_map(|node| &node.process);
        processes.any(|process| process.ring.left().is_some())
    }

    fn run(&mut self) {
        self.pass(40);
        while self.world.now < self.world.options.run && self.world.violation.is_none() {
            let step = self.rng.pick(&STEPS);
            self.take(step);
            let seconds = self.rng.pick(&[1, 10, 40]);
            self.pass(seconds);
        }
        self.heal();
    }

    /// In the end all proxies are one ring again, and users expire.
    fn heal(&mut self) {
        let world = &mut *self.world;
        let proxies = 0..world.options.proxies;
        world.options.faults.clear();
        world.options.command_every = u64::MAX / 8;
        world.options.late_kicks = 0;
        world.pass(200 * SECOND);
        for _ in 0..20 {
            for n in proxies.clone() {
                world.cure(Cure::Restart(n));
                world.add_proxy(n);
            }
            world.pass(15 * SECOND);
            let is_late = |n: usize| {
                let process = world.nodes[n].process.as_ref();
                let horizon = process.map(|process| process.table.snapshot.expiry.horizon());
                horizon.is_none_or(|horizon| horizon.expiry < world.nodes[n].clocks(world.now).wall)
            };
            if world.disagreement().is_none() && !proxies.clone().any(is_late) {
                return;
            }
        }
        let text = format!("{:?}", world.disagreement());
        world.fail("L1 halves", text);
    }
}

fn run(seed: u64, bug: Option<Bug>, print: bool) -> Outcome {
    let mut rng = Rng::new(seed ^ 0x4a1f_0000);
    let proxies = rng.pick(&[1, 2, 2, 2, 2, 2, 2, 3, 3, 3, 4, 5]);
    let changes_list = rng.percent(if proxies > 2 { 80 } else { 30 });
    let companion = if proxies > 1 { rng.below(10) } else { 0 };
    let (mut options, faults_rng) = Options::fenced(seed);
    options.faults.retain(|&fault| fault != Fault::Remove);
    if rng.percent(50) {
        options.faults.clear();
    }
    let story_end = rng.pick(&[300, 600]) * SECOND;
    let options = Options {
        proxies,
        // The story ends by itself.
        run: u64::MAX / 2,
        fault_every: 2 * options.fault_every,
        login_every: options.login_every.max(SECOND),
        old: (companion == 8).then_some((0, 8)),
        previous_release: (companion == 9).then_some(0),
        has_clients: rng.percent(30),
        ..options
    };
    let mut world = World::of(options, (faults_rng, Rng::new(!seed)), bug, print);
    world.claims = Rng::new(seed.rotate_left(16) + 1);
    world.options.run = story_end;
    // Only the promise of fencing is judged, which has no exceptions.
    world.disturbed = u64::MAX / 4;
    let outcome = finish(seed, world, |world| {
        let mut story = Story {
            // Dovecot's director and 1.4.0 go on with their own list when they are removed.
            changes_list: changes_list && companion < 8,
            world,
            rng,
            permanent: BTreeMap::new(),
        };
        story.run();
    });
    Outcome {
        variable: ONE_SEED,
        ..outcome
    }
}

#[test]
fn half_seeds() {
    if std::env::var(ONE_SEED).is_ok() {
        return assert_eq!(run(number(ONE_SEED, 0), None, true).violation, None);
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", SEEDS);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, None, false)));
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
    assert!(report.logins_succeed(), "too few users had sessions");
}

/// The GOODBYE comes right after a long split, when no grant to its sender is left.
#[test]
fn moves_wait_for_the_retransmissions_of_a_half_that_stops() {
    assert_eq!(run(744, None, false).violation, None);
}

/// The search begins at a seed that is known to show the bug.
fn assert_found(bug: Bug, first: u64) {
    let is_found = |&seed: &u64| {
        let violation = run(seed, Some(bug), false).violation;
        violation.is_some_and(|found| found.name == "S1 fenced")
    };
    let seed = (first..first + 200).find(is_found);
    println!("{bug:?}: {seed:?}");
    assert!(seed.is_some(), "{bug:?} does not break S1");
}

#[test]
fn a_half_that_expires_a_user_is_found() {
    assert_found(Bug::HalfExpiresUser, 101);
}

#[test]
fn a_half_that_moves_a_user_is_found() {
    assert_found(Bug::HalfMovesUser, 2);
}

const DONE: Option<Answer> = Some(Answer::Done);

fn refused(error: CommandError) -> Option<Answer> {
    Some(Answer::Failed(RequestError::Command(error)))
}

/// Asserts that a proxy lets a new user in at once.
fn assert_places_users(world: &mut World, n: usize) {
    let (before, user) = (world.stats.answered, world.new_user());
    world.login(n, 0, user);
    assert_eq!(world.stats.answered, before + 1, "[{n}]");
}

/// A user who lives at another backend than that of its hash, and the command that would move it back.
fn moved_user(world: &mut World) -> (usize, TierCommand) {
    let user = world.new_user();
    world.login(0, 0, user);
    let hash = UserHash(world.users[user].hash);
    let (home, _) = world.known_at(0, user).unwrap();
    let other = backend_ip(usize::from(home == backend_ip(0)));
    assert_eq!(world.answer_to(0, TierCommand::Move(hash, other)), DONE);
    world.pass(5 * SECOND);
    (user, TierCommand::Move(hash, home))
}

#[test]
fn halves_serve_known_and_new_users_and_change_nothing() {
    let mut world = calm(2);
    let (user, move_back) = moved_user(&mut world);
    let place = world.known_at(0, user).unwrap().0;
    world.isolate(1);
    assert_serving(&mut world, &[0, 1], 11);
    for n in [0, 1] {
        assert_places_users(&mut world, n);
        let half = refused(CommandError::Half(world.nodes[1 - n].id));
        for command in [move_back.clone(), TierCommand::Down(place)] {
            assert_eq!(world.answer_to(n, command), half);
        }
        let kick = TierCommand::KickUser(b"ann".to_vec());
        assert_eq!(world.answer_to(n, kick), DONE);
    }
    world.pass(2000 * SECOND);
    for n in [0, 1] {
        assert_eq!(world.known_at(n, user).map(|known| known.0), Some(place));
    }
    world.blocked.clear();
    assert_serving(&mut world, &[0, 1], 10);
    assert_eq!(world.answer_to(1, move_back), DONE);
}

#[test]
fn the_survivor_of_a_goodbye_is_a_majority_until_the_other_is_back() {
    let mut world = calm(2);
    let (user, move_back) = moved_user(&mut world);
    let place = world.known_at(0, user).unwrap().0;
    world.take_leave(1);
    world.stop(1, false);
    assert_serving(&mut world, &[0], 1);
    assert_places_users(&mut world, 0);
    assert_eq!(world.answer_to(0, move_back.clone()), DONE);
    assert_serving(&mut world, &[0], 60);
    assert!(world.nodes[0].process.as_ref().unwrap().flags.is_empty());
    assert_ne!(world.known_at(0, user).unwrap().0, place);

    // The stopped one does not start alone.
    world.isolate(1);
    world.boot(1);
    world.pass(100 * SECOND);
    assert!(!world.may_relay(1));
    world.blocked.clear();
    assert_serving(&mut world, &[0], 15);
    world.isolate(1);
    assert_serving(&mut world, &[0, 1], 30);
    let half = refused(CommandError::Half(world.nodes[1].id));
    assert_eq!(world.answer_to(0, move_back), half);
}

#[test]
fn an_upgrade_is_no_goodbye() {
    let mut world = calm(2);
    assert!(world.upgrade(1, Transferred::Whole));
    world.pass(3 * MS);
    world.isolate(1);
    assert_serving(&mut world, &[0, 1], 12);
    assert!(world.is_half(0));
}

#[test]
fn a_forced_removal_is_saved_and_ends_the_sessions_of_the_removed_proxy() {
    let mut world = calm(2);
    world.isolate(1);
    world.pass(12 * SECOND);
    let removal = TierCommand::RemoveProxy(world.nodes[1].id);
    let half = refused(CommandError::Half(world.nodes[1].id));
    assert_eq!(world.answer_to(0, removal), half);
    assert_eq!(world.answer_to(0, world.forced_removal(1)), DONE);
    assert_eq!(world.answer_to(0, TierCommand::Down(backend_ip(0))), DONE);
    world.pass(3 * SECOND);
    world.stop(0, false);
    world.boot(0);
    assert_places_users(&mut world, 0);

    assert!(world.may_relay(1));
    world.blocked.clear();
    assert_serving(&mut world, &[0], 6);
    let process = world.nodes[1].process.as_ref().unwrap();
    assert_eq!(process.ring.permission(), Permission::Excluded);
    assert_eq!(process.ring.split().removed_by, Some(world.nodes[0].id));

    let addition = TierCommand::AddProxy(world.nodes[1].id);
    assert_eq!(world.answer_to(0, addition), DONE);
    assert_serving(&mut world, &[0], 20);
    assert_serving(&mut world, &[0, 1], 5);
    assert_eq!(world.disagreement(), None);
}

#[test]
fn a_proxy_that_is_added_to_a_lone_one_waits_for_its_moves() {
    let mut world = calm(2);
    world.stop(1, true);
    assert_eq!(world.answer_to(0, world.forced_removal(1)), DONE);
    world.pass(40 * SECOND);
    let (user, move_back) = moved_user(&mut world);
    world.options.kick_time = 3600 * SECOND;
    assert_eq!(world.answer_to(0, move_back), DONE);
    let addition = TierCommand::AddProxy(world.nodes[1].id);
    assert_eq!(world.answer_to(0, addition), DONE);
    world.boot(1);
    world.pass(5 * SECOND);
    assert_places_users(&mut world, 1);
    let before = world.stats.answered;
    world.login(1, 0, user);
    assert_eq!(world.stats.answered, before);
}

#[test]
fn of_two_that_have_removed_each_other_the_lower_stays() {
    let mut world = calm(2);
    world.isolate(1);
    world.pass(12 * SECOND);
    for n in [0, 1] {
        assert_eq!(world.answer_to(n, world.forced_removal(1 - n)), DONE);
    }
    world.blocked.clear();
    assert_serving(&mut world, &[0], 12);
    assert!(!world.may_relay(1));
    for n in [0, 1] {
        let split = world.nodes[n].process.as_ref().unwrap().ring.split();
        assert_eq!(split.mutual_removal, Some(world.nodes[1 - n].id));
    }
    let addition = TierCommand::AddProxy(world.nodes[1].id);
    assert_eq!(world.answer_to(0, addition), DONE);
    assert_serving(&mut world, &[0], 20);
    assert_serving(&mut world, &[0, 1], 5);
}

#[test]
fn one_of_two_that_both_run_is_removed_without_force() {
    for at in [0, 1] {
        let mut world = calm(2);
        let removal = TierCommand::RemoveProxy(world.nodes[1].id);
        assert_eq!(world.answer_to(at, removal), DONE);
        assert!(!world.may_relay(1));
        assert_eq!(world.answer_to(0, TierCommand::Down(backend_ip(0))), DONE);
        assert_serving(&mut world, &[0], 60);
    }
}

#[test]
fn a_proxy_that_removes_itself_gets_an_answer() {
    for proxies in [3, 4] {
        let mut world = calm(proxies);
        let removal = TierCommand::RemoveProxy(world.nodes[0].id);
        assert_eq!(world.answer_to(0, removal), DONE);
        assert_serving(&mut world, &[1, 2], 30);
        assert!(!world.may_relay(0));
    }
}

#[test]
fn new_users_do_not_wait_for_the_lease_of_a_removed_proxy() {
    for (proxies, at) in [(2, 0), (3, 0), (4, 0), (4, 1)] {
        let mut world = calm(proxies);
        let removal = TierCommand::RemoveProxy(world.nodes[1].id);
        assert_eq!(world.answer_to(at, removal), DONE);
        world.pass(3 * SECOND);
        assert_places_users(&mut world, 0);
    }
}

#[test]
fn a_ring_is_unsettled_while_a_change_of_backends_would_keep_new_users_waiting() {
    let mut world = calm(3);
    let is_unsettled_after = |world: &mut World, seconds| {
        world.pass(seconds * SECOND);
        let ring = &world.nodes[0].process.as_ref().unwrap().ring;
        ring.view().fencing.unwrap().is_unsettled
    };
    assert!(!is_unsettled_after(&mut world, 1));
    world.stop(2, false);
    assert!(is_unsettled_after(&mut world, 25));
    assert!(!is_unsettled_after(&mut world, 10));
    world.boot(2);
    assert!(is_unsettled_after(&mut world, 5));
    assert!(!is_unsettled_after(&mut world, 10));
}

#[test]
fn a_restart_with_a_third_proxy_makes_no_majority_beside_a_half() {
    for is_forced in [false, true] {
        let mut world = calm(2);
        world.add_host();
        world.isolate(1);
        world.pass(12 * SECOND);
        for _ in 0..2 {
            world.stop(0, false);
            world.boot(0);
            world.pass(SECOND);
        }
        world.boot(2);
        assert_serving(&mut world, &[1], 100);
        assert!(!world.may_relay(0) && !world.may_relay(2));
        let split = world.nodes[0].process.as_ref().unwrap().ring.split();
        assert!(split.way_to_majority().unwrap().contains("one of two"));

        if is_forced {
            world.stop(1, true);
            assert_eq!(world.answer_to(0, world.forced_removal(1)), DONE);
        } else {
            world.blocked.clear();
        }
        world.pass(40 * SECOND);
        assert_serving(&mut world, &[0, 2], 5);
        assert_eq!(world.answer_to(2, TierCommand::Down(backend_ip(0))), DONE);
    }
}

#[test]
fn a_third_proxy_starts_while_one_of_two_restarts() {
    for restarting in [0, 1] {
        let mut world = calm(2);
        world.add_host();
        world.stop(restarting, false);
        world.boot(2);
        world.boot(restarting);
        world.pass(45 * SECOND);
        assert_serving(&mut world, &[0, 1, 2], 5);
    }
}

#[test]
fn a_restart_waits_for_a_partner_that_has_not_confirmed_its_removal() {
    for is_forced in [false, true] {
        let mut world = calm(2);
        world.isolate(1);
        assert!(world.give_command(0, TierCommand::RemoveProxy(world.nodes[1].id)));
        world.pass(2 * SECOND);
        world.stop(0, true);
        world.boot(0);
        assert_serving(&mut world, &[1], 60);
        assert!(!world.may_relay(0));
        let split = world.nodes[0].process.as_ref().unwrap().ring.split();
        assert!(split.way_to_majority().unwrap().contains("--force"));

        if is_forced {
            world.stop(1, true);
            assert_eq!(world.answer_to(0, world.forced_removal(1)), DONE);
        } else {
            world.blocked.clear();
        }
        world.pass(30 * SECOND);
        assert_serving(&mut world, &[0], 5);
        assert!(!world.may_relay(1));
    }
}

#[test]
fn the_last_of_three_serves_after_two_forced_removals() {
    let mut world = calm(3);
    for n in [1, 2] {
        world.stop(n, true);
    }
    world.pass(60 * SECOND);
    assert_eq!(world.answer_to(0, world.forced_removal(1)), DONE);
    assert!(!world.may_relay(0));
    assert_eq!(world.answer_to(0, world.forced_removal(2)), DONE);
    assert_serving(&mut world, &[0], 1);
    assert_places_users(&mut world, 0);
    moved_user(&mut world);
}

#[test]
fn a_lone_proxy_waits_for_nothing_after_its_start() {
    let mut world = calm(1);
    world.take_leave(0);
    world.stop(0, false);
    world.boot(0);
    assert_places_users(&mut world, 0);
    moved_user(&mut world);
    let process = world.nodes[0].process.as_ref().unwrap();
    assert!(process.flags.is_empty());
    assert_eq!(process.ring.permission(), Permission::Always);
    world.pass(30 * SECOND);
    let process = world.nodes[0].process.as_ref().unwrap();
    assert_eq!(process.ring.next_deadline(), None, "an idle proxy sleeps");
}

#[test]
fn a_half_keeps_its_users_through_an_upgrade() {
    let mut world = calm(2);
    let (user, _) = moved_user(&mut world);
    let place = world.known_at(0, user).unwrap().0;
    world.stop(1, true);
    world.pass(2000 * SECOND);
    assert!(world.upgrade(0, Transferred::Whole));
    world.pass(MS);
    assert_places_users(&mut world, 0);
    assert_serving(&mut world, &[0], 60);
    assert_eq!(world.known_at(0, user).map(|known| known.0), Some(place));
}

#[test]
fn an_upgrade_switches_fencing_on_while_the_other_of_two_is_dead() {
    for dead_for in [0, 60] {
        let mut world = World::of(calm_options(2), (Rng::new(1), Rng::new(2)), None, false);
        world.run_until(60 * SECOND);
        world.stop(1, true);
        world.pass(dead_for * SECOND);
        world.options.fencing = true;
        assert!(world.upgrade(0, Transferred::Whole));
        assert_serving(&mut world, &[0], 60);
        assert_places_users(&mut world, 0);
    }
}

#[test]
fn the_first_homing_among_six_directors_starts() {
    let options = Options {
        fencing: true,
        old: Some((1, 8)),
        ..calm_options(6)
    };
    let mut world = World::of(options, (Rng::new(1), Rng::new(2)), None, false);
    world.run_until(4 * SECOND);
    // The simulator has one director. Those behind it sign no roll calls either.
    for n in [0, 2, 3, 4, 5] {
        world.stop(n, false);
    }
    world.pass(100 * SECOND);
    world.boot(0);
    world.pass(15 * SECOND);
    assert_places_users(&mut world, 0);
    assert_serving(&mut world, &[0], 60);
}

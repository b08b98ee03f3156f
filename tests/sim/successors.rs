//! A named proxy restarts at another address, which another member may have had. Its old process may still run.

use homing_core::UserHash;
use homing_core::ring::{
    Answer, CommandError, Permission, Request, RequestError, TierCommand, VoteObstacle,
};
use homing_wire::ring::SavedVotes;

use crate::named_ring::{NAMES, member};
use crate::node::backend_ip;
use crate::options::{MS, Options, SECOND};
use crate::report::Report;
use crate::rng::Rng;
use crate::size::calm_options;
use crate::upgrades::Transferred;
use crate::world::World;
use crate::{Outcome, finish, number, run_all};

/// `HOMING_SIM_SEEDS` of a run that does not set it. A seed is long, so a fifth as many run of each kind.
const SEEDS: u64 = 15;
const STEP: u64 = 100 * MS;
const THREE: [usize; 3] = [0, 1, 2];

/// A world of pods, and how late its DNS answers are.
struct Cluster<'a> {
    world: &'a mut World,
    /// Of a hundred steps, a process looks its names up in this many.
    lookups: u64,
    /// The `director_servers` of pods that start.
    list: Vec<usize>,
}

impl Cluster<'_> {
    /// Starts a ring of this many, and waits until it places users.
    fn found(world: &mut World, size: usize, lookups: u64) -> Cluster<'_> {
        let list = (0..size).collect();
        let mut cluster = Cluster {
            world,
            lookups,
            list,
        };
        for name in 0..size {
            cluster.start(name, None);
            cluster.pass(STEP);
        }
        cluster.await_whole(60);
        cluster.pass(35 * SECOND);
        cluster
    }

    fn start(&mut self, name: usize, volume: Option<SavedVotes>) -> usize {
        self.world.start_proxy(name, &self.list, volume)
    }

    fn running(&self) -> Vec<usize> {
        let pods = (0..NAMES).flat_map(|name| self.world.pods_of(name));
        pods.collect()
    }

    fn pass(&mut self, time: u64) {
        let end = self.world.now + time;
        while self.world.now < end && self.world.violation.is_none() {
            self.world.run_until(self.world.now + STEP);
            for n in self.running() {
                if self.world.more.percent(self.lookups) {
                    self.world.look_names_up(n);
                }
            }
        }
    }

    /// Returns how long it took until `is_done`. `None`: not within `seconds`.
    fn wait(&mut self, seconds: u64, is_done: impl Fn(&World) -> bool) -> Option<u64> {
        let begun = self.world.now;
        while !is_done(self.world) {
            if self.world.now > begun + seconds * SECOND || self.world.violation.is_some() {
                return None;
            }
            self.pass(STEP);
        }
        Some(self.world.now - begun)
    }

    /// All pods that run must be one ring, and serve.
    fn await_whole(&mut self, seconds: u64) {
        let running = self.running();
        let is_whole = |world: &World| {
            world.disagreement().is_none() && running.iter().all(|&n| world.may_relay(n))
        };
        if self.wait(seconds, is_whole).is_none() {
            let obstacles = Vec::from_iter(running.iter().map(|&n| self.obstacle(n)));
            let text = format!("{:?} {obstacles:?}", self.world.disagreement());
            self.world.fail("L1 named ring", text);
        }
    }

    fn obstacle(&self, n: usize) -> Option<VoteObstacle> {
        self.world.nodes[n]
            .process
            .as_ref()?
            .ring
            .view()
            .vote_obstacle
    }

    /// Asserts that the given pods serve all the time.
    fn assert_serving(&mut self, pods: &[usize], seconds: u64) {
        let has_gap = |world: &World| pods.iter().any(|&n| !world.may_relay(n));
        assert_eq!(self.wait(seconds, has_gap), None, "{pods:?}");
        assert_eq!(self.world.violation, None);
    }

    /// Cuts all links between these nodes and the others.
    fn separate(&mut self, side: &[usize]) {
        let others = (0..self.world.nodes.len()).filter(|n| !side.contains(n));
        for other in others {
            let links = side.iter().flat_map(|&n| [(n, other), (other, n)]);
            self.world.blocked.extend(links);
        }
    }

    fn command(&mut self, n: usize, command: TierCommand) -> Option<Answer> {
        self.world.last_answer = None;
        self.world.ask(n, &Request::Command(command));
        self.wait(60, |world| world.last_answer.is_some());
        self.world.last_answer.take()
    }

    /// The names of the latest voters that a pod knows.
    fn voters(&self) -> Vec<usize> {
        let processes = self
            .world
            .nodes
            .iter()
            .filter_map(|node| node.process.as_ref());
        let known = processes.filter_map(|process| process.ring.saved_votes()?.voters);
        let Some(latest) = known.max_by_key(|voters| voters.version) else {
            return self.list.clone();
        };
        let has_seat = |name: &usize| latest.seats.iter().any(|seat| seat.member == member(*name));
        (0..NAMES).filter(has_seat).collect()
    }

    /// Lets time pass, in which operators move users and change weights at any pod.
    fn work(&mut self, time: u64) {
        let end = self.world.now + time;
        while self.world.now < end && self.world.violation.is_none() {
            let running = self.running();
            if !running.is_empty() && self.world.rng.percent(40) {
                let n = self.world.rng.pick(&running);
                let command = self.draw_command();
                self.world.give_command(n, command);
            }
            self.pass(SECOND);
        }
    }

    fn draw_command(&mut self) -> TierCommand {
        let world = &mut *self.world;
        let backend = backend_ip(world.rng.index(world.options.backends));
        if world.rng.percent(10) {
            let weight = Some(world.rng.pick(&[50, 100, 200]));
            return TierCommand::SetBackend {
                backend,
                tag: None,
                weight,
            };
        }
        let user = world.rng.index(world.users.len());
        TierCommand::Move(UserHash(world.users[user].hash), backend)
    }

    fn work_a_while(&mut self) {
        let seconds = self.world.rng.pick(&[0, 1, 3, 10, 25, 45]);
        self.work(seconds * SECOND);
    }

    /// Ends a pod in some way, and returns what its successor finds on its volume.
    fn end_somehow(&mut self, n: usize) -> Option<SavedVotes> {
        let way = self.world.rng.below(4);
        let volume = self.world.end_proxy(n, way == 0);
        match way {
            0 | 1 => volume,
            2 => self.world.detach_volume(n),
            _ => None,
        }
    }

    /// Restarts the pod of a name at another address. Of two pods the older or the newer one ends for good instead.
    fn restart(&mut self, name: usize) {
        let pods = self.world.pods_of(name);
        let volume = match pods[..] {
            [] => None,
            [only] => self.end_somehow(only),
            _ => return self.end_twin(name),
        };
        let seconds = self.world.rng.pick(&[0, 1, 5, 15]);
        self.work(seconds * SECOND);
        self.start(name, volume);
    }

    fn end_twin(&mut self, name: usize) {
        let pods = self.world.pods_of(name);
        let at = self.world.rng.index(2);
        self.world.end_proxy(pods[at], false);
        let address = self.world.nodes[pods[1 - at]]
            .pod
            .as_ref()
            .and_then(|pod| pod.address);
        self.world
            .dns
            .extend(address.map(|address| (member(name), address)));
    }

    fn twins(&self) -> Option<usize> {
        (0..NAMES).find(|&name| self.world.pods_of(name).len() > 1)
    }

    /// One fault. At most one name has two pods: a majority of old pods is beyond the promise.
    fn fault(&mut self) {
        let name = self.world.rng.pick(&self.list);
        let running = self.running();
        let n = self.world.rng.pick(&running);
        let is_fenced = self.world.options.fencing;
        self.world.stats.faults += 1;
        match self.world.rng.below(if is_fenced { 12 } else { 6 }) {
            0..=2 => self.restart(name),
            3 | 4 if self.twins().is_none() => {
                self.world.disturb(100 * SECOND);
                let volume = self.world.detach_volume(n);
                let successor = self.start(n % NAMES, volume);
                if self.world.rng.percent(60) {
                    self.partition(n, Some(successor));
                }
            }
            3 | 4 => self.end_twin(self.twins().unwrap_or(name)),
            5 => self.delete_all(),
            6 | 7 => self.partition(n, None),
            8 => self.world.blocked.clear(),
            9 => {
                let seconds = self.world.rng.pick(&[2, 15, 40]);
                self.world.pause_for(n, seconds * SECOND);
            }
            _ => self.scale(n),
        }
    }

    /// Separates a pod and some others from the rest, which has `opposite`.
    fn partition(&mut self, n: usize, opposite: Option<usize>) {
        self.world.blocked.clear();
        let mut side = self.running();
        side.retain(|&other| other == n || Some(other) != opposite && self.world.rng.percent(40));
        self.separate(&side);
    }

    fn delete_all(&mut self) {
        if let Some(name) = self.twins() {
            self.end_twin(name);
        }
        self.world.disturb(30 * SECOND);
        let running = self.running();
        let volumes = Vec::from_iter(running.iter().map(|&n| {
            let is_graceful = self.world.rng.percent(50);
            let volume = self.world.end_proxy(n, is_graceful);
            volume
                .filter(|_| is_graceful)
                .or(self.world.detach_volume(n))
        }));
        for (n, volume) in running.into_iter().zip(volumes) {
            self.start(n % NAMES, volume);
            let pause = self.world.rng.below(2 * SECOND);
            self.pass(pause);
        }
    }

    /// Adds or removes a name at one pod, without waiting for the result. The settings change at once.
    fn scale(&mut self, n: usize) {
        let name = self.world.rng.index(NAMES);
        let command = if !self.list.contains(&name) {
            self.list.push(name);
            if self.world.pods_of(name).is_empty() {
                self.start(name, None);
            }
            TierCommand::AddProxy(member(name))
        } else if self.list.len() > 3 && self.voters().len() > 3 {
            self.list.retain(|other| *other != name);
            TierCommand::RemoveProxy(member(name))
        } else {
            return;
        };
        self.world.ask(n, &Request::Command(command));
    }

    /// All faults stop, and each voter has one pod.
    fn heal(&mut self) {
        self.world.blocked.clear();
        if let Some(name) = self.twins() {
            self.end_twin(name);
        }
        // Commands that wait are answered meanwhile.
        self.pass(60 * SECOND);
        self.list = self.voters();
        for name in 0..NAMES {
            match (self.world.pods_of(name).pop(), self.list.contains(&name)) {
                (Some(n), false) => _ = self.world.end_proxy(n, true),
                (None, true) => _ = self.start(name, None),
                _ => {}
            }
        }
        self.await_whole(70);
    }
}

fn world(fencing: bool, mut rng: Rng, print: bool) -> World {
    let options = Options {
        fencing,
        users: 20,
        backends: 3,
        expire_secs: 180,
        login_every: 700 * MS,
        ..calm_options(3)
    };
    let more = Rng::new(rng.next());
    World::of_names(options, rng, more, print)
}

fn run(seed: u64, fencing: bool, print: bool) -> Outcome {
    let mut world = world(fencing, Rng::new(seed ^ 0x90d5_0000), print);
    let slowest = world.rng.pick(&[2 * MS, 20 * MS, 100 * MS]);
    world.options.latency = (slowest / 20, slowest);
    world.options.late_kicks = world.rng.pick(&[0, 0, 20]) * u64::from(fencing);
    let size = world.rng.pick(&[3, 3, 3, 4, 5]);
    let lookups = world.rng.pick(&[100, 20, 2]);
    let mut outcome = finish(seed, world, |world| {
        let mut cluster = Cluster::found(world, size, lookups);
        for _ in 0..8 {
            // Without fencing S1 is promised only while the proxies reach each other.
            cluster
                .world
                .disturb(if fencing { 100 * SECOND } else { 0 });
            cluster.fault();
            cluster.work_a_while();
        }
        cluster.world.disturb(0);
        cluster.heal();
        if !fencing {
            // The excuse ends, and each login checks S1 again.
            cluster.pass(130 * SECOND);
            cluster.await_whole(0);
        }
    });
    outcome.variable = match fencing {
        true => "HOMING_SIM_FENCED_SUCCESSOR_SEED",
        false => "HOMING_SIM_SUCCESSOR_SEED",
    };
    outcome
}

fn run_seeds(fencing: bool, variable: &str) {
    if std::env::var(variable).is_ok() {
        return assert_eq!(run(number(variable, 0), fencing, true).violation, None);
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", SEEDS).div_ceil(5);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, fencing, false)));
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
    assert!(report.logins_succeed());
}

#[test]
fn successor_seeds() {
    run_seeds(false, "HOMING_SIM_SUCCESSOR_SEED");
}

#[test]
fn fenced_successor_seeds() {
    run_seeds(true, "HOMING_SIM_FENCED_SUCCESSOR_SEED");
}

/// In a broken ring a second move of a user is learnt of while the first one waits.
#[test]
fn two_moves_hold_a_user_no_longer_than_one() {
    for seed in [809, 1401] {
        assert_eq!(run(seed, false, false).violation, None, "seed {seed}");
    }
}

/// Runs a scenario on a ring of three, whose pods are on nodes 0 to 2.
fn with_three(fencing: bool, scenario: impl FnOnce(&mut Cluster<'_>)) {
    let print = std::env::var("HOMING_SIM_PRINT").is_ok();
    let mut world = world(fencing, Rng::new(1), print);
    scenario(&mut Cluster::found(&mut world, 3, 100));
    assert_eq!(world.violation, None);
}

/// The second proxy of two gets a new process, which lacks the vote of the old one.
#[test]
fn of_two_a_holder_that_may_still_run_is_replaced_only_by_force() {
    let mut world = world(true, Rng::new(1), false);
    let mut cluster = Cluster::found(&mut world, 2, 100);
    cluster.world.end_proxy(1, true);
    let second = cluster.start(1, None);
    cluster.await_whole(40);
    cluster.assert_serving(&[0, second], 40);

    cluster.separate(&[second]);
    let third = cluster.start(1, None);
    cluster.separate(&[second]);
    cluster.assert_serving(&[0, second], 100);
    assert_eq!(cluster.obstacle(third), Some(VoteObstacle::NotSeated));
    let (before, user) = (cluster.world.stats.answered, cluster.world.new_user());
    cluster.world.login(0, 0, user);
    assert_eq!(cluster.world.stats.answered, before + 1);

    cluster.world.end_proxy(second, false);
    let removal = cluster.world.forced_removal(third);
    assert_eq!(cluster.command(0, removal), Some(Answer::Done));
    cluster.assert_serving(&[0], 1);
    let addition = TierCommand::AddProxy(member(1));
    assert_eq!(cluster.command(0, addition), Some(Answer::Done));
    cluster.await_whole(60);
    assert_eq!(cluster.world.violation, None);
}

#[test]
fn a_lone_named_proxy_serves_on_while_it_gets_a_second_one() {
    let mut world = world(true, Rng::new(1), false);
    let mut cluster = Cluster::found(&mut world, 1, 100);
    let addition = TierCommand::AddProxy(member(1));
    assert_eq!(cluster.command(0, addition), Some(Answer::Done));
    cluster.assert_serving(&[0], 60);
    cluster.list.push(1);
    cluster.start(1, None);
    cluster.assert_serving(&[0], 10);
    cluster.await_whole(30);
    assert_eq!(cluster.world.violation, None);
}

#[test]
fn a_graceful_rollout_fails_no_login_and_stalls_no_successor() {
    for fencing in [true, false] {
        with_three(fencing, |cluster| {
            let timed_out = cluster.world.stats.timed_out;
            for name in THREE {
                let others = Vec::from_iter(THREE.into_iter().filter(|other| *other != name));
                let volume = cluster.world.end_proxy(name, true);
                cluster.assert_serving(&others, 4);
                let user = cluster.world.new_user();
                cluster.world.peek(others[0], user);
                cluster.start(name, volume);
                cluster.await_whole(2);
                cluster.assert_serving(&THREE, 3);
                assert!(cluster.world.known_at(name, user).is_some());
            }
            cluster.assert_serving(&THREE, 40);
            let stats = &cluster.world.stats;
            assert_eq!((stats.timed_out, stats.doubles), (timed_out, 0));
        });
    }
}

#[test]
fn all_pods_return_by_themselves_however_they_have_ended() {
    with_three(true, |cluster| {
        let volumes = THREE.map(|n| cluster.world.end_proxy(n, true));
        for (name, volume) in volumes.into_iter().enumerate() {
            cluster.start(name, volume);
        }
        cluster.await_whole(5);
        for n in THREE {
            cluster.world.end_proxy(n, false);
        }
        for name in THREE {
            cluster.start(name, cluster.world.detach_volume(name));
        }
        cluster.await_whole(45);
    });
}

/// Pod 0 and member 1 are on one side, its successor and member 2 on the other.
fn split_between_twins(cluster: &mut Cluster<'_>, volume: Option<SavedVotes>) -> usize {
    let successor = cluster.start(0, volume);
    cluster.separate(&[successor, 2]);
    cluster.lookups = 0;
    cluster.world.look_names_up(2);
    successor
}

#[test]
fn an_old_pod_and_its_successor_make_no_two_majorities() {
    with_three(true, |cluster| {
        let successor = split_between_twins(cluster, cluster.world.detach_volume(0));
        cluster.assert_serving(&[0, 1], 90);
        let ring = &cluster.world.nodes[successor]
            .process
            .as_ref()
            .unwrap()
            .ring;
        assert_eq!([ring.left(), ring.right()], [Some(member(2)); 2]);
        assert!(!cluster.world.may_relay(successor) && !cluster.world.may_relay(2));
        assert_eq!(cluster.obstacle(successor), Some(VoteObstacle::NotSeated));
    });
}

#[test]
fn a_successor_that_takes_the_vote_without_proof_is_found() {
    let mut world = world(true, Rng::new(1), false);
    let mut cluster = Cluster::found(&mut world, 3, 100);
    let volume = cluster.world.nodes[0].pod.as_ref().unwrap().volume.clone();
    split_between_twins(&mut cluster, volume);
    cluster.pass(90 * SECOND);
    assert_eq!(world.violation.unwrap().name, "S1 two leases");
}

#[test]
fn a_successor_and_a_move_wait_for_an_old_pod_that_is_cut_off() {
    with_three(true, |cluster| {
        let user = cluster.world.new_user();
        cluster.world.login(0, 0, user);
        cluster.pass(SECOND);
        let old = cluster.world.known_at(1, user).unwrap().0;
        let new = backend_ip(usize::from(old == backend_ip(0)));
        let command = TierCommand::Move(UserHash(cluster.world.users[user].hash), new);
        let successor = cluster.start(0, cluster.world.detach_volume(0));
        cluster.separate(&[0]);
        assert!(cluster.world.give_command(1, command));
        let is_moving = |world: &World| !world.nodes[1].process.as_ref().unwrap().flags.is_empty();
        cluster.assert_serving(&[0, 1, 2], 18);
        let obstacle = cluster.obstacle(successor);
        assert!(
            matches!(obstacle, Some(VoteObstacle::Predecessor(_))),
            "{obstacle:?}"
        );
        cluster.assert_serving(&[1, 2], 12);
        assert!(is_moving(cluster.world) && !cluster.world.may_relay(0));
        assert!(cluster.wait(15, |world| !is_moving(world)).is_some());

        // The old pod returns, and disturbs nobody.
        cluster.world.blocked.clear();
        cluster.assert_serving(&[successor, 1, 2], 60);
        let old_pod = cluster.world.nodes[0].process.as_ref().unwrap();
        assert_eq!(old_pod.ring.permission(), Permission::Excluded);
    });
}

#[test]
fn a_second_process_beside_a_whole_ring_serves_nobody() {
    for fencing in [true, false] {
        with_three(fencing, |cluster| {
            let second = cluster.start(0, None);
            cluster.assert_serving(&THREE, 60);
            let process = cluster.world.nodes[second].process.as_ref().unwrap();
            assert_eq!(process.ring.permission(), Permission::Excluded);
            cluster.world.end_proxy(0, false);
            cluster.await_whole(35);
        });
    }
}

#[test]
fn a_restart_on_the_same_node_needs_only_a_majority() {
    with_three(true, |cluster| {
        cluster.world.end_proxy(2, false);
        cluster.assert_serving(&[0, 1], 40);
        let volume = cluster.world.end_proxy(0, false);
        cluster.start(0, volume);
        cluster.assert_serving(&[1], 5);
        cluster.assert_serving(&[0, 1], 40);
    });
}

#[test]
fn an_upgrade_transfers_the_vote_and_the_lease() {
    with_three(true, |cluster| {
        cluster.world.end_proxy(2, false);
        cluster.assert_serving(&[0, 1], 15);
        assert!(cluster.world.upgrade(0, Transferred::Whole));
        cluster.assert_serving(&[0, 1], 60);
    });
}

#[test]
fn another_list_makes_no_majority() {
    for keeps_volume in [true, false] {
        with_three(true, |cluster| {
            let volume = cluster.world.end_proxy(2, true).filter(|_| keeps_volume);
            cluster.list = (0..5).collect();
            let pods = [(2, volume), (3, None), (4, None)];
            let pods = pods.map(|(name, volume)| cluster.start(name, volume));
            cluster.separate(&pods);
            let serves = |world: &World| pods.iter().any(|&n| world.may_relay(n));
            assert_eq!(cluster.wait(90, serves), None);
            cluster.world.blocked.clear();
            cluster.assert_serving(&[0, 1], 60);
            assert_eq!(
                pods.map(|n| cluster.world.may_relay(n)),
                [true, false, false]
            );
            assert_eq!(cluster.voters(), THREE);
        });
    }
}

#[test]
fn voters_change_one_at_a_time_and_stay_after_restarts_with_the_old_list() {
    with_three(true, |cluster| {
        let done = Some(Answer::Done);
        let begun = cluster.world.now;
        for name in [3, 4] {
            cluster.list.push(name);
            cluster.start(name, None);
            cluster.assert_serving(&THREE, 3);
            assert!(!cluster.world.may_relay(name));
            assert_eq!(
                cluster.command(0, TierCommand::AddProxy(member(name))),
                done
            );
            cluster.await_whole(10);
        }
        assert!(cluster.world.now > begun + 32 * SECOND);
        assert_eq!(
            cluster.command(1, TierCommand::RemoveProxy(member(0))),
            done
        );
        cluster.assert_serving(&[1, 2, 3, 4], 10);
        assert!(!cluster.world.may_relay(0));
        cluster.world.end_proxy(0, true);

        cluster.list = THREE.to_vec();
        let volumes = [1, 2, 3, 4].map(|n| cluster.world.end_proxy(n, true));
        for (name, volume) in (1..).zip(volumes) {
            cluster.start(name, volume);
        }
        cluster.await_whole(45);
        assert_eq!(cluster.voters(), [1, 2, 3, 4]);

        cluster.separate(&[1, 2]);
        cluster.pass(12 * SECOND);
        let refused = Answer::Failed(RequestError::Command(CommandError::NoMajority));
        let answer = cluster.command(1, TierCommand::RemoveProxy(member(4)));
        assert_eq!(answer, Some(refused));
    });
}

#[test]
fn a_removed_member_serves_only_while_its_peers_are_dead() {
    with_three(false, |cluster| {
        cluster.command(1, TierCommand::RemoveProxy(member(0)));
        assert!(cluster.wait(5, |world| !world.may_relay(0)).is_some());
        assert_eq!(cluster.wait(90, |world| world.may_relay(0)), None);
        for n in [1, 2] {
            cluster.world.end_proxy(n, false);
        }
        assert!(cluster.wait(10, |world| world.may_relay(0)).is_some());
    });
}

//! Rings with `director_fencing`, and its promise: after a user's first login at a new backend, nothing more reaches the
//! old one. No fault excuses anything here.

use homing_core::ring::{
    Answer, CommandError, Permission, RETRANSMIT, Request, RequestError, TierCommand,
};
use homing_core::{Mono, UserHash};
use homing_wire::identity::BackendId;
use homing_wire::time::nanos;

use crate::bugs::Bug;
use crate::node::backend_ip;
use crate::options::{Fault, MS, Options, SECOND, Split};
use crate::report::Report;
use crate::rng::Rng;
use crate::sessions::Session;
use crate::size::calm_options;
use crate::world::World;
use crate::{Outcome, finish, number, run_all};

/// Seeds of a run that says nothing else.
const SEEDS: u64 = 10;

/// All but a second process with the same identity, which no majority can tell from the first.
const FAULTS: [Fault; 14] = [
    Fault::Cut,
    Fault::HalfOpen,
    Fault::Silence,
    Fault::Stall,
    Fault::Partition,
    Fault::OneWay,
    Fault::LinkCut,
    Fault::Crash,
    Fault::PowerLoss,
    Fault::Pause,
    Fault::ClockStep,
    Fault::Intruder,
    Fault::Leave,
    Fault::Remove,
];

/// A session that has ended at its proxy, whose kernel may still retransmit what it wrote.
#[derive(Clone, Copy, Debug)]
pub struct Leftover {
    session: Session,
    until: u64,
}

impl Options {
    /// What a seed with fencing draws, and the numbers that follow.
    pub fn fenced(seed: u64) -> (Options, Rng) {
        let mut rng = Rng::new(seed ^ 0xfe4c_ed00);
        let likely = rng.pick(&[15, 40, 80]);
        let faults = FAULTS.into_iter().filter(|_| rng.percent(likely)).collect();
        let options = Options {
            fencing: true,
            proxies: rng.pick(&[3, 3, 3, 4, 5]),
            backends: rng.pick(&[2, 3, 5]),
            expire_secs: 180,
            run: rng.pick(&[80, 120, 120, 300]) * SECOND,
            login_every: rng.pick(&[300, 1000, 3000]) * MS,
            strict: false,
            split: if rng.percent(10) {
                Split::Anywhere
            } else {
                Split::Whole
            },
            window: rng.pick(&[4096, 65536]),
            skew: rng.pick(&[0, 499 * MS, 2 * SECOND]),
            user_limit: 1 << 20,
            faults,
            fault_every: rng.pick(&[10, 20, 40]) * SECOND,
            command_every: rng.pick(&[2, 5, 20]) * SECOND,
            forced_commands: false,
            bulk_commands: rng.percent(50),
            late_kicks: rng.pick(&[0, 0, 5, 30]),
            proxied: 100,
            ..Options::draw(&mut rng)
        };
        (options, rng)
    }
}

impl World {
    /// The world of a seed with fencing.
    pub fn fenced(seed: u64, bug: Option<Bug>, print: bool) -> World {
        let (options, rng) = Options::fenced(seed);
        let mut world = World::of(options, (rng, Rng::new(!seed)), bug, print);
        world.claims = Rng::new(seed.rotate_left(16) + 1);
        if !world.options.faults.is_empty() && Rng::new(seed.rotate_left(8) + 1).percent(30) {
            world.options.faults.push(Fault::CrashLoop);
        }
        world
    }

    /// When the lease of a process ends, or has ended.
    pub fn lease_end(&self, n: usize) -> u64 {
        let process = self.nodes[n].process.as_ref();
        process.map_or(0, |process| process.lease_end)
    }

    /// Whether a proxy may write to backends now.
    pub fn may_relay(&self, n: usize) -> bool {
        let process = self.nodes[n].process.as_ref();
        match process.map(|process| process.ring.permission()) {
            None | Some(Permission::Excluded) => false,
            Some(Permission::Always) => true,
            Some(Permission::Watched { is_paused, .. }) => !is_paused,
            Some(Permission::Leased(_)) => self.now < self.lease_end(n),
        }
    }

    /// After every input: what the ring thread and the mail threads do with the lease.
    pub fn follow_lease(&mut self, n: usize) {
        if !self.options.is_fenced(n) {
            return;
        }
        if !self.may_relay(n) {
            let ended = self.lease_end(n).min(self.now);
            self.abandon_sessions(n, ended);
            if let Some(process) = self.nodes[n].process.as_mut() {
                process.lease_end = ended;
            }
        }
        let node = &self.nodes[n];
        let permission = node.process.as_ref().map(|it| it.ring.permission());
        let until = match permission {
            Some(Permission::Leased(Some(until))) => until,
            Some(Permission::Always) => Mono(u64::MAX / 2),
            _ => return,
        };
        let late = match self.bug {
            Some(Bug::LeaseOutlived) => 30 * SECOND,
            _ => 0,
        };
        let end = node.simulated(until) + late;
        if let Some(process) = self.nodes[n].process.as_mut() {
            process.lease_end = end;
        }
    }

    /// A proxy's sessions end without a reset that is known to arrive. It has written last at `last_write`.
    pub fn abandon_sessions(&mut self, n: usize, last_write: u64) {
        self.orphan_processes(n);
        let (now, until) = (self.now, last_write + nanos(RETRANSMIT));
        self.leftovers.retain(|it| now < it.until);
        let ended = self.sessions.extract_if(.., |_, it| it.at.node == n);
        let ended = ended.map(|(_, session)| Leftover { session, until });
        self.leftovers.extend(ended);
    }

    /// A process is about to end.
    pub fn abandon_process(&mut self, n: usize) {
        if !self.options.fencing {
            return;
        }
        self.abandon_sessions(n, self.lease_end(n).min(self.now));
        // The limit in docs/guides/fencing.md: the last proxy with a lease takes all knowledge of the users with it.
        let others = (0..self.options.proxies).filter(|&other| other != n);
        if !others.into_iter().any(|other| self.may_relay(other)) {
            self.leftovers.clear();
        }
    }

    /// The sessions whose bytes may still reach a backend.
    pub fn writers(&self) -> impl Iterator<Item = &Session> {
        let is_leased = |it: &Session| self.now < self.lease_end(it.at.node) + nanos(RETRANSMIT);
        let living = self.sessions.values();
        let living = living.filter(move |it| !self.options.fencing || is_leased(it));
        let left = self.leftovers.iter().filter(|it| self.now < it.until);
        living.chain(left.map(|it| &it.session))
    }

    /// A session begins: no other backend may get anything of this user any more.
    pub fn check_promise(&mut self, user: usize, backend: BackendId) {
        if !(0..self.options.proxies).all(|n| self.options.is_fenced(n)) {
            return;
        }
        let old = self
            .writers()
            .find(|it| it.user == user && it.backend != backend);
        if let Some(old) = old {
            let text = format!("user {user} logs in at {backend} beside {old:?}");
            self.fail("S1 fenced", text);
        }
    }
}

/// Every twentieth seed goes on until the ring has healed and is quiet. The others end 45 s after the faults.
fn run(seed: u64, bug: Option<Bug>, print: bool) -> Outcome {
    let world = World::fenced(seed, bug, print);
    finish(seed, world, |world| match seed % 20 {
        0 => world.run(),
        _ => world.run_until(world.options.run + 45 * SECOND),
    })
}

/// As [`crate::seeds`], with HOMING_SIM_FENCED_SEED for one alone.
#[test]
fn fenced_seeds() {
    if std::env::var("HOMING_SIM_FENCED_SEED").is_ok() {
        let outcome = run(number("HOMING_SIM_FENCED_SEED", 0), None, true);
        assert_eq!(outcome.violation, None);
        return;
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", SEEDS);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, None, false)));
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
    assert!(
        report.logins_succeed(),
        "a ring that refuses all keeps any promise"
    );
}

/// Rare commands of events. No backend can take the users of a flush. All leases expire during a move. A USER line crosses
/// a move at a joining proxy. A left gets its lease in the middle of its handshake. A move is made before a new
/// left has sent VERSION.
#[test]
fn the_promise_holds_in_seeds_with_rare_races() {
    for seed in [2190, 5732, 8266, 2988, 6601, 9235, 6344, 11572, 1776] {
        assert_eq!(run(seed, None, false).violation, None, "seed {seed}");
    }
}

/// A removed proxy returns, and its users are kicked. One kick outlasts the usual time between two commands.
#[test]
fn commands_go_on_as_soon_as_a_late_kick_is_over() {
    let outcome = finish(638, World::fenced(638, None, false), |world| {
        world.run_until(world.options.run + 60 * SECOND);
        assert!(world.to_command.is_empty());
    });
    assert_eq!(outcome.violation, None);
}

#[test]
fn a_proxy_that_outlives_its_lease_is_found() {
    let broken = |seed| run(seed, Some(Bug::LeaseOutlived), false).violation;
    // The search begins at a seed that is known to show the bug.
    let found = (44..1000).find(|&seed| broken(seed).is_some_and(|it| it.name == "S1 fenced"));
    println!("{found:?}");
    assert!(found.is_some());
}

pub fn calm(proxies: usize) -> World {
    let options = Options {
        fencing: true,
        ..calm_options(proxies)
    };
    let mut world = World::of(options, (Rng::new(1), Rng::new(2)), None, false);
    world.run_until(60 * SECOND);
    assert_eq!(world.disagreement(), None);
    world
}

/// Runs for some seconds. These proxies must hold their leases all the time.
pub fn assert_serving(world: &mut World, proxies: &[usize], seconds: u64) {
    for _ in 0..seconds * 10 {
        world.run_until(world.now + 100 * MS);
        for &n in proxies {
            assert!(world.may_relay(n), "[{n}] at {} ms", world.now / MS);
        }
    }
    assert_eq!(world.violation, None);
}

/// Each proxy connects again after its first lease, and may have reported that it is ready.
#[test]
fn a_ring_that_forms_places_new_users_right_after_its_first_lease() {
    let options = Options {
        fencing: true,
        ..calm_options(2)
    };
    let mut world = World::of(options, (Rng::new(1), Rng::new(2)), None, false);
    while !world.may_relay(0) && !world.may_relay(1) {
        assert!(world.now < 60 * SECOND, "no lease");
        world.run_until(world.now + 10 * MS);
    }
    world.run_until(world.now + 200 * MS);
    for n in 0..2 {
        let (before, user) = (world.stats.answered, world.new_user());
        world.login(n, 0, user);
        assert_eq!(world.stats.answered, before + 1, "[{n}]");
    }
}

#[test]
fn survivors_keep_their_leases_and_place_new_users() {
    for (proxies, dead) in [(3, &[2][..]), (5, &[3, 4])] {
        let mut world = calm(proxies);
        dead.iter().for_each(|&n| world.stop(n, true));
        let living: Vec<usize> = (0..proxies - dead.len()).collect();
        assert_serving(&mut world, &living, 14);
        let (before, user) = (world.stats.answered, world.new_user());
        world.login(0, 0, user);
        assert_eq!(world.stats.answered, before + 1);
        assert_serving(&mut world, &living, 60);
    }
}

#[test]
fn a_cut_link_costs_no_lease() {
    let mut world = calm(3);
    world.blocked.extend([(0, 2), (2, 0)]);
    assert_serving(&mut world, &[0, 1, 2], 60);
    world.blocked.clear();
    assert_serving(&mut world, &[0, 1, 2], 30);
}

#[test]
fn a_move_waits_for_the_lease_of_a_proxy_that_is_cut_off_and_no_longer() {
    let mut world = calm(3);
    let user = world.new_user();
    world.login(2, 0, user);
    world.run_until(world.now + SECOND);
    let (hash, old) = (world.users[user].hash, world.known_at(0, user).unwrap().0);
    let new = [0, 1]
        .map(backend_ip)
        .into_iter()
        .find(|&backend| backend != old)
        .unwrap();
    assert!(world.give_command(0, TierCommand::Move(UserHash(hash), new)));
    world.await_announcement(0, user, new);
    world.isolate(2);
    let cut = world.now;
    let is_moving = |world: &World| !world.nodes[0].process.as_ref().unwrap().flags.is_empty();
    world.run_until(cut + 21 * SECOND);
    assert!(!world.may_relay(2) && is_moving(&world));
    world.run_until(cut + 30 * SECOND + 500 * MS);
    assert!(is_moving(&world));
    world.run_until(cut + 34 * SECOND);
    assert!(!is_moving(&world));
    world.blocked.clear();
    assert_serving(&mut world, &[0, 1], 10);
    assert!(world.may_relay(2));
    assert_eq!(world.known_at(2, user).map(|it| it.0), Some(new));
}

#[test]
fn membership_changes_only_with_a_majority_that_remains_one() {
    let mut world = calm(3);
    world.isolate(2);
    world.run_until(world.now + 15 * SECOND);
    let ids = [0, 1, 2].map(|n| world.nodes[n].id);
    let fourth = homing_wire::ring::MemberId::new(ids[0].default_locator().ip(), 1);
    let refused = |error| Answer::Failed(RequestError::Command(error));
    for (at, command, expected) in [
        (
            2,
            TierCommand::RemoveProxy(ids[0]),
            refused(CommandError::NoMajority),
        ),
        (
            0,
            TierCommand::AddProxy(fourth),
            refused(CommandError::LosesMajority),
        ),
        (
            0,
            TierCommand::RemoveProxy(ids[1]),
            refused(CommandError::LosesMajority),
        ),
        (0, TierCommand::RemoveProxy(ids[2]), Answer::Done),
        (0, TierCommand::AddProxy(fourth), Answer::Done),
    ] {
        let what = format!("{command:?} at [{at}]");
        world.ask(at, &Request::Command(command));
        assert_serving(&mut world, &[0, 1], 1);
        assert_eq!(world.last_answer.take(), Some(expected), "{what}");
    }
}

#[test]
fn a_flush_at_a_proxy_that_is_cut_off_is_refused_when_its_lease_expires() {
    let mut world = calm(3);
    world.isolate(2);
    world.run_until(world.now + 15 * SECOND);
    let flush = Request::ResetUsers {
        backend: None,
        max: None,
    };
    world.ask(2, &flush);
    world.run_until(world.now + 10 * SECOND);
    let refused = Answer::Failed(RequestError::Command(CommandError::NoMajority));
    assert_eq!(world.last_answer.take(), Some(refused));
}

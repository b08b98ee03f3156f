//! A tag with a standby. Only one of its sides has sessions at any time, and after the first login at the standby nothing
//! goes to a primary until a failback.

use homing_core::UserHash;
use homing_core::homes::Unsupported;
use homing_core::pairs::{PairRole, Standbys};
use homing_core::ring::{Answer, FailbackError, Input, Request, TierCommand};
use homing_core::users::shard_of;
use homing_wire::identity::BackendId;

use crate::node::{Process, backend_ip, tag_name};
use crate::options::{Fault, MS, Options, SECOND, Split};
use crate::past::save;
use crate::report::Report;
use crate::rng::Rng;
use crate::size::calm_options;
use crate::world::{Event, World};
use crate::{Outcome, finish, number, run_all};

const SEEDS: u64 = 10;
/// The tag with the standby, which is its first backend.
pub const PAIR: usize = 1;
/// A request may wait this long for a synced ring.
const REQUEST_WAIT: u64 = 30 * SECOND;

pub fn backend(number: usize) -> BackendId {
    backend_ip(number + 100 * PAIR)
}

fn standby_at(number: usize) -> Standbys {
    [(tag_name(PAIR).as_bytes().into(), backend(number).into())].into()
}

/// The settings of a proxy.
pub fn standbys(options: &Options) -> Standbys {
    if options.has_standby && !options.lacks_standby {
        standby_at(0)
    } else {
        Standbys::new()
    }
}

/// What the backends have seen, and what the operator has done.
#[derive(Debug, Default)]
pub struct PairHistory {
    is_at_standby: bool,
    last_at_primary: u64,
    last_failback: Option<u64>,
    /// How often the logins have changed sides.
    switches: u64,
}

impl World {
    /// A session begins.
    pub fn check_side(&mut self, user: usize, at: BackendId) {
        // Where files may lack the standby, both sides may serve different users.
        if !self.options.has_standby || self.rules.is_some() || self.users[user].tag != PAIR {
            return;
        }
        let is_standby = at == backend(0);
        let other = self
            .writers()
            .find(|it| self.users[it.user].tag == PAIR && (it.backend == backend(0)) != is_standby);
        if let Some(text) = other.map(|old| format!("user {user} logs in at {at} beside {old:?}")) {
            self.fail("one side", text);
        }
        let pair = &self.pair;
        let may_return = pair
            .last_failback
            .is_some_and(|it| it + REQUEST_WAIT >= pair.last_at_primary);
        if pair.is_at_standby && !is_standby && !may_return {
            self.fail("no failback", format!("user {user} logs in at {at}"));
        }
        self.pair.switches += u64::from(self.pair.is_at_standby != is_standby);
        self.pair.is_at_standby = is_standby;
        if !is_standby {
            self.pair.last_at_primary = self.now;
        }
    }

    /// After every input: the mail threads take their time to end the sessions at a backend.
    pub fn follow_switches(&mut self, n: usize) {
        let at = self.nodes[n].at(n);
        let process = self.nodes[n].process.as_mut();
        let backends = process.map(|it| std::mem::take(&mut it.table.ended_backends));
        for (serial, backend) in backends.unwrap_or_default() {
            let time = self.more.pick(&[MS, 100 * MS, 3 * SECOND]);
            self.after(time, Event::BackendLeft(at, backend, serial));
        }
    }

    pub fn backend_left(&mut self, n: usize, backend: BackendId, serial: u64) {
        if let Some(process) = self.nodes[n].process.as_mut() {
            process.table.ending.remove(&serial);
        }
        let sessions = self.sessions.iter();
        let meant = sessions.filter(|(_, it)| it.at.node == n && it.backend == backend);
        for id in Vec::from_iter(meant.map(|(id, _)| *id)) {
            // Its process may outlive it, which the mail thread finds out.
            if !self.processes.are_kept || !self.is_registered(n, id) {
                self.sessions.remove(&id);
            }
        }
    }

    pub fn process(&mut self, n: usize) -> &mut Process {
        self.nodes[n].process.as_mut().expect("it runs")
    }

    pub fn pass(&mut self, time: u64) {
        self.run_until(self.now + time);
    }

    pub fn set_primaries(&mut self, n: usize, order: fn(BackendId) -> TierCommand) {
        for primary in 1..self.options.backends {
            self.ask(n, &Request::Command(order(backend(primary))));
        }
    }

    pub fn fail_back(&mut self, n: usize) {
        self.pair.last_failback = Some(self.now);
        self.ask(n, &Request::Failback(tag_name(PAIR).into()));
    }

    /// All proxies die, and start with a state file that is older than their records.
    fn power_cut(&mut self, rng: &mut Rng) {
        let all = 0..self.options.proxies;
        let running = all.clone().filter(|&n| self.nodes[n].process.is_some());
        let files = Vec::from_iter(running.map(|n| (n, save(self, n))));
        let at = rng.index(self.options.proxies);
        self.set_primaries(at, TierCommand::Down);
        self.pass(rng.pick(&[10 * MS, 300 * MS, 3 * SECOND, 20 * SECOND]));
        for (n, file) in files {
            self.nodes[n].memory = Some(file);
        }
        for n in all {
            self.stop(n, true);
            self.after(
                rng.below(5 * SECOND),
                Event::Cure(crate::faults::Cure::Restart(n)),
            );
        }
    }

    fn role(&mut self, n: usize, number: usize) -> Option<PairRole> {
        let mut backends = self.process(n).table.snapshot.backends.iter().flatten();
        backends.find(|it| it.id == backend(number))?.shown.role
    }

    /// A reload at one proxy.
    fn reload(&mut self, n: usize, standbys: Standbys) {
        self.process(n).ring.set_standbys(standbys);
        self.feed(n, Input::Homes);
        self.pass(5 * SECOND);
    }
}

/// With fencing there are partitions too. Without it there are only the power cuts.
pub fn draw(seed: u64, print: bool) -> World {
    let mut rng = Rng::new(seed ^ 0x57a4_db00);
    let fencing = !seed.is_multiple_of(4);
    let faults = [
        Fault::Cut,
        Fault::Partition,
        Fault::Partition,
        Fault::OneWay,
        Fault::LinkCut,
        Fault::Crash,
        Fault::PowerLoss,
        Fault::Pause,
    ];
    let options = Options {
        fencing,
        has_standby: true,
        proxies: rng.pick(if fencing { &[3, 3, 5] } else { &[1, 2, 3] }),
        tags: 2,
        users: 12,
        backends: rng.pick(&[2, 2, 3]),
        expire_secs: 180,
        run: u64::MAX / 2,
        login_every: 500 * MS,
        strict: false,
        split: Split::Whole,
        window: 65536,
        skew: rng.pick(&[0, 2 * SECOND]),
        user_limit: 1 << 20,
        faults: Vec::from_iter(faults.into_iter().filter(|_| fencing)),
        fault_every: 60 * SECOND,
        command_every: 0,
        proxied: 100,
        old: None,
        ..Options::draw(&mut rng)
    };
    let mut world = World::of(options, (rng, Rng::new(!seed)), None, print);
    world.claims = Rng::new(seed.rotate_left(16) + 1);
    // A switch forgets users, which the checks of a calm ring take for a fault.
    world.disturbed = u64::MAX / 4;
    world
}

fn operate(world: &mut World, rng: &mut Rng) {
    world.pass(20 * SECOND);
    for _ in 0..24 {
        let n = rng.index(world.options.proxies);
        match rng.below(12) {
            0 => world.power_cut(rng),
            1..=3 => world.set_primaries(n, TierCommand::Down),
            4..=6 => world.set_primaries(n, TierCommand::Up),
            7..=9 => {
                world.set_primaries(n, TierCommand::Up);
                world.pass(rng.below(2 * SECOND));
                world.fail_back(rng.index(world.options.proxies));
            }
            _ => {
                let user = UserHash(world.users[rng.index(world.users.len())].hash);
                let to = backend(rng.index(world.options.backends));
                world.ask(n, &Request::Command(TierCommand::Move(user, to)));
            }
        }
        world.pass(rng.pick(&[0, 50 * MS, 5 * SECOND, 20 * SECOND, 40 * SECOND]));
    }
}

fn run(seed: u64, print: bool) -> Outcome {
    let outcome = finish(seed, draw(seed, print), |world| {
        operate(world, &mut Rng::new(seed));
        world.stats.switches = world.pair.switches;
    });
    Outcome {
        variable: "HOMING_SIM_STANDBY_SEED",
        ..outcome
    }
}

#[test]
fn a_tag_has_one_side_in_seeds_with_power_cuts_and_partitions() {
    if std::env::var("HOMING_SIM_STANDBY_SEED").is_ok() {
        let outcome = run(number("HOMING_SIM_STANDBY_SEED", 0), true);
        return assert_eq!(outcome.violation, None);
    }
    let from = number("HOMING_SIM_FROM", 0);
    let count = crate::scenario_seeds(SEEDS);
    let mut switches = 0;
    let report = Report::of(|| {
        let outcomes = run_all(from..from + count, |seed| run(seed, false));
        switches = outcomes.iter().map(|it| it.stats.switches).sum();
        outcomes
    });
    assert!(report.is_clean(), "{}", report.failures());
    assert!(switches > 2 * count, "only {switches} switches");
}

/// Three proxies without faults, and a user of the pair with a session at the last one.
fn calm(fencing: bool) -> (World, usize) {
    let options = Options {
        fencing,
        has_standby: true,
        tags: 2,
        backends: 2,
        ..calm_options(3)
    };
    let mut world = World::of(options, (Rng::new(1), Rng::new(2)), None, false);
    world.pass(60 * SECOND);
    let user = world.users.iter().position(|it| it.tag == PAIR).unwrap();
    world.login(2, 0, user);
    world.pass(SECOND);
    assert_eq!(world.known_at(0, user).map(|it| it.0), Some(backend(1)));
    (world, user)
}

/// Where a login at the first proxy goes within this time.
fn home(world: &mut World, user: usize, time: u64) -> Option<BackendId> {
    world.login(0, 0, user);
    world.pass(time);
    assert_eq!(world.violation, None);
    world.known_at(0, user).map(|it| it.0)
}

#[test]
fn the_standby_waits_for_the_lease_of_a_proxy_that_is_cut_off_and_no_longer() {
    let (mut world, user) = calm(true);
    world.isolate(2);
    world.set_primaries(0, TierCommand::Down);
    world.pass(20 * SECOND);
    assert_eq!(home(&mut world, user, 10 * SECOND), None);
    assert_eq!(home(&mut world, user, 4 * SECOND), Some(backend(0)));
}

#[test]
fn a_proxy_that_cannot_save_serves_after_move_timeout_if_a_fenced_majority_has_saved() {
    for (fencing, unsaved, open) in [
        (true, &[1][..], [true; 3]),
        (true, &[1, 2], [false; 3]),
        (false, &[1], [true, false, true]),
    ] {
        let (mut world, _) = calm(fencing);
        let open_after = |world: &mut World, seconds| {
            world.pass(seconds * SECOND);
            [0, 1, 2].map(|n| {
                let mut backends = world.process(n).table.snapshot.backends.iter().flatten();
                backends.all(|backend| !backend.shown.is_switching)
            })
        };
        for &n in unsaved {
            world.process(n).is_saving = true;
        }
        world.set_primaries(0, TierCommand::Down);
        assert_eq!(open_after(&mut world, 28), [false; 3]);
        assert_eq!(open_after(&mut world, 4), open, "{unsaved:?}");
        assert_eq!(world.role(1, 0), Some(PairRole::ActiveStandby));
    }
}

#[test]
fn sessions_at_login_processes_are_kicked() {
    let (mut world, user) = calm(false);
    let (hash, process) = (world.users[user].hash, world.process(2));
    let key = Process::key(&process.table.snapshot, hash, PAIR).unwrap();
    process.table.shards[shard_of(key.hash)].note_unseen_session(key);
    world.set_primaries(0, TierCommand::Down);
    world.pass(SECOND);
    assert_eq!(world.stats.kicks, 1);
}

#[test]
fn no_tag_switches_in_a_ring_that_would_forget_it() {
    let (mut world, _) = calm(false);
    let set_state_path = |world: &mut World, has_it| {
        world.process(1).table.homes.has_state_path = has_it;
        world.reload(1, standby_at(0));
    };
    set_state_path(&mut world, false);
    world.set_primaries(0, TierCommand::Down);
    world.pass(5 * SECOND);
    assert_eq!(world.role(0, 0), Some(PairRole::Standby));
    set_state_path(&mut world, true);
    assert_eq!(world.role(0, 0), Some(PairRole::ActiveStandby));
    set_state_path(&mut world, false);
    world.set_primaries(0, TierCommand::Up);
    world.fail_back(0);
    world.pass(5 * SECOND);
    let why = FailbackError::Unsupported(Unsupported::NoStatePath(world.nodes[1].id));
    assert_eq!(world.last_answer, Some(Answer::Failed(why.into())));
}

#[test]
fn no_reload_ends_a_failover_and_other_settings_are_named() {
    let (mut world, user) = calm(false);
    world.set_primaries(0, TierCommand::Down);
    world.pass(5 * SECOND);
    world.set_primaries(0, TierCommand::Up);
    world.reload(0, Standbys::new());
    assert_eq!(home(&mut world, user, SECOND), Some(backend(0)));
    let differing = |world: &mut World, n| world.process(n).ring.view().other_standbys;
    assert_eq!(differing(&mut world, 1), Some(world.nodes[0].id));
    assert!(differing(&mut world, 0).is_some());

    // The standby becomes the primary.
    (0..3).for_each(|n| world.reload(n, standby_at(1)));
    assert_eq!([0, 1, 2].map(|n| differing(&mut world, n)), [None; 3]);
    world.fail_back(1);
    world.pass(5 * SECOND);
    assert_eq!(world.last_answer, Some(Answer::Done));
    assert_eq!(world.role(2, 0), Some(PairRole::Primary));
    assert_eq!(world.known_at(2, user).map(|it| it.0), Some(backend(0)));
}

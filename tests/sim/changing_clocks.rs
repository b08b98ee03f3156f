//! One proxy's clock is set ahead or back, is corrected, or stands still, while operators give every kind of command and
//! users keep sessions. No clock excuses anything: S1 holds throughout, no command is undone, and a backend that was
//! disabled stays without users.

use std::collections::BTreeSet;
use std::num::NonZeroU32;

use homing_core::UserHash;
use homing_core::ring::{Request, TierCommand};
use homing_wire::identity::BackendId;

use crate::bugs::Bug;
use crate::cores::LOOKUP_TIMEOUT;
use crate::node::backend_ip;
use crate::options::{MS, Options, SECOND};
use crate::report::Report;
use crate::rng::Rng;
use crate::size::calm_options;
use crate::trace::say;
use crate::world::World;
use crate::wrong_clocks::{Row, pause_unnoticed, rows, switch_off, weight};
use crate::{Outcome, finish, number, run_all};

/// Seeds of a run that says nothing else.
const SEEDS: u64 = 12;
const ONE_SEED: &str = "HOMING_SIM_CLOCK_SEED";

/// How far a clock is off, in seconds. The small errors ahead are over when their proxy returns, so no time in its state
/// file is in the future.
const ERRORS: [i64; 9] = [-400 * DAY, -3600, -90, -13, 13, 45, 3600, 3600, 400 * DAY];
const DAY: i64 = 86_400;
/// A running process follows a step of the system's clock by this much a second, as `homing_os::clock::wall` does.
const SLEW: i64 = SECOND.cast_signed() / 8;
/// How often the clock changes in one seed.
const ROUNDS: usize = 3;
/// Seconds in which a ring must agree, or answer a command. With fencing that may wait for a lease.
const PATIENCE: u64 = 120;

/// What happens to the clock.
#[derive(Clone, Copy, Debug)]
enum Change {
    /// The proxy misses commands, and boots with a clock that is off by these seconds.
    Reboot(i64),
    /// The system's clock is stepped to this error while the proxy runs.
    Step(i64),
    /// The proxy misses commands while all its clocks stand still.
    Pause,
}

/// An operator's command about one backend.
#[derive(Clone, Copy, Debug)]
enum Operation {
    /// Down, and a flush.
    Disable,
    Down,
    Enable,
    /// Adds the backend if it is not there.
    Weight,
    Drain,
    Rebalance,
    Move,
    Kick,
    Remove,
    ForgetUsers,
}

/// The last two forget users without ending their sessions, which fencing does not cover.
const OPERATIONS: [Operation; 13] = [
    Operation::Disable,
    Operation::Disable,
    Operation::Down,
    Operation::Enable,
    Operation::Enable,
    Operation::Enable,
    Operation::Weight,
    Operation::Drain,
    Operation::Rebalance,
    Operation::Move,
    Operation::Kick,
    Operation::Remove,
    Operation::ForgetUsers,
];

struct Story<'a> {
    world: &'a mut World,
    rng: Rng,
    /// The proxy whose clock changes.
    subject: usize,
    /// The error that its clock is slewed to, in nanoseconds.
    system_error: i64,
    /// The backends as the last command has left them. `None`: a command is under way.
    commanded: Option<Vec<Row>>,
    /// Backends that were left without users when they were disabled, and have not been enabled since.
    closed: BTreeSet<BackendId>,
}

impl Story<'_> {
    /// The proxies that get logins and commands: all but one that is away or has not rejoined yet.
    fn present(&self) -> Vec<usize> {
        let all = 0..self.world.options.proxies;
        Vec::from_iter(all.filter(|&n| !self.world.nodes[n].is_out_of_rotation))
    }

    fn some_proxy(&mut self) -> usize {
        let present = self.present();
        self.rng.pick(&present)
    }

    /// Runs for some seconds, with a login in every other one.
    fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            if self.rng.percent(50) {
                let (n, user) = (self.some_proxy(), self.rng.index(self.world.users.len()));
                self.world.peek(n, user);
            }
            self.world.pass(SECOND);
            let node = &mut self.world.nodes[self.subject];
            if node.paused_until <= self.world.now {
                node.skew += (self.system_error - node.skew).clamp(-SLEW, SLEW);
            }
            self.judge();
        }
    }

    fn wait_for(&mut self, what: &str, is_done: impl Fn(&World) -> bool) {
        for _ in 0..PATIENCE {
            self.pass(1);
            if is_done(self.world) || self.world.violation.is_some() {
                return;
            }
        }
        self.world.fail("L1 clocks", format!("no {what} in time"));
    }

    fn has_users(&self, n: usize, backend: BackendId) -> bool {
        let mut places = (0..self.world.users.len()).map(|user| self.world.known_at(n, user));
        places.any(|place| place.is_some_and(|(at, _)| at == backend))
    }

    fn judge(&mut self) {
        let Some(commanded) = &self.commanded else {
            return;
        };
        for n in self.present() {
            let found = rows(self.world, n);
            if found != *commanded {
                let text = format!("[{n}] has {found:?} instead of {commanded:?}");
                self.world.fail("S3 undone", text);
            }
            if let Some(backend) = self.closed.iter().find(|&&id| self.has_users(n, id)) {
                let text = format!("[{n}] has users at {backend}, which is disabled");
                self.world.fail("S3 reopened", text);
            }
        }
    }

    fn ask(&mut self, request: &Request) {
        let n = self.some_proxy();
        match request {
            Request::Command(command) => _ = self.world.give_command(n, command.clone()),
            _ => self.world.ask(n, request),
        }
        self.wait_for("answer", |world| world.asked.is_empty());
    }

    fn command(&mut self, command: TierCommand) {
        self.ask(&Request::Command(command));
    }

    fn flush(&mut self, backend: Option<BackendId>) {
        self.ask(&Request::ResetUsers { backend, max: None });
    }

    fn operate(&mut self, operation: Operation, number: usize) {
        say!(self.world, "operator: {operation:?} of backend {number}");
        self.commanded = None;
        let backend = backend_ip(number);
        let user = self.rng.pick(&self.world.users).hash;
        match operation {
            Operation::Disable => {
                self.command(TierCommand::Down(backend));
                self.flush(Some(backend));
            }
            Operation::Down => self.command(TierCommand::Down(backend)),
            Operation::Enable => self.command(TierCommand::Up(backend)),
            Operation::Weight => {
                let wanted = self.rng.pick(&[0, 5, 40, 90]);
                self.command(weight(number, wanted));
            }
            Operation::Drain => {
                let rate = NonZeroU32::new(100).expect("it is not 0");
                self.command(TierCommand::Drain(backend, rate.into()));
                self.pass(5);
                self.command(TierCommand::CancelDrain(backend));
            }
            Operation::Rebalance => self.flush(None),
            Operation::Move if self.closed.contains(&backend) => {}
            Operation::Move => self.command(TierCommand::Move(UserHash(user), backend)),
            Operation::Kick => self.command(TierCommand::KickUser(format!("user{user}").into())),
            Operation::Remove => self.command(TierCommand::Remove(backend)),
            Operation::ForgetUsers => self.command(TierCommand::ForgetUsers(backend)),
        }
        self.pass(1);
        let n = self.some_proxy();
        let commanded = rows(self.world, n);
        let is_down = |id| commanded.iter().any(|&(row, _, down)| row == id && down);
        if matches!(operation, Operation::Disable) && self.was_flushed(n, backend) {
            self.closed.insert(backend);
        }
        self.closed.retain(|&id| is_down(id));
        self.commanded = Some(commanded);
    }

    /// Whether the backend is the last of its tag and has no users, as a flush leaves one that it has closed.
    fn was_flushed(&self, n: usize, backend: BackendId) -> bool {
        let takes_users = |&(_, weight, down): &Row| weight > 0 && !down;
        !rows(self.world, n).iter().any(takes_users) && !self.has_users(n, backend)
    }

    fn operate_at_random(&mut self) {
        let forced = if self.world.options.fencing { 2 } else { 0 };
        for _ in 0..self.rng.between(1, 3) {
            let operation = self.rng.pick(&OPERATIONS[..OPERATIONS.len() - forced]);
            let number = self.rng.index(self.world.options.backends);
            self.operate(operation, number);
        }
    }

    /// Puts one or two backends into service. The second one competes for the users of the first whom a proxy forgets.
    fn fill_backends(&mut self) {
        let count = self.world.options.backends;
        let first = self.rng.index(count);
        for step in 0..=self.rng.index(2) {
            let number = (first + step) % count;
            self.commanded = None;
            self.command(weight(number, 30));
            self.operate(Operation::Enable, number);
            self.pass(15);
        }
    }

    fn disable_all(&mut self) {
        for number in 0..self.world.options.backends {
            self.operate(Operation::Disable, number);
        }
    }

    /// The others give up the absent proxy, and get commands without it until `end`.
    fn miss_commands(&mut self, end: u64) {
        self.pass(15);
        if self.rng.percent(40) {
            self.disable_all();
        } else {
            self.operate_at_random();
        }
        self.pass(end.saturating_sub(self.world.now) / SECOND);
    }

    /// The load balancer sends clients to a proxy again when that has rejoined.
    fn await_return(&mut self, n: usize) {
        // A resumed proxy shows a whole ring until it has missed its neighbours' answers.
        self.pass(10);
        self.wait_for("agreement", |world| world.disagreement().is_none());
        self.world.nodes[n].is_out_of_rotation = false;
    }

    fn change_clock(&mut self, change: Change) {
        say!(self.world, "[{}] clock: {change:?}", self.subject);
        self.world.stats.faults += 1;
        let n = self.subject;
        match change {
            Change::Step(error) => {
                self.system_error = error * SECOND.cast_signed();
                let seconds = self.rng.pick(&[10, 100]);
                self.pass(seconds);
            }
            Change::Reboot(error) => {
                self.world.nodes[n].is_out_of_rotation = true;
                switch_off(self.world, n, self.rng.percent(50));
                let end = self.world.now + self.rng.pick(&[0, 60]) * SECOND;
                self.miss_commands(end);
                self.system_error = error * SECOND.cast_signed();
                self.world.nodes[n].skew = self.system_error;
                self.world.boot(n);
                self.await_return(n);
            }
            Change::Pause => {
                self.world.nodes[n].is_out_of_rotation = true;
                self.pause(n);
                self.await_return(n);
            }
        }
    }

    /// The machine stands still until the others have had their commands. Its clients have given up by then.
    fn pause(&mut self, n: usize) {
        // Logins under way would go on after the pause.
        self.pass(LOOKUP_TIMEOUT / SECOND + 15);
        let end = self.world.now + self.rng.pick(&[100, 250]) * SECOND;
        self.world.abandon_process(n);
        self.world.end_sessions_of(self.world.nodes[n].at(n));
        pause_unnoticed(self.world, n, end - self.world.now);
        if self.rng.percent(70) {
            self.world.isolate(n);
        }
        self.miss_commands(end);
        self.world.blocked.clear();
    }

    /// A proxy with a right clock learns all users again.
    fn restart_another(&mut self) {
        let count = self.world.options.proxies;
        let n = (self.subject + 1 + self.rng.index(count - 1)) % count;
        self.world.nodes[n].is_out_of_rotation = true;
        switch_off(self.world, n, false);
        self.pass(2);
        self.world.boot(n);
        self.await_return(n);
    }

    fn run(&mut self) {
        self.world.run_until(40 * SECOND);
        self.wait_for("ring", |world| world.disagreement().is_none());
        for _ in 0..ROUNDS {
            if self.rng.percent(50) {
                self.disable_all();
            }
            self.fill_backends();
            self.operate_at_random();
            let error = self.rng.pick(&ERRORS);
            let change = self.rng.pick(&[
                Change::Reboot(0),
                Change::Reboot(0),
                Change::Reboot(error),
                Change::Step(0),
                Change::Step(error),
                Change::Pause,
            ]);
            self.change_clock(change);
            self.pass(15);
            self.fill_backends();
            self.restart_another();
            self.pass(20);
        }
    }
}

fn run(seed: u64, bug: Option<Bug>, print: bool) -> Outcome {
    let mut rng = Rng::new(seed ^ 0xc10c_c500);
    let proxies = rng.pick(&[2, 3, 3, 3, 4, 5]);
    let options = Options {
        fencing: proxies > 2 && rng.percent(50),
        users: 20,
        backends: rng.pick(&[1, 2, 2, 3]),
        expire_secs: rng.pick(&[300, 900]),
        latency: (MS / 10, rng.pick(&[2, 10]) * MS),
        proxied: 100,
        has_clients: true,
        ..calm_options(proxies)
    };
    let mut world = World::of(options, (Rng::new(seed), Rng::new(!seed)), bug, print);
    world.claims = Rng::new(seed.rotate_left(16) + 1);
    let subject = rng.index(proxies);
    let error = if rng.percent(75) {
        rng.pick(&ERRORS)
    } else {
        0
    };
    let system_error = error * SECOND.cast_signed();
    world.nodes[subject].skew = system_error;
    let outcome = finish(seed, world, |world| {
        let mut story = Story {
            world,
            rng,
            subject,
            system_error,
            commanded: None,
            closed: BTreeSet::new(),
        };
        story.run();
    });
    Outcome {
        variable: ONE_SEED,
        ..outcome
    }
}

#[test]
fn clock_seeds() {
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

#[test]
fn a_flush_voids_a_move_whose_stamp_is_in_the_future() {
    for seed in [898, 1494] {
        assert_eq!(run(seed, None, false).violation, None, "seed {seed}");
    }
}

#[test]
fn a_last_backend_that_had_no_users_at_its_disabling_stays_closed() {
    assert_eq!(run(1502, None, false).violation, None);
}

/// The search begins at a seed that is known to show the bug.
fn assert_found(bug: Bug, name: &str, first: u64) {
    let is_found = |&seed: &u64| {
        run(seed, Some(bug), false)
            .violation
            .is_some_and(|found| found.name == name)
    };
    let seed = (first..first + 200).find(is_found);
    println!("{bug:?}: {seed:?}");
    assert!(seed.is_some(), "{bug:?} does not break {name}");
}

#[test]
fn a_state_file_that_hides_a_wrong_clock_is_found() {
    assert_found(Bug::SavedTimesTrusted, "S3 undone", 3);
}

#[test]
fn a_resumed_proxy_that_does_not_find_its_pause_is_found() {
    assert_found(Bug::RingClockUnknown, "S3 reopened", 15);
}

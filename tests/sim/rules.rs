//! Operators change the placement rules during faults: by reloads, upgrades, rolling reboots and the manual's steps.
//!
//! A mailbox has another name under each set of rules, and so another hash. S1 is judged by the mailbox.

use std::collections::{BTreeMap, BTreeSet};

use homing_core::pairs::Standbys;
use homing_core::placement_rules::{ConfiguredRules, RulesGate, Service};
use homing_core::ring::Input;
use homing_wire::identity::BackendId;
use homing_wire::ring::PlacementRule;

use crate::bugs::Bug;
use crate::faults::Cure;
use crate::heal::Phase;
use crate::node::Process;
use crate::options::{MS, Options, SECOND};
use crate::report::Report;
use crate::rng::Rng;
use crate::size::calm_options;
use crate::trace::say;
use crate::upgrades::Transferred;
use crate::world::World;
use crate::{Outcome, finish, number, run_all};

/// Seeds of a run that says nothing else.
const SEEDS: u64 = 8;
const VARIABLE: &str = "HOMING_SIM_RULES_SEED";
/// How many different sets of rules there are.
const SETS: usize = 3;
const MAILBOXES: usize = 12;
/// From the end of the faults until the tier serves: the longest pause, and a minute for the ring and its leases.
const RECOVERY: u64 = 150 * SECOND;

/// The rules of all proxies, each set by its number.
#[derive(Default)]
pub struct RuleFiles {
    /// What each proxy's file has. Set 0 is left out.
    written: BTreeMap<usize, usize>,
    /// The proxies whose file lacks the standby, in a world that has one.
    without_standby: BTreeSet<usize>,
    in_force: BTreeMap<usize, usize>,
    /// The rules on each proxy's disk.
    saved: BTreeMap<usize, Vec<PlacementRule>>,
    drained: BTreeSet<usize>,
    witness: Option<usize>,
    /// A bug: the proxies do not tell the setting.
    is_untold: bool,
}

impl RuleFiles {
    fn written(&self, n: usize) -> usize {
        self.written.get(&n).copied().unwrap_or(0)
    }

    pub fn lacks_standby(&self, n: usize) -> bool {
        self.without_standby.contains(&n)
    }

    pub fn save(&mut self, n: usize, rules: &[PlacementRule]) {
        self.saved.insert(n, rules.to_vec());
    }

    fn read(&self, n: usize) -> ConfiguredRules {
        let set = self.written(n);
        let rule = PlacementRule::new("auth_default_domain", set as u32, &set.to_string());
        let is_witness = self.witness == Some(n);
        let rule = if is_witness {
            PlacementRule::new("director_user_expire", 0, "0")
        } else {
            rule
        };
        ConfiguredRules {
            service: if is_witness {
                Service::Witness
            } else {
                Service::Mail
            },
            rules: Vec::from_iter((!self.is_untold).then_some(rule)),
        }
    }
}

/// What the rest of the simulator asks. In a world without [`RuleFiles`] none of it has an effect.
impl World {
    /// A new process reads its file.
    pub fn read_rules(&mut self, n: usize, process: &mut Process) {
        let Some(files) = &mut self.rules else { return };
        files.drained.remove(&n);
        process.ring.enable_rules(files.read(n));
        if let Some(saved) = files
            .saved
            .get(&n)
            .filter(|_| self.bug != Some(Bug::RulesUnsaved))
        {
            process.ring.recall_rules(saved.clone());
        }
        process.table.snapshot = process.ring.snapshot().clone();
        process.table.read.fill(process.ring.snapshot().clone());
        self.rename_sessions(n);
    }

    /// The user whom proxy `n` makes of this user's mailbox. `None`: its ports are closed.
    pub fn name_at(&self, n: usize, user: usize) -> Option<usize> {
        let Some(files) = &self.rules else {
            return Some(user);
        };
        let is_open = self.gate(n)? != RulesGate::Blocked
            && !files.drained.contains(&n)
            && files.witness != Some(n);
        is_open.then(|| user % MAILBOXES + files.in_force[&n] * MAILBOXES)
    }

    pub fn is_drained(&self, n: usize) -> bool {
        self.rules.iter().any(|files| files.drained.contains(&n))
    }

    /// Drains or resumes a proxy, without a check. Its sessions go on.
    pub fn set_drained(&mut self, n: usize, is_drained: bool) {
        if is_drained {
            self.files().drained.insert(n);
        } else {
            self.files().drained.remove(&n);
        }
        self.feed(n, Input::HasLeft(is_drained));
    }

    /// A session begins: its mailbox may be at no other backend under another name.
    pub fn check_mailbox(&mut self, user: usize, backend: BackendId) {
        if self.rules.is_none() || !self.options.fencing && !self.options.faults.is_empty() {
            return;
        }
        let other = self.writers().find(|old| {
            old.user != user && old.user % MAILBOXES == user % MAILBOXES && old.backend != backend
        });
        if let Some(other) = other {
            let text = format!("user {user} logs in at {backend} beside {other:?}");
            self.fail("S1 rules", text);
        }
    }
}

impl World {
    pub fn with_rules(mut self, files: RuleFiles) -> World {
        self.users.clear();
        for user in 0..SETS * MAILBOXES {
            self.new_user();
            self.users[user].hash = self.rng.between(1, u64::from(u32::MAX) - 1000) as u32;
            if self.options.has_standby {
                self.users[user].tag = crate::standby::PAIR;
            }
        }
        self.rules = Some(files);
        self
    }

    fn files(&mut self) -> &mut RuleFiles {
        self.rules.as_mut().expect("a world with rules")
    }

    fn gate(&self, n: usize) -> Option<RulesGate> {
        Some(self.nodes[n].process.as_ref()?.table.snapshot.rules_gate)
    }

    pub fn serving(&self) -> Vec<usize> {
        let serves = |&n: &usize| {
            self.gate(n) == Some(RulesGate::Open)
                && self.may_relay(n)
                && self.name_at(n, 0).is_some()
        };
        (0..self.options.proxies).filter(serves).collect()
    }

    fn responds(&self, n: usize) -> bool {
        let process = self.nodes[n].process.as_ref();
        process.is_some_and(|process| process.paused_since.is_none())
    }

    /// Puts the file in force. The mail threads end the sessions whose names change.
    fn rename_sessions(&mut self, n: usize) {
        let set = self.files().written(n);
        self.files().in_force.insert(n, set);
        self.sessions
            .retain(|_, session| session.at.node != n || session.user / MAILBOXES == set);
    }

    fn written_standbys(&mut self, n: usize) -> Standbys {
        crate::standby::standbys(&Options {
            lacks_standby: self.files().lacks_standby(n),
            ..self.options.clone()
        })
    }

    fn accepts_file(&mut self, n: usize) -> bool {
        self.feed(n, Input::Rules);
        let (rules, standbys) = (self.files().read(n), self.written_standbys(n));
        self.process(n).ring.check_rules(&rules, &standbys).is_ok()
    }

    /// Returns whether the step has succeeded.
    pub fn operate(&mut self, n: usize, step: Operation) -> bool {
        match step {
            Operation::Write(set) => _ = self.files().written.insert(n, set),
            Operation::WriteStandby(true) => _ = self.files().without_standby.remove(&n),
            Operation::WriteStandby(false) => _ = self.files().without_standby.insert(n),
            _ => {}
        }
        if !self.responds(n) {
            return false;
        }
        say!(self, "[{n}] operator: {step:?}");
        match step {
            Operation::Write(_) | Operation::WriteStandby(_) => {}
            Operation::Reload | Operation::Upgrade if !self.accepts_file(n) => return false,
            Operation::Reload => {
                let (rules, standbys) = (self.files().read(n), self.written_standbys(n));
                self.process(n).ring.set_standbys(standbys);
                self.process(n).ring.set_rules(rules);
                self.rename_sessions(n);
                self.feed(n, Input::Homes);
            }
            Operation::Upgrade => return self.upgrade(n, Transferred::Whole),
            Operation::Restart | Operation::Reset => {
                if step == Operation::Restart {
                    self.take_leave(n);
                }
                self.disturb(SECOND);
                self.stop(n, step == Operation::Reset);
                self.pass(500 * MS);
                self.cure(Cure::Restart(n));
            }
            Operation::Close => self.set_drained(n, true),
            Operation::Drain => {
                self.sessions.retain(|_, session| session.at.node != n);
                self.set_drained(n, true);
            }
            Operation::Resume => {
                self.feed(n, Input::Rules);
                if self.process(n).ring.confirm_rules().is_err() {
                    return false;
                }
                self.set_drained(n, false);
            }
        }
        true
    }

    /// Repeats the operator's `steps` at all proxies until `wanted` of them serve.
    pub fn expect_serving(&mut self, invariant: &'static str, wanted: usize, steps: &[Operation]) {
        let end = self.now + RECOVERY;
        while self.violation.is_none() && self.serving().len() < wanted {
            if self.now > end {
                return self.fail(invariant, format!("only {:?} serve", self.serving()));
            }
            for n in 0..self.options.proxies {
                steps.iter().for_each(|&step| _ = self.operate(n, step));
            }
            self.pass(SECOND);
        }
    }

    /// All proxies lose their power. The one that is `first` boots `lead` before the others.
    fn cut_power(&mut self, first: usize, lead: u64) {
        let all = 0..self.options.proxies;
        // The checks of a ring that has healed would take this for a fault.
        self.phase = Phase::Done;
        self.disturb(lead + SECOND);
        all.clone().for_each(|n| self.stop(n, true));
        self.pass(15 * SECOND);
        self.boot(first);
        self.pass(lead);
        for n in all.filter(|&n| n != first) {
            self.boot(n);
            self.pass(lead / 10);
        }
    }
}

/// What an operator does at one proxy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Writes this set of rules into the file.
    Write(usize),
    /// Writes the file with or without its standby.
    WriteStandby(bool),
    Reload,
    Upgrade,
    Restart,
    /// The machine reboots, and the process says nothing before.
    Reset,
    /// Begins a drain, and does not wait for the sessions.
    Close,
    Drain,
    Resume,
}

/// One rollout. It may leave proxies out, give them different files, or reach all of them at the same moment.
fn roll_out(world: &mut World, rng: &mut Rng) {
    use Operation::{Close, Drain, Reload, Reset, Restart, Resume, Upgrade, Write};
    let (set, is_sloppy) = (rng.index(SETS), rng.percent(40));
    let apply = rng.pick(&[Reload, Reload, Upgrade, Restart, Reset]);
    let steps = match rng.below(5) {
        0 | 1 => vec![Write(set), apply],
        2 => vec![Write(set), Close, apply, Resume],
        _ => vec![Write(set), Drain, apply, Resume],
    };
    let pause = rng.pick(&[0, 0, 20 * MS, SECOND, 5 * SECOND]);
    for step in steps {
        for n in 0..world.options.proxies {
            if !is_sloppy || rng.percent(65) {
                world.operate(n, step);
            } else if step == Write(set) {
                world.operate(n, Write(rng.index(SETS)));
            }
            if world.is_healing() {
                return;
            }
            world.pass(pause);
        }
    }
}

/// A seed with fencing and all its faults.
pub fn run(seed: u64, bug: Option<Bug>, print: bool) -> Outcome {
    run_with(seed, bug, false, print)
}

fn run_with(seed: u64, bug: Option<Bug>, is_untold: bool, print: bool) -> Outcome {
    let mut rng = Rng::new(seed ^ 0x0072_756c_6573);
    let files = RuleFiles {
        witness: rng.percent(30).then(|| rng.index(3)),
        is_untold,
        ..RuleFiles::default()
    };
    let proxies_without_clients = usize::from(files.witness.is_some());
    let mut world = World::fenced(seed, bug, print).with_rules(files);
    world.options.login_every = 300 * MS;
    let outcome = finish(seed, world, |world| {
        while world.violation.is_none() && !world.is_healing() {
            roll_out(world, &mut rng);
            world.pass(rng.between(SECOND, 25 * SECOND));
        }
        // Whatever the files have, somebody serves. The others do so once they have that proxy's rules.
        world.expect_serving("L2 rules", 1, &[Operation::Resume]);
        let Some(first) = world.serving().first().copied() else {
            return;
        };
        let set = world.files().in_force[&first];
        let all = world.options.proxies - proxies_without_clients;
        let steps = [Operation::Write(set), Operation::Reload, Operation::Resume];
        world.expect_serving("L2 rules", all, &steps);
        if world.violation.is_some() {
            return;
        }
        // One file drifts. After a power cut all others must serve, without an operator.
        for n in 0..world.options.proxies {
            world.operate(n, Operation::Write(set));
        }
        let drifted = rng.pick(&world.serving());
        world.operate(
            drifted,
            Operation::Write((set + 1 + rng.index(SETS - 1)) % SETS),
        );
        world.cut_power(drifted, rng.pick(&[0, SECOND, 40 * SECOND]));
        world.expect_serving("R3 rules", all - 1, &[]);
        if world.serving().contains(&drifted) {
            world.fail("R3 rules", format!("[{drifted}] serves by a drifted file"));
        }
    });
    Outcome {
        variable: VARIABLE,
        ..outcome
    }
}

#[test]
fn rules_seeds() {
    if std::env::var(VARIABLE).is_ok() {
        return assert_eq!(run(number(VARIABLE, 0), None, true).violation, None);
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", SEEDS);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, None, false)));
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
    assert!(
        report.has_claims(),
        "a tier that serves nobody splits nobody"
    );
}

/// The last line of a proxy that has long been fenced says that it serves by the rules that an upgrade brings.
#[test]
fn an_old_line_of_an_absent_proxy_permits_no_change() {
    assert_eq!(run(1476, None, false).violation, None);
}

#[test]
fn rules_that_are_not_compared_are_found() {
    let mut violations = (0..100).filter_map(|seed| run_with(seed, None, true, false).violation);
    assert!(violations.any(|violation| violation.name == "S1 rules"));
}

/// A ring without faults, whose proxies have started at the same moment with these sets of rules.
fn calm(fencing: bool, sets: &[usize]) -> World {
    let options = Options {
        fencing,
        proxied: 100,
        login_every: 300 * MS,
        ..calm_options(sets.len())
    };
    let files = RuleFiles {
        written: sets.iter().copied().enumerate().collect(),
        ..RuleFiles::default()
    };
    let mut world = World::of(options, (Rng::new(1), Rng::new(2)), None, false).with_rules(files);
    world.pass(3 * SECOND);
    (0..sets.len()).for_each(|n| world.stop(n, false));
    (0..sets.len()).for_each(|n| world.boot(n));
    world.pass(35 * SECOND);
    world
}

#[track_caller]
fn assert_serving_after(seconds: u64, world: &mut World, proxies: &[usize]) {
    world.pass(seconds * SECOND);
    assert_eq!(world.violation, None);
    assert_eq!(
        world.serving(),
        proxies,
        "fencing: {}",
        world.options.fencing
    );
}

fn restart_with(set: usize, n: usize, world: &mut World) {
    world.operate(n, Operation::Write(set));
    world.operate(n, Operation::Restart);
}

#[test]
fn the_commonest_rules_win_among_proxies_that_wait() {
    for fencing in [false, true] {
        assert_serving_after(0, &mut calm(fencing, &[2, 1, 1]), &[1, 2]);
        assert_serving_after(0, &mut calm(fencing, &[1, 0, 1]), &[0, 2]);
        assert_eq!(calm(fencing, &[0, 1, 2]).serving().len(), 1);
    }
}

#[test]
fn a_changed_file_needs_most_proxies_or_an_operator() {
    let after_power_cut = |fencing, sets: [usize; 3]| {
        let mut world = calm(fencing, &[0; 3]);
        for (n, set) in sets.into_iter().enumerate() {
            world.operate(n, Operation::Write(set));
        }
        world.cut_power(0, 40 * SECOND);
        world
    };
    for fencing in [false, true] {
        assert_serving_after(35, &mut after_power_cut(fencing, [1, 0, 0]), &[1, 2]);
        assert_serving_after(35, &mut after_power_cut(fencing, [1, 1, 1]), &[0, 1, 2]);
        assert_serving_after(35, &mut after_power_cut(fencing, [1, 2, 0]), &[2]);

        let mut world = calm(fencing, &[0; 3]);
        world.stop(2, true);
        restart_with(1, 0, &mut world);
        restart_with(2, 1, &mut world);
        world.pass(40 * SECOND);
        assert!(world.operate(0, Operation::Upgrade));
        assert_serving_after(40, &mut world, &[]);
        assert!(world.operate(1, Operation::Resume));
        assert_serving_after(10, &mut world, &[1]);
        assert!(!world.operate(0, Operation::Resume));
    }
}

#[test]
fn a_rolling_reboot_changes_the_rules_with_its_last_proxy() {
    for fencing in [false, true] {
        let mut world = calm(fencing, &[0; 4]);
        for n in 0..3 {
            restart_with(1, n, &mut world);
            assert_serving_after(15, &mut world, &Vec::from_iter(n + 1..4));
        }
        // The last one is out of the ring for a moment, and keeps its sessions.
        assert!(world.operate(3, Operation::Upgrade));
        assert_serving_after(15, &mut world, &[3]);
        restart_with(1, 3, &mut world);
        assert_serving_after(15, &mut world, &[0, 1, 2, 3]);
    }
}

#[test]
fn a_silent_proxy_counts_until_it_is_fenced_and_waits_when_it_returns() {
    let mut world = calm(true, &[0; 3]);
    for n in 0..2 {
        restart_with(1, n, &mut world);
        world.pass(35 * SECOND);
    }
    world.isolate(2);
    assert_serving_after(29, &mut world, &[]);
    assert_serving_after(6, &mut world, &[0, 1]);
    world.blocked.clear();
    assert_serving_after(30, &mut world, &[0, 1]);
    assert!(world.may_relay(2));
}

#[test]
fn without_fencing_a_partition_begins_a_difference_that_stops_nobody() {
    let mut world = calm(false, &[0; 3]);
    for n in 0..2 {
        restart_with(1, n, &mut world);
        world.pass(5 * SECOND);
    }
    world.options.faults.push(crate::options::Fault::Partition);
    world.disturb(100 * SECOND);
    world.isolate(2);
    assert_serving_after(40, &mut world, &[0, 1, 2]);
    world.blocked.clear();
    assert_serving_after(70, &mut world, &[0, 1, 2]);
    let differences = |world: &mut World| world.process(2).ring.view().rules.differences.len();
    assert_eq!(differences(&mut world), 2);

    assert!(world.operate(2, Operation::Upgrade));
    world.operate(0, Operation::Restart);
    assert_serving_after(10, &mut world, &[0, 1, 2]);
    world.operate(2, Operation::Write(2));
    assert!(!world.operate(2, Operation::Reload));
    world.operate(2, Operation::Write(1));
    assert!(world.operate(2, Operation::Reload));
    assert_serving_after(0, &mut world, &[0, 1, 2]);
    assert_eq!(differences(&mut world), 0);
}

#[test]
fn a_proxy_that_is_long_dead_does_not_hold_up_the_manuals_steps() {
    use Operation::{Drain, Resume, Upgrade, Write};
    for fencing in [false, true] {
        let mut world = calm(fencing, &[0; 3]);
        world.disturb(SECOND);
        world.stop(2, true);
        world.pass(40 * SECOND);
        for step in [Write(1), Drain, Upgrade, Resume] {
            for n in 0..2 {
                assert!(world.operate(n, step), "{step:?} at {n}");
                world.pass(2 * SECOND);
            }
        }
        assert_serving_after(0, &mut world, &[0, 1]);
        world.boot(2);
        assert_serving_after(15, &mut world, &[0, 1]);
    }
}

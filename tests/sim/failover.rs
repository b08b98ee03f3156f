//! Seeds in which backends fail, operators interfere and proxies have faults, while health decides
//! (docs/guides/failover.md). After each burst of such events `recovery` judges the tier.

use std::collections::BTreeSet;
use std::time::Duration;

use homing_core::health::{Plan, Policy, Rhythm};
use homing_wire::identity::BackendId;
use homing_wire::time::nanos;

use crate::bugs::Bug;
use crate::farm::{Defect, LOGIN_CHECK};
use crate::faults::Cure;
use crate::health_operator::{Command, Intentions};
use crate::health_threads::HealthThreads;
use crate::options::{Fault, MS, Options, SECOND};
use crate::recovery::{Judge, Service, passes, service};
use crate::report::Report;
use crate::rng::Rng;
use crate::sickness::Sickness;
use crate::size::calm_options;
use crate::trace::say;
use crate::world::{Violation, World};
use crate::{Outcome, finish, number, run_all};

/// Seeds of a run that says nothing else.
const SEEDS: u64 = 6;
const ONE_SEED: &str = "HOMING_SIM_HEALTH_SEED";

/// The bursts of events in a seed, before all is repaired.
const BURSTS: usize = 3;
/// From the last change to the recovery, without the configured waits.
const RECOVERY: u64 = 120 * SECOND;
/// What a backend of a shared failure gets before the fence command.
const BOOT_TIME: u64 = 300 * SECOND;
/// A switch of a pair forgets users, which the checks of a calm ring take for a fault.
const NEVER_CALM: u64 = u64::MAX / 4;

const FAULTS: [Fault; 8] = [
    Fault::Cut,
    Fault::Partition,
    Fault::OneWay,
    Fault::LinkCut,
    Fault::Crash,
    Fault::PowerLoss,
    Fault::Pause,
    Fault::Leave,
];

/// A tier with health checks, and what has been done to it.
pub struct Site<'a> {
    pub world: &'a mut World,
    pub threads: HealthThreads,
    pub intentions: Intentions,
    /// What each backend did for the proxies at the last tick.
    pub services: Vec<(BackendId, Service)>,
    /// The time of the last change. It lies ahead while a fault of a proxy is still to end.
    changed: u64,
    /// The proxies that stay off until the next burst.
    stopped: BTreeSet<usize>,
    /// A proxy has had a fault in this burst, so the others may have missed its sessions at a full backend.
    is_disturbed: bool,
}

impl Site<'_> {
    /// Starts the health checks, and gives them half a minute.
    pub fn start(world: &mut World, policy: Policy) -> Site<'_> {
        if world.options.has_standby {
            world.disturbed = NEVER_CALM;
        }
        let mut site = Site {
            world,
            threads: HealthThreads::new(policy),
            intentions: Intentions::default(),
            services: Vec::new(),
            changed: 0,
            stopped: BTreeSet::new(),
            is_disturbed: false,
        };
        site.pass(30 * SECOND);
        let process = site.world.nodes[0].process.as_ref().unwrap();
        for backend in process.ring.backends().iter() {
            site.intentions.weights.insert(backend.id, backend.weight);
            site.services.push((backend.id, Service::Works));
        }
        site
    }

    fn run(&mut self) {
        for _ in 0..BURSTS {
            self.start_stopped_proxies();
            for _ in 0..self.world.rng.between(1, 4) {
                self.draw_event();
                self.note_change();
                let longest = self.world.rng.pick(&[SECOND, self.detection_time()]);
                let pause = self.world.rng.below(longest);
                self.pass(pause);
            }
            self.expect_recovery();
        }
        self.start_stopped_proxies();
        say!(self.world, "all backends are repaired");
        for (backend, _) in self.services.clone() {
            self.world.farm.repair(backend);
        }
        self.note_change();
        for backend in self.intentions.held.clone() {
            self.give(Command::Enable, backend);
        }
        self.expect_recovery();
        self.pass_ordinary_day();
    }

    fn draw_event(&mut self) {
        let world = &mut *self.world;
        let (any, _) = world.rng.pick(&self.services);
        let mut troubled = self.services.clone();
        troubled.retain(|(id, service)| {
            *service != Service::Works || self.intentions.held.contains(id) || *id == any
        });
        let (troubled, _) = world.rng.pick(&troubled);
        match world.rng.below(20) {
            0..=5 => self.break_backend(any),
            6 => {
                // A rack fails.
                for (backend, _) in self.services.clone() {
                    if self.world.rng.percent(70) {
                        self.world.farm.defects.insert(backend, Defect::Frozen);
                        say!(self.world, "{backend}: Frozen");
                    }
                }
            }
            // Whether the vote of a sick proxy tips a tie is not for the judge to say.
            7..=9 if world.farm.sick.is_some() => self.break_backend(any),
            7..=9 => {
                let proxies = world.options.proxies;
                let first = world.rng.index(proxies);
                for n in first..first + world.rng.pick(&[1, proxies / 2, proxies / 2 + 1, proxies])
                {
                    say!(world, "{any} is cut off from [{}]", n % proxies);
                    world.farm.cut.entry((n % proxies, any)).or_default();
                }
            }
            10..=13 => {
                say!(world, "{troubled} is repaired");
                world.farm.repair(troubled);
                if world.rng.percent(30) {
                    let pause = world.rng.below(15 * SECOND);
                    self.pass(pause);
                    self.draw_command(troubled);
                }
            }
            14..=16 => self.draw_command(troubled),
            _ => self.disturb_proxy(),
        }
    }

    fn break_backend(&mut self, backend: BackendId) {
        let world = &mut *self.world;
        let (defect, ends_sessions) = world.rng.pick(&[
            (Defect::Stopped, true),
            (Defect::Stopped, true),
            (Defect::Frozen, false),
            (Defect::ServiceStopped("pop3"), false),
            (Defect::ServiceStopped("lmtp"), false),
            (Defect::NoGreeting, true),
            (Defect::NoGreeting, false),
            (Defect::NoGreeting, false),
        ]);
        say!(
            world,
            "{backend}: {defect:?}, sessions end: {ends_sessions}"
        );
        world.farm.defects.insert(backend, defect);
        if ends_sessions {
            world.end_sessions_at(backend);
        }
        if self.threads.policy.fence_limit.is_some() && world.rng.percent(25) {
            say!(world, "{backend} cannot be fenced");
            world.farm.unfenceable.insert(backend);
        } else {
            world.farm.unfenceable.remove(&backend);
        }
    }

    fn draw_command(&mut self, backend: BackendId) {
        // 6 is also a step in the slow start of most backends.
        let weight = self.world.rng.pick(&[0, 6, 37]);
        let mut commands = vec![
            Command::Enable,
            Command::Enable,
            Command::Disable,
            Command::Hold,
            Command::Release,
            Command::Weight(weight),
        ];
        commands.extend(
            self.threads
                .policy
                .fence_limit
                .map(|_| Command::OverruleFence),
        );
        commands.extend(self.world.options.has_standby.then_some(Command::Failback));
        let command = self.world.rng.pick(&commands);
        self.give(command, backend);
    }

    /// Without fencing a pair keeps to one side only while the ring is whole.
    fn disturb_proxy(&mut self) {
        let world = &mut *self.world;
        if world.options.has_standby && !world.options.fencing {
            return;
        }
        self.threads.save(world);
        if !self.is_disturbed && world.options.proxies >= 3 && world.rng.percent(50) {
            self.threads.lose_files(world);
        }
        self.is_disturbed = true;
        let calm = std::mem::replace(&mut world.disturbed, world.now);
        if world.options.strict {
            world.begin_fault(Fault::Leave);
        } else if world.rng.percent(25) {
            let n = world.rng.index(world.options.proxies);
            say!(world, "[{n}] stays off");
            world.stop(n, true);
            self.stopped.insert(n);
        } else {
            let fault = world.rng.pick(&FAULTS);
            world.begin_fault(fault);
        }
        self.changed = self.changed.max(world.disturbed);
        world.disturbed = world.disturbed.max(calm);
    }

    fn start_stopped_proxies(&mut self) {
        self.is_disturbed = !self.stopped.is_empty();
        for n in std::mem::take(&mut self.stopped) {
            self.world.disturb(0);
            self.world.cure(Cure::Restart(n));
        }
    }

    /// The time for the recovery begins again.
    pub fn note_change(&mut self) {
        self.changed = self.changed.max(self.world.now);
    }

    /// Time enough for a fault to be found, for the votes, and for a command to go round the ring.
    pub fn detection_time(&self) -> u64 {
        let rhythm = self.threads.policy.checks[0].rhythm;
        u64::from(rhythm.fall + 1) * rhythm.interval + 2 * rhythm.timeout
    }

    /// The slow start, the wait after a relapse, the boot time, and the fence commands that hang before another one has
    /// its turn.
    fn configured_waits(&self) -> u64 {
        let policy = &self.threads.policy;
        let commands = 1 + self.world.farm.unfenceable.len() as u64;
        let may_boot = policy.fence_limit.is_some() && !self.world.farm.failed_together.is_empty();
        u64::from(may_boot) * BOOT_TIME
            + policy.slow_start
            + policy.relapse_wait
            + commands * policy.fence_limit.map_or(0, nanos)
    }

    /// The tier must recover in time, and stay so for as long as health needs to change its mind.
    pub fn expect_recovery(&mut self) {
        let mut last_violation = self.world.now;
        while self.world.violation.is_none()
            && self.world.now < last_violation.max(self.changed) + self.detection_time()
        {
            self.pass(2 * SECOND);
            let Some(Violation { name, text }) = self.judge() else {
                continue;
            };
            last_violation = self.world.now;
            if last_violation > self.changed + RECOVERY + self.configured_waits() {
                self.world.fail(name, text);
            }
        }
        say!(self.world, "at rest");
        if self.world.sound_proxies().count() >= self.world.majority() {
            let farm = &mut self.world.farm;
            farm.failed_together
                .retain(|&backend| !self.services.contains(&(backend, Service::Works)));
            farm.accusers.clear();
            self.tick();
        }
    }

    fn judge(&mut self) -> Option<Violation> {
        if self.world.now < self.changed
            || self.world.sound_proxies().count() < self.world.majority()
        {
            return None;
        }
        if let Some(violation) = self.judge_sick_proxy() {
            return Some(violation);
        }
        let world = &*self.world;
        let rows_at = |n: usize| {
            Some(
                self.threads
                    .at(n)?
                    .rows(world.nodes[n].clocks(world.now).mono),
            )
        };
        let rows = Vec::from_iter(world.running_proxies().filter_map(rows_at).flatten());
        world.running_proxies().find_map(|n| {
            let judge = Judge::of(world, &self.threads.policy, &self.intentions, n);
            let violation = |name, text| Violation {
                name,
                text: format!("[{n}] {text}"),
            };
            let unrecovered = judge
                .unrecovered()
                .map(|text| violation("R1 recovery", text));
            unrecovered.or_else(|| Some(violation("R1 status", judge.unexplained(&rows)?)))
        })
    }

    pub fn pass(&mut self, time: u64) {
        let end = self.world.now + time;
        while self.world.now < end && self.world.violation.is_none() {
            self.tick();
        }
    }

    /// The end of the last session at a full backend is a change too, and so is the start of a proxy.
    pub fn tick(&mut self) {
        let world = &mut *self.world;
        let policy = &self.threads.policy;
        let is_away = |n: usize| world.nodes[n].process.is_none() && !self.stopped.contains(&n);
        let mut has_changed = (0..world.options.proxies).any(is_away);
        for (backend, known) in &mut self.services {
            let service = service(world, policy, *backend);
            has_changed |= std::mem::replace(known, service) != service;
            // A proxy without a route fails everywhere, which is no shared failure.
            let has_route = |&n: &usize| world.farm.sickness(n) != Some(Sickness::NoRoute);
            for n in Vec::from_iter((0..world.options.proxies).filter(has_route)) {
                if !passes(world, policy, n, *backend)
                    && (service != Service::Full || self.is_disturbed)
                {
                    world.farm.accusers.entry(*backend).or_default().insert(n);
                }
            }
        }
        if world.farm.accusers.len() > 1 {
            world
                .farm
                .failed_together
                .extend(world.farm.accusers.keys());
        }
        if has_changed {
            self.note_change();
        }
        self.threads.tick(self.world);
        self.check_readiness();
    }
}

/// A quarter of the seeds has the default interval and timeout.
fn policy(rng: &mut Rng) -> Policy {
    let (interval, timeout) = rng.pick(&[(2, 2), (2, 2), (2, 3), (10, 5)]);
    let check = |&(protocol, port): &(&'static str, u16)| Plan {
        name: if protocol == "imap" {
            LOGIN_CHECK
        } else {
            protocol
        }
        .to_owned(),
        rhythm: Rhythm {
            interval: interval * SECOND,
            timeout: timeout * SECOND,
            rise: 2,
            fall: 3,
            fall_share: 60,
        },
        port,
        protocol,
        tag: None,
        except_tags: BTreeSet::new(),
        backends: BTreeSet::new(),
        failover: protocol != "lmtp",
    };
    let services = [("imap", 143), ("lmtp", 24), ("pop3", 110)];
    Policy {
        checks: services[..=rng.index(3)].iter().map(check).collect(),
        default_checks: Vec::new(),
        quorum: 0,
        floor: rng.pick(&[0, 50, 50, 50]),
        slow_start: rng.pick(&[0, 20]) * SECOND,
        relapse_wait: rng.pick(&[0, 0, 40]) * SECOND,
        act: !rng.percent(3),
        has_clients: true,
        fence_limit: rng.percent(30).then_some(Duration::from_secs(10)),
    }
}

/// In strict seeds and in those with fencing no fault excuses a user on two backends.
pub fn run(seed: u64, bug: Option<Bug>, print: bool) -> Outcome {
    run_with(seed, bug, print, |_| {})
}

/// As [`run`], with a `change` of what the seed has drawn.
pub fn run_with(
    seed: u64,
    bug: Option<Bug>,
    print: bool,
    change: impl FnOnce(&mut Options),
) -> Outcome {
    run_site(seed, bug, print, change, |_| {})
}

/// As [`run_with`], in a world that `prepare` has changed before its first event.
pub fn run_site(
    seed: u64,
    bug: Option<Bug>,
    print: bool,
    change: impl FnOnce(&mut Options),
    prepare: impl FnOnce(&mut World),
) -> Outcome {
    let mut rng = Rng::new(seed ^ 0x4ea1_7400);
    let proxies = rng.pick(&[1, 2, 2, 3, 3, 3, 4, 5]);
    let fencing = proxies >= 3 && rng.percent(50);
    let has_standby = rng.percent(20);
    let slowest = rng.pick(&[2 * MS, 20 * MS, 100 * MS]);
    let mut options = Options {
        strict: !fencing && !has_standby && proxies > 1 && rng.percent(50),
        fencing,
        has_standby,
        proxied: if fencing || has_standby { 100 } else { 50 },
        users: 20,
        tags: 1 + usize::from(has_standby),
        backends: rng.pick(if has_standby {
            &[2, 2, 3]
        } else {
            &[1, 2, 3, 3, 3, 4, 4, 6]
        }),
        // No user leaves a dead backend by expiring.
        expire_secs: 3600,
        login_every: 2 * SECOND,
        latency: (slowest / 20, slowest),
        skew: 499 * MS,
        kick_time: rng.pick(&[MS, 800 * MS]),
        ..calm_options(proxies)
    };
    change(&mut options);
    let policy = policy(&mut rng);
    let witness = (proxies >= 3 && rng.percent(30)).then(|| rng.index(proxies));
    let mut world = World::of(options, (rng, Rng::new(!seed)), bug, print);
    say!(world, "{policy:?}, witness {witness:?}");
    world.farm.witness = witness;
    prepare(&mut world);
    let outcome = finish(seed, world, |world| Site::start(world, policy).run());
    Outcome {
        variable: ONE_SEED,
        ..outcome
    }
}

/// As [`crate::seeds`], with HOMING_SIM_HEALTH_SEED for one alone.
#[test]
fn health_seeds() {
    if std::env::var(ONE_SEED).is_ok() {
        assert_eq!(run(number(ONE_SEED, 0), None, true).violation, None);
        return;
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", SEEDS);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, None, false)));
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
    assert!(report.logins_succeed());
}

/// A queued step of a slow start meets an operator's weight. A full backend greets one proxy first. A slow start meets a
/// shared failure. One leader cancels the failover of another. An operator's weight arrives before its mark. A check
/// passes just before a power cut. An outage follows single failures.
#[test]
fn the_tier_recovers_from_rare_races() {
    for seed in [813, 2106, 9390, 9907, 9944, 662, 387, 84] {
        assert_eq!(run(seed, None, false).violation, None, "seed {seed}");
    }
}

//! Seeds in which a real outage overlaps a harmless event, at the same backend or at another.
//!
//! The tier has the checks of the manual and a fence command. `case` says what happens, and `promise` what
//! docs/guides/failover.md promises for that. This file stages the one and holds the tier to the other.

mod case;
mod promise;

use std::collections::BTreeSet;
use std::time::Duration;

use homing_api::verdict::Answer;
use homing_core::health::{Plan, Policy, Rhythm};
use homing_wire::identity::BackendId;

use crate::bugs::Bug;
use crate::failover::Site;
use crate::farm::{Defect, LOGIN_CHECK};
use crate::faults::Cure;
use crate::health_operator::Command;
use crate::monitoring::{Monitoring, home};
use crate::options::{MS, Options, SECOND};
use crate::ordinary_days::OrdinaryEvent;
use crate::report::Report;
use crate::rng::Rng;
use crate::size::calm_options;
use crate::trace::say;
use crate::world::World;
use crate::{Outcome, finish, number, run_all};
pub use case::COMBINATIONS;
use case::{Case, Layout, Outage};
use promise::Promise;

const ONE_SEED: &str = "HOMING_SIM_OVERLAP_SEED";
/// Seeds of a run that says nothing else.
const SEEDS: u64 = 12;
/// The seconds between two logins of a user, and between two verdicts.
const ROUND: u64 = 5;
/// The seconds in which a repaired tier must be whole again, and page nobody.
const RECOVERY: u64 = 120;

/// A case at a tier. Times are in seconds, from the beginning of the case.
struct Staged<'a> {
    site: Site<'a>,
    monitoring: Monitoring,
    case: Case,
    /// The backends of the tag.
    backends: Vec<BackendId>,
    /// The backend with the outage.
    broken: BackendId,
    /// The backend with the harmless event.
    disturbed: BackendId,
    /// The users who live at the broken backend at first.
    users: Vec<usize>,
    /// The backends that have had a login. At any other a brute-force attack pages, if the check is rejected too.
    inhabited: Vec<BackendId>,
    /// When the last second of the case has ended. The site's ticks overshoot it, which must not add up.
    clock: u64,
}

impl Staged<'_> {
    /// Lets all users log in, and chooses the two backends among those with most users.
    fn new(mut site: Site<'_>, case: Case) -> Staged<'_> {
        let mut monitoring = Monitoring::default();
        for _ in 0..6 {
            (0..site.world.users.len()).for_each(|user| site.world.user_logs_in(user));
            monitoring.log_in_all(site.world);
            site.pass(ROUND * SECOND);
            monitoring.status(&mut site);
        }
        let world = &mut *site.world;
        let homes = Vec::from_iter((0..world.users.len()).map(|user| home(world, 0, user)));
        let users_at = |backend| {
            (0..homes.len())
                .filter(|&user| homes[user] == Some(backend))
                .collect::<Vec<_>>()
        };
        let listed = world.table(0).snapshot.backends.iter().flatten();
        let of_tag = listed.filter(|it| it.shown.role.is_some() == (case.layout == Layout::Pair));
        let mut backends = Vec::from_iter(of_tag.map(|backend| backend.id));
        backends.sort_by_key(|&backend| std::cmp::Reverse(users_at(backend).len()));
        let broken = backends[0];
        Staged {
            disturbed: backends[usize::from(!case.is_same_backend)],
            users: users_at(broken),
            inhabited: Vec::from_iter(
                backends
                    .iter()
                    .copied()
                    .filter(|&it| !users_at(it).is_empty()),
            ),
            clock: site.world.now,
            site,
            monitoring,
            case,
            backends,
            broken,
        }
    }

    fn run(&mut self) {
        let promise = Promise::of(&self.case);
        say!(
            self.site.world,
            "{} and {}: {promise:?}",
            self.broken,
            self.disturbed
        );
        self.site.world.farm.harmless_event = Some(self.case.event);
        if self.case.event == OrdinaryEvent::Reboot && self.case.layout != Layout::Pair {
            self.site.drain(self.disturbed);
            self.clock = self.site.world.now;
        }
        for second in 0..=promise.end() {
            self.stage(second, &promise);
            self.pass_second(second);
            if second % ROUND == 0 {
                self.judge(second, &promise);
            }
        }
        self.repair();
    }

    /// Makes the backends what they are in this second.
    fn stage(&mut self, second: u64, promise: &Promise) {
        let case = &self.case;
        let world = &mut *self.site.world;
        let has_begun = second >= case.outage_begins;
        world.farm.broken = (has_begun && promise.may_be_fenced).then_some(self.broken);
        for (place, &backend) in self.backends.iter().enumerate() {
            let is_broken = has_begun && backend == self.broken;
            let is_disturbed = backend == self.disturbed;
            let defects = [
                world
                    .farm
                    .fenced
                    .contains(&backend)
                    .then_some(Defect::Frozen),
                case.outage_defect(second).filter(|_| is_broken),
                case.event_defect(second, place, is_disturbed),
            ];
            let worst = defects
                .into_iter()
                .flatten()
                .min_by_key(|it| case::rank(*it));
            let before = match worst {
                Some(defect) => world.farm.defects.insert(backend, defect),
                None => world.farm.defects.remove(&backend),
            };
            if before != worst {
                say!(world, "second {second}: {backend} is {worst:?}");
            }
            if worst == Some(Defect::Stopped) || case.is_off(second, place, is_disturbed) {
                world.end_sessions_at(backend);
            }
            if let Some(mount) = case.outage.mount().filter(|_| is_broken) {
                world.farm.mounts.insert(backend, mount);
            }
            if case.outage == Outage::EmptyPassdb && is_broken
                || case.outage == Outage::CommonPassdb && has_begun
            {
                world.farm.empty_passdbs.insert(backend);
            }
        }
        if second == case.event_begins {
            let all = self.site.services.iter().map(|(backend, _)| *backend);
            let expired = all.filter(|&backend| case.expires_account(backend == self.disturbed));
            world.farm.expired_accounts.extend(expired);
        }
        if case.event == OrdinaryEvent::ProxiesRestart {
            self.restart_proxies(second);
        }
    }

    fn restart_proxies(&mut self, second: u64) {
        let world = &mut *self.site.world;
        if second == self.case.event_begins {
            say!(world, "second {second}: all proxies stop");
            self.site.threads.save(world);
            world.disturb(0);
            (0..world.options.proxies).for_each(|n| world.stop(n, false));
        } else if second == self.case.event_begins + ROUND {
            (0..world.options.proxies).for_each(|n| world.cure(Cure::Restart(n)));
        }
    }

    fn pass_second(&mut self, second: u64) {
        self.clock += SECOND;
        self.site
            .pass(self.clock.saturating_sub(self.site.world.now));
        if !second.is_multiple_of(ROUND) {
            return;
        }
        if !self.case.is_night {
            self.monitoring.log_in_all(self.site.world);
        }
        for &backend in &self.inhabited {
            self.monitoring.guess_passwords(backend, self.site.world);
        }
        if let Some(verdict) = self.monitoring.status(&mut self.site) {
            say!(self.site.world, "second {second}: {}", verdict.summary);
        }
    }

    /// Whether each proxy sends the broken backend's users to other backends.
    fn have_users_moved(&mut self) -> bool {
        let world = &mut *self.site.world;
        let proxies = Vec::from_iter(world.running_proxies());
        let mut has_moved = |n, user| home(world, n, user).is_some_and(|home| home != self.broken);
        !proxies.is_empty()
            && (proxies.iter()).all(|&n| self.users.iter().all(|&user| has_moved(n, user)))
    }

    fn is_down(&mut self, backend: BackendId) -> bool {
        let mut listed = self.site.world.table(0).snapshot.backends.iter().flatten();
        listed.any(|it| it.id == backend && it.shown.down)
    }

    fn judge(&mut self, second: u64, promise: &Promise) {
        let have_moved = self.have_users_moved();
        let answer = self.monitoring.answer();
        // The users of a backend that is down are moved within seconds.
        let is_relieved = have_moved
            || answer.is_some() && self.is_down(self.broken) && promise.failover.is_some();
        let fault = if promise.failover.is_some_and(|due| second >= due) && !have_moved {
            Some(("R1 failover", "the users have not moved"))
        } else if second >= promise.report && !is_relieved && answer < Some(promise.answer) {
            Some(("R1 page", "the status hides the outage"))
        } else if promise.keeps_users && have_moved {
            Some(("R2 needless failover", "the users have moved"))
        } else {
            None
        };
        if let Some((name, text)) = fault {
            let text = format!("second {second}: {text}: {answer:?}, {:?}", self.case);
            self.site.world.fail(name, text);
        }
    }

    /// Ends the outage. The broken backend must return, unless it alone rejects an armed check. Then the event ends too.
    fn repair(&mut self) {
        let was_down = self.is_down(self.broken);
        let farm = &mut self.site.world.farm;
        farm.defects.clear();
        farm.mounts.clear();
        farm.empty_passdbs.clear();
        let rejects_alone = self.case.is_armed && farm.expired_accounts == [self.broken].into();
        if was_down && rejects_alone {
            (0..RECOVERY).for_each(|second| self.pass_second(second));
            if !self.is_down(self.broken) {
                let text = format!("{} has returned: {:?}", self.broken, self.case);
                self.site.world.fail("R2 rejecting backend", text);
            }
            self.site.world.farm.expired_accounts.clear();
        }
        if self.site.world.farm.expired_accounts.len() == 1 {
            self.site.world.farm.expired_accounts.clear();
        }
        if self.site.world.farm.drains.remove(&self.disturbed) {
            self.site.give(Command::Weight(10), self.disturbed);
        }
        self.case.is_night = false;
        (0..=RECOVERY).for_each(|second| self.pass_second(second));
        let backends = self.backends.clone();
        let down = Vec::from_iter(backends.into_iter().filter(|&it| self.is_down(it)));
        let answer = self.monitoring.answer();
        if !down.is_empty() || answer.is_none_or(|answer| answer >= Answer::Partly) {
            let text = format!(
                "after the repair: {down:?} down, {answer:?}, {:?}",
                self.case
            );
            self.site.world.fail("R1 recovery", text);
        }
    }
}

/// The checks of a proxy that serves IMAP and LMTP, as in docs/guides/health-checks.md.
fn policy(is_armed: bool) -> Policy {
    let check = |name: &str, protocol, port, failover| {
        let (interval, timeout) = if name == LOGIN_CHECK {
            (20, 20)
        } else {
            (10, 5)
        };
        Plan {
            name: name.to_owned(),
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
            failover,
        }
    };
    Policy {
        checks: vec![
            check("imap", "imap", 143, true),
            check("lmtp", "lmtp", 24, false),
            check(LOGIN_CHECK, "imap", 143, is_armed),
        ],
        default_checks: Vec::new(),
        quorum: 0,
        floor: 50,
        slow_start: 60 * SECOND,
        relapse_wait: 600 * SECOND,
        act: true,
        has_clients: true,
        fence_limit: Some(Duration::from_mins(1)),
    }
}

pub fn run(seed: u64, bug: Option<Bug>, print: bool) -> Outcome {
    let mut rng = Rng::new(seed ^ 0x0e51_a900);
    let case = Case::draw(seed, &mut rng);
    let proxies = rng.pick(&[1, 3]);
    let has_standby = case.layout == Layout::Pair;
    let options = Options {
        strict: false,
        fencing: proxies > 1 && has_standby,
        has_standby,
        proxied: 100,
        users: 12 * case.layout.backends().max(3),
        tags: 1 + usize::from(has_standby),
        backends: case.layout.backends(),
        // No user leaves a dead backend by expiring, and sessions last.
        expire_secs: 7200,
        latency: (MS / 10, 2 * MS),
        ..calm_options(proxies)
    };
    let world = World::of(options, (rng, Rng::new(!seed)), bug, print);
    say!(world, "{case:?}");
    let outcome = finish(seed, world, |world| {
        let site = Site::start(world, policy(case.is_armed));
        Staged::new(site, case).run();
    });
    Outcome {
        variable: ONE_SEED,
        ..outcome
    }
}

/// As [`crate::seeds`], with HOMING_SIM_OVERLAP_SEED for one alone.
#[test]
fn overlap_seeds() {
    if std::env::var(ONE_SEED).is_ok() {
        return assert_eq!(run(number(ONE_SEED, 0), None, true).violation, None);
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", SEEDS);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, None, false)));
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
}

//! Seeds with health checks in which one proxy is sick for good. The judge of R1 takes it for dead, so the others must
//! do all that they would without it (R3).

use crate::bugs::Bug;
use crate::failover::{Site, run_site};
use crate::farm::Response;
use crate::options::Options;
use crate::recovery::Service;
use crate::report::Report;
use crate::world::{Violation, World};
use crate::{Outcome, number, run_all};

const ONE_SEED: &str = "HOMING_SIM_SICKNESS_SEED";
/// Seeds of a run that says nothing else: each sickness once.
const SEEDS: u64 = 5;

/// How a proxy half works. `slow_joins` has the link that keeps one from getting the table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sickness {
    /// A firewall closes its health port, so it hears no votes.
    PortClosed,
    /// Its own votes reach nobody.
    VotesBlocked,
    /// Both, so the others never learn that it has checks.
    PortClosedBothWays,
    /// It has no route to any backend.
    NoRoute,
    /// Its disk is full or hangs.
    NoDisk,
}

impl Sickness {
    const ALL: [Sickness; 5] = [
        Sickness::PortClosed,
        Sickness::VotesBlocked,
        Sickness::PortClosedBothWays,
        Sickness::NoRoute,
        Sickness::NoDisk,
    ];

    pub fn hears_votes(self) -> bool {
        !matches!(self, Sickness::PortClosed | Sickness::PortClosedBothWays)
    }

    pub fn is_heard(self) -> bool {
        !matches!(self, Sickness::VotesBlocked | Sickness::PortClosedBothWays)
    }
}

impl World {
    /// The running proxies but the sick one.
    pub fn sound_proxies(&self) -> impl Iterator<Item = usize> {
        self.running_proxies()
            .filter(|&n| self.farm.sickness(n).is_none())
    }
}

impl Site<'_> {
    /// At rest the sick proxy must know what the status says of it.
    pub fn judge_sick_proxy(&mut self) -> Option<Violation> {
        let (n, sickness) = self.world.farm.sick?;
        let now = self.world.nodes[n].clocks(self.world.now).mono;
        let acts = self.threads.policy.act;
        let any_works = self
            .services
            .iter()
            .any(|(_, service)| *service == Service::Works);
        let any_responds = self.any_backend_responds();
        let health = self.threads.at(n)?;
        let found = (
            health.lacking_quorum(now).is_some(),
            health.reaches_no_backend(),
        );
        let lacks_quorum = acts && !(sickness.hears_votes() && sickness.is_heard());
        let is_cut_off = acts && sickness == Sickness::NoRoute;
        // If backends serve only some protocols, both answers are right: the votes on such a backend depend on which
        // checks count as a shared failure.
        let allowed = [any_works, any_works || any_responds]
            .map(|others_reach| (lacks_quorum, is_cut_off && others_reach));
        (!allowed.contains(&found)).then(|| Violation {
            name: "R3 status",
            text: format!("[{n}] has {sickness:?}; no quorum, and not ready: {found:?}"),
        })
    }

    /// Whether a majority gets a greeting from one backend, by any check that votes.
    fn any_backend_responds(&self) -> bool {
        let world = &*self.world;
        let responds = |n: usize, backend| {
            let mut voting = self.threads.policy.checks.iter().filter(|it| it.failover);
            voting.any(|it| world.farm.response(n, backend, it.protocol) == Response::Greeting)
        };
        self.services.iter().any(|&(backend, _)| {
            let reaching = world.sound_proxies().filter(|&n| responds(n, backend));
            reaching.count() >= world.majority()
        })
    }

    /// Beside a sick proxy no path is cut, so the others must always be ready.
    pub fn check_readiness(&mut self) {
        if self.world.farm.sick.is_none() {
            return;
        }
        for n in Vec::from_iter(self.world.sound_proxies()) {
            if self
                .threads
                .at(n)
                .is_some_and(|health| health.reaches_no_backend())
            {
                self.world
                    .fail("R3 readiness", format!("[{n}] is not ready"));
            }
        }
    }
}

/// The seeds go through each sickness at each place in the ring.
pub fn run(seed: u64, bug: Option<Bug>, print: bool) -> Outcome {
    let kinds = Sickness::ALL.len() as u64;
    let sickness = Sickness::ALL[(seed % kinds) as usize];
    let change = |options: &mut Options| {
        options.proxies = options.proxies.max(3);
        // Only a pair's failover needs the disk, and only with fencing that of a majority suffices.
        if sickness == Sickness::NoDisk {
            (options.fencing, options.strict, options.proxied) = (true, false, 100);
            (options.has_standby, options.tags, options.backends) = (true, 2, 2);
        }
    };
    let prepare = |world: &mut World| {
        let place = (seed / kinds) as usize % world.options.proxies;
        world.farm.sick = Some((place, sickness));
    };
    Outcome {
        variable: ONE_SEED,
        ..run_site(seed, bug, print, change, prepare)
    }
}

/// The first probes of the full backend made the crash look like a shared failure, which delayed the fence command.
#[test]
fn a_crash_beside_a_full_backend_gets_no_boot_time() {
    assert_eq!(run(783, None, false).violation, None);
}

#[test]
fn sickness_seeds() {
    if std::env::var(ONE_SEED).is_ok() {
        return assert_eq!(run(number(ONE_SEED, 0), None, true).violation, None);
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", SEEDS);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, None, false)));
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
    assert!(report.logins_succeed());
}

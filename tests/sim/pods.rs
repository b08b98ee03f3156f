//! Named backends that restart at other addresses, while DNS says something else at each proxy.
//!
//! The judge knows nothing of locators. It sees which pod gets the bytes of which user.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use homing_core::ring::{Request, Resolved};
use homing_core::snapshot_builder::{Config, Seed, SnapshotBuilder};
use homing_wire::dns_name::DnsName;
use homing_wire::identity::BackendId;

use crate::faults::Cure;
use crate::options::{Fault, MS, Options, SECOND, Split};
use crate::report::Report;
use crate::rng::Rng;
use crate::sessions::Session;
use crate::trace::say;
use crate::upgrades::Transferred;
use crate::world::{Event, World};
use crate::{Outcome, finish, number, run_all};

const SEEDS: u64 = 5;
/// How often each proxy looks the names up.
const LOOKUP_INTERVAL: u64 = 2 * SECOND;
/// After the last fault has begun: a pause ends, caches expire, and a former address is accepted again.
const HEALING: u64 = 160 * SECOND;

fn name(number: usize) -> DnsName {
    format!("imap-{number}.mail.test").parse().unwrap()
}

pub fn backend(number: usize) -> BackendId {
    BackendId::of_name(&name(number))
}

/// A proxy whose settings have this many named backends.
pub fn proxy(config: Config, backends: usize) -> SnapshotBuilder {
    let names = Vec::from_iter((0..backends).map(name));
    let seeds = names.iter().map(|name| Seed {
        backend: BackendId::of_name(name),
        name: Some(name.as_str()),
        tag: "",
        weight: 10,
    });
    SnapshotBuilder::new(config, seeds).unwrap()
}

/// One life of a backend.
#[derive(Clone, Copy, Debug)]
struct Pod {
    backend: BackendId,
    address: IpAddr,
    born: u64,
    /// A pod whose node is cut off from the cluster runs on beside its successor.
    dies: u64,
}

/// The name server of one proxy.
#[derive(Clone, Copy, Debug)]
pub enum Resolver {
    /// The answers are out of date by this time.
    Behind(u64),
    /// Each query goes to one of two caches. One is current, and the other so old.
    TwoCaches(u64),
    /// The name server gives the answers of this time for ever.
    Frozen(u64),
    Silent,
}

/// The pods, and what they have seen.
#[derive(Debug, Default)]
pub struct Pods {
    all: Vec<Pod>,
    /// The name server of each proxy. One that has no entry gets current answers.
    pub resolvers: BTreeMap<usize, Resolver>,
    /// Each proxy's last answer for each backend.
    answers: BTreeMap<(usize, BackendId), Option<IpAddr>>,
    /// The pod of each session, by [`key`].
    connections: BTreeMap<(usize, usize, u64), usize>,
    /// Pods that DNS has named at some proxy. Users reach others only by chance, at an address that is used again.
    announced: BTreeSet<usize>,
    /// The announced pod that the users of each backend have reached last.
    reached: BTreeMap<BackendId, usize>,
    /// Pods of a backend whose users have gone on to a later pod.
    left: BTreeSet<usize>,
    /// Without fencing the parts of a ring serve on their own, so only the end is judged.
    is_excused: bool,
    /// A bug: each proxy dials what its own DNS says.
    dials_own_answer: bool,
    /// Logins that have reached a pod of their backend, and of another one.
    pub served: u64,
    pub misled: u64,
}

fn key(session: &Session) -> (usize, usize, u64) {
    (session.at.node, session.user, session.since)
}

impl Pods {
    fn at(&self, address: IpAddr, now: u64) -> Option<usize> {
        let is_there = |pod: &Pod| pod.address == address && (pod.born..pod.dies).contains(&now);
        self.all.iter().position(is_there)
    }

    /// What DNS says of a backend at a time. Between two pods it has no address.
    fn address_of(&self, backend: BackendId, time: u64) -> Option<IpAddr> {
        let mut pods = self.all.iter();
        let last = pods.rfind(|pod| pod.backend == backend && pod.born <= time)?;
        (time < last.dies).then_some(last.address)
    }

    /// An address that no pod has had.
    pub fn new_address(&self) -> IpAddr {
        IpAddr::from([10, 1, 0, u8::try_from(self.all.len() + 1).unwrap()])
    }

    /// Addresses whose pods are all dead.
    fn free_addresses(&self, now: u64) -> Vec<IpAddr> {
        let is_free = |address: &IpAddr| {
            let mut pods = self.all.iter();
            pods.all(|pod| pod.address != *address || pod.dies <= now)
        };
        let used = self.all.iter().map(|pod| pod.address);
        used.filter(is_free).collect()
    }
}

impl World {
    /// The backend's pod ends after `lingers`. Returns its address.
    pub fn end_pod(&mut self, number: usize, lingers: u64) -> IpAddr {
        let mut pods = self.pods.all.iter_mut();
        let pod = pods.rfind(|pod| pod.backend == backend(number)).unwrap();
        pod.dies = pod.dies.min(self.now + lingers);
        pod.address
    }

    pub fn start_pod(&mut self, number: usize, address: IpAddr, after: u64) {
        say!(self, "pod {number} starts at {address}");
        self.pods.all.push(Pod {
            backend: backend(number),
            address,
            born: self.now + after,
            dies: u64::MAX,
        });
    }

    /// Gives each backend its first pod.
    pub fn start_pods(&mut self) {
        for number in 0..self.options.backends {
            self.start_pod(number, self.pods.new_address(), 0);
        }
    }

    /// Two backends restart, each at the address of the other.
    pub fn swap_pods(&mut self, one: usize, other: usize) {
        let addresses = [one, other].map(|number| self.end_pod(number, 0));
        self.start_pod(one, addresses[1], 0);
        self.start_pod(other, addresses[0], 0);
    }

    /// Time passes, and the proxies look the names up.
    pub fn pass_with_lookups(&mut self, time: u64) {
        let end = self.now + time;
        while self.now < end && self.violation.is_none() {
            for n in 0..self.options.proxies {
                self.look_up_pods(n);
                self.pass(LOOKUP_INTERVAL / self.options.proxies as u64);
            }
        }
    }

    fn look_up_pods(&mut self, n: usize) {
        if self.nodes[n].process.is_none() || self.nodes[n].paused_until > self.now {
            return;
        }
        for backend in (0..self.options.backends).map(backend) {
            let time = match self.pods.resolvers.get(&n).copied() {
                None => self.now,
                Some(Resolver::Behind(age)) => self.now.saturating_sub(age),
                Some(Resolver::TwoCaches(age)) => {
                    self.now.saturating_sub(self.more.pick(&[0, age]))
                }
                Some(Resolver::Frozen(time)) => time,
                Some(Resolver::Silent) => continue,
            };
            let address = self.pods.address_of(backend, time);
            let pod = address.and_then(|address| self.pods.at(address, time));
            self.pods.announced.extend(pod);
            self.pods.answers.insert((n, backend), address);
            let addresses = Vec::from_iter(address);
            self.ask(n, &Request::Resolved(Resolved { backend, addresses }));
        }
    }

    /// Where a proxy would connect for a client now, as its dialer decides.
    pub fn dialled_address(&self, n: usize, backend: BackendId) -> Option<IpAddr> {
        if self.pods.dials_own_answer {
            return *self.pods.answers.get(&(n, backend))?;
        }
        let locators = &self.nodes[n].process.as_ref()?.table.snapshot.locators;
        let locator = locators.of(backend);
        locator.filter(|_| !locators.is_unconfirmed(backend))
    }

    /// A session is about to begin. Returns whether any pod answers, and judges what the pods get.
    pub fn reaches_pod(&mut self, n: usize, user: usize, backend: BackendId) -> bool {
        if !self.options.has_pods {
            return true;
        }
        let address = self.dialled_address(n, backend);
        let Some(pod) = address.and_then(|address| self.pods.at(address, self.now)) else {
            return false;
        };
        if let Some((name, text)) = self
            .objection(user, backend, pod)
            .filter(|_| !self.pods.is_excused)
        {
            self.fail(name, format!("[{n}] user {user} reaches pod {pod}: {text}"));
        }
        let pods = &mut self.pods;
        pods.connections.insert((n, user, self.now), pod);
        if pods.all[pod].backend != backend {
            pods.misled += 1;
            return true;
        }
        pods.served += 1;
        if pods.announced.contains(&pod) {
            let before = pods.reached.insert(backend, pod);
            pods.left.extend(before.filter(|before| *before < pod));
        }
        true
    }

    fn objection(
        &self,
        user: usize,
        backend: BackendId,
        pod: usize,
    ) -> Option<(&'static str, String)> {
        let pods = &self.pods;
        for writer in self.writers() {
            let other = pods.connections[&key(writer)];
            if writer.user == user && other != pod && self.now < pods.all[other].dies {
                return Some(("one pod", format!("pod {other} has {writer:?}")));
            }
            if other == pod && writer.backend != backend {
                return Some(("one backend at an address", format!("it has {writer:?}")));
            }
        }
        let is_back = pods.all[pod].backend == backend && pods.left.contains(&pod);
        is_back.then(|| ("no way back", "its users had left it".to_owned()))
    }

    /// Fails unless every proxy sends the users of each backend to its present pod.
    pub fn check_pods_are_found(&mut self) {
        for n in 0..self.options.proxies {
            for backend in (0..self.options.backends).map(backend) {
                let dialled = self.dialled_address(n, backend);
                let present = self.pods.address_of(backend, self.now);
                if dialled != present {
                    self.fail(
                        "pods found",
                        format!("[{n}] dials {dialled:?} for {present:?}"),
                    );
                }
            }
        }
    }

    /// All proxies die, and start with these files of records.
    pub fn restart_all(&mut self, files: &[Option<Vec<u8>>]) {
        for (n, file) in files.iter().enumerate() {
            self.stop(n, false);
            self.nodes[n].records_file.clone_from(file);
            self.after(20 * SECOND, Event::Cure(Cure::Restart(n)));
        }
    }

    pub fn records_files(&self) -> Vec<Option<Vec<u8>>> {
        let proxies = &self.nodes[..self.options.proxies];
        proxies
            .iter()
            .map(|node| node.records_file.clone())
            .collect()
    }
}

/// A third of the seeds each: fencing with all faults, no fencing with restarts alone, no fencing with all faults.
fn draw(seed: u64, print: bool) -> World {
    let mut rng = Rng::new(seed ^ 0x90d5_0000);
    let fencing = seed.is_multiple_of(3);
    let has_faults = seed % 3 != 1;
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
        has_pods: true,
        keeps_replaced_timers: !fencing,
        proxies: rng.pick(if fencing { &[3, 3, 5] } else { &[1, 2, 3] }),
        tags: 1,
        users: 12,
        backends: 3,
        expire_secs: 180,
        run: u64::MAX / 2,
        login_every: 500 * MS,
        strict: false,
        split: Split::Whole,
        window: 65536,
        skew: rng.pick(&[0, 2 * SECOND]),
        user_limit: 1 << 20,
        faults: Vec::from_iter(faults.into_iter().filter(|_| has_faults)),
        fault_every: 40 * SECOND,
        command_every: 0,
        proxied: 100,
        ..Options::draw(&mut rng)
    };
    let mut world = World::of(options, (rng, Rng::new(!seed)), None, print);
    world.claims = Rng::new(seed.rotate_left(16) + 1);
    world.pods.is_excused = has_faults && !fencing;
    // Logins wait during a change, which the checks of a calm ring take for a fault.
    world.disturbed = u64::MAX / 4;
    world
}

fn operate(world: &mut World, rng: &mut Rng) {
    world.start_pods();
    for n in 0..world.options.proxies {
        let age = rng.pick(&[0, 5, 25]) * SECOND;
        let resolver = rng.pick(&[Resolver::Behind(age), Resolver::TwoCaches(age)]);
        world.pods.resolvers.insert(n, resolver);
    }
    world.pass_with_lookups(40 * SECOND);
    let old_files = world.records_files();
    for _ in 0..10 {
        let number = rng.index(world.options.backends);
        let n = rng.index(world.options.proxies);
        match rng.below(10) {
            // It restarts at another address.
            0..=2 => {
                world.end_pod(number, rng.pick(&[0, 60 * SECOND]));
                world.start_pod(number, world.pods.new_address(), rng.pick(&[0, 3 * SECOND]));
            }
            // It gets an address that a pod has had.
            3..=5 => {
                world.end_pod(number, rng.pick(&[0, 60 * SECOND]));
                let mut addresses = world.pods.free_addresses(world.now);
                addresses.push(world.pods.new_address());
                world.start_pod(number, rng.pick(&addresses), 0);
            }
            6 | 7 => world.swap_pods(number, (number + 1) % world.options.backends),
            8 => drop(world.upgrade(n, Transferred::Whole)),
            // A proxy returns with the file of the first minute, to a ring that remembers.
            _ if world.options.proxies > 1 && world.is_whole() => {
                world.stop(n, false);
                world.nodes[n].records_file.clone_from(&old_files[n]);
                world.after(rng.below(5 * SECOND), Event::Cure(Cure::Restart(n)));
                world.pass_with_lookups(10 * SECOND);
            }
            _ => {}
        }
        world.pass_with_lookups(rng.pick(&[0, 4, 20, 40]) * SECOND);
    }
    world.options.faults.clear();
    world.blocked.clear();
    world.pass_with_lookups(HEALING);
    world.check_pods_are_found();
}

fn run(seed: u64, dials_own_answer: bool, print: bool) -> Outcome {
    let outcome = finish(seed, draw(seed, print), |world| {
        world.pods.dials_own_answer = dials_own_answer;
        operate(world, &mut Rng::new(seed));
        world.stats.switches = world.pods.left.len() as u64;
    });
    Outcome {
        variable: "HOMING_SIM_POD_SEED",
        ..outcome
    }
}

/// As [`crate::seeds`], with HOMING_SIM_POD_SEED for one alone.
#[test]
fn pod_seeds() {
    if std::env::var("HOMING_SIM_POD_SEED").is_ok() {
        let outcome = run(number("HOMING_SIM_POD_SEED", 0), false, true);
        return assert_eq!(outcome.violation, None);
    }
    let from = number("HOMING_SIM_FROM", 0);
    let count = number("HOMING_SIM_SEEDS", SEEDS);
    let mut changes = 0;
    let report = Report::of(|| {
        let outcomes = run_all(from..from + count, |seed| run(seed, false, false));
        changes = outcomes.iter().map(|outcome| outcome.stats.switches).sum();
        outcomes
    });
    assert!(report.is_clean(), "{}", report.failures());
    assert!(changes > 2 * count, "users followed only {changes} pods");
}

/// A backend is at A, B and A again, and DNS is late. Its users reach the third pod before DNS has named the second.
#[test]
fn a_proxy_may_follow_dns_to_a_pod_that_dns_has_not_replaced_yet() {
    assert_eq!(run(6844, false, false).violation, None);
}

#[test]
fn the_judge_finds_proxies_that_dial_their_own_answers() {
    let mut verdicts = BTreeSet::new();
    let wanted = ["one backend at an address", "one pod"];
    let is_found = (0..60).step_by(3).any(|seed| {
        verdicts.extend(
            run(seed, true, false)
                .violation
                .map(|violation| violation.name),
        );
        wanted.iter().all(|name| verdicts.contains(name))
    });
    assert!(is_found, "{verdicts:?}");
}

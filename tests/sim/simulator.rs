//! A simulated ring of proxies: the real machine and the real user table under a network, clocks,
//! users, operators and faults that all come from one seed. README.md tells how to use it.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

mod absence;
mod beside;
mod bugs;
mod changing_clocks;
mod check;
mod claims;
mod clients;
mod closing;
mod commands;
mod cores;
mod cut_link;
mod drive;
mod evacuations;
mod evidence;
mod failover;
mod farm;
mod faults;
mod fencing;
mod flood;
mod flush;
mod halves;
mod heal;
mod health_operator;
mod health_threads;
mod homes;
mod joining;
mod large_rings;
mod mail_threads;
mod monitoring;
mod museum;
mod named_ring;
mod net;
mod node;
mod options;
mod ordinary_days;
mod overlaps;
mod paced_moves;
mod past;
mod pod_scenarios;
mod pods;
mod processes;
mod recovery;
mod registry;
mod regressions;
mod report;
mod rng;
mod rules;
mod rules_of_pairs;
mod sessions;
mod sick_proxy;
mod sickness;
mod size;
mod slow_joins;
mod stale_moves;
mod standby;
mod successors;
mod suspensions;
mod topology;
mod trace;
mod upgrades;
mod vanish;
mod world;
mod wrong_clocks;

use bugs::Bug;
use report::Report;
use world::{Stats, Violation, World};

/// Seeds of a run that says nothing else.
const SEEDS: u64 = 24;

/// What became of one seed.
struct Outcome {
    seed: u64,
    /// The environment variable that runs it alone.
    variable: &'static str,
    hash: u64,
    stats: Stats,
    violation: Option<Violation>,
    proxies: usize,
    strict: bool,
    /// Some member is no Homing proxy to the others.
    mixed: bool,
}

/// Runs one seed to its end.
fn run(seed: u64, bug: Option<Bug>, print: bool) -> Outcome {
    finish(seed, World::new(seed, bug, print), World::run)
}

/// A panic in the machine is a violation like others.
fn finish(seed: u64, mut world: World, run: impl FnOnce(&mut World)) -> Outcome {
    let ended = catch_unwind(AssertUnwindSafe(|| run(&mut world)));
    world.stats.simulated = world.now;
    if let Err(panic) = ended {
        let text = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        world.fail("S7 panic", text.unwrap_or_default());
    }
    Outcome {
        seed,
        variable: match world.options.fencing {
            true => "HOMING_SIM_FENCED_SEED",
            false => "HOMING_SIM_SEED",
        },
        hash: world.trace.hash(),
        proxies: world.options.proxies,
        strict: world.options.strict,
        mixed: world.options.old.is_some(),
        stats: world.stats,
        violation: world.violation,
    }
}

fn number(name: &str, otherwise: u64) -> u64 {
    match std::env::var(name) {
        Ok(text) => text
            .parse()
            .unwrap_or_else(|_| panic!("{name} is a number")),
        Err(_) => otherwise,
    }
}

/// How many seeds a scenario runs: `few`, for each 500 of HOMING_SIM_SEEDS. `make sim` runs the tests that have `seeds`
/// in their names.
fn scenario_seeds(few: u64) -> u64 {
    few * number("HOMING_SIM_SEEDS", 1).div_ceil(500)
}

/// The seeds of a scenario: all `count` with `HOMING_FULL_SIZE`, as in `make sim`, and else the first third.
fn sample(count: u64) -> std::ops::Range<u64> {
    match std::env::var_os("HOMING_FULL_SIZE") {
        Some(_) => 0..count,
        None => 0..count.div_ceil(3),
    }
}

/// Runs seeds on all processors. What fails is said at once: a long run may be stopped before its end.
fn run_all(seeds: std::ops::Range<u64>, run: impl Fn(u64) -> Outcome + Sync) -> Vec<Outcome> {
    use std::sync::atomic::{AtomicU64, Ordering};
    let next = AtomicU64::new(seeds.start);
    let threads = std::thread::available_parallelism().map_or(1, usize::from);
    let work = || {
        let mut done = Vec::new();
        loop {
            let seed = next.fetch_add(1, Ordering::Relaxed);
            if seed >= seeds.end {
                return done;
            }
            let outcome = run(seed);
            if let Some(Violation { name, text }) = &outcome.violation {
                println!("{}={seed}: {name}: {text}", outcome.variable);
            }
            done.push(outcome);
        }
    };
    let mut all: Vec<Outcome> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..threads).map(|_| scope.spawn(work)).collect();
        let done = workers.into_iter().map(|worker| worker.join().unwrap());
        done.flatten().collect()
    });
    all.sort_by_key(|outcome| outcome.seed);
    if let Some(folder) = std::env::var_os("HOMING_SIM_DIGESTS") {
        record_digests(folder.as_ref(), &all);
    }
    all
}

/// Writes the digest of each seed to a file that is named after the running test. A restructuring must change none.
fn record_digests(folder: &Path, outcomes: &[Outcome]) {
    let test = std::thread::current().name().unwrap().replace("::", ".");
    let line = |outcome: &Outcome| format!("{}\t{:016x}\n", outcome.seed, outcome.hash);
    let lines: String = outcomes.iter().map(line).collect();
    std::fs::write(folder.join(test + ".tsv"), lines).unwrap();
}

/// A fixed range of seeds, or HOMING_SIM_SEEDS of them from HOMING_SIM_FROM; or HOMING_SIM_SEED alone,
/// with everything that happens.
#[test]
fn seeds() {
    if std::env::var("HOMING_SIM_SEED").is_ok() {
        let outcome = run(number("HOMING_SIM_SEED", 0), None, true);
        println!("{:#?}\ntrace {:016x}", outcome.stats, outcome.hash);
        assert_eq!(outcome.violation, None);
        return;
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", SEEDS);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, None, false)));
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
    assert!(report.has_claims(), "too few logins went through the proxy");
    assert!(report.heals_in_time(), "L1: p99 is above the limit");
}

/// S8.
#[test]
fn the_same_seed_is_the_same_run() {
    for seed in [1, 2, 3, 4, 5, 7] {
        let (a, b) = (run(seed, None, false), run(seed, None, false));
        assert_eq!(a.hash, b.hash, "seed {seed}");
        assert_eq!(a.stats.events, b.stats.events, "seed {seed}");
    }
}

//! Home records on the disks of proxies, whose files get lost or are replaced by old copies.

use std::collections::BTreeMap;
use std::sync::Arc;

use homing_core::home_records::{HomeChange, HomeRecords};
use homing_core::ring::{Input, Request};
use homing_core::snapshot::Snapshot;

use crate::flush::busy;
use crate::options::{Fault, MS, SECOND};
use crate::rng::Rng;
use crate::world::{Event, World};

const SEEDS: u64 = 4;

/// The state thread's part.
#[derive(Default)]
pub struct HomesWriter {
    is_busy: bool,
    written: Option<Arc<HomeRecords>>,
}

fn name(user: usize) -> Vec<u8> {
    format!("mailbox{user}").into_bytes()
}

impl World {
    /// After a turn of the ring a write begins.
    pub fn follow_homes(&mut self, n: usize) {
        let at = self.nodes[n].at(n);
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        let records = &process.table.snapshot.home_records;
        if records.has_unsaved() && !std::mem::replace(&mut process.homes_writer.is_busy, true) {
            let event = Event::HomesWritten(at, Arc::clone(records));
            let time = self.more.pick(&[MS, 30 * MS, 2 * SECOND]);
            self.after(time, event);
        }
    }

    /// A process that dies before this leaves the file as it was.
    pub fn homes_written(&mut self, n: usize, records: Arc<HomeRecords>) {
        let node = &mut self.nodes[n];
        let Some(writer) = node
            .process
            .as_mut()
            .map(|process| &mut process.homes_writer)
        else {
            return;
        };
        let file = node.homes_file.get_or_insert_default();
        if let Some(update) = records.file_update(
            HomeRecords::FORMAT.parse_head(file).ok(),
            writer.written.as_deref(),
        ) {
            update.apply_to(file);
        }
        let version = records.version();
        writer.is_busy = false;
        writer.written = Some(records);
        self.feed(n, Input::HomesSaved(version));
    }

    fn running(&self) -> impl Iterator<Item = &Snapshot> {
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        processes.map(|process| &*process.table.snapshot)
    }

    /// Whether all proxies run, have their records, and `holds` is true of them.
    fn all_records(&self, holds: impl Fn(&HomeRecords) -> bool) -> bool {
        let is_fine =
            |snapshot: &&Snapshot| !snapshot.homes.awaits_records && holds(&snapshot.home_records);
        self.running().filter(is_fine).count() == self.options.proxies
    }

    fn set_homes(&mut self, n: usize, names: Vec<Vec<u8>>, tag: Option<Vec<u8>>) {
        self.ask(
            n,
            &Request::Homes(HomeChange {
                names,
                tag,
                is_copied: false,
            }),
        );
    }

    /// Restarts the first proxy with another file.
    fn restart_with(&mut self, file: Option<Vec<u8>>) {
        self.stop(0, false);
        self.nodes[0].homes_file = file;
        self.boot(0);
    }
}

fn initialised(seed: u64, fencing: bool) -> World {
    let mut world = busy(seed, |options| {
        options.proxies = [3, 5][(seed / 2 % 2) as usize];
        options.has_homes = true;
        options.strict = false;
        options.fencing = fencing;
        options.expire_secs = 180;
        options.login_every = 2 * SECOND;
    });
    world.disturbed = u64::MAX / 4;
    world.ask(0, &Request::Homes(HomeChange::initialisation()));
    world.pass(10 * SECOND);
    assert!(
        world.all_records(HomeRecords::is_initialised_on_disk),
        "seed {seed}"
    );
    world
}

/// The home that the operator has last set for a user.
struct Wanted {
    tag: Option<Vec<u8>>,
    is_confirmed: bool,
}

/// Whether a proxy with this snapshot lets users in, as the gate decides for a map that requires records.
fn serves(snapshot: &Snapshot) -> bool {
    !snapshot.homes.awaits_records && snapshot.home_records.is_initialised()
}

/// Returns how many changes were confirmed, and how often a proxy has served without one of them.
///
/// `has_old_copies`: the first proxy also starts with an outdated file, and not only without any.
fn operate(seed: u64, fencing: bool, has_old_copies: bool) -> (usize, usize) {
    let (mut world, mut rng) = (initialised(seed, fencing), Rng::new(seed));
    world.options.fault_every = 60 * SECOND;
    world.options.faults = vec![
        Fault::Cut,
        Fault::Partition,
        Fault::Crash,
        Fault::PowerLoss,
        Fault::Pause,
    ];
    world.after(0, Event::Fault);
    let old_copy = world.nodes[0].homes_file.clone();
    let (mut wanted, mut confirmed, mut wrong) = (BTreeMap::<usize, Wanted>::new(), 0, 0);
    for step in 0..3000 {
        let user = rng.index(20);
        if rng.percent(5)
            && wanted.get(&user).is_none_or(|last| last.is_confirmed)
            && world.all_records(|_| true)
        {
            let tag = rng.percent(80).then(|| format!("tag{step}").into_bytes());
            world.set_homes(
                rng.index(world.options.proxies),
                vec![name(user)],
                tag.clone(),
            );
            wanted.insert(
                user,
                Wanted {
                    tag,
                    is_confirmed: false,
                },
            );
        }
        if step % 200 == 199 && world.nodes[0].process.is_some() {
            world.restart_with(
                old_copy
                    .clone()
                    .filter(|_| has_old_copies && rng.percent(70)),
            );
        }
        world.pass(rng.below(300 * MS));
        for (user, wish) in &mut wanted {
            let has = |records: &HomeRecords| {
                records.get(&name(*user)).map(|record| record.tag) == wish.tag.as_deref()
            };
            if wish.is_confirmed {
                wrong += world
                    .running()
                    .filter(|snapshot| serves(snapshot) && !has(&snapshot.home_records))
                    .count();
            } else if world.all_records(|records| {
                has(records) && records.is_saved(&name(*user)) && !records.has_unsaved()
            }) {
                wish.is_confirmed = true;
                confirmed += 1;
            }
        }
    }
    // One more fault is planned already.
    world.options.fault_every = 1_000_000 * SECOND;
    world.pass(400 * SECOND);
    assert_eq!(world.violation, None, "seed {seed}");
    let on_disk = |n: usize| {
        HomeRecords::from_file(world.nodes[n].homes_file.as_ref().unwrap())
            .unwrap()
            .digest()
    };
    assert!(
        (0..world.options.proxies).all(|n| on_disk(n) == on_disk(0)),
        "seed {seed}: the disks differ"
    );
    assert!(
        world.all_records(|records| records.digest() == on_disk(0)),
        "seed {seed}"
    );
    (confirmed, wrong)
}

/// Without fencing a proxy that starts alone cannot know that its file is outdated. It does know that it has none.
#[test]
fn no_proxy_serves_without_a_confirmed_home_in_seeds_with_lost_or_outdated_files() {
    let seeds = crate::scenario_seeds(SEEDS);
    let mut confirmed = 0;
    for seed in 0..seeds {
        let fencing = seed.is_multiple_of(2);
        let (count, wrong) = operate(seed, fencing, fencing);
        assert_eq!(wrong, 0, "seed {seed}");
        confirmed += count as u64;
    }
    assert!(
        confirmed > 10 * seeds,
        "only {confirmed} changes were confirmed"
    );
}

#[test]
fn the_judge_of_homes_sees_an_outdated_file_at_a_proxy_that_serves_alone() {
    // Only some seeds let that proxy serve alone. The search begins at one that is known to.
    let found = (14..1000).find(|&seed| operate(seed, false, true).1 > 0);
    println!("{found:?}");
    assert!(found.is_some());
}

#[test]
fn a_proxy_that_joins_has_all_records_before_it_serves() {
    const COUNT: usize = 20_000;
    for seed in crate::sample(2) {
        let mut world = initialised(seed, false);
        for first in (0..COUNT).step_by(100) {
            world.set_homes(
                1,
                (first..first + 100).map(name).collect(),
                Some(b"new".to_vec()),
            );
            world.pass(50 * MS);
        }
        world.pass(10 * SECOND);
        world.restart_with(None);
        for _ in 0..60_000 {
            world.pass(MS);
            let is_whole = |snapshot: &Snapshot| snapshot.home_records.count() == COUNT;
            assert!(
                world
                    .running()
                    .all(|snapshot| is_whole(snapshot) || !serves(snapshot)),
                "seed {seed}"
            );
        }
        assert!(
            world.all_records(|records| records.count() == COUNT && !records.has_unsaved()),
            "seed {seed}"
        );
        assert_eq!(world.violation, None, "seed {seed}");
    }
}

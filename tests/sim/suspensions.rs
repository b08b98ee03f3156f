//! Records on the disks of proxies, and suspended users.

use std::collections::BTreeMap;
use std::sync::Arc;

use homing_core::records::{RecordChange, RecordKind, Records};
use homing_core::ring::{Input, Request};

use crate::flush::busy;
use crate::options::{Fault, MS, SECOND};
use crate::rng::Rng;
use crate::sickness::Sickness;
use crate::world::{Event, World};

const SEEDS: u64 = 6;

pub fn mailbox(user: usize) -> Vec<u8> {
    format!("mailbox{user}").into_bytes()
}

impl World {
    /// What the state thread and the proxy do after a turn of the ring: a write begins, and sessions end.
    pub fn follow_records(&mut self, n: usize) {
        let at = self.nodes[n].at(n);
        let Some(process) = self.nodes[n].process.as_mut() else {
            return;
        };
        let ended = std::mem::take(&mut process.table.ended_mailboxes);
        if !ended.is_empty() {
            self.sessions
                .retain(|_, it| it.at != at || !ended.contains(&mailbox(it.user)));
        }
        let records = &process.table.snapshot.records;
        let has_disk = self.farm.sickness(n) != Some(Sickness::NoDisk);
        if let Some((files, rules)) = self
            .rules
            .as_mut()
            .zip(process.table.snapshot.served_rules.as_ref())
        {
            files.save(n, rules);
        }
        if has_disk && records.has_unsaved() && !std::mem::replace(&mut process.is_saving, true) {
            let records = Arc::clone(records);
            let time = self.more.pick(&[MS, 30 * MS, 2 * SECOND]);
            self.after(time, Event::RecordsWritten(at, records));
        }
    }

    /// A process that dies before this leaves the file as it was.
    pub fn records_written(&mut self, n: usize, records: &Records) {
        self.nodes[n].records_file = Some(records.to_file());
        if let Some(process) = self.nodes[n].process.as_mut() {
            process.is_saving = false;
        }
        self.feed(n, Input::RecordsSaved(records.version()));
    }

    /// The records of a proxy. `None`: the proxy does not run.
    pub fn records(&self, n: usize) -> Option<&Records> {
        Some(&self.nodes[n].process.as_ref()?.table.snapshot.records)
    }

    pub fn is_suspended(&self, n: usize, user: usize) -> bool {
        let records = self.records(n);
        records.is_some_and(|it| it.get(RecordKind::Suspension, &mailbox(user)).is_some())
    }

    fn suspend(&mut self, n: usize, user: usize, is_suspended: bool) {
        let change = RecordChange {
            kind: RecordKind::Suspension,
            key: mailbox(user),
            text: is_suspended.then(|| "a test".to_owned()),
        };
        self.ask(n, &Request::Record(change));
    }

    /// What `homing user suspend` and `homing user resume` wait for.
    fn is_confirmed(&self, user: usize, is_suspended: bool) -> bool {
        (0..self.options.proxies).all(|n| {
            let records = self.records(n);
            records.is_some_and(|it| it.is_saved(RecordKind::Suspension, &mailbox(user)))
                && self.is_suspended(n, user) == is_suspended
        })
    }
}

/// An operator suspends and resumes users at any proxy, and repeats a command until it is confirmed. Returns how
/// many were.
fn operate(world: &mut World, rng: &mut Rng, seed: u64) -> usize {
    let proxies = world.options.proxies;
    // By user: whether the last command was a suspension, and whether it is confirmed.
    let (mut wanted, mut confirmed) = (BTreeMap::<usize, (bool, bool)>::new(), 0);
    for _ in 0..600 {
        let user = rng.index(6);
        if rng.percent(10) {
            let (is_suspended, is_done) = wanted.get(&user).copied().unwrap_or((false, true));
            wanted.insert(user, (is_suspended != is_done, false));
            world.suspend(rng.index(proxies), user, is_suspended != is_done);
        }
        world.run_until(world.now + rng.below(SECOND));
        for (&user, (is_suspended, is_done)) in &mut wanted {
            if !*is_done && world.is_confirmed(user, *is_suspended) {
                (*is_done, confirmed) = (true, confirmed + 1);
            }
            // A repeated suspension that is still on its way may undo a resume, which is the safe side.
            if *is_done && *is_suspended {
                let mut running = (0..proxies).filter(|&n| world.records(n).is_some());
                let has_session = world.sessions.values().any(|it| it.user == user);
                assert!(
                    running.all(|n| world.is_suspended(n, user)),
                    "seed {seed}: user {user}"
                );
                assert!(!has_session, "seed {seed}: user {user} has a session");
            }
        }
    }
    confirmed
}

#[test]
fn a_confirmed_suspension_holds_everywhere_in_seeds_with_crashes_and_partitions() {
    let seeds = crate::scenario_seeds(SEEDS);
    let mut confirmed = 0;
    for seed in 0..seeds {
        let mut world = busy(seed, |options| options.strict = false);
        world.options.fault_every = 40 * SECOND;
        world.options.faults = vec![
            Fault::Cut,
            Fault::Partition,
            Fault::LinkCut,
            Fault::Crash,
            Fault::PowerLoss,
            Fault::Pause,
        ];
        world.after(0, Event::Fault);
        confirmed += operate(&mut world, &mut Rng::new(seed), seed);
        // One more fault is planned already.
        world.options.fault_every = 1_000_000 * SECOND;
        world.run_until(world.now + 400 * SECOND);
        assert_eq!(world.violation, None, "seed {seed}");
        let files =
            Vec::from_iter((0..world.options.proxies).map(|n| &world.nodes[n].records_file));
        assert!(
            files.iter().all(|it| *it == files[0]),
            "seed {seed}: the disks differ"
        );
    }
    assert!(
        confirmed as u64 > 10 * seeds,
        "only {confirmed} commands were confirmed"
    );
}

#[test]
fn a_proxy_that_was_off_has_the_suspension_before_it_places_anybody() {
    for seed in 0..SEEDS {
        let mut world = busy(seed, |options| {
            (options.proxies, options.strict) = (3, false)
        });
        world.disturbed = u64::MAX / 4;
        world.suspend(0, 1, true);
        world.run_until(world.now + 10 * SECOND);
        world.stop(2, false);
        world.suspend(0, 0, true);
        world.suspend(1, 1, false);
        world.run_until(world.now + 10 * SECOND);
        world.boot(2);
        assert!(
            world.is_suspended(2, 1),
            "seed {seed}: its disk has lost it"
        );
        let places = |world: &World| {
            let snapshot = &world.nodes[2].process.as_ref().unwrap().table.snapshot;
            snapshot.handshaked || snapshot.asks
        };
        for _ in 0..20_000 {
            world.run_until(world.now + MS);
            assert!(!places(&world) || world.is_suspended(2, 0), "seed {seed}");
        }
        assert!(
            places(&world) && (0..3).all(|n| !world.is_suspended(n, 1)),
            "seed {seed}"
        );
    }
}

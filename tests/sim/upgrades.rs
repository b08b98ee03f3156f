//! Upgrades during commands: the command completes, logins go on, and fencing keeps its promise.

use std::collections::BTreeSet;
use std::num::NonZeroU32;
use std::sync::Arc;
use std::time::Duration;

use homing_core::records::RecordKind;
use homing_core::ring::{
    Answer, Graceful, Input, LEASE, Permission, Request, RestoredRecords, Ticket, TierCommand,
    stored_locators,
};
use homing_core::users::{Home, shard_of};
use homing_core::{Mono, UserHash};
use homing_wire::identity::BackendId;
use homing_wire::time::nanos;

use crate::flush::busy;
use crate::node::{Process, backend_ip};
use crate::options::{MS, SECOND};
use crate::past::save;
use crate::rng::Rng;
use crate::trace::say;
use crate::world::World;
use crate::{Outcome, finish, number, run_all};

/// `HOMING_SIM_SEEDS` of a run that does not set it. The tests here take a tenth of that number.
const SEEDS: u64 = 50;
/// How long the old process waits for users who are being moved.
const MOVES_LIMIT: u64 = 40 * SECOND;
/// The longest that a proxy may hold up the login of a new user. Each dark proxy that is dialled costs 1.5 s.
const LONGEST_PAUSE: u64 = 6 * SECOND;
/// From the end of a delivery until its user can log in at the new backend. A presumed lease would hold it for 32 s.
const COMPLETED: u64 = 12 * SECOND;
const STEP: u64 = 50 * MS;
/// What a process gets that inherits no lease.
const FIRST_LEASE: Duration = Duration::from_secs(10);

/// What the old process tells the new one of the other proxies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Transferred {
    Whole,
    /// As for a process that stands in for one that has died.
    Nothing,
    /// A bug: it does not say which leases it has granted.
    WithoutGrants,
}

impl World {
    /// Gives a proxy a listener for deliveries, and deliveries in progress for these users alone.
    fn set_deliveries(&mut self, n: usize, users: BTreeSet<UserHash>) {
        let process = self.nodes[n].process.as_mut().expect("it runs");
        process.table.deliveries = Some(users);
        self.feed(n, Input::Tick);
    }

    /// Whether sessions are being ended at a proxy.
    fn is_ending_sessions(&self, n: usize) -> bool {
        let mut flags = self.nodes[n].process.iter().flat_map(|old| &old.flags);
        let mut sessions = self.sessions.values();
        // Mail threads end the sessions at the other side of a pair before they hand any over.
        let mut process = self.nodes[n].process.iter();
        let is_switching =
            self.options.has_standby && process.any(|old| !old.table.ending.is_empty());
        is_switching
            || flags.any(|(_, flags)| flags.killing.is_some())
            || sessions.any(|session| session.at.node == n && session.doomed)
    }

    /// Upgrades a proxy as control does. False: the upgrade was given up, or the proxy has failed meanwhile.
    pub fn upgrade(&mut self, n: usize, transferred: Transferred) -> bool {
        let old = self.nodes[n].at(n);
        let is_there = |world: &World| {
            let node = &world.nodes[n];
            node.at(n) == old && node.process.is_some()
        };
        let stands_still = |world: &World| world.nodes[n].paused_until > world.now;
        if !is_there(self) || stands_still(self) {
            return false;
        }
        say!(self, "[{n}] is upgraded: {transferred:?}");
        self.feed(n, Input::Upgrading(true));
        self.feed(n, Input::Hurry);
        let limit = self.now + MOVES_LIMIT;
        self.pass(5 * STEP);
        while self.violation.is_none() && is_there(self) {
            // Its commands are set aside for as long as the upgrade waits, also those that come meanwhile.
            for asked in self.asked.values_mut().filter(|asked| asked.at == old) {
                asked.since = limit;
            }
            if stands_still(self) || self.is_ending_sessions(n) && self.now < limit {
                self.pass(STEP);
            } else if self.is_ending_sessions(n) {
                self.feed(n, Input::Upgrading(false));
                break;
            } else {
                self.commit_upgrade(n, transferred);
                return true;
            }
        }
        false
    }

    /// The listener stays open in an upgrade, so the new process is there at once.
    fn commit_upgrade(&mut self, n: usize, transferred: Transferred) {
        self.drain(n);
        self.visit_lost(n);
        self.nodes[n].memory = Some(save(self, n));
        let is_drained = self.is_drained(n);
        let now = self.nodes[n].clocks(self.now).mono;
        let old = self.nodes[n].process.as_mut().expect("it runs");
        let commands = old.ring.waiting_commands().to_vec();
        let drains = Arc::clone(&old.ring.snapshot().drains);
        let snapshot = old.ring.snapshot();
        let records = RestoredRecords {
            locators: stored_locators(snapshot),
            unsaved: [
                RecordKind::Removal,
                RecordKind::Serving,
                RecordKind::GivenUp,
                RecordKind::LostRing,
                RecordKind::Disabling,
            ]
            .into_iter()
            .flat_map(|kind| snapshot.records.unsaved_lines(kind))
            .collect(),
            horizon: Some(snapshot.expiry.horizon().into()),
            ..RestoredRecords::default()
        };
        // As in the frame of an upgrade, a lease lasts no longer than a new one.
        let (lease, lease_end) = match old.ring.permission() {
            Permission::Leased(until) => (
                until.unwrap_or_default().min(now + LEASE),
                old.lease_end.min(self.now + nanos(LEASE)),
            ),
            Permission::Excluded => (Mono(0), 0),
            _ => (now + FIRST_LEASE, self.now + nanos(FIRST_LEASE)),
        };
        let deliveries = old.table.deliveries.take();
        let connections = self.processes.are_kept.then(|| old.table.hand_over());
        let votes = old.ring.saved_votes();
        let rules = old.ring.rules_lines();
        let mut knowledge = old.ring.save_for_upgrade();
        if transferred == Transferred::WithoutGrants {
            knowledge.grants.leases.clear();
        }
        self.take_leave(n);
        self.halt(n, false);
        let tickets = Vec::from_iter(commands.iter().map(|command| Ticket(command.ticket)));
        self.boot_with(n, |new| {
            new.table.deliveries = deliveries;
            if let Some(connections) = connections {
                new.table.take_over(connections);
            }
            new.ring.recall_drains(&drains);
            new.ring.restore_records(&records, &mut new.table);
            if let Some(votes) = votes {
                new.ring.recall_votes(votes);
            }
            new.ring.restore_commands(commands, is_drained);
            new.ring.restore_lease(lease);
            new.lease_end = lease_end;
            new.ring.restore_rules(&rules, &mut new.table);
            if transferred != Transferred::Nothing {
                new.ring.restore_knowledge(knowledge);
            }
        });
        if is_drained {
            self.set_drained(n, true);
        }
        for ticket in tickets {
            let asked = self.asked.get_mut(&ticket).expect("it is not answered");
            asked.at = self.nodes[n].at(n);
            asked.since = self.now;
        }
        self.feed(n, Input::Upgrading(false));
        self.wake_mail_threads(n);
    }

    /// Where a proxy would send this user's login now. `None`: the login waits, or is refused.
    pub fn login_goes_to(&self, n: usize, hash: UserHash) -> Option<BackendId> {
        let node = &self.nodes[n];
        let table = &node.process.as_ref()?.table;
        let key = Process::key(&table.snapshot, hash.0, 0)?;
        let wall = node.clocks(self.now).wall;
        let known = table.shards[shard_of(hash)].peek(key, wall, &table.snapshot);
        match Home::of(known, key, &table.snapshot) {
            Home::At(backend) if self.may_relay(n) => Some(backend),
            _ => None,
        }
    }

    /// Runs until all these proxies would let a new user in. Returns how long that has taken, or about a minute.
    fn await_logins(&mut self, proxies: &[usize]) -> u64 {
        let begun = self.now;
        let user = self.new_user();
        let hash = UserHash(self.users.remove(user).hash);
        loop {
            self.pass(STEP);
            let is_open = |&n: &usize| self.login_goes_to(n, hash).is_some();
            if proxies.iter().all(is_open) || self.now > begun + 60 * SECOND {
                return self.now - begun;
            }
        }
    }
}

/// A ring with logins, of which the proxies from `living` on have been dead for a minute.
fn ring(seed: u64, fencing: bool, proxies: usize, living: usize) -> World {
    let mut world = busy(seed, |options| {
        options.fencing = fencing;
        options.proxies = proxies;
        options.proxied = 100;
        options.expire_secs = 900;
        options.login_every = SECOND;
        options.latency = (MS / 10, 5 * MS);
        options.kick_time = 10 * MS;
        options.flush_script = false;
        options.shared_ip = false;
    });
    for n in living..proxies {
        let is_dark = world.rng.percent(50);
        world.stop(n, is_dark);
    }
    world.pass(60 * SECOND);
    world
}

/// A new user with a session at this proxy, and its backend. Nobody else logs in under that name.
fn settled_user(world: &mut World, n: usize) -> (UserHash, BackendId) {
    let user = world.new_user();
    world.login(n, 0, user);
    world.pass(SECOND);
    let (backend, _) = world.known_at(n, user).expect("it has logged in");
    (UserHash(world.users[user].hash), backend)
}

fn other_backend(than: BackendId) -> BackendId {
    let mut backends = (0..).map(backend_ip);
    backends
        .find(|backend| *backend != than)
        .expect("they never end")
}

/// Gives a move, flush or drain, graceful or not, that takes the user off its backend.
fn give_command(world: &mut World, asker: usize, user: UserHash, from: BackendId) {
    let mut request = match world.rng.below(3) {
        0 => Request::Command(TierCommand::Move(user, other_backend(from))),
        1 => Request::Command(TierCommand::Drain(
            from,
            NonZeroU32::new(100).unwrap().into(),
        )),
        _ => {
            let no_weight = TierCommand::UpdateBackend {
                backend: from,
                tag: None,
                weight: Some(0),
            };
            world.ask(asker, &Request::Command(no_weight));
            world.pass(SECOND);
            Request::ResetUsers {
                backend: Some(from),
                max: None,
            }
        }
    };
    if world.rng.percent(40) {
        request = Request::Graceful(Graceful {
            rate: None,
            request: Box::new(request),
            user,
            seconds: world.rng.pick(&[2, 8, 600]),
        });
    }
    world.last_answer = None;
    world.ask(asker, &request);
}

fn command_under_upgrades(seed: u64) {
    let mut rng = Rng::new(!seed);
    let fencing = rng.percent(50);
    let proxies = rng.pick(if fencing {
        &[3, 3, 4, 5]
    } else {
        &[1, 2, 3, 5]
    });
    let fewest = if fencing { proxies / 2 + 1 } else { 1 };
    let living = Vec::from_iter(0..fewest + rng.index(proxies - fewest + 1));
    let mut world = ring(seed, fencing, proxies, living.len());
    let holder = rng.pick(&living);
    let (user, from) = settled_user(&mut world, holder);
    world.set_deliveries(holder, [user].into());
    world.pass(SECOND);
    give_command(&mut world, rng.pick(&living), user, from);
    world.pass(SECOND);
    for _ in 0..2 {
        let upgraded = rng.pick(&living);
        assert!(world.upgrade(upgraded, Transferred::Whole), "seed {seed}");
        let pause = world.await_logins(&living);
        assert!(pause < LONGEST_PAUSE, "seed {seed}: {} ms", pause / MS);
        world.pass(rng.below(2 * SECOND));
    }
    let place = world.login_goes_to(holder, user);
    assert_eq!(place, Some(from), "seed {seed}: the delivery is cut");
    world.set_deliveries(holder, BTreeSet::new());
    world.pass(COMPLETED);
    assert_eq!(world.violation, None, "seed {seed}");
    assert_eq!(world.last_answer, Some(Answer::Done), "seed {seed}");
    for n in living {
        let place = world.login_goes_to(n, user);
        assert!(
            place.is_some_and(|backend| backend != from),
            "seed {seed}: {place:?}"
        );
    }
}

fn seeds() -> std::ops::Range<u64> {
    let from = number("HOMING_SIM_FROM", 0);
    from..from + number("HOMING_SIM_SEEDS", SEEDS).div_ceil(10)
}

#[test]
fn commands_complete_and_logins_go_on_in_seeds_with_upgrades() {
    seeds().for_each(command_under_upgrades);
}

#[test]
fn the_last_proxy_of_two_waits_for_the_other_only_if_nothing_is_transferred() {
    let pause = |transferred| {
        let mut world = ring(1, false, 2, 1);
        assert!(world.upgrade(0, transferred));
        world.await_logins(&[0])
    };
    assert_eq!(pause(Transferred::Whole), STEP);
    assert!(pause(Transferred::Nothing) > 20 * SECOND);
}

/// A proxy is cut off. Both others are upgraded, and then move a user who has a session there.
#[test]
fn an_upgrade_forgets_no_lease_that_it_has_granted() {
    let held_for = |transferred: Transferred| {
        let mut world = ring(1, true, 3, 3);
        let (user, from) = settled_user(&mut world, 2);
        world.isolate(2);
        let cut = world.now;
        world.pass(12 * SECOND);
        for n in [0, 1] {
            assert!(world.upgrade(n, transferred));
            world.await_logins(&[0, 1]);
        }
        let to = other_backend(from);
        world.ask(0, &Request::Command(TierCommand::Move(user, to)));
        while world.login_goes_to(0, user) != Some(to) {
            assert!(world.now < cut + 90 * SECOND, "{transferred:?}");
            world.pass(STEP);
        }
        (world.now - cut) / SECOND
    };
    assert!((31..=34).contains(&held_for(Transferred::Whole)));
    assert!(held_for(Transferred::Nothing) > 34);
    assert!(held_for(Transferred::WithoutGrants) < 30);
}

/// A seed of `fencing.rs`, with an upgrade every few seconds. A quarter of those transfers nothing.
fn run_with_upgrades(seed: u64, is_printed: bool) -> Outcome {
    let mut rng = Rng::new(!seed);
    finish(seed, World::fenced(seed, None, is_printed), |world| {
        while world.violation.is_none() && world.now < world.options.run {
            world.pass(rng.below(15 * SECOND));
            let transferred = match rng.percent(25) {
                true => Transferred::Nothing,
                false => Transferred::Whole,
            };
            world.upgrade(rng.index(world.options.proxies), transferred);
        }
        world.run_until(world.options.run + 45 * SECOND);
    })
}

#[test]
fn fencing_keeps_its_promise_in_seeds_with_upgrades_and_faults() {
    let is_printed = seeds().count() == 1;
    for outcome in run_all(seeds(), |seed| run_with_upgrades(seed, is_printed)) {
        assert_eq!(outcome.violation, None, "HOMING_SIM_FROM={}", outcome.seed);
    }
}

/// Commands have taken the old process's numbers ahead of the clock, and its last SYNC is on its way.
#[test]
fn the_first_sync_after_an_upgrade_is_not_dropped_as_old() {
    assert_eq!(run_with_upgrades(332, false).violation, None);
}

/// A proxy loses its power, starts again, and is upgraded at once without a transfer of what it knows. Then a user of
/// the first process is moved.
#[test]
fn an_upgrade_that_transfers_nothing_waits_for_the_bytes_of_a_crashed_process() {
    let mut world = ring(1, true, 3, 3);
    let (user, from) = settled_user(&mut world, 1);
    world.stop(1, false);
    let crash = world.now;
    world.boot(1);
    world.await_logins(&[0, 1, 2]);
    assert!(world.upgrade(1, Transferred::Nothing));
    world.await_logins(&[0, 1, 2]);
    assert!(world.now < crash + 5 * SECOND);
    let to = other_backend(from);
    world.ask(0, &Request::Command(TierCommand::Move(user, to)));
    while world.login_goes_to(0, user) != Some(to) {
        assert!(world.now < crash + 30 * SECOND);
        world.pass(STEP);
    }
    assert!(world.now >= crash + 10 * SECOND);
    assert_eq!(world.violation, None);
}

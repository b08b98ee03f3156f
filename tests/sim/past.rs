//! All proxies were off, one of them for longer, and start together from what each has on its disk: the
//! later command counts (docs/protocol/ring-extensions.md, stamps).

use homing_core::Wall;
use homing_core::ring::TierCommand;
use homing_core::state::{SavedBackend, SavedUser};
use homing_core::users::shard_of;
use homing_core::{UserHash, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::Stamps;

use crate::node::{Process, backend_ip};
use crate::options::{Fault, MS, SECOND};
use crate::rng::Rng;
use crate::size::calm;
use crate::world::{Event, World};

/// What a proxy has on its disk.
#[derive(Clone, Debug)]
pub struct Memory {
    pub backends: Vec<SavedBackend>,
    pub gone: Vec<(BackendId, Wall)>,
    pub clocks_differ: bool,
    users: Vec<(BackendId, SavedUser)>,
}

impl Memory {
    fn of(process: &Process) -> Memory {
        let backends = process.ring.backends();
        let saved = backends.iter().map(|it| SavedBackend {
            id: it.id,
            name: it.name.clone(),
            tag: backends.tag_name(it.tag).to_vec(),
            weight: it.weight,
            down: it.down,
            mark: None,
            last_updown_change: it.last_updown_change,
            stamps: Stamps {
                ordered: it.ordered.0,
                emptied: it.emptied.0,
            },
        });
        let entries = process
            .table
            .shards
            .iter()
            .flat_map(|shard| shard.entries());
        let users = entries.filter_map(|entry| {
            let backend = backends.by_slot(entry.backend())?;
            Some((backend.id, SavedUser::new(entry.key().hash, entry.stamp())))
        });
        Memory {
            backends: saved.collect(),
            gone: backends.gone().collect(),
            clocks_differ: process.ring.snapshot().clocks_differ,
            users: users.collect(),
        }
    }

    /// As the first release saves it.
    fn without_stamps(mut self) -> Memory {
        for backend in &mut self.backends {
            backend.stamps = Stamps::default();
        }
        self.gone.clear();
        self
    }

    /// Without any sign that the writer's clock was wrong: times in the future are `now`.
    pub fn trusted(mut self, now: Wall) -> Memory {
        for backend in &mut self.backends {
            backend.last_updown_change = backend.last_updown_change.min(now);
            backend.stamps.ordered = backend.stamps.ordered.min(now.0);
            backend.stamps.emptied = backend.stamps.emptied.min(now.0);
        }
        for (_, when) in &mut self.gone {
            *when = now.min(*when);
        }
        self.clocks_differ = false;
        self
    }

    /// The users, as the thread of the ring takes them in.
    pub fn recall(&self, process: &mut Process, now: Wall) {
        let snapshot = std::sync::Arc::clone(process.ring.snapshot());
        for (id, user) in &self.users {
            let Some(backend) = process.ring.backends().find(*id) else {
                continue;
            };
            let (tag, slot, hash) = (backend.tag, backend.slot, user.hash());
            process.table.touch(shard_of(hash), |shard| {
                shard.recall(
                    UserKey { tag, hash },
                    slot,
                    user.stamp(),
                    now,
                    &snapshot,
                    || Ok(()),
                )
            });
        }
    }
}

const MOVED: usize = 6;
const ADDED: u8 = 200;

fn pass(world: &mut World, time: u64) {
    let until = world.now + time;
    world.run_until(until);
}

pub fn save(world: &World, n: usize) -> Memory {
    Memory::of(world.nodes[n].process.as_ref().unwrap())
}

fn order(world: &mut World, command: TierCommand) {
    assert!(world.give_command(0, command));
    pass(world, 4 * SECOND);
}

/// One proxy is off while the others have commands; then all are off, and start `gap` after each other from the
/// one at `first` on.
fn after_a_power_cut(proxies: usize, first: usize, gap: u64, stamps: bool) -> World {
    let turns = (0..proxies).map(|n| (n + proxies - first) % proxies);
    let starts: Vec<u64> = turns.map(|turn| turn as u64 * gap).collect();
    let mut world = power_cut(calm(proxies), &starts, stamps);
    pass(&mut world, 100 * SECOND);
    world
}

/// Runs a power cut up to where the proxies start, each after its own time.
fn power_cut(mut world: World, starts: &[u64], stamps: bool) -> World {
    let proxies = starts.len();
    for user in 0..2 * MOVED {
        world.login(0, 0, user);
        pass(&mut world, 20 * MS);
    }
    pass(&mut world, 2 * SECOND);
    let off = proxies - 1;
    let old = save(&world, off);
    world.stop(off, false);
    pass(&mut world, 90 * SECOND);
    order(&mut world, TierCommand::Down(backend_ip(0)));
    order(&mut world, weight(backend_ip(1), 3));
    order(&mut world, TierCommand::Remove(backend_ip(2)));
    order(&mut world, weight([10, 0, 0, ADDED].into(), 70));
    for user in 0..MOVED {
        let hash = UserHash(world.users[user].hash);
        order(&mut world, TierCommand::Move(hash, backend_ip(3)));
    }
    let mut files: Vec<Memory> = (0..off).map(|n| save(&world, n)).collect();
    files.push(old);
    for n in 0..off {
        world.stop(n, true);
    }
    pass(&mut world, 5 * SECOND);
    for (n, file) in files.into_iter().enumerate() {
        let file = if stamps { file } else { file.without_stamps() };
        world.nodes[n].memory = Some(file);
        world.after(starts[n], Event::Boot(n));
    }
    world
}

fn weight(backend: BackendId, weight: u32) -> TierCommand {
    let weight = Some(weight);
    TierCommand::SetBackend {
        backend,
        tag: None,
        weight,
    }
}

/// What is not as it was ordered.
fn lost(world: &World) -> Option<String> {
    if let Some(text) = world.disagreement() {
        return Some(text);
    }
    for n in 0..world.options.proxies {
        let backends = world.nodes[n].process.as_ref().unwrap().ring.backends();
        let rows: Vec<_> = backends
            .iter()
            .map(|it| (it.id, it.weight, it.down))
            .collect();
        let wanted = [
            (backend_ip(0), 10, true),
            (backend_ip(1), 3, false),
            (backend_ip(3), 25, false),
            (backend_ip(4), 30, false),
            ([10, 0, 0, ADDED].into(), 70, false),
        ];
        if rows != wanted {
            return Some(format!("[{n}] {rows:?}"));
        }
        let known = (0..MOVED).map(|user| world.known_at(n, user).map(|it| it.0));
        let known: Vec<_> = known.collect();
        if known.iter().any(|it| *it != Some(backend_ip(3))) {
            return Some(format!("[{n}] users are at {known:?}"));
        }
    }
    None
}

#[test]
fn the_last_orders_count_when_all_start_from_files_of_different_age() {
    for proxies in [2, 3, 5] {
        for first in [0, proxies - 1] {
            for gap in [0, 3 * MS, 700 * MS] {
                let world = after_a_power_cut(proxies, first, gap, true);
                let text = format!("{proxies} directors, {first} first, {gap} ns apart");
                assert_eq!(lost(&world), None, "{text}");
                assert_eq!(world.violation, None, "{text}");
            }
        }
    }
}

/// A proxy was alone for longer than others are waited for, and serves with what is in its old file.
#[test]
fn who_served_alone_with_an_old_file_takes_the_last_orders_of_those_who_join() {
    for proxies in [2, 3] {
        let world = after_a_power_cut(proxies, proxies - 1, 25 * SECOND, true);
        assert_eq!(lost(&world), None, "{proxies} directors");
        assert_eq!(world.violation, None, "{proxies} directors");
    }
}

/// The tests above find what they are for.
#[test]
fn without_stamps_orders_are_lost() {
    let lost = |first| lost(&after_a_power_cut(3, first, 0, false)).is_some();
    assert!((0..3).any(lost));
}

/// Two of them are a complete ring before they have compared anything with the one that has served alone.
#[test]
fn the_last_commands_count_in_seeds_that_cut_connections_while_proxies_meet() {
    for seed in 0..crate::scenario_seeds(50) {
        let mut world = calm(3);
        world.rng = Rng::new(seed);
        world.options.latency = (MS / 10, (1 + seed % 5) * 2 * MS);
        world.options.faults = vec![Fault::Cut];
        // None but those below.
        world.options.fault_every = u64::MAX / 16;
        let first = 25 * SECOND + world.rng.below(8000) * MS;
        let gap = world.rng.below(600) * MS;
        let mut world = power_cut(world, &[first, first + gap, 0], true);
        for _ in 0..6 {
            let at = first + world.rng.below(gap + 60 * MS);
            world.after(at, Event::Fault);
        }
        pass(&mut world, 100 * SECOND);
        assert_eq!(world.stats.faults, 6);
        assert_eq!(lost(&world), None, "seed {seed}");
    }
}

/// Some, or each, have served alone for a while, with what was on their disks.
#[test]
fn the_last_orders_count_when_proxies_were_apart() {
    for seed in crate::sample(40) {
        let mut world = calm(3);
        world.rng = Rng::new(seed);
        let mut world = power_cut(world, &[MS, 2 * MS, 3 * MS], true);
        let apart = match seed % 4 {
            0 => {
                // Only the one that is apart has the commands.
                world.nodes[1].memory = world.nodes[2].memory.clone();
                &BETWEEN_ALL[..4]
            }
            1 => &BETWEEN_ALL[..4],
            2 => &BETWEEN_ALL[2..],
            _ => &BETWEEN_ALL,
        };
        world.blocked.extend(apart);
        pass(&mut world, 60 * SECOND);
        world.blocked.clear();
        pass(&mut world, 100 * SECOND);
        assert_eq!(lost(&world), None, "seed {seed}");
        assert_eq!(world.violation, None, "seed {seed}");
    }
}

const BETWEEN_ALL: [(usize, usize); 6] = [(0, 1), (1, 0), (0, 2), (2, 0), (1, 2), (2, 1)];

/// After a power cut one proxy is cut off from the two others, and serves with an older file.
#[test]
fn what_was_ordered_since_a_start_counts_more_than_what_another_one_remembers() {
    for seed in crate::sample(50) {
        let mut world = calm(3);
        world.rng = Rng::new(seed);
        let users = 0..20;
        for user in users.clone() {
            world.login(0, 0, user);
            pass(&mut world, 20 * MS);
        }
        pass(&mut world, 2 * SECOND);
        let old = save(&world, 2);
        world.stop(2, true);
        pass(&mut world, 30 * SECOND);
        let place = |user: usize| backend_ip(user % 5);
        let move_user = |world: &mut World, user: usize| {
            let hash = UserHash(world.users[user].hash);
            order(world, TierCommand::Move(hash, place(user)));
        };
        (0..10).for_each(|user| move_user(&mut world, user));
        let files = [save(&world, 0), save(&world, 1), old];
        world.stop(0, true);
        world.stop(1, true);
        world.blocked.extend(&BETWEEN_ALL[2..]);
        for (n, file) in files.into_iter().enumerate() {
            world.nodes[n].memory = Some(file);
            world.after(SECOND, Event::Boot(n));
        }
        pass(&mut world, 40 * SECOND);
        (10..20).for_each(|user| move_user(&mut world, user));
        pass(&mut world, 30 * SECOND);
        world.blocked.clear();
        pass(&mut world, 60 * SECOND);
        assert_eq!(world.disagreement(), None, "seed {seed}");
        for n in 0..3 {
            let known = |user| world.known_at(n, user).map(|it| it.0);
            let lost = users
                .clone()
                .filter(|&user| known(user) != Some(place(user)));
            assert_eq!(
                lost.collect::<Vec<_>>(),
                [0; 0],
                "seed {seed}, director {n}"
            );
        }
    }
}

/// Each finds its own commands and places the later ones, by a clock that is wrong. They agree, and say nothing more.
#[test]
fn proxies_whose_clocks_differ_agree_after_they_were_apart() {
    for skew in [5, 12, 25, 35, 60] {
        for seed in crate::sample(8) {
            let mut world = calm(3);
            world.rng = Rng::new(seed);
            world.nodes[1].skew = -skew * SECOND as i64;
            world.nodes[2].skew = skew * SECOND as i64;
            let mut world = power_cut(world, &[0, MS, 2 * MS], true);
            world.blocked.extend(&BETWEEN_ALL[seed as usize % 3 * 2..]);
            pass(&mut world, 40 * SECOND);
            for n in 0..3 {
                world.login(n, 0, n);
                world.give_command(n, weight(backend_ip(3), 40 + n as u32));
                pass(&mut world, SECOND);
            }
            world.blocked.clear();
            pass(&mut world, 60 * SECOND);
            let text = format!("{skew} s, seed {seed}");
            assert_eq!(world.disagreement(), None, "{text}");
            let backends = world.nodes[0].process.as_ref().unwrap().ring.backends();
            let weight = backends.find(backend_ip(3)).map(|it| it.weight);
            assert!(matches!(weight, Some(40..=42)), "{text}: {weight:?}");
            for user in 0..2 * MOVED {
                let places = [0, 1, 2].map(|n| world.known_at(n, user).map(|it| it.0));
                assert_eq!(places, [places[0]; 3], "{text}, user {user}");
            }
            let before = world.stats.lines;
            pass(&mut world, 60 * SECOND);
            assert_eq!(world.stats.lines, before, "{text}");
        }
    }
}

/// One of three is cut off, while the others take a backend out of service and flush it.
#[test]
fn users_do_not_go_back_to_a_backend_that_was_emptied_while_a_proxy_was_apart() {
    for seed in 0..20 {
        let mut world = calm(3);
        world.rng = Rng::new(seed);
        let users = 0..30;
        for user in users.clone() {
            world.login(user % 3, 0, user);
            pass(&mut world, 20 * MS);
        }
        pass(&mut world, 20 * SECOND);
        let apart = seed as usize % 3;
        let pairs = BETWEEN_ALL
            .iter()
            .filter(|(a, b)| [*a, *b].contains(&apart));
        world.blocked.extend(pairs);
        pass(&mut world, 40 * SECOND);
        let at = (apart + 1) % 3;
        let emptied = backend_ip(seed as usize % 5);
        world.give_command(at, TierCommand::Down(emptied));
        pass(&mut world, 5 * SECOND);
        world.give_command(at, TierCommand::ForgetUsers(emptied));
        pass(&mut world, 5 * SECOND);
        for user in users.clone() {
            world.login(at, 0, user);
            pass(&mut world, 20 * MS);
        }
        pass(&mut world, 5 * SECOND);
        let place = |world: &World, n, user| world.known_at(n, user).map(|it| it.0);
        let placed: Vec<_> = users.clone().map(|user| place(&world, at, user)).collect();
        assert!(!placed.contains(&Some(emptied)) && !placed.contains(&None));
        world.blocked.clear();
        pass(&mut world, 60 * SECOND);
        assert_eq!(world.disagreement(), None, "seed {seed}");
        for n in 0..3 {
            let known: Vec<_> = users.clone().map(|user| place(&world, n, user)).collect();
            assert_eq!(known, placed, "seed {seed}, director {n}");
        }
    }
}

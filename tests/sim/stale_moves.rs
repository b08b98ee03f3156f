//! With fencing: a proxy is cut off just as it moves a user, so the majority never learns of the move. The user keeps
//! a session at the old backend there. No proxy may let the user in at the new one when the parts meet.

use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use homing_core::UserHash;
use homing_core::ring::{Limits, TierCommand};
use homing_wire::identity::BackendId;

use crate::node::limits;
use crate::number;
use crate::options::{MS, Options, SECOND};
use crate::rng::Rng;
use crate::sessions::Session;
use crate::size::calm_options;
use crate::world::{Event, World};

const SEEDS: u64 = 12;
const OLD: BackendId = BackendId::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 2)));
/// The lower address would win a conflict.
const NEW: BackendId = BackendId::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, 1)));

/// A calm ring, and a user with a lasting session at the first proxy.
struct Scene {
    world: World,
    user: usize,
}

impl Scene {
    /// Kicks are slow, so a login that does not wait for them is found.
    fn new(proxies: usize, seed: u64) -> Scene {
        let options = Options {
            fencing: true,
            strict: false,
            expire_secs: 180,
            late_kicks: 100,
            unanswered_kicks: 0,
            ..calm_options(proxies)
        };
        let mut world = World::of(options, (Rng::new(seed), Rng::new(!seed)), None, false);
        world.run_until(60 * SECOND + seed % 12 * 83 * MS);
        world.disturbed = u64::MAX / 4;
        let user = loop {
            let user = world.new_user();
            world.users[user].hash = u32::try_from(world.rng.between(1, 1 << 31)).unwrap();
            world.login(0, 0, user);
            if world.known_at(0, user).is_some_and(|it| it.0 == OLD) {
                break user;
            }
        };
        let session = Session {
            user,
            at: world.nodes[0].at(0),
            backend: OLD,
            since: world.now,
            doomed: false,
        };
        world.sessions.insert(u64::MAX, session);
        world.run_until(world.now + SECOND);
        Scene { world, user }
    }

    /// From now on only proxies of the same part reach each other.
    fn split(&mut self, parts: &[&[usize]]) {
        let part_of = |n| parts.iter().position(|part| part.contains(&n));
        let all = 0..self.world.options.proxies;
        let pairs = all.clone().flat_map(|a| all.clone().map(move |b| (a, b)));
        let cut = pairs.filter(|&(a, b)| part_of(a) != part_of(b));
        self.world.blocked = cut.collect();
    }

    /// As [`Scene::split`], and all connections are reset. So no part waits for a silent neighbour.
    fn split_with_resets(&mut self, parts: &[&[usize]]) {
        self.split(parts);
        for link in self.world.links.keys().copied().collect::<Vec<_>>() {
            self.world.after(0, Event::Ends(link, 0));
            self.world.after(0, Event::Ends(link, 1));
        }
    }

    fn move_at(&mut self, n: usize) {
        let hash = UserHash(self.world.users[self.user].hash);
        assert!(self.world.give_command(n, TierCommand::Move(hash, NEW)));
    }

    /// A proxy announces the move, and the ring is split before another one has read that.
    fn move_and_split(&mut self, n: usize, parts: &[&[usize]]) {
        self.move_at(n);
        self.world.await_announcement(n, self.user, NEW);
        self.split(parts);
    }

    /// The session at the first proxy refreshes the user meanwhile.
    fn wait(&mut self, time: u64) {
        self.world.run_until(self.world.now + time);
        self.world.refresh(0, self.user);
    }

    /// The links come back one by one, and the user tries every proxy all the time. Returns its final backend.
    fn heal(&mut self) -> Result<Option<BackendId>, String> {
        let (all, world) = (0..self.world.options.proxies, &mut self.world);
        let likely = world.rng.pick(&[2, 10, 100]);
        for step in 0..300 {
            for (a, b) in world.blocked.clone() {
                if step == 100 || world.rng.percent(likely) {
                    world.blocked.retain(|&it| it != (a, b) && it != (b, a));
                }
            }
            world.run_until(world.now + 100 * MS);
            for n in all.clone() {
                if world.may_relay(n) {
                    world.login(n, 0, self.user);
                }
            }
        }
        world.run_until(world.now + 60 * SECOND);
        if let Some(violation) = &world.violation {
            return Err(format!("{violation:?}"));
        }
        let home = |n| world.known_at(n, self.user).map(|it| it.0);
        let differs = |&n: &usize| !world.may_relay(n) || home(n) != home(0);
        match all.into_iter().find(differs) {
            Some(n) => Err(format!("[{n}] is fenced, or has the user on {:?}", home(n))),
            None => Ok(home(0)),
        }
    }
}

/// Plays a partition in every seed, and heals it. The user must end up on one of `homes`.
fn assert_ends_on(homes: &[BackendId], proxies: usize, partition: impl Fn(&mut Scene, u64)) {
    let failure = |seed| {
        let mut scene = Scene::new(proxies, seed);
        partition(&mut scene, seed);
        match scene.heal() {
            Ok(Some(home)) if homes.contains(&home) => None,
            other => Some(format!("seed {seed}: {other:?}")),
        }
    };
    let seeds = 0..number("HOMING_SIM_SEEDS", SEEDS);
    let failures: Vec<String> = seeds.filter_map(failure).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_move_that_only_a_fenced_proxy_knows_is_void() {
    assert_ends_on(&[OLD], 3, |scene, _| {
        scene.move_and_split(2, &[&[0, 1], &[2]]);
        scene.wait(25 * SECOND);
    });
}

#[test]
fn two_fenced_proxies_do_not_remind_each_other_of_their_move() {
    assert_ends_on(&[OLD], 5, |scene, seed| {
        scene.move_and_split(3 + usize::from(seed % 2 == 1), &[&[0, 1, 2], &[3, 4]]);
        scene.wait(60 * SECOND);
    });
}

#[test]
fn a_fenced_proxy_does_not_pass_its_move_to_another_fenced_one() {
    assert_ends_on(&[OLD], 5, |scene, seed| {
        scene.move_and_split(3 + usize::from(seed % 2 == 1), &[&[0, 1, 2], &[3], &[4]]);
        scene.wait(25 * SECOND);
        scene.split(&[&[0, 1, 2], &[3, 4]]);
        scene.wait(20 * SECOND);
    });
}

/// The new process learns of the move while the mover still has its lease. Either backend may count in the end.
#[test]
fn a_joining_proxy_tells_the_majority_of_a_move_that_it_holds() {
    assert_ends_on(&[OLD, NEW], 5, |scene, seed| {
        let (mover, joiner) = [(3, 4), (4, 3)][usize::from(seed % 2 == 1)];
        scene.move_and_split(mover, &[&[0, 1, 2], &[3, 4]]);
        scene.world.stop(joiner, false);
        scene.wait(SECOND);
        scene.world.boot(joiner);
        scene.wait((8 + seed % 16) * SECOND);
        scene.split(&[&[0, 1, 2, joiner], &[mover]]);
        scene.wait(15 * SECOND);
    });
}

/// The move has a majority at first. But the third proxy forgets it, and renews the lease of the one that missed it.
#[test]
fn a_proxy_that_restarts_is_no_witness_of_an_earlier_move() {
    assert_ends_on(&[OLD, NEW], 3, |scene, seed| {
        scene.split_with_resets(&[&[0], &[1, 2]]);
        scene.wait(4 * SECOND);
        scene.move_at(1);
        scene.wait(3 * SECOND);
        scene.world.stop(2, false);
        scene.split_with_resets(&[&[0, 2], &[1]]);
        scene.world.boot(2);
        scene.wait((10 + seed % 6) * SECOND);
        scene.split_with_resets(&[&[0], &[1, 2]]);
        for _ in 0..40 {
            scene.wait(SECOND);
            if scene.world.may_relay(1) {
                scene.world.login(1, 0, scene.user);
            }
        }
    });
}

/// With a long `move_timeout` the move outlives the lease, and its proxy repeats the user every 60 s.
#[test]
fn a_fenced_proxy_does_not_announce_the_user_of_a_long_move() {
    assert_ends_on(&[OLD], 3, |scene, seed| {
        let world = &mut scene.world;
        let limits = Limits {
            move_limit: Duration::from_secs(100),
            ..limits(&world.options, world.nodes[2].clocks(world.now))
        };
        let ring = &mut world.nodes[2].process.as_mut().unwrap().ring;
        ring.set_limits(limits);
        world.options.late_kicks = 0;
        scene.move_and_split(2, &[&[0, 1], &[2]]);
        scene.world.options.late_kicks = 100;
        scene.wait(50 * SECOND + seed % 12 * 800 * MS);
        // It reaches its right some time before its left reaches it.
        scene.world.blocked = [(1, 2), (2, 1)].into();
        scene.wait(11 * SECOND);
    });
}

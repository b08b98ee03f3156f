//! A backend that is down is flushed: afterwards nobody is there, whatever was under way.

use homing_core::UserHash;
use homing_core::ring::{Request, TierCommand};
use homing_wire::identity::BackendId;

use crate::node::backend_ip;
use crate::options::{MS, Options, SECOND, Split};
use crate::rng::Rng;
use crate::world::World;

const SEEDS: u64 = 30;
/// What an answer to an operator may be ahead of what the others have heard.
const HEARD: u64 = 2 * SECOND;

/// A ring without faults, slow or not, with logins and short expiry, so that users are confirmed too.
pub fn busy(seed: u64, change: impl FnOnce(&mut Options)) -> World {
    let mut rng = Rng::new(seed);
    let mut options = Options {
        proxies: rng.pick(&[1, 2, 3, 5]),
        users: 30,
        tags: 1,
        backends: 4,
        expire_secs: rng.pick(&[10, 30, 60]),
        run: u64::MAX / 2,
        login_every: 200 * MS,
        strict: true,
        split: Split::Whole,
        window: 65536,
        skew: 0,
        note_capacity: 1000,
        output_buffer: 10 << 20,
        user_limit: 1 << 20,
        faults: Vec::new(),
        command_every: 0,
        old: None,
        ..Options::draw(&mut rng)
    };
    change(&mut options);
    let mut world = World::of(options, (rng, Rng::new(!seed)), None, false);
    world.run_until(60 * SECOND);
    assert_eq!(world.disagreement(), None, "seed {seed}");
    world
}

/// Some users are ordered to a backend, by any proxies.
fn send_users(world: &mut World, to: BackendId) {
    for _ in 0..world.rng.between(1, 8) {
        let user = world.rng.index(world.options.users.min(world.users.len()));
        let at = world.rng.index(world.options.proxies);
        let hash = UserHash(world.users[user].hash);
        world.give_command(at, TierCommand::Move(hash, to));
    }
}

/// A backend is set down and flushed by one proxy.
fn empty(world: &mut World, backend: BackendId) {
    let at = world.rng.index(world.options.proxies);
    world.ask(at, &Request::Command(TierCommand::Down(backend)));
    let id = Some(backend);
    world.ask(
        at,
        &Request::ResetUsers {
            backend: id,
            max: None,
        },
    );
}

/// Who is on one of these backends as far as some proxy knows.
pub fn left_behind(world: &World, backends: &[BackendId]) -> Option<String> {
    (0..world.options.proxies).find_map(|n| {
        let known = |user| world.known_at(n, user).map(|known| known.0);
        let left = (0..world.users.len())
            .find(|&user| known(user).is_some_and(|backend| backends.contains(&backend)));
        left.map(|user| format!("[{n}] has user {user} on {:?}", known(user)))
    })
}

/// From the answers on nobody is there, for as long as a move or a confirmation may be under way.
fn assert_empty(world: &mut World, backends: &[BackendId], seed: u64) {
    let begun = world.now;
    while !world.asked.is_empty() {
        assert!(world.now < begun + 120 * SECOND, "seed {seed}: no answer");
        world.run_until(world.now + 10 * MS);
    }
    world.run_until(world.now + HEARD);
    for _ in 0..80 {
        assert_eq!(left_behind(world, backends), None, "seed {seed}");
        world.run_until(world.now + SECOND / 2);
    }
    assert_eq!(world.violation, None, "seed {seed}");
}

#[test]
fn nobody_is_left_on_a_backend_to_which_users_were_being_moved() {
    for seed in crate::sample(SEEDS) {
        let mut world = busy(seed, |_| {});
        send_users(&mut world, backend_ip(0));
        let pause = world.rng.pick(&[0, 10 * MS, SECOND, 3 * SECOND]);
        world.run_until(world.now + pause);
        empty(&mut world, backend_ip(0));
        assert_empty(&mut world, &[backend_ip(0)], seed);
    }
}

#[test]
fn nobody_is_left_on_either_of_two_backends_that_die_one_after_the_other() {
    for seed in crate::sample(SEEDS) {
        let mut world = busy(seed, |_| {});
        empty(&mut world, backend_ip(0));
        let pause = world.rng.below(2 * SECOND);
        world.run_until(world.now + pause);
        empty(&mut world, backend_ip(1));
        assert_empty(&mut world, &[backend_ip(0), backend_ip(1)], seed);
    }
}

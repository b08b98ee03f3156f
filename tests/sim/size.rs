//! What a ring costs by its size: lines and bytes on all connections together, and how long changes
//! and repairs take. L4: a user's login is told at most twice over each connection, and a backend's
//! change makes at most a round of SYNC for each proxy and each of its two sendings.

use homing_core::ring::TierCommand;

use crate::node::backend_ip;
use crate::options::{MS, Options, SECOND, Split};
use crate::rng::Rng;
use crate::world::{Stats, World};

const SIZES: [usize; 6] = [2, 3, 5, 10, 20, 30];
const LOGINS: u64 = 200;
const STEP: u64 = 10 * MS;

/// A ring without faults in which nobody does anything by himself. Every packet takes 0.1 to 2 ms.
pub fn calm_options(proxies: usize) -> Options {
    Options {
        proxies,
        cores: 1,
        users: 300,
        tags: 1,
        backends: 5,
        expire_secs: 900,
        run: u64::MAX / 2,
        login_every: u64::MAX / 8,
        strict: true,
        latency: (MS / 10, 2 * MS),
        split: Split::Whole,
        window: 65536,
        skew: 0,
        note_capacity: 1000,
        note_delay: 0,
        snapshot_lag: 0,
        kick_time: MS,
        output_buffer: 10 << 20,
        flush_script: false,
        user_limit: 1 << 20,
        shared_ip: false,
        faults: Vec::new(),
        fault_every: SECOND,
        command_every: 0,
        forced_commands: false,
        ..Options::draw(&mut Rng::new(1))
    }
}

/// A calm ring, when it has come together.
pub fn calm(proxies: usize) -> World {
    let mut world = World::of(
        calm_options(proxies),
        (Rng::new(1), Rng::new(2)),
        None,
        false,
    );
    world.run_until(120 * SECOND);
    assert_eq!(world.disagreement(), None, "{proxies} directors");
    world
}

/// Runs until all proxies agree. Returns the time taken, in nanoseconds.
fn until_whole(world: &mut World) -> u64 {
    let begun = world.now;
    for _ in 0..60 * SECOND / STEP {
        let next = world.now + STEP;
        world.run_until(next);
        if world.disagreement().is_none() {
            return world.now - begun;
        }
    }
    panic!("not whole after a minute: {:?}", world.disagreement());
}

fn since(world: &World, before: &Stats) -> (u64, u64, u64) {
    let now = &world.stats;
    (
        now.lines - before.lines,
        now.bytes - before.bytes,
        now.syncs - before.syncs,
    )
}

#[test]
fn size() {
    println!("directors  lines a login  bytes a login  lines a change  SYNC  change ms  return ms");
    for proxies in SIZES {
        let mut world = calm(proxies);
        let n = proxies as u64;

        let before = world.stats.clone();
        for user in 0..LOGINS {
            let at = world.rng.index(proxies);
            world.login(at, 0, usize::try_from(user).unwrap());
            let next = world.now + 50 * MS;
            world.run_until(next);
        }
        let (lines, bytes, _) = since(&world, &before);
        assert!(lines <= LOGINS * 2 * n, "L4: {lines} lines of {n}");
        let (login_lines, login_bytes) = (lines as f64 / LOGINS as f64, bytes / LOGINS);

        world.run_until(world.now + 60 * SECOND);
        let before = world.stats.clone();
        assert!(world.give_command(0, TierCommand::Down(backend_ip(0))));
        let change = until_whole(&mut world);
        let (lines, _, syncs) = since(&world, &before);
        assert!(syncs <= 2 * n * n, "L4: {syncs} SYNC lines of {n}");

        world.run_until(world.now + 60 * SECOND);
        world.stop(proxies / 2, false);
        world.run_until(world.now + 60 * SECOND);
        world.boot(proxies / 2);
        let returned = until_whole(&mut world);
        println!(
            "{proxies:>9}  {login_lines:>13.1}  {login_bytes:>13}  {lines:>14}  {syncs:>4}  {:>9}  {:>9}",
            change / MS,
            returned / MS
        );
        assert_eq!(world.violation, None);
    }
}

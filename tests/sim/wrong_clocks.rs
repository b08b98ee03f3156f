//! Proxies return with wrong clocks, from a reboot or from a pause of their virtual machine. A running ring keeps its
//! last commands (docs/protocol/ring-extensions.md, a return with a wrong clock).

use homing_core::ring::TierCommand;
use homing_wire::identity::BackendId;

use crate::bugs::Bug;
use crate::node::backend_ip;
use crate::options::{MS, Options, SECOND};
use crate::past::save;
use crate::rng::Rng;
use crate::size::calm_options;
use crate::world::{Event, World};

/// How far a clock is off, in seconds: just beyond the limit, an unsynchronised host, a time zone, and a dead battery.
const ERRORS: [i64; 8] = [
    -13,
    -90,
    -3600,
    -3600,
    -400 * 86_400,
    13,
    3600,
    400 * 86_400,
];

/// How proxies are away.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Absence {
    /// This number of proxies is switched off, and boots with wrong clocks.
    Reboot(usize),
    /// One stands still with all its clocks, and does not notice.
    Pause,
}

/// A backend's id, its weight, and whether it is down.
pub type Row = (BackendId, u32, bool);

pub fn weight(backend: usize, weight: u32) -> TierCommand {
    TierCommand::SetBackend {
        backend: backend_ip(backend),
        tag: None,
        weight: Some(weight),
    }
}

fn give(world: &mut World, n: usize, commands: impl IntoIterator<Item = TierCommand>) {
    for command in commands {
        assert!(world.give_command(n, command));
        world.pass(SECOND);
    }
}

/// The commands that all proxies know.
fn early_commands() -> [TierCommand; 6] {
    [
        TierCommand::Down(backend_ip(0)),
        TierCommand::Up(backend_ip(0)),
        TierCommand::Down(backend_ip(1)),
        weight(2, 50),
        TierCommand::Remove(backend_ip(3)),
        weight(4, 60),
    ]
}

/// The commands that replace each of the early ones.
fn last_commands() -> [TierCommand; 5] {
    [
        TierCommand::Down(backend_ip(0)),
        TierCommand::Up(backend_ip(1)),
        weight(2, 70),
        weight(3, 80),
        TierCommand::Remove(backend_ip(4)),
    ]
}

pub fn rows(world: &World, n: usize) -> Vec<Row> {
    let backends = world.nodes[n].process.as_ref().unwrap().ring.backends();
    let rows = backends.iter();
    Vec::from_iter(rows.map(|backend| (backend.id, backend.weight, backend.down)))
}

/// Runs for a minute, in which these proxies must always have the wanted backends. At the end all must agree.
fn judge(world: &mut World, running: &[usize], wanted: &[Row]) -> Result<(), String> {
    let end = world.now + 60 * SECOND;
    while world.now < end && world.violation.is_none() {
        world.pass(10 * MS);
        if let Some(&n) = running.iter().find(|&&n| rows(world, n) != wanted) {
            return Err(format!("[{n}] has undone a command: {:?}", rows(world, n)));
        }
    }
    let violation = world.violation.as_ref().map(|found| format!("{found:?}"));
    violation
        .or_else(|| world.disagreement())
        .map_or(Ok(()), Err)
}

fn ring(seed: u64, proxies: usize, fencing: bool, bug: Option<Bug>) -> World {
    let options = Options {
        fencing,
        latency: (MS / 10, (1 + seed % 5) * 2 * MS),
        ..calm_options(proxies)
    };
    let mut world = World::of(options, (Rng::new(seed), Rng::new(!seed)), bug, false);
    world.run_until(60 * SECOND);
    assert_eq!(world.disagreement(), None);
    world
}

/// Switches a proxy off. It keeps its state file.
pub fn switch_off(world: &mut World, n: usize, is_dark: bool) {
    let file = save(world, n);
    world.stop(n, is_dark);
    world.nodes[n].memory = Some(file);
}

fn boot_after(world: &mut World, n: usize, delay: u64, clock_error: i64) {
    world.nodes[n].skew = clock_error * SECOND.cast_signed();
    world.after(delay, Event::Boot(n));
}

pub fn pause_unnoticed(world: &mut World, n: usize, time: u64) {
    world.pause_for(n, time);
    let node = &mut world.nodes[n];
    node.stood_still += time;
    node.process.as_mut().unwrap().paused_since = None;
}

/// Proxies miss the last commands, and return.
fn return_to_a_ring(seed: u64, absence: Absence, bug: Option<Bug>) -> Result<(), String> {
    let mut rng = Rng::new(seed);
    let count = match absence {
        Absence::Reboot(count) => count,
        Absence::Pause => 1,
    };
    let proxies = count + rng.pick(&[1, 2, 4]);
    let fencing = proxies > 2 * count && rng.percent(50);
    let mut world = ring(seed, proxies, fencing, bug);
    let mut order = Vec::from_iter(0..proxies);
    order.sort_by_key(|&n| world.nodes[n].id);
    order.rotate_left(rng.below(proxies as u64) as usize);
    let (away, running) = order.split_at(count);
    give(&mut world, rng.pick(&order), early_commands());

    let time = rng.pick(&[60, 100, 300]) * SECOND;
    let back_at = world.now + time;
    let mut error = rng.pick(&ERRORS);
    for &n in away {
        if absence == Absence::Pause {
            pause_unnoticed(&mut world, n, time);
            // Else connections wait for it, whose greetings are old when it reads them.
            if rng.percent(70) {
                world.isolate(n);
            }
            continue;
        }
        switch_off(&mut world, n, rng.percent(50));
        let delay = rng.pick(&[0, 20, 3000]);
        boot_after(&mut world, n, time + rng.below(delay + 1) * MS, error);
        // Most neighbours share their error, as on one hypervisor.
        if seed % 3 == 2 {
            error = rng.pick(&[0, 0, -3600, 3600]);
        }
    }
    world.pass(40 * SECOND);
    give(&mut world, running[0], last_commands());
    world.run_until(back_at - SECOND);
    world.blocked.clear();
    let wanted = rows(&world, running[0]);
    let verdict = judge(&mut world, running, &wanted).and_then(|()| obeys(&mut world, away));
    verdict.map_err(|text| format!("seed {seed}, {proxies} proxies, fencing {fencing}: {text}"))
}

/// A new command at each of these proxies must hold, whatever its clock says.
fn obeys(world: &mut World, proxies: &[usize]) -> Result<(), String> {
    for &n in proxies {
        let wanted = 90 + n as u32;
        give(world, n, [weight(2, wanted)]);
        if !rows(world, n).contains(&(backend_ip(2), wanted, false)) {
            return Err(format!("the new command of [{n}] is lost"));
        }
    }
    world.disagreement().map_or(Ok(()), Err)
}

fn assert_kept(absence: Absence) {
    let seeds = 0..crate::scenario_seeds(12);
    let failures = seeds.filter_map(|seed| return_to_a_ring(seed, absence, None).err());
    let failures = Vec::from_iter(failures);
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn a_ring_keeps_its_last_commands_in_seeds_where_a_proxy_boots_with_a_wrong_clock() {
    assert_kept(Absence::Reboot(1));
}

#[test]
fn a_ring_keeps_its_last_commands_in_seeds_where_two_neighbours_boot_with_wrong_clocks() {
    assert_kept(Absence::Reboot(2));
}

#[test]
fn a_ring_keeps_its_last_commands_in_seeds_where_a_virtual_machine_resumes() {
    assert_kept(Absence::Pause);
}

#[test]
fn the_judge_finds_commands_that_a_wrong_clock_has_undone() {
    for absence in [Absence::Reboot(1), Absence::Pause] {
        let failure = |seed| return_to_a_ring(seed, absence, Some(Bug::RingClockUnknown)).err();
        let found = (0..30).find_map(failure).unwrap_or_default();
        assert!(
            found.contains("has undone a command"),
            "{absence:?}: {found}"
        );
    }
}

/// It has no file or an old one, and has served for a moment or for longer than it remembers users.
#[test]
fn a_proxy_that_began_alone_with_a_fast_clock_takes_the_commands_of_one_that_joins() {
    for has_file in [false, true] {
        for alone in [40 * SECOND, 1000 * SECOND] {
            let mut world = ring(1, 2, false, None);
            give(&mut world, 0, early_commands());
            switch_off(&mut world, 1, false);
            world.nodes[1].memory.take_if(|_| !has_file);
            world.pass(40 * SECOND);
            give(&mut world, 0, last_commands());
            let wanted = rows(&world, 0);
            switch_off(&mut world, 0, false);
            boot_after(&mut world, 1, 0, 3600);
            boot_after(&mut world, 0, alone, 0);
            world.pass(alone + 30 * SECOND);
            let verdict = judge(&mut world, &[0, 1], &wanted);
            assert_eq!(verdict, Ok(()), "file: {has_file}, {alone} ns alone");
        }
    }
}

/// The proxy was cut off when it got the last commands, and reboots.
#[test]
fn a_proxy_repeats_its_later_commands_only_if_its_clock_is_right() {
    for (error, is_repeated) in [(0, true), (-7, true), (7, true), (-13, false), (13, false)] {
        let mut world = ring(1, 3, false, None);
        give(&mut world, 0, early_commands());
        world.isolate(2);
        world.pass(60 * SECOND);
        give(&mut world, 2, last_commands());
        let wanted = rows(&world, if is_repeated { 2 } else { 0 });
        switch_off(&mut world, 2, false);
        world.blocked.clear();
        boot_after(&mut world, 2, 20 * SECOND, error);
        world.pass(50 * SECOND);
        assert_eq!(judge(&mut world, &[0, 1, 2], &wanted), Ok(()), "{error} s");
    }
}

/// Its clock was wrong all the time, or a pause has made it late before it got the commands.
#[test]
fn the_later_commands_of_a_proxy_that_was_cut_off_win_although_its_clock_is_late() {
    for is_paused in [false, true] {
        let mut world = ring(1, 3, false, None);
        if !is_paused {
            switch_off(&mut world, 2, false);
            boot_after(&mut world, 2, SECOND, -3600);
            world.pass(30 * SECOND);
        }
        give(&mut world, 0, early_commands());
        world.isolate(2);
        if is_paused {
            pause_unnoticed(&mut world, 2, 200 * SECOND);
        }
        world.pass(260 * SECOND);
        give(&mut world, 2, last_commands());
        let wanted = rows(&world, 2);
        world.blocked.clear();
        world.pass(90 * SECOND);
        assert_eq!(
            judge(&mut world, &[0, 1, 2], &wanted),
            Ok(()),
            "paused: {is_paused}"
        );
    }
}

/// A ring whose first `count` proxies have had the early commands by clocks that are `error` seconds ahead.
fn ring_with_fast_clocks(seed: u64, proxies: usize, count: usize, error: i64) -> World {
    let mut world = ring(seed, proxies, false, None);
    for n in 0..count {
        switch_off(&mut world, n, false);
        boot_after(&mut world, n, SECOND, error);
        world.pass(20 * SECOND);
    }
    give(&mut world, 0, early_commands());
    world
}

/// An error of 90 s is over when they return, so no time in their files is in the future.
#[test]
fn a_ring_keeps_its_last_commands_in_seeds_where_two_neighbours_boot_with_corrected_clocks() {
    for seed in 0..crate::scenario_seeds(12) {
        let mut rng = Rng::new(seed);
        let (proxies, error) = (rng.pick(&[3, 4, 5]), rng.pick(&[90, 3600]));
        let mut world = ring_with_fast_clocks(seed, proxies, 2, error);
        for n in 0..2 {
            switch_off(&mut world, n, true);
            boot_after(&mut world, n, 120 * SECOND + rng.below(20) * MS, 0);
        }
        world.pass(40 * SECOND);
        give(&mut world, 2, last_commands());
        world.pass(70 * SECOND);
        let wanted = rows(&world, 2);
        let running = Vec::from_iter(2..proxies);
        assert_eq!(judge(&mut world, &running, &wanted), Ok(()), "seed {seed}");
    }
}

/// Only the first proxy has a file, and its clock has been set back since.
#[test]
fn without_a_running_ring_commands_from_the_future_stay() {
    for proxies in [2, 3] {
        let mut world = ring_with_fast_clocks(1, proxies, 1, 3600);
        let wanted = rows(&world, 0);
        switch_off(&mut world, 0, true);
        (1..proxies).for_each(|n| world.stop(n, true));
        (0..proxies).for_each(|n| boot_after(&mut world, n, 5 * SECOND, 0));
        world.pass(40 * SECOND);
        let all = Vec::from_iter(0..proxies);
        assert_eq!(
            judge(&mut world, &all, &wanted),
            Ok(()),
            "{proxies} proxies"
        );
    }
}

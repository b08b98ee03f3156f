//! With fencing, a sick proxy is no worse than a dead one. It restarts again and again, or is Dovecot's director.

use homing_core::UserHash;
use homing_core::ring::{Request, TierCommand};
use homing_wire::ring::MINOR;

use crate::faults::Cure;
use crate::fencing::{assert_serving, calm};
use crate::node::backend_ip;
use crate::options::{MS, Options, SECOND};
use crate::report::Report;
use crate::rng::Rng;
use crate::size::calm_options;
use crate::world::{Event, World};
use crate::{Outcome, finish, number, run_all};

/// Seeds of a run that says nothing else.
const SEEDS: u64 = 4;
/// The 32 s of a dead proxy, and the pauses of two roll calls: one begins the wait, and one ends it.
const LONGEST_WAIT: u64 = 34 * SECOND + 200 * MS;
const STEP: u64 = 100 * MS;

/// A process that is killed and started again and again.
#[derive(Clone, Copy, Debug)]
pub struct CrashLoop {
    node: usize,
    /// Mean time for which it runs, and for which it is down.
    up: u64,
    down: u64,
    /// No crash comes after this time.
    until: u64,
}

impl CrashLoop {
    fn draw(rng: &mut Rng, node: usize, until: u64) -> CrashLoop {
        CrashLoop {
            node,
            up: rng.pick(&[20, 300, 2000, 5000, 9000, 11_000, 14_000]) * MS,
            down: rng.pick(&[100, 1000, 1000, 5000, 25_000]) * MS,
            until,
        }
    }
}

impl World {
    /// The fault of a seed: some proxy is in a crash loop for a while.
    pub fn begin_crash_loop(&mut self) {
        let node = self.rng.index(self.options.proxies);
        let time = self.rng.pick(&[20, 60]) * SECOND;
        let crashes = CrashLoop::draw(&mut self.rng, node, self.now + time);
        self.crash_again(crashes);
    }

    pub fn crash_again(&mut self, crashes: CrashLoop) {
        if self.now >= crashes.until || self.is_healing() {
            return;
        }
        let down = self.rng.between(crashes.down / 2, 3 * crashes.down / 2);
        let up = self.rng.between(crashes.up / 2, 3 * crashes.up / 2);
        self.disturb(down);
        self.stop(crashes.node, false);
        self.after(down, Event::Cure(Cure::Restart(crashes.node)));
        self.after(down + up, Event::Cure(Cure::Relapse(crashes)));
    }

    /// Restarts a proxy as Dovecot's director, or as Homing.
    fn install(&mut self, node: usize, is_dovecot: bool) {
        self.stop(node, false);
        self.options.old = is_dovecot.then_some((node, MINOR));
        self.boot(node);
    }

    /// The proxies that serve unfenced, as this one says.
    fn unfenced_at(&self, node: usize) -> Vec<usize> {
        let ring = &self.nodes[node].process.as_ref().unwrap().ring;
        let status = ring.view().fencing.unwrap();
        let unfenced = [status.unfenced, status.directors].concat();
        let is_named = |other: &usize| unfenced.contains(&self.nodes[*other].id);
        (0..self.options.proxies).filter(is_named).collect()
    }

    /// Since when the move has kept its user out that has done so for longest at this proxy.
    pub fn oldest_move(&self, node: usize) -> Option<u64> {
        let flags = self.nodes[node].process.as_ref()?.flags.values();
        flags.filter_map(|flags| flags.killing).min()
    }

    /// Whether this proxy places new users.
    pub fn is_open(&self, node: usize) -> bool {
        let process = self.nodes[node].process.as_ref();
        process.is_some_and(|process| process.ring.standing().synced)
    }

    /// Moves a user to the next backend.
    fn move_away(&mut self, node: usize, user: usize) -> bool {
        let Some((old, _)) = self.known_at(node, user) else {
            return false;
        };
        let mut backends = (0..self.options.backends).map(backend_ip);
        let new = backends.find(|&backend| backend != old).unwrap();
        self.give_command(
            node,
            TierCommand::Move(UserHash(self.users[user].hash), new),
        )
    }
}

/// Gives some backend a weight.
fn change_backends(world: &mut World, node: usize) {
    let command = TierCommand::SetBackend {
        backend: backend_ip(world.rng.index(world.options.backends)),
        tag: None,
        weight: Some(world.rng.pick(&[50, 100, 200])),
    };
    world.give_command(node, command);
}

/// Runs until `until`. The healthy proxies keep their leases, and refuse no user for longer than [`LONGEST_WAIT`].
fn watch(world: &mut World, healthy: &[usize], until: u64) {
    let mut last_open = vec![world.now; world.options.proxies];
    while world.now < until && world.violation.is_none() {
        world.run_until(world.now + STEP);
        for &node in healthy {
            if world.is_open(node) {
                last_open[node] = world.now;
            }
            let is_too_long = |since: u64| world.now > since + LONGEST_WAIT;
            let trouble = if !world.may_relay(node) {
                "has no lease"
            } else if is_too_long(last_open[node]) {
                "places no new users"
            } else if world.oldest_move(node).is_some_and(is_too_long) {
                "holds a move"
            } else {
                continue;
            };
            world.fail("L3 sick director", format!("[{node}] {trouble}"));
        }
    }
}

/// One proxy of three or five is in a crash loop; of five another one may be dead. The healthy ones get commands.
fn run(seed: u64, print: bool) -> Outcome {
    let mut rng = Rng::new(seed ^ 0x51c4_d1e0);
    let proxies = rng.pick(&[3, 3, 5]);
    let options = Options {
        fencing: true,
        strict: false,
        users: 30,
        login_every: 300 * MS,
        proxied: 100,
        kick_time: rng.pick(&[MS, 800 * MS]),
        ..calm_options(proxies)
    };
    let mut healthy: Vec<usize> = (0..proxies).collect();
    let sick = healthy.remove(rng.index(proxies));
    let dead = (proxies == 5 && rng.percent(50)).then(|| healthy.remove(rng.index(4)));
    let crashes = CrashLoop::draw(&mut rng, sick, u64::MAX);
    let world = World::of(options, (rng, Rng::new(!seed)), None, print);
    let mut outcome = finish(seed, world, |world| {
        world.run_until(60 * SECOND);
        if let Some(dead) = dead {
            world.stop(dead, false);
        }
        world.crash_again(crashes);
        for round in 0..6 {
            let pause = world.rng.below(6 * SECOND);
            watch(world, &healthy, world.now + pause);
            let node = world.rng.pick(&healthy);
            match round % 3 {
                0 => {
                    let user = world.rng.index(world.users.len());
                    world.move_away(node, user);
                }
                1 => change_backends(world, node),
                _ => {
                    let flush = Request::ResetUsers {
                        backend: None,
                        max: None,
                    };
                    world.ask(node, &flush);
                }
            }
            watch(world, &healthy, world.now + LONGEST_WAIT + 5 * SECOND);
        }
    });
    outcome.variable = "HOMING_SIM_SICK_SEED";
    outcome
}

/// As [`crate::seeds`], with HOMING_SIM_SICK_SEED for one alone. A seed is long, so a fifth as many run.
#[test]
fn crash_loop_seeds() {
    if std::env::var("HOMING_SIM_SICK_SEED").is_ok() {
        let outcome = run(number("HOMING_SIM_SICK_SEED", 0), true);
        assert_eq!(outcome.violation, None);
        return;
    }
    let from = number("HOMING_SIM_FROM", 0);
    let seeds = from..from + number("HOMING_SIM_SEEDS", 5 * SEEDS).div_ceil(5);
    let report = Report::of(|| run_all(seeds, |seed| run(seed, false)));
    println!("{report}");
    assert!(report.is_clean(), "{}", report.failures());
    assert!(report.logins_succeed());
}

/// In these seeds the restarts lose or spoil several roll calls in a row.
#[test]
fn lost_roll_calls_do_not_prolong_a_move() {
    for seed in [514, 592, 1334] {
        assert_eq!(run(seed, false).violation, None, "seed {seed}");
    }
}

#[test]
fn the_majority_serves_beside_dovecot_and_names_it() {
    for (proxies, dovecot) in [(3, 0), (3, 2), (5, 3)] {
        let mut world = calm(proxies);
        let others: Vec<usize> = (0..proxies).filter(|&node| node != dovecot).collect();
        let user = world.new_user();
        world.login(others[0], 0, user);
        world.install(dovecot, true);
        assert_serving(&mut world, &others, 60);
        for &node in &others {
            assert_eq!(world.unfenced_at(node), [dovecot], "at [{node}]");
        }

        assert!(world.move_away(others[0], user));
        change_backends(&mut world, others[1]);
        assert_serving(&mut world, &others, 5);
        for &node in &others {
            assert!(world.is_open(node) && world.oldest_move(node).is_none());
        }

        // A proxy that is away may still serve.
        world.stop(dovecot, false);
        assert_serving(&mut world, &others, 60);
        assert_eq!(world.unfenced_at(others[0]), [dovecot]);

        world.install(dovecot, false);
        assert_serving(&mut world, &others, 10);
        assert!(world.may_relay(dovecot));
        for node in 0..proxies {
            assert!(world.unfenced_at(node).is_empty(), "at [{node}]");
        }
    }
}

#[test]
fn a_director_that_is_no_neighbour_is_not_taken_for_an_unfenced_homing() {
    let mut world = calm(5);
    world.install(2, true);
    world.stop(0, false);
    world.boot(0);
    world.pass(40 * SECOND);
    let ring = &world.nodes[0].process.as_ref().unwrap().ring;
    let status = ring.view().fencing.unwrap();
    assert_eq!(status.unfenced, []);
    assert_eq!(status.directors, [world.nodes[2].id]);
}

#[test]
fn beside_dovecot_others_restart_and_die_as_usual() {
    let mut world = calm(3);
    world.install(2, true);
    assert_serving(&mut world, &[0, 1], 10);
    for (restarted, other) in [(0, 1), (1, 0)] {
        world.stop(restarted, false);
        assert_serving(&mut world, &[other], 60);
        world.boot(restarted);
        assert_serving(&mut world, &[other], 10);
        assert!(world.may_relay(restarted));
        assert_eq!(world.unfenced_at(restarted), [2]);
    }
}

#[test]
fn a_proxy_that_is_cut_off_is_fenced_beside_dovecot_too() {
    let mut world = calm(3);
    world.install(2, true);
    assert_serving(&mut world, &[0, 1], 10);
    world.isolate(0);
    assert_serving(&mut world, &[1], 35);
    assert!(!world.may_relay(0));
}

#[test]
fn the_removal_of_dovecot_restores_the_promise() {
    let mut world = calm(3);
    world.install(2, true);
    assert_serving(&mut world, &[0, 1], 10);
    world.stop(2, false);
    assert_serving(&mut world, &[0, 1], 10);
    assert!(world.give_command(0, TierCommand::RemoveProxy(world.nodes[2].id)));
    assert_serving(&mut world, &[0, 1], 3);
    assert!(world.unfenced_at(0).is_empty() && world.unfenced_at(1).is_empty());
}

//! Commands about backends while proxies join, and packets of their connections are late. S3: each command that was
//! acknowledged stays.

use std::collections::{BTreeMap, BTreeSet};

use homing_core::ring::{Answer, TierCommand};
use homing_wire::identity::BackendId;

use crate::net::{LinkId, Piece, Pipe};
use crate::node::backend_ip;
use crate::options::{MS, Options, SECOND};
use crate::past::save;
use crate::report::Report;
use crate::rng::Rng;
use crate::size::calm_options;
use crate::trace::say;
use crate::world::World;
use crate::{Outcome, finish, number, run_all, scenario_seeds};

const ONE_SEED: &str = "HOMING_SIM_JOINING_SEED";
/// Commands are about this many backends, so that they often follow each other at one.
const COMMANDED: usize = 2;
/// The time between two looks at the packets. No packet is faster.
const STEP: u64 = MS;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct BackendState {
    weight: u32,
    is_down: bool,
}

struct Joining<'a> {
    world: &'a mut World,
    joiners: BTreeSet<usize>,
    /// The backends as the acknowledged commands have left them.
    expected: BTreeMap<BackendId, BackendState>,
    /// The word of the lines whose packets may be late.
    late_word: &'static str,
    /// The directions of connections that have carried such a line. Only the first one may be late.
    seen: BTreeSet<(LinkId, usize)>,
}

impl Joining<'_> {
    fn run(&mut self) {
        self.world.pass(20 * SECOND);
        self.expected = backends_at(self.world, 0);
        self.give_commands();
        for &joiner in &self.joiners {
            let has_file = self.world.rng.percent(50);
            self.world.nodes[joiner].memory = has_file.then(|| save(self.world, joiner));
            self.world.stop(joiner, false);
        }
        self.world.pass(20 * SECOND);
        self.give_commands();

        self.seen.clear();
        for &joiner in &self.joiners {
            self.world.boot(joiner);
        }
        for _ in 0..self.world.rng.pick(&[5, 20, 300, 300, 300]) {
            if self.has_late_packet() {
                break;
            }
            self.step();
        }
        self.give_commands();
        self.world.pass(30 * SECOND);
        self.judge();
    }

    fn has_late_packet(&self) -> bool {
        let mut pipes = self.world.links.values().flat_map(|link| &link.pipes);
        pipes.any(|pipe| pipe.stalled_until > self.world.now)
    }

    fn judge(&mut self) {
        let found = backends_at(self.world, 0);
        if let Some(text) = self.world.disagreement() {
            self.world.fail("L1 backends", text);
        } else if found != self.expected {
            let text = format!("commanded: {:?}, found: {found:?}", self.expected);
            self.world.fail("S3 orders", text);
        }
    }

    /// Gives up to three commands, each when the one before is acknowledged.
    fn give_commands(&mut self) {
        let proxies = 0..self.world.options.proxies;
        let staying = Vec::from_iter(proxies.filter(|proxy| !self.joiners.contains(proxy)));
        for _ in 0..self.world.rng.between(1, 3) {
            let proxy = self.world.rng.pick(&staying);
            self.wait_for(|world| {
                let process = world.nodes[proxy].process.as_ref();
                process.is_some_and(|process| process.ring.standing().synced)
            });
            let command = self.draw_command();
            self.world.last_answer = None;
            self.world.give_command(proxy, command);
            self.wait_for(|world| world.asked.is_empty());
            assert_eq!(self.world.last_answer, Some(Answer::Done));
        }
    }

    /// Draws a command, and expects its effect.
    fn draw_command(&mut self) -> TierCommand {
        let rng = &mut self.world.rng;
        let backend = backend_ip(rng.index(COMMANDED));
        match (self.expected.get_mut(&backend), rng.below(4)) {
            (Some(_), 0) => {
                self.expected.remove(&backend);
                TierCommand::Remove(backend)
            }
            (Some(state), 1) => {
                state.is_down = !state.is_down;
                if state.is_down {
                    TierCommand::Down(backend)
                } else {
                    TierCommand::Up(backend)
                }
            }
            (state, _) => {
                let is_down = state.is_some_and(|state| state.is_down);
                let weight = rng.pick(&[0, 5, 10, 20, 30]);
                self.expected
                    .insert(backend, BackendState { weight, is_down });
                TierCommand::SetBackend {
                    backend,
                    tag: None,
                    weight: Some(weight),
                }
            }
        }
    }

    fn wait_for(&mut self, is_reached: impl Fn(&World) -> bool) {
        for _ in 0..30 * SECOND / STEP {
            if is_reached(self.world) {
                return;
            }
            self.step();
        }
    }

    /// Lets a moment pass, and delays some packets from and to the proxies that join.
    fn step(&mut self) {
        let world = &mut *self.world;
        world.run_until(world.now + STEP);
        let joins = |proxy: usize| {
            let process = world.nodes[proxy].process.as_ref();
            process.is_some_and(|process| !process.ring.standing().handshaked)
        };
        for (&id, link) in &mut world.links {
            if !link.ends.iter().any(|end| joins(end.at.node)) {
                continue;
            }
            for (side, pipe) in link.pipes.iter_mut().enumerate() {
                if carries(pipe, self.late_word)
                    && self.seen.insert((id, side))
                    && world.rng.percent(50)
                {
                    pipe.stalled_until = world.now + world.rng.between(200 * MS, 1500 * MS);
                }
            }
        }
    }
}

fn carries(pipe: &Pipe, word: &str) -> bool {
    let has_word = |line: &[u8]| line.starts_with(word.as_bytes());
    pipe.wire.iter().any(|(_, piece)| {
        matches!(piece, Piece::Bytes(bytes) if bytes.split(|&byte| byte == b'\n').any(has_word))
    })
}

fn backends_at(world: &World, proxy: usize) -> BTreeMap<BackendId, BackendState> {
    let ring = &world.nodes[proxy].process.as_ref().unwrap().ring;
    let states = ring.backends().iter().map(|backend| {
        let state = BackendState {
            weight: backend.weight,
            is_down: backend.down,
        };
        (backend.id, state)
    });
    states.collect()
}

/// A third of the seeds has fencing, and another third a member that is taken for Dovecot's director. That one stays.
fn run(seed: u64, print: bool) -> Outcome {
    let mut rng = Rng::new(seed ^ 0x101e_4000);
    let proxies = rng.pick(&[3, 3, 4, 5, 5]);
    let mut joiners = BTreeSet::from([1 + rng.index(proxies - 1)]);
    if proxies == 5 {
        joiners.insert(1 + rng.index(proxies - 1));
    }
    let options = Options {
        fencing: seed % 3 == 1,
        old: (seed % 3 == 2).then_some((0, 8)),
        users: 1,
        backends: COMMANDED + 1,
        latency: (STEP, 3 * STEP),
        ..calm_options(proxies)
    };
    let late_word = rng.pick(&[
        "HOST-HAND-START\t1",
        "HOST-HAND-START",
        "HOST\t",
        "HOST-REMOVE",
        "DONE",
        "SYNC",
    ]);
    let world = World::of(options, (rng, Rng::new(!seed)), None, print);
    let outcome = finish(seed, world, |world| {
        say!(world, "{joiners:?} will join, and {late_word:?} is late");
        let mut joining = Joining {
            world,
            joiners,
            expected: BTreeMap::new(),
            late_word,
            seen: BTreeSet::new(),
        };
        joining.run();
    });
    Outcome {
        variable: ONE_SEED,
        ..outcome
    }
}

#[test]
fn joining_seeds() {
    if std::env::var(ONE_SEED).is_ok() {
        assert_eq!(run(number(ONE_SEED, 0), true).violation, None);
        return;
    }
    let report = Report::of(|| run_all(0..scenario_seeds(60), |seed| run(seed, false)));
    assert!(report.is_clean(), "{}", report.failures());
}

/// Commands come a second time behind a late block. The right sends a command that the block has included. A
/// command crosses a saved state, or the one before it. The settings of a second joining proxy come behind the block.
/// Beside Dovecot's director: a block comes when the joining is over, a saved state meets a list without stamps, and a
/// copy comes when its number is forgotten. A command comes behind a later one. A saved state reaches Dovecot's director
/// through a second joining proxy.
#[test]
fn commands_stay_in_rare_races() {
    for seed in [
        201, 241, 441, 456, 557, 902, 1353, 1367, 2309, 950, 1541, 1550, 2255, 76, 82, 284,
    ] {
        assert_eq!(run(seed, false).violation, None, "seed {seed}");
    }
}

//! The commands that an operator gives while backends fail, in the steps of the command line.

use std::collections::{BTreeMap, BTreeSet};

use homing_core::health::{Health, Kind};
use homing_core::ring::{Request, Ticket, TierCommand};
use homing_wire::identity::BackendId;

use crate::bugs::Bug;
use crate::failover::Site;
use crate::options::SECOND;
use crate::trace::say;

/// How often a command is given that fails, or finds no proxy with a majority.
const ATTEMPTS: usize = 60;

/// What the operator has asked for.
#[derive(Debug, Default)]
pub struct Intentions {
    /// The backends under a manual override.
    pub held: BTreeSet<BackendId>,
    pub weights: BTreeMap<BackendId, u32>,
}

#[derive(Clone, Copy, Debug)]
pub enum Command {
    Enable,
    Disable,
    Hold,
    Release,
    Weight(u32),
    OverruleFence,
    Failback,
}

impl Site<'_> {
    /// Gives a command at a proxy that has a majority, and repeats it until it succeeds. Without such a proxy the
    /// operator gives none.
    pub fn give(&mut self, command: Command, backend: BackendId) {
        if self.proxy_with_majority().is_none() {
            return;
        }
        for _ in 0..ATTEMPTS {
            let proxy = self.proxy_with_majority();
            if proxy.is_some_and(|n| self.give_at(n, command, backend)) {
                self.note_change();
                return self.pass(SECOND);
            }
            self.pass(5 * SECOND);
        }
        self.world.fail(
            "L2 requests",
            format!("{command:?} {backend} never succeeds"),
        );
    }

    fn proxy_with_majority(&mut self) -> Option<usize> {
        let world = &mut *self.world;
        let awake = Vec::from_iter(world.sound_proxies().filter(|&n| {
            let node = &world.nodes[n];
            node.paused_until <= world.now
                && node.process.as_ref().unwrap().ring.standing().handshaked
        }));
        let has_majority = |&n: &usize| {
            awake
                .iter()
                .filter(|&&other| !world.is_separated(n, other))
                .count()
                >= world.majority()
        };
        let proxies = Vec::from_iter(awake.iter().copied().filter(has_majority));
        let n = (!proxies.is_empty()).then(|| world.rng.pick(&proxies))?;
        self.threads.at(n).map(|_| n)
    }

    fn health(&mut self, n: usize) -> &mut Health {
        self.threads
            .at(n)
            .expect("no fault begins during a command")
    }

    /// Returns whether the command has succeeded.
    fn give_at(&mut self, n: usize, command: Command, backend: BackendId) -> bool {
        say!(self.world, "[{n}] operator: {command:?} {backend}");
        match command {
            Command::Enable => {
                // Only a probe after the command may take the backend down again.
                if self.health(n).view().unwrap().backends[&backend].down {
                    self.world.farm.accusers.remove(&backend);
                }
                let is_failed_over = self.health(n).marks().get(backend).kind == Kind::Down;
                if is_failed_over && self.world.bug == Some(Bug::EnableUnheard) {
                    return self.ask_ring(n, TierCommand::Up(backend));
                }
                self.health(n).hold(backend);
                return self.ask_ring(n, TierCommand::Up(backend))
                    && self.give_at(n, Command::Release, backend);
            }
            Command::Disable => {
                self.give_at(n, Command::Hold, backend);
                if !self.ask_ring(n, TierCommand::Down(backend)) {
                    return false;
                }
                self.world.ask(
                    n,
                    &Request::ResetUsers {
                        backend: Some(backend),
                        max: None,
                    },
                );
            }
            Command::Hold => {
                self.health(n).hold(backend);
                self.intentions.held.insert(backend);
            }
            Command::Release => {
                self.health(n).release(backend);
                self.intentions.held.remove(&backend);
            }
            Command::Weight(weight) => {
                self.health(n).weighed(backend, weight);
                self.intentions.weights.insert(backend, weight);
                return self.ask_ring(
                    n,
                    TierCommand::SetBackend {
                        backend,
                        tag: None,
                        weight: Some(weight),
                    },
                );
            }
            Command::OverruleFence => {
                let now = self.world.nodes[n].clocks(self.world.now).mono;
                self.world.farm.fenced.insert(backend);
                self.health(n).overrule_fence(backend, now);
            }
            Command::Failback => self.world.fail_back(n),
        }
        true
    }

    /// Waits for the answer to a command, and returns whether it is done.
    fn ask_ring(&mut self, n: usize, command: TierCommand) -> bool {
        self.world.weights.clear();
        self.world.downs.clear();
        let ticket = Ticket(self.world.next_ticket);
        self.world.give_command(n, command);
        while self.world.asked.contains_key(&ticket) && self.world.violation.is_none() {
            self.tick();
            self.world.check_requests();
        }
        !self.world.weights.is_empty() || !self.world.downs.is_empty()
    }
}

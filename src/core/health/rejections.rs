//! Checks whose password or certificate is rejected.
//!
//! A check's account expires, and a renewed certificate may come from a CA that only the check lacks. The backend has
//! responded then, so the probe counts as passed in the votes, and is shown as failed. It counts as failed once users'
//! logins fail there too, and none succeeds at any proxy. That lasts until a login or the check succeeds: a backend that
//! is down gets no logins, and must not return for lack of them.

use std::collections::{BTreeMap, BTreeSet};

use super::{Failure, FailureKind, Health, Probe, State, Step};
use crate::ring::Level;
use crate::{Mono, Wall};
use homing_wire::health::UserLogins;
use homing_wire::identity::BackendId;

/// A check that votes, and was rejected since it has last passed.
#[derive(Debug)]
pub(super) struct Rejection {
    pub why: String,
    /// When the first probe was rejected.
    pub since: Wall,
    pub began: Mono,
    /// How many probes were rejected.
    pub count: u32,
    /// Users have failed too.
    is_confirmed: bool,
}

/// The rejected checks of this proxy, and its users' logins at their backends.
#[derive(Debug, Default)]
pub(super) struct Rejections {
    pub checks: BTreeMap<Probe, Rejection>,
    logins: BTreeMap<BackendId, UserLogins>,
}

impl Rejections {
    /// The users' logins at a backend, as this proxy reports them to the other proxies.
    pub fn logins_at(&self, backend: BackendId) -> UserLogins {
        self.logins.get(&backend).cloned().unwrap_or_default()
    }
}

impl Health {
    /// Asks `logins_at` for the recent logins at each backend that rejects a check. Call it about once a second.
    pub fn observe_logins(&mut self, logins_at: impl Fn(BackendId) -> UserLogins, now: Mono) {
        let Rejections { checks, logins } = &mut self.rejections;
        checks.retain(|probe, _| self.watches.contains_key(probe));
        *logins = checks
            .keys()
            .map(|probe| (probe.backend, logins_at(probe.backend)))
            .collect();
        for (probe, rejection) in checks {
            let of_others = self.votes.logins_at(probe.backend, now);
            let all = Vec::from_iter(of_others.chain(logins.get(&probe.backend)));
            let failing = BTreeSet::from_iter(all.iter().flat_map(|logins| &logins.failing));
            rejection.is_confirmed |= failing.len() >= UserLogins::ENOUGH;
            rejection.is_confirmed &= !all.iter().any(|logins| logins.has_success);
        }
    }

    /// Notes the `result` of a probe. Returns whether it is a rejection that counts as a pass.
    pub(super) fn note_rejection(
        &mut self,
        probe: Probe,
        result: &Result<(), Failure>,
        now: Mono,
        date: Wall,
    ) -> bool {
        let plan = &self.policy.checks[probe.check];
        let failure = match result {
            Err(failure) if failure.kind == FailureKind::Rejected && plan.failover => failure,
            Err(_) => return false,
            Ok(()) => {
                let ended = self.rejections.checks.remove(&probe);
                if ended.is_some() && self.watches[&probe].state == State::Up {
                    self.log_pass(probe);
                }
                return false;
            }
        };
        let rejection = self.rejections.checks.entry(probe).or_insert(Rejection {
            why: String::new(),
            since: date,
            began: now,
            count: 0,
            is_confirmed: false,
        });
        rejection.why.clone_from(&failure.why);
        rejection.count = rejection.count.saturating_add(1);
        if rejection.count == plan.rhythm.fall && !rejection.is_confirmed {
            let text = format!(
                "health: backend {} fails check {}: {} (no failover unless users' logins fail there too)",
                probe.backend, plan.name, failure.why
            );
            self.steps.push(Step::Say(Level::Warning, text));
        }
        !rejection.is_confirmed
    }
}

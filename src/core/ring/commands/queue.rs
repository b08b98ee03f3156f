//! Commands that wait for a synced ring, or for other kicks (docs/protocol/admin.md, waiting).
//!
//! A command waits here until it may run. Once it has run, its answer may wait until the ring is synced again. Its
//! operator may leave meanwhile: the command is carried out all the same. A command of health is not, once the state
//! has changed for which it was given.

use std::collections::VecDeque;

use crate::Mono;
use crate::ring::driver::{Asker, Request, SYNC_LIMIT, Ticket, TierCommand};
use crate::ring::tier::TierState;
use homing_wire::identity::BackendId;

/// Most requests that wait, or are not answered yet. Each is a line of an operator's or a health check's
/// connection, of which there are a few; anyone who opens thousands must not fill the memory.
pub const MAX_REQUESTS: usize = 1024;

/// What becomes of a new command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    RunsNow,
    Queued,
    /// The command would have to wait, and may not.
    Busy,
}

/// A command that waits for a synced ring.
#[derive(Debug)]
struct QueuedCommand {
    ticket: Ticket,
    request: Request,
    until: Mono,
    /// The weight that the backend had when the command came, if that replaces it.
    replaced_weight: Option<u32>,
}

/// A command that has run, and whose answer waits for a synced ring.
#[derive(Debug)]
struct PendingAnswer {
    ticket: Ticket,
    until: Mono,
    /// The backend and the weight that an operator has set.
    weight: Option<(BackendId, u32)>,
}

/// Operators' commands that wait to be applied or answered. Each queue is first in, first out.
#[derive(Debug, Default)]
pub(crate) struct CommandQueue {
    waiting: VecDeque<QueuedCommand>,
    pending: VecDeque<PendingAnswer>,
    kicks: VecDeque<(Ticket, Request)>,
}

impl CommandQueue {
    fn len(&self) -> usize {
        self.waiting.len() + self.pending.len() + self.kicks.len()
    }

    /// When a command has waited long enough.
    pub fn next_deadline(&self) -> Option<Mono> {
        let waiting = self.waiting.front().map(|first| first.until);
        let pending = self.pending.front().map(|first| first.until);
        [waiting, pending].into_iter().flatten().min()
    }

    pub fn check_invariants(&self, tier: &TierState) {
        assert!(self.len() <= MAX_REQUESTS, "S7");
        let is_idle = self.waiting.is_empty() || tier.rounds().has_further();
        assert!(
            !tier.is_synced() || (is_idle && self.pending.is_empty()),
            "in a synced ring nobody waits until it is synced"
        );
    }

    /// Queues a new command unless it may run now.
    pub fn admit(&mut self, ticket: Ticket, request: &Request, tier: &mut TierState) -> Admission {
        if self.waiting.is_empty() {
            tier.reset_further_deadline();
        }
        let is_full = self.len() >= MAX_REQUESTS;
        if request.is_kick() {
            if self.kicks.is_empty() && tier.may_kick() {
                return Admission::RunsNow;
            }
            if is_full || matches!(request, Request::KickNoWait(_)) {
                return Admission::Busy;
            }
            self.kicks.push_back((ticket, request.clone()));
            return Admission::Queued;
        }
        // One that runs now may have to wait for its answer.
        if is_full && (request.needs_sync() || request.needs_sync_after()) {
            return Admission::Busy;
        }
        if !request.needs_sync() || self.waiting.is_empty() && may_run(request, tier) {
            return Admission::RunsNow;
        }
        self.waiting.push_back(QueuedCommand {
            ticket,
            request: request.clone(),
            until: tier.now().mono + SYNC_LIMIT,
            replaced_weight: replaced_weight(request, tier),
        });
        Admission::Queued
    }

    /// Takes health's commands for a backend.
    pub fn withdraw(&mut self, backend: BackendId) -> Vec<Ticket> {
        self.take_of_health(|command| command.request.changes_backend() == Some(backend))
    }

    /// Takes health's commands that would replace a weight which an operator has set meanwhile.
    pub fn take_outdated(&mut self, tier: &TierState) -> Vec<Ticket> {
        self.take_of_health(|command| {
            command.replaced_weight != replaced_weight(&command.request, tier)
        })
    }

    fn take_of_health(&mut self, matches: impl Fn(&QueuedCommand) -> bool) -> Vec<Ticket> {
        let mut tickets = Vec::new();
        self.waiting.retain(|command| {
            let is_taken = command.ticket.asker() == Asker::Health && matches(command);
            if is_taken {
                tickets.push(command.ticket);
            }
            !is_taken
        });
        tickets
    }

    /// Whether a command that waits could run now.
    pub fn has_ready(&self, tier: &TierState) -> bool {
        self.is_first_ready(tier) || (!self.kicks.is_empty() && tier.may_kick())
    }

    fn is_first_ready(&self, tier: &TierState) -> bool {
        self.waiting
            .front()
            .is_some_and(|first| may_run(&first.request, tier))
    }

    /// Takes the next command that has waited for a synced ring, if it may run.
    pub fn take_ready(&mut self, tier: &mut TierState) -> Option<(Ticket, Request)> {
        if !self.is_first_ready(tier) {
            return None;
        }
        tier.reset_further_deadline();
        self.waiting
            .pop_front()
            .map(|first| (first.ticket, first.request))
    }

    /// Takes all commands that wait for a synced ring, and have not run.
    pub fn take_waiting(&mut self) -> impl Iterator<Item = Ticket> {
        self.waiting.drain(..).map(|command| command.ticket)
    }

    /// Whether commands wait for a synced ring.
    pub fn has_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// Takes the next kick, if it may run.
    pub fn take_kick(&mut self, tier: &TierState) -> Option<(Ticket, Request)> {
        tier.may_kick().then(|| self.kicks.pop_front())?
    }

    /// A command has run. Its answer waits until the others agree to what it has changed.
    pub fn defer_answer(&mut self, ticket: Ticket, request: &Request, now: Mono) {
        self.pending.push_back(PendingAnswer {
            ticket,
            until: now + SYNC_LIMIT,
            weight: new_weight(request).filter(|_| ticket.asker() != Asker::Health),
        });
    }

    /// Takes the commands whose weight has lost against a change at another proxy. Of two changes that cross, the
    /// lower weight stays, even if the other one only took the backend up or down.
    pub fn take_crossed(&mut self, tier: &TierState) -> Vec<(Ticket, BackendId)> {
        let mut crossed = Vec::new();
        self.pending.retain(|answer| {
            let lost = answer.weight.filter(|&(backend, weight)| {
                let known = tier.backends().find(backend);
                known.is_some_and(|known| known.weight != weight)
            });
            crossed.extend(lost.map(|(backend, _)| (answer.ticket, backend)));
            lost.is_none()
        });
        crossed
    }

    /// Takes all commands whose answers wait.
    pub fn take_pending(&mut self) -> impl Iterator<Item = Ticket> {
        self.pending.drain(..).map(|answer| answer.ticket)
    }

    /// Takes the commands that have waited too long, whether they have run or not.
    pub fn take_overdue(&mut self, now: Mono) -> impl Iterator<Item = Ticket> {
        let waiting = self.waiting.partition_point(|command| command.until <= now);
        let pending = self.pending.partition_point(|answer| answer.until <= now);
        let waiting = self.waiting.drain(..waiting).map(|command| command.ticket);
        waiting.chain(self.pending.drain(..pending).map(|answer| answer.ticket))
    }
}

/// The backend and the weight that a request sets.
fn new_weight(request: &Request) -> Option<(BackendId, u32)> {
    match *request {
        Request::Command(
            TierCommand::SetBackend {
                backend, weight, ..
            }
            | TierCommand::UpdateBackend {
                backend, weight, ..
            },
        ) => Some((backend, weight?)),
        _ => None,
    }
}

/// The present weight of the backend, if a request sets another.
fn replaced_weight(request: &Request, tier: &TierState) -> Option<u32> {
    let Request::Command(TierCommand::UpdateBackend { backend, .. }) = request else {
        return None;
    };
    tier.backends().find(*backend).map(|backend| backend.weight)
}

/// Whether a command that needs a synced ring may run. A change of a backend need not wait until all know of the changes
/// of other backends that were commanded here.
fn may_run(request: &Request, tier: &TierState) -> bool {
    let Some(id) = request.changes_backend() else {
        return tier.is_synced();
    };
    let is_free = tier
        .backends()
        .find(id)
        .is_none_or(|backend| !backend.desynced);
    (tier.is_synced() || tier.rounds().is_for_commands() && is_free) && tier.may_change(id)
}

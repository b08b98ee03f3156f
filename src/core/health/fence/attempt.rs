//! One attempt of this proxy to fence a backend: it takes the lock, waits until a quorum has confirmed that, runs
//! the command, and releases the lock.

use std::time::Duration;

use super::after;
use super::lock::{KILLED_WITHIN, START_WITHIN};
use crate::Mono;
use crate::health::{Health, Obstacle, Step, View};
use crate::ring::Level;
use homing_wire::health::FenceOutcome;
use homing_wire::identity::BackendId;

/// The wait between the quorum's confirmation and the start. A rival's lock arrives meanwhile, even through a third
/// proxy: each passes news on within a quarter of a second.
const RIVALS_HEARD_WITHIN: Duration = Duration::from_secs(1);
/// The pause after a failure. Management controllers lock out clients that ask too often.
const RETRY_PAUSE: Duration = Duration::from_secs(5);
/// A proxy that has not taken the lock after this time has missed its turn, and the next one may take it.
const TURN: Duration = Duration::from_secs(5);

/// The work for which this proxy has taken the lock.
#[derive(Clone, Copy, Debug)]
pub(super) struct Attempt {
    backend: BackendId,
    /// The version of the backend's mark when the attempt began.
    mark_version: u64,
    stage: Stage,
}

#[derive(Clone, Copy, Debug)]
enum Stage {
    /// The lock is taken, and the command has not started.
    Claiming(Claim),
    /// The command runs, and is killed at this time.
    Running { until: Mono },
    /// The command's result does not count any more. The lock is kept until the command has ended.
    Abandoned,
}

#[derive(Clone, Copy, Debug)]
struct Claim {
    since: Mono,
    /// The time limit that the lock states.
    limit: Duration,
    /// When a quorum had confirmed the lock.
    confirmed: Option<Mono>,
}

impl Health {
    /// The command of [`Step::RunFence`] has ended. The error says why it has failed.
    pub fn fence_ended(&mut self, result: Result<(), String>, now: Mono) {
        let Some(attempt) = self.fence.attempt.take() else {
            return;
        };
        if let Stage::Running { until } = attempt.stage
            && self.is_current(attempt)
            && !self.is_overruled(attempt, now)
        {
            // After a stall the backend may have rebooted, or another proxy may have taken over.
            let result = match after(until, KILLED_WITHIN) <= now {
                true => Err("this proxy has stalled beyond the time limit".to_owned()),
                false => result,
            };
            self.report_fence(attempt.backend, result, now);
        }
        self.release_fence_lock(now);
    }

    /// Begins, continues or abandons this proxy's attempt.
    pub(in crate::health) fn tend_fence(&mut self, view: &View, now: Mono) {
        self.fence.results.forget_outdated(&self.marks);
        self.note_fence_causes(view);
        let Some(attempt) = self.fence.attempt else {
            // A lock in our name is that of an earlier process. Its command has ended before it left the ring.
            if view.handshaked {
                self.release_fence_lock(now);
            }
            return self.claim_fence(view, now);
        };
        let backend = view.backends.get(&attempt.backend);
        let is_wanted = self.is_current(attempt)
            && backend.is_some_and(|backend| self.awaits_fence(attempt.backend, backend, now));
        match attempt.stage {
            Stage::Claiming(claim) => {
                let has_failed = self.agrees_on_fence(attempt.backend, view, now);
                let is_in_time = now < after(claim.since, START_WITHIN);
                if is_wanted && has_failed && is_in_time && self.may_run_fence() {
                    self.start_fence_when_confirmed(attempt.backend, claim, view, now);
                } else {
                    self.fence.attempt = None;
                    self.release_fence_lock(now);
                }
            }
            Stage::Running { .. } if !is_wanted => {
                let text = format!(
                    "health: the fence command for backend {} is killed: it is not needed any more",
                    attempt.backend
                );
                self.steps.push(Step::Say(Level::Info, text));
                self.abandon_fence();
            }
            Stage::Running { until } if after(until, KILLED_WITHIN) <= now => {
                let reason = "it has not ended after its time limit".to_owned();
                self.report_fence(attempt.backend, Err(reason), now);
                self.abandon_fence();
            }
            Stage::Running { .. } | Stage::Abandoned => {}
        }
    }

    /// Whether the lock is still this proxy's, and the backend's failure is still the same.
    fn is_current(&self, attempt: Attempt) -> bool {
        let mark = self.marks.entry(attempt.backend);
        self.fence.lock.holder() == self.me
            && mark.is_some_and(|mark| mark.version == attempt.mark_version)
    }

    /// The command may end before it is killed for an overruling. Its failure must not undo that.
    fn is_overruled(&self, attempt: Attempt, now: Mono) -> bool {
        let view = self.view.as_ref();
        let backend = view.and_then(|view| view.backends.get(&attempt.backend));
        backend.is_some_and(|backend| self.is_fenced(attempt.backend, backend, now))
    }

    /// The proxy that runs the command need not be the one that decides.
    fn may_run_fence(&self) -> bool {
        self.has_fence_command() && matches!(self.obstacle, None | Some(Obstacle::Other(_)))
    }

    fn claim_fence(&mut self, view: &View, now: Mono) {
        let Some(limit) = self.policy.fence_limit else {
            return;
        };
        if !self.may_run_fence() || self.is_fence_locked(now) {
            return;
        }
        let Some(backend) = self.next_to_fence(view, now) else {
            return;
        };
        let Some(mark) = self.marks.entry(backend) else {
            return;
        };
        let due = self.fence_due_at(backend).max(self.fence.lock.free_at());
        if now < after(due, TURN * self.turns_before_mine(backend, view, now)) {
            return;
        }
        let claim = Claim {
            since: now,
            limit,
            confirmed: None,
        };
        self.fence.attempt = Some(Attempt {
            backend,
            mark_version: mark.version,
            stage: Stage::Claiming(claim),
        });
        self.fence.lock.take(view.me, backend, limit, now);
        self.news += 1;
    }

    /// The backend with the fewest attempts goes first, so one that cannot be fenced does not starve the others.
    fn next_to_fence(&self, view: &View, now: Mono) -> Option<BackendId> {
        let due = view.backends.iter().filter(|(id, backend)| {
            self.awaits_fence(**id, backend, now)
                && self.fence_due_at(**id) <= now
                && self.agrees_on_fence(**id, view, now)
        });
        let addresses = due.map(|(id, _)| *id);
        addresses.min_by_key(|id| self.fence_attempts(*id))
    }

    fn fence_due_at(&self, backend: BackendId) -> Mono {
        let due = match self.fence.results.get(backend, &self.marks) {
            Some(known) => after(known.since, RETRY_PAUSE),
            None => self.marks.entry(backend).map_or(Mono(0), |mark| mark.since),
        };
        // Otherwise all proxies' turns would have passed during a delay, and all would take the lock at its end.
        let cause = self.fence.causes.get(&backend);
        due.max(cause.map_or(Mono(0), |cause| cause.last_delayed))
    }

    /// The lowest proxy goes first, and after a failure the next one. It may have the route or the key that the other
    /// lacks.
    fn turns_before_mine(&self, backend: BackendId, view: &View, now: Mono) -> u32 {
        let known = self.fence.results.get(backend, &self.marks);
        let last = known.map(|known| known.result.by);
        let place = |proxy| (Some(proxy) <= last, proxy);
        let voters = self.votes.voters(now);
        let before =
            voters.filter(|voter| voter.has_fence_command && place(voter.id) < place(view.me));
        u32::try_from(before.count()).unwrap_or(u32::MAX)
    }

    fn start_fence_when_confirmed(
        &mut self,
        backend: BackendId,
        mut claim: Claim,
        view: &View,
        now: Mono,
    ) {
        if self.is_lock_confirmed(view, now) {
            claim.confirmed.get_or_insert(now);
        }
        let start = claim.confirmed.map(|at| after(at, RIVALS_HEARD_WITHIN));
        if start.is_none_or(|start| now < start) {
            return self.set_fence_stage(Stage::Claiming(claim));
        }
        let until = after(now, claim.limit);
        self.set_fence_stage(Stage::Running { until });
        let why = self.explain_fence(backend, view, now);
        let text = format!("health runs the fence command for {backend}: {why}");
        self.steps.push(Step::Say(Level::Info, text));
        self.steps.push(Step::RunFence {
            backend,
            until,
            is_relapse: self.is_relapse(backend),
        });
    }

    fn is_lock_confirmed(&self, view: &View, now: Mono) -> bool {
        let voters = self.votes.voters(now);
        let confirming = voters.filter(|voter| self.fence.lock.is_confirmed_by(voter.id));
        confirming.count() + 1 >= self.quorum(view) as usize
    }

    fn report_fence(&mut self, id: BackendId, result: Result<(), String>, now: Mono) {
        let outcome = match result {
            Ok(()) => {
                let text = format!("health: backend {id} is fenced");
                self.steps.push(Step::Say(Level::Info, text));
                FenceOutcome::Succeeded
            }
            Err(reason) => {
                let text = format!("health: the fence command for {id} has failed: {reason}");
                self.steps.push(Step::Say(Level::Warning, text));
                FenceOutcome::failed(&reason)
            }
        };
        self.record_fence_outcome(id, outcome, now);
    }

    fn abandon_fence(&mut self) {
        self.set_fence_stage(Stage::Abandoned);
        self.steps.push(Step::KillFence);
    }

    fn set_fence_stage(&mut self, stage: Stage) {
        if let Some(attempt) = &mut self.fence.attempt {
            attempt.stage = stage;
        }
    }

    fn release_fence_lock(&mut self, now: Mono) {
        if self.me.is_some_and(|me| self.fence.lock.release(me, now)) {
            self.news += 1;
        }
    }
}

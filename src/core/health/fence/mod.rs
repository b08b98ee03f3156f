//! The fence command must succeed before health takes a failed backend down (docs/guides/nfs.md, the fence
//! command).
//!
//! | module | what it is about |
//! |---|---|
//! | `attempt` | when this proxy runs the command, and when it kills it |
//! | `delays` | the time for a backend that may be restarting or booting |
//! | `causes` | the error for which a backend was fenced |
//! | `lock` | one command at a time in the tier |
//! | `results` | how the attempts have ended |
//! | `status` | what an operator is shown |
//!
//! The backend stays up in the ring until it is fenced, with the mark `falling`. Everything that gives its users
//! another backend follows from `down`: the flush, the new hash ring, and the failover to a standby.
//!
//! This has nothing to do with `director_fencing`, which is about the leases of proxies.

mod attempt;
mod causes;
mod delays;
mod lock;
mod results;
mod status;

use std::collections::BTreeMap;
use std::time::Duration;

use super::decide::COMMAND_RETRY;
use super::{Backend, Health, Kind, Obstacle, Step};
use crate::Mono;
use crate::pairs::PairRole;
use crate::ring::Level;
use homing_wire::health::{FenceLock, FenceOutcome, FenceResult};
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

pub use status::FenceStatus;

/// A success allows one `down`, and has lapsed when that would be repeated. A backend that is still up by then may
/// have rebooted, and may have users again.
const SUCCESS_LASTS: Duration = Duration::from_nanos(COMMAND_RETRY);

/// What this proxy knows of the fence command in its tier.
#[derive(Debug, Default)]
pub(super) struct Fence {
    lock: lock::Lock,
    results: results::Results,
    boot_times: BTreeMap<BackendId, delays::BootTime>,
    causes: BTreeMap<BackendId, causes::FenceCause>,
    /// What this proxy does with the lock.
    attempt: Option<attempt::Attempt>,
}

impl Fence {
    /// The lock, for other proxies.
    pub(super) fn lock(&self) -> Option<FenceLock> {
        self.lock.latest()
    }

    /// The results, for other proxies.
    pub(super) fn results(&self) -> impl Iterator<Item = &FenceResult> {
        self.results.iter()
    }
}

fn after(start: Mono, time: Duration) -> Mono {
    start.after(u64::try_from(time.as_nanos()).unwrap_or(u64::MAX))
}

/// A backend without users to move is not fenced: a drained one, and the side of a pair that does not serve. The side
/// that serves always is, since the other one takes its storage over.
fn needs_fence(backend: &Backend) -> bool {
    match backend.role {
        Some(_) => PairRole::serves(backend.role),
        None => !backend.is_drained || backend.weight > 0 || backend.users > 0,
    }
}

impl Health {
    /// Whether this proxy runs the fence command in its turn.
    pub(super) fn has_fence_command(&self) -> bool {
        self.acts() && self.policy.fence_limit.is_some()
    }

    /// One proxy with the command binds all, even while it is silent.
    pub(super) fn tier_has_fence_command(&self) -> bool {
        self.has_fence_command() || self.votes.any_has_fence_command()
    }

    /// Proxies that act and lack the fence command, although others have it.
    pub fn proxies_without_fence_command(&self, now: Mono) -> Vec<MemberId> {
        let Some(view) = self.view.as_ref() else {
            return Vec::new();
        };
        if !self.tier_has_fence_command() {
            return Vec::new();
        }
        let voters = self.all_voters(view, now).into_iter();
        let lacking = voters.filter(|voter| voter.acts && !voter.has_fence_command);
        lacking.map(|voter| voter.id).collect()
    }

    /// Failed backends that are not fenced. Their users must not expire, or the hash ring could place them elsewhere.
    pub fn unfenced_backends(&self, now: Mono) -> Vec<BackendId> {
        let Some(view) = self.view.as_ref() else {
            return Vec::new();
        };
        if !self.tier_has_fence_command() {
            return Vec::new();
        }
        let is_unfenced = |id: BackendId, backend: &Backend| match self.marks.get(id).kind {
            Kind::Falling => true,
            // The floor, a shared failure or the lack of a quorum may keep it in service.
            Kind::Auto | Kind::Rising(_) => {
                !backend.down && self.looks_bad(id, self.consensus(id, view, now))
            }
            Kind::Held | Kind::Down => false,
        };
        let backends = view.backends.iter();
        let unfenced = backends.filter(|(id, backend)| is_unfenced(**id, backend));
        unfenced.map(|(id, _)| *id).collect()
    }

    /// An operator says that a backend cannot write any more. This counts as a success of the command, for the present
    /// failure only.
    pub fn overrule_fence(&mut self, backend: BackendId, now: Mono) {
        if self.marks.get(backend).kind == Kind::Falling {
            self.record_fence_outcome(backend, FenceOutcome::Overruled, now);
            let text = format!(
                "health: backend {backend} counts as fenced: an operator has overruled the fence command"
            );
            self.steps.push(Step::Say(Level::Warning, text));
        }
    }

    /// The mark for a backend that is down already, and may have served users since it was last fenced. One without
    /// users is not fenced: it may be in maintenance.
    pub(super) fn mark_when_down(&self, backend: &Backend) -> Kind {
        match self.tier_has_fence_command() && backend.users > 0 {
            true => Kind::Falling,
            false => Kind::Down,
        }
    }

    /// Whether the command has succeeded for the present failure of a backend, or was overruled.
    pub(super) fn is_fenced(&self, id: BackendId, backend: &Backend, now: Mono) -> bool {
        let Some(known) = self.fence.results.get(id, &self.marks) else {
            return false;
        };
        let has_lapsed = !backend.down && after(known.since, SUCCESS_LASTS) <= now;
        !has_lapsed && !matches!(known.result.outcome, FenceOutcome::Failed(_))
    }

    fn awaits_fence(&self, id: BackendId, backend: &Backend, now: Mono) -> bool {
        self.marks.get(id).kind == Kind::Falling
            && self.tier_has_fence_command()
            && needs_fence(backend)
            && !self.is_fenced(id, backend, now)
    }

    /// Why the users of a backend must stay; `None`: the fence command does not hold them.
    pub(super) fn fence_status(
        &self,
        id: BackendId,
        backend: &Backend,
        now: Mono,
    ) -> Option<FenceStatus> {
        if !self.awaits_fence(id, backend, now) {
            return None;
        }
        if let Some(known) = self.fence.results.get(id, &self.marks)
            && let FenceOutcome::Failed(reason) = &known.result.outcome
        {
            return Some(FenceStatus::Failed {
                attempts: known.result.attempt,
                at: known.result.by,
                reason: reason.clone(),
            });
        }
        if let Some(proxy) = self.fence_runs_at(id, now) {
            return Some(FenceStatus::Running(proxy));
        }
        let mut voters = self.votes.voters(now);
        let can_run = self.has_fence_command() || voters.any(|voter| voter.has_fence_command);
        Some(match &self.obstacle {
            _ if !can_run => FenceStatus::NoProxy,
            None | Some(Obstacle::Other(_)) => {
                let delay = self
                    .view
                    .as_ref()
                    .and_then(|view| self.fence_delay(id, view, now));
                delay.map_or(FenceStatus::Waiting, FenceStatus::Delayed)
            }
            Some(obstacle) => FenceStatus::Blocked(obstacle.clone()),
        })
    }

    /// The proxy at which the command may be running for this backend.
    pub(super) fn fence_runs_at(&self, backend: BackendId, now: Mono) -> Option<MemberId> {
        let lock = self.fence.lock.latest()?;
        let is_running = lock.backend == Some(backend) && self.is_fence_locked(now);
        is_running.then_some(lock.by)
    }

    /// A holder that is heard releases the lock itself. That of a silent one ends with its command's time limit.
    fn is_fence_locked(&self, now: Mono) -> bool {
        let Some(holder) = self.fence.lock.holder() else {
            return false;
        };
        let mut voters = self.votes.voters(now);
        Some(holder) == self.me
            || voters.any(|voter| voter.id == holder)
            || now < self.fence.lock.free_at()
    }

    pub(super) fn merge_fence_lock(&mut self, from: MemberId, lock: FenceLock, now: Mono) {
        if self.fence.lock.merge(from, lock, now) {
            self.news += 1;
        }
    }

    pub(super) fn merge_fence_result(&mut self, result: FenceResult, now: Mono) {
        let fenced = (result.outcome == FenceOutcome::Succeeded).then_some(result.backend);
        if self.fence.results.merge(result, &self.marks, now) {
            self.news += 1;
            if let Some(backend) = fenced {
                self.note_fence_success(backend);
            }
        }
    }

    /// How often the command has run for the present failure of a backend.
    fn fence_attempts(&self, backend: BackendId) -> u32 {
        let known = self.fence.results.get(backend, &self.marks);
        known.map_or(0, |known| known.result.attempt)
    }

    fn record_fence_outcome(&mut self, backend: BackendId, outcome: FenceOutcome, now: Mono) {
        let (Some(me), Some(mark)) = (self.me, self.marks.entry(backend)) else {
            return;
        };
        let result = FenceResult {
            backend,
            mark_version: mark.version,
            attempt: self.fence_attempts(backend).saturating_add(1),
            by: me,
            outcome,
        };
        self.merge_fence_result(result, now);
    }
}

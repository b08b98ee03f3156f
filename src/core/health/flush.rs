//! When the users of a backend that is down leave it.

use super::floor::{Capacities, takes_users};
use super::{Backend, Health, Kind, Probe, Step, Verdict, View, Watch};
use crate::Mono;
use crate::ring::Request;
use homing_wire::identity::BackendId;

/// Users that are still there so long after all were moved are ordered to leave once more: they came while others did
/// not know yet that the backend is down.
const FLUSH_RETRY: u64 = 5 * Mono::SECOND;

/// A command to leave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum FlushState {
    /// Users are being moved.
    Moving,
    /// All were looked at, then.
    Over(Mono),
}

impl Health {
    /// All users of a backend were looked at that [`Request::ResetUsers`] was asked for, or it was refused.
    pub fn flushed(&mut self, backend: BackendId, now: Mono) {
        if let Some(left) = self.flushes.get_mut(&backend) {
            *left = FlushState::Over(now);
        }
    }

    /// The next failure of a backend is another one, whose users leave at once.
    pub(super) fn forget_flushes(&mut self, view: &View) {
        let is_down = |backend: &BackendId| view.backends.get(backend).is_some_and(|it| it.down);
        self.flushes.retain(|backend, _| is_down(backend));
    }

    /// Moves the users of a backend.
    pub(super) fn flush(&mut self, id: BackendId) {
        self.flushes.insert(id, FlushState::Moving);
        self.steps.push(Step::Ask(Request::ResetUsers {
            backend: Some(id),
            max: None,
        }));
    }

    /// Whether a backend that is down has users, and another one works. They wait for backends that are about to go
    /// down too, so that nobody is moved twice.
    pub(super) fn is_flush_due(
        &self,
        id: BackendId,
        backend: &Backend,
        capacities: &Capacities<'_>,
        view: &View,
    ) -> bool {
        let is_recent = match self.flushes.get(&id) {
            None => false,
            Some(FlushState::Moving) => true,
            Some(FlushState::Over(at)) => self.now.since(*at) < FLUSH_RETRY,
        };
        if backend.users == 0 || is_recent {
            return false;
        }
        let down_for = self.marks.age(id, self.now);
        let mut targets = view
            .backends
            .iter()
            .filter(|(_, target)| target.tag == backend.tag && takes_users(target));
        targets.clone().any(|(&id, _)| self.may_work(id, view))
            && !targets.any(|(&id, target)| {
                self.is_about_to_go_down(id, target, down_for, capacities, view)
            })
    }

    pub(super) fn may_work(&self, id: BackendId, view: &View) -> bool {
        match self.consensus(id, view, self.now) {
            Verdict::Good | Verdict::NotAccepting => true,
            Verdict::Failed => false,
            Verdict::Unknown => !self.fails_here(id) || self.is_outvoted(id, view, self.now),
        }
    }

    /// Nothing that can last counts: not a failed fence command, the floor, a tied vote, or a full backend.
    pub(super) fn is_about_to_go_down(
        &self,
        id: BackendId,
        backend: &Backend,
        down_for: u64,
        capacities: &Capacities<'_>,
        view: &View,
    ) -> bool {
        let now = self.now;
        // A later failure is another one: else some backend of a large tier would always be in doubt.
        let awaits_votes = |(probe, watch): (&Probe, &Watch)| {
            let limit = self.policy.checks[probe.check].rhythm.detection_time();
            let is_recent = |since| (down_for..limit).contains(&now.since(since));
            watch.failing.is_some_and(is_recent) && !self.is_full(*probe, watch)
        };
        match (self.marks.get(id).kind, self.consensus(id, view, now)) {
            (Kind::Falling, _) => !self
                .fence_status(id, backend, now)
                .is_some_and(|status| status.is_lasting()),
            (Kind::Held, _) | (_, Verdict::Good | Verdict::NotAccepting) => false,
            (_, vote @ Verdict::Failed) => {
                self.floor(id, backend, vote, capacities, view).is_none()
            }
            (_, Verdict::Unknown) => {
                !self.is_outvoted(id, view, now) && self.watches_of(id).any(awaits_votes)
            }
        }
    }
}

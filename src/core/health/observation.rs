//! Collects all that the transitions of one backend depend on.

use super::decide::{COMMAND_RETRY, MARK_PROPAGATION};
use super::floor::Capacities;
use super::quorum::Role;
use super::{Backend, Capacity, FenceStatus, Health, Kind, Mark, Verdict, View};
use crate::ring::TierCommand;
use crate::{Mono, Wall};
use homing_wire::health::STEPS;
use homing_wire::identity::BackendId;

/// The view of the ring is up to a second old, and a new leader may follow a proxy that is just stopping.
const SETTLED_AFTER: u64 = 3 * Mono::SECOND;
/// Longer than a rolling restart of the proxies. A proxy in a crash loop must not stop a slow start.
const MAX_DEFERRAL: u64 = 300 * Mono::SECOND;

/// The state of a backend: its mark, together with what the ring says of it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum BackendState {
    /// Up, and left to health.
    InService,
    /// Up, and greets no new client. It has weight 0 while another backend takes new users.
    Full {
        /// The operator's weight.
        weight: u32,
    },
    /// Failed, and keeps its users until the fence command has succeeded.
    Fencing(FenceStatus),
    /// Failed, and is being taken down.
    GoingDown,
    /// Taken down by health.
    Down,
    /// Coming back. It is still down at the beginning.
    SlowStart {
        /// The operator's weight.
        weight: u32,
        step: u8,
    },
    /// Up or down as an operator has left it.
    ManualOverride,
    /// Down, and not by health.
    Disabled,
    /// Up since health has taken it down, and no proxy knows of a command.
    Enabled,
    /// Up or down as before health's last change. A proxy that was away has brought an outdated list.
    Reverted,
}

/// One backend at one moment.
pub(super) struct Observation<'v> {
    pub id: BackendId,
    pub backend: &'v Backend,
    pub mark: Mark,
    pub state: BackendState,
    /// What a quorum says.
    pub vote: Verdict,
    /// The capacity of the tag, if the floor keeps this failed or full backend in service.
    pub floor: Option<Capacity>,
    /// No backend of the tag takes new users, unless a full one does.
    pub is_last_resort: bool,
    /// A check of some proxy applies to the backend.
    pub is_checked: bool,
    /// The seconds for which a flapping backend must still pass its checks.
    pub hold_down: u64,
    /// The backend is a standby that is down, and has no primary to catch up from.
    pub is_stale_standby: bool,
    /// The backend is down, and this proxy is to move its users now.
    pub is_flush_due: bool,
    /// The fence command may be running for the backend.
    pub is_fence_running: bool,
    /// The backend is fenced, or this proxy has given the command to take it down.
    pub is_committed: bool,
    /// The mark that the backend gets if it turns out to be down: it may have to be fenced first.
    pub kind_when_down: Kind,
    /// This proxy's last command for the backend, while that may still arrive.
    pub pending: Option<TierCommand>,
    /// The other proxies have had time to learn the mark.
    pub is_propagated: bool,
    /// The weight has changed a moment ago.
    pub is_weight_new: bool,
    pub wall: Wall,
    /// The step with which a slow start begins: the last one if there is none.
    pub first_step: u8,
    /// The present step of the slow start has lasted long enough.
    pub is_step_over: bool,
    /// The weight of the present step would keep new users waiting now, as during a rolling restart of the proxies.
    pub is_step_deferred: bool,
}

impl Health {
    pub(super) fn observe<'v>(
        &self,
        id: BackendId,
        backend: &'v Backend,
        role: Role,
        capacities: &Capacities<'_>,
        view: &View,
    ) -> Observation<'v> {
        let now = self.now;
        let state = self.state(id, backend);
        let vote = self.consensus(id, view, now);
        let should_leave = !backend.down && matches!(vote, Verdict::Failed | Verdict::NotAccepting);
        let last_command = self.commands.get(&id);
        let pending = last_command.filter(|(_, at)| now.since(*at) < COMMAND_RETRY);
        let age = self.marks.age(id, now);
        Observation {
            id,
            backend,
            mark: self.marks.get(id),
            vote,
            floor: should_leave
                .then(|| self.floor(id, backend, vote, capacities, view))
                .flatten(),
            is_last_resort: capacities
                .get(&*backend.tag)
                .is_some_and(|capacity| capacity.serving == capacity.full),
            is_checked: self.is_checked(id, now),
            hold_down: self.hold_down(id, backend, view, now),
            is_stale_standby: self.is_stale_standby(backend, view, now),
            is_flush_due: role == Role::Leader
                && state == BackendState::Down
                && self.is_flush_due(id, backend, capacities, view),
            is_fence_running: self.fence_runs_at(id, now).is_some(),
            is_committed: last_command.is_some() || self.is_fenced(id, backend, now),
            kind_when_down: self.mark_when_down(backend),
            pending: pending.map(|(command, _)| command.clone()),
            is_propagated: age >= MARK_PROPAGATION,
            is_weight_new: self.weight_changes.contains_key(&id),
            wall: self.wall,
            first_step: if self.policy.slow_start > 0 {
                0
            } else {
                STEPS - 1
            },
            is_step_over: age >= self.policy.slow_start / u64::from(STEPS - 1),
            is_step_deferred: now.since(self.unsettled_at) < SETTLED_AFTER && age < MAX_DEFERRAL,
            state,
        }
    }

    /// Keeps the changes of weights for as long as another proxy needs to look, and to send its mark.
    pub(super) fn note_weight_changes(&mut self, view: &View) {
        self.weight_changes
            .retain(|_, at| self.now.since(*at) < 2 * MARK_PROPAGATION);
        for (id, before) in self.view.iter().flat_map(|before| &before.backends) {
            if view
                .backends
                .get(id)
                .is_some_and(|backend| backend.weight != before.weight)
            {
                self.weight_changes.insert(*id, self.now);
            }
        }
    }

    fn state(&self, id: BackendId, backend: &Backend) -> BackendState {
        if let Some(status) = self.fence_status(id, backend, self.now) {
            return BackendState::Fencing(status);
        }
        let mark = self.marks.get(id);
        // A real change of the state has a later time than health's.
        let is_outdated = mark.at > 0 && backend.changed.0 <= mark.at;
        match (mark.kind, backend.down) {
            (Kind::Held, _) => BackendState::ManualOverride,
            (Kind::Auto, false) => {
                mark.weight
                    .map_or(BackendState::InService, |weight| BackendState::Full {
                        weight,
                    })
            }
            (Kind::Falling, _) => BackendState::GoingDown,
            (Kind::Down, true) => BackendState::Down,
            (Kind::Rising(step), _) => BackendState::SlowStart {
                weight: mark.weight.unwrap_or(backend.weight),
                step,
            },
            (Kind::Auto, true) | (Kind::Down, false) if is_outdated => BackendState::Reverted,
            (Kind::Auto, true) => BackendState::Disabled,
            (Kind::Down, false) => BackendState::Enabled,
        }
    }
}

//! Operators' commands: a manual override, its end, a weight, a removal.
//!
//! The proxy that gets the command changes the mark, whether or not it is the leader. It does so at its next look, since
//! the command may just have changed the list of backends.

use super::weights::update;
use super::{Backend, Health, Kind, MAX_BACKENDS, Mark, Step, View};
use crate::Mono;
use crate::ring::Request;
use homing_wire::health::STEPS;
use homing_wire::identity::BackendId;

/// The commands for one backend that wait for the next look. They apply in the order of the fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct PendingOverride {
    hold: bool,
    /// `backend enable` is a hold, which ends health's own mark, and a release.
    release: bool,
    /// A weight that the ring does not show yet.
    weight: Option<u32>,
}

impl Health {
    /// An operator has taken a backend up or down by hand, by whatever tool: it stays so.
    pub fn hold(&mut self, backend: BackendId) {
        if let Some(pending) = self.pending_override(backend) {
            pending.hold = true;
            pending.release = false;
        }
    }

    /// An operator leaves a backend to health again. One that is down counts as taken down by health.
    pub fn release(&mut self, backend: BackendId) {
        if let Some(pending) = self.pending_override(backend) {
            pending.release = true;
        }
    }

    /// An operator wants a backend to have this weight, by whatever tool: once it has, a slow start is over, even if
    /// the weight is that of one of its steps. Weight 0, a drain, only stops it. Any weight replaces the one that a
    /// backend is to get back when it accepts clients again.
    pub fn weighed(&mut self, backend: BackendId, weight: u32) {
        if let Some(pending) = self.pending_override(backend) {
            pending.weight = Some(weight);
        }
    }

    /// An operator removes a backend. It is a new one when it is added again, and nobody holds it.
    pub fn removed(&mut self, backend: BackendId, now: Mono) {
        self.overrides.remove(&backend);
        self.set_whole_mark(backend, Mark::AUTO, now);
    }

    fn pending_override(&mut self, backend: BackendId) -> Option<&mut PendingOverride> {
        let has_room = self.overrides.len() < MAX_BACKENDS || self.overrides.contains_key(&backend);
        has_room.then(|| self.overrides.entry(backend).or_default())
    }

    pub(super) fn apply_overrides(&mut self, view: &View) {
        for (id, mut pending) in std::mem::take(&mut self.overrides) {
            let Some(backend) = view.backends.get(&id) else {
                continue;
            };
            if std::mem::take(&mut pending.hold) {
                self.begin_override(id, backend);
            }
            // The mark of the state file would undo an earlier release.
            if !self.recalled.has(id) && std::mem::take(&mut pending.release) {
                self.end_override(id, backend);
            }
            // The ring may have refused the weight. If a slow start comes to it step by step, it stays there.
            pending
                .weight
                .take_if(|weight| !self.yields_to(id, *weight));
            if pending
                .weight
                .take_if(|weight| *weight == backend.weight)
                .is_some()
            {
                self.adopt_weight(id, backend);
            }
            if pending != PendingOverride::default() {
                self.overrides.insert(id, pending);
            }
        }
    }

    /// A full backend gets its weight back from this proxy, as no later mark says that 0 was health's.
    fn begin_override(&mut self, id: BackendId, backend: &Backend) {
        let withdrawn_weight = self.marks.get(id).withdrawn_weight();
        self.set_mark(id, Kind::Held, self.now);
        if let Some(weight) = withdrawn_weight
            && backend.weight == 0
            && !backend.is_drained
        {
            self.steps
                .push(Step::Ask(Request::Command(update(id, weight))));
        }
    }

    fn end_override(&mut self, id: BackendId, backend: &Backend) {
        let mark = self.marks.get(id);
        let kind = match mark.kind {
            Kind::Held | Kind::Auto if backend.down => self.mark_when_down(backend),
            Kind::Held if mark.weight.is_some() => Kind::Rising(STEPS - 1),
            Kind::Held => Kind::Auto,
            Kind::Auto | Kind::Falling | Kind::Down | Kind::Rising(_) => return,
        };
        self.set_mark(id, kind, self.now);
    }

    /// Whether health has changed a backend's weight, and gives that up for this one of an operator.
    fn yields_to(&self, backend: BackendId, weight: u32) -> bool {
        let mark = self.marks.get(backend);
        weight > 0 && matches!(mark.kind, Kind::Rising(_)) || mark.withdrawn_weight().is_some()
    }

    /// Makes the backend's present weight the operator's.
    pub(super) fn adopt_weight(&mut self, id: BackendId, backend: &Backend) {
        let mark = Mark {
            kind: if backend.down {
                Kind::Rising(STEPS - 1)
            } else {
                Kind::Auto
            },
            weight: None,
            at: backend.changed.0,
        };
        self.set_whole_mark(id, mark, self.now);
    }
}

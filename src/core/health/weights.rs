//! The weights of a slow start, and how a backend gets the operator's back when that is broken off.
//!
//! A slow start is a row of weights in the ring, because all proxies must place a new user on the same backend. A mark
//! that all Homing proxies have keeps the operator's weight meanwhile (docs/guides/failover.md, slow start).

use super::{Backend, Health, Kind, Mark, View};
use crate::Mono;
use crate::ring::TierCommand;
use homing_wire::health::STEPS;
use homing_wire::identity::BackendId;

/// The weight at a step of the slow start. Anyone who has one gets users from the first step on.
pub(super) fn share(weight: u32, step: u8) -> u32 {
    if weight == 0 || step >= STEPS - 1 {
        return weight;
    }
    let part = u64::from(weight) * u64::from(step + 1) / u64::from(STEPS);
    u32::try_from(part).unwrap_or(weight).max(1)
}

/// Whether a backend of the weight `full` has `weight` at some step. Any other number is an operator's.
pub fn is_step(full: u32, weight: u32) -> bool {
    (0..STEPS).any(|step| share(full, step) == weight)
}

pub(super) fn update(backend: BackendId, weight: u32) -> TierCommand {
    TierCommand::UpdateBackend {
        backend,
        tag: None,
        weight: Some(weight),
    }
}

impl Health {
    /// An operator wants a backend to have this weight, by whatever tool: once it has, a slow start is over, even if
    /// the weight is that of one of its steps. Weight 0, a drain, only stops it. Any weight replaces the one that a
    /// backend is to get back when it accepts clients again.
    pub fn weighed(&mut self, backend: BackendId, weight: u32) {
        if self.yields_to(backend, weight) {
            self.weighed.insert(backend, weight);
        }
    }

    /// Whether health has changed a backend's weight, and gives that up for this one of an operator.
    fn yields_to(&self, backend: BackendId, weight: u32) -> bool {
        let mark = self.marks.get(backend);
        weight > 0 && matches!(mark.kind, Kind::Rising(_)) || mark.withdrawn_weight().is_some()
    }

    /// The command may have been refused or have to wait: what counts is the weight that the backend has. If it only
    /// comes to it step by step, it stays there, as the operator wanted.
    pub(super) fn heed_weights(&mut self, view: &View, now: Mono) {
        for (id, weight) in std::mem::take(&mut self.weighed) {
            match view.backends.get(&id) {
                Some(backend) if self.yields_to(id, weight) => {
                    if backend.weight == weight {
                        self.end_slow_start(id, backend, now);
                    } else {
                        self.weighed.insert(id, weight);
                    }
                }
                _ => {}
            }
        }
    }

    /// The weight that the backend has is the operator's.
    pub(super) fn end_slow_start(&mut self, id: BackendId, backend: &Backend, now: Mono) {
        let kind = match backend.down {
            true => Kind::Rising(STEPS - 1),
            false => Kind::Auto,
        };
        let mark = Mark {
            kind,
            weight: None,
            at: backend.changed.0,
        };
        self.set_whole_mark(id, mark, now);
    }

    /// A slow start that was broken off leaves the weight of one of its steps behind.
    pub(super) fn give_weight_back(
        &mut self,
        id: BackendId,
        backend: &Backend,
        mark: Mark,
        now: Mono,
    ) {
        match mark.weight {
            None => {}
            // It is being drained, and has a step's weight again if that is cancelled.
            Some(weight) if weight > 0 && backend.weight == 0 => {}
            Some(weight) if weight != backend.weight && is_step(weight, backend.weight) => {
                self.ask(id, update(id, weight), now);
            }
            Some(_) => {
                let mark = Mark {
                    weight: None,
                    ..mark
                };
                self.set_whole_mark(id, mark, now);
            }
        }
    }

    /// `health_act` was switched off: nobody will end a slow start, so it ends now. Whether a backend is up or
    /// down stays as it is.
    pub(super) fn retreat(&mut self, id: BackendId, view: &View, now: Mono) {
        let Some(backend) = view.backends.get(&id) else {
            return;
        };
        let mark = self.marks.get(id);
        if let Some(weight) = mark.withdrawn_weight().filter(|_| backend.weight == 0) {
            return self.restore(id, backend, weight, now);
        }
        match mark.kind {
            Kind::Rising(_) if backend.down => {
                self.begin(id, Kind::Down, now);
            }
            Kind::Rising(_) if mark.weight.is_none() => {
                let mark = Mark {
                    at: backend.changed.0,
                    ..Mark::AUTO
                };
                self.set_whole_mark(id, mark, now);
            }
            _ => self.give_weight_back(id, backend, mark, now),
        }
    }
}

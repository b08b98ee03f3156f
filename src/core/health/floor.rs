//! `health_floor`: a share of each tag stays in service whatever its health, so that failovers do not overload the rest.

use std::collections::{BTreeMap, BTreeSet};

use super::standby::ready_standby;
use super::{Backend, Health, Kind, Step, Verdict, View};
use crate::pairs::PairRole;
use crate::ring::Level;
use homing_wire::identity::BackendId;

/// The backends of a tag that count for the floor. Those that an operator has disabled or drained do not.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capacity {
    /// The backends that take new users, or are `full`.
    pub serving: u32,
    /// The serving backends that have lost their weight because they are full.
    pub full: u32,
    /// The backends that health has taken out, or is about to.
    pub taken_out: u32,
    /// How many must serve.
    pub needed: u32,
}

/// The capacity of each tag.
pub(super) type Capacities<'v> = BTreeMap<&'v [u8], Capacity>;

/// This many backends of a tag must be in service, of `total`. Never none.
pub(super) fn needed(total: u32, floor: u32) -> u32 {
    let needed = (u64::from(total) * u64::from(floor.min(100))).div_ceil(100);
    u32::try_from(needed).unwrap_or(total).max(1)
}

/// Whether new users can be placed at a backend.
pub(super) fn takes_users(backend: &Backend) -> bool {
    !backend.down && backend.weight > 0 && PairRole::serves(backend.role)
}

/// The words that follow "backends" in the log.
pub(super) fn of_tag(tag: &[u8]) -> String {
    if tag.is_empty() {
        return String::new();
    }
    format!(" of tag {}", String::from_utf8_lossy(tag))
}

impl Health {
    /// The capacity of a backend's tag, if too few would be left after the `vote` against the backend. One that is
    /// missing from DNS stays only as the last.
    ///
    /// Beside a failed backend a full one counts, since it serves more users than a dead one. Beside another full one it
    /// does not, or all could lose their weight.
    pub(super) fn floor(
        &self,
        id: BackendId,
        backend: &Backend,
        vote: Verdict,
        capacities: &Capacities<'_>,
        view: &View,
    ) -> Option<Capacity> {
        if !PairRole::serves(backend.role) || self.agrees_on_failover(&backend.tag, view, self.now)
        {
            return None;
        }
        let mut capacity = *capacities.get(&*backend.tag)?;
        if vote != Verdict::Failed {
            capacity.serving -= capacity.full;
        }
        if backend.is_missing_from_dns {
            return (capacity.serving == 0).then_some(Capacity {
                serving: 1,
                needed: 1,
                ..capacity
            });
        }
        let own = u32::from(self.is_in_service(id, backend));
        let left = capacity.serving.saturating_sub(own);
        (left < capacity.needed).then_some(capacity)
    }

    /// Whether a backend takes new users or is only full, and health is not about to take it down.
    pub(super) fn is_in_service(&self, id: BackendId, backend: &Backend) -> bool {
        let mark = self.marks.get(id);
        if mark.withdrawn_weight().is_some() {
            !backend.down && !backend.is_drained && PairRole::serves(backend.role)
        } else {
            takes_users(backend) && mark.kind != Kind::Falling
        }
    }

    /// Whether a backend is missing from DNS and fails. It does not count for the floor, and shares no failure.
    pub(super) fn has_vanished(&self, id: BackendId, backend: &Backend, view: &View) -> bool {
        backend.is_missing_from_dns
            && (self.fails_here(id) || self.consensus(id, view, self.now) == Verdict::Failed)
    }

    /// Of a pair only the side that serves is counted.
    pub(super) fn capacities<'v>(&self, view: &'v View) -> Capacities<'v> {
        let mut capacities = Capacities::new();
        for (&id, backend) in &view.backends {
            let capacity = capacities.entry(&backend.tag).or_default();
            if !PairRole::serves(backend.role) || self.has_vanished(id, backend, view) {
                continue;
            }
            let mark = self.marks.get(id);
            if self.is_in_service(id, backend) {
                capacity.serving += 1;
                capacity.full += u32::from(mark.withdrawn_weight().is_some());
            } else if mark.is_down_by_health() && backend.weight > 0 {
                capacity.taken_out += 1;
            }
        }
        for capacity in capacities.values_mut() {
            capacity.needed = needed(capacity.serving + capacity.taken_out, self.policy.floor);
        }
        capacities
    }

    /// Logs once that a tag has no backend left. The floor binds only health, and operators can take out the rest.
    pub(super) fn log_exhausted_tags(&mut self, view: &View) {
        let exhausted = self.capacities(view).into_iter().filter(|(tag, capacity)| {
            capacity.serving == 0 && capacity.taken_out > 0 && ready_standby(tag, view).is_none()
        });
        let exhausted = BTreeSet::from_iter(exhausted.map(|(tag, _)| tag.to_vec()));
        for tag in exhausted.difference(&self.exhausted_tags) {
            let text = format!(
                "health: no backend{} is in service: health has taken down some, and operators the others",
                of_tag(tag)
            );
            self.steps.push(Step::Say(Level::Error, text));
        }
        self.exhausted_tags = exhausted;
    }
}

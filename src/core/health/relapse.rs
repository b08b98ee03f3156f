//! Backends that go up and down: each relapse makes them wait longer before they come back.

use super::floor::takes_users;
use super::{Backend, Health, Kind, Verdict, View};
use crate::Mono;
use homing_wire::identity::BackendId;

/// How long a backend must have been good after its first relapse. Each further one doubles it.
const FIRST: u64 = 30 * Mono::SECOND;

/// A backend that health has taken down lately.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Relapses {
    /// How often the backend has failed again soon after it had come back.
    count: u32,
    /// Since when the backend is back in service.
    back: Option<Mono>,
    /// Since when the backend has been good while it is down.
    good: Option<Mono>,
}

impl Relapses {
    fn wait(self, limit: u64) -> u64 {
        match self.count {
            0 => 0,
            count => FIRST.saturating_mul(1 << (count - 1).min(20)).min(limit),
        }
    }
}

impl Health {
    /// Counts relapses. All proxies do, so that anyone who decides next knows them.
    pub(super) fn count_relapses(&mut self, view: &View, now: Mono) {
        let limit = self.policy.relapse_wait;
        for (&id, backend) in &view.backends {
            let kind = self.marks.get(id).kind;
            let is_down = backend.down && matches!(kind, Kind::Falling | Kind::Down);
            if kind == Kind::Held {
                self.relapses.remove(&id);
            } else if is_down {
                let is_good = self.consensus(id, view, now) == Verdict::Good;
                let known = self.relapses.entry(id).or_default();
                if known.back.take().is_some() {
                    known.count = known.count.saturating_add(1);
                }
                known.good = known.good.or(Some(now)).filter(|_| is_good);
            } else if let Some(known) = self.relapses.get_mut(&id).filter(|_| !backend.down) {
                let back = *known.back.get_or_insert(now);
                if now.since(back) >= limit {
                    self.relapses.remove(&id);
                }
            }
        }
        let is_there = |id: &BackendId| view.backends.contains_key(id);
        self.relapses.retain(|id, _| is_there(id));
    }

    /// Whether the present failure of a backend is a relapse, or will count as one when the backend is down.
    pub(super) fn is_relapse(&self, id: BackendId) -> bool {
        self.relapses
            .get(&id)
            .is_some_and(|known| known.back.is_some() || known.count > 0)
    }

    /// For how many more seconds a backend that is good again stays down, since it has failed again too often. Not
    /// while one that takes users in its place has failed.
    pub(super) fn hold_down(
        &self,
        id: BackendId,
        backend: &Backend,
        view: &View,
        now: Mono,
    ) -> u64 {
        let Some(known) = self.relapses.get(&id) else {
            return 0;
        };
        let wait = known.wait(self.policy.relapse_wait);
        let good = known.good.map_or(0, |since| now.since(since));
        let left = wait.saturating_sub(good).div_ceil(Mono::SECOND);
        let is_needed = |(&other, it): (&BackendId, &Backend)| {
            it.tag == backend.tag
                && takes_users(it)
                && (self.is_left_out(other) || self.consensus(other, view, now) == Verdict::Failed)
        };
        match left > 0 && view.backends.iter().any(is_needed) {
            true => 0,
            false => left,
        }
    }
}

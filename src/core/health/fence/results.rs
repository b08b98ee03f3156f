//! The latest attempt to fence each failed backend. All proxies pass these results on.

use std::collections::BTreeMap;

use crate::Mono;
use crate::health::Marks;
use homing_wire::health::{FenceOutcome, FenceResult};
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

/// A result, and when this proxy learnt of it.
#[derive(Debug)]
pub(super) struct KnownResult {
    pub(super) result: FenceResult,
    pub(super) since: Mono,
}

/// A result belongs to one version of the backend's mark, and ends with it. So the marks bound their number, and each
/// failure of a backend needs its own success.
#[derive(Debug, Default)]
pub(super) struct Results(BTreeMap<BackendId, KnownResult>);

fn is_current(result: &FenceResult, marks: &Marks) -> bool {
    let mark = marks.entry(result.backend);
    mark.is_some_and(|mark| mark.version == result.mark_version)
}

fn rank(result: &FenceResult) -> (u32, &FenceOutcome, MemberId) {
    (result.attempt, &result.outcome, result.by)
}

impl Results {
    /// The result for the present failure of a backend.
    pub(super) fn get(&self, backend: BackendId, marks: &Marks) -> Option<&KnownResult> {
        let known = self.0.get(&backend);
        known.filter(|known| is_current(&known.result, marks))
    }

    /// All results, as they are sent to other proxies.
    pub(super) fn iter(&self) -> impl Iterator<Item = &FenceResult> {
        self.0.values().map(|known| &known.result)
    }

    /// Takes in a result of this or another proxy. Returns whether it is new here.
    pub(super) fn merge(&mut self, result: FenceResult, marks: &Marks, now: Mono) -> bool {
        let known = self.get(result.backend, marks);
        let is_later = known.is_none_or(|known| rank(&known.result) < rank(&result));
        let is_new = is_later && is_current(&result, marks);
        if is_new {
            self.0
                .insert(result.backend, KnownResult { result, since: now });
        }
        is_new
    }

    /// Forgets the results whose marks have changed.
    pub(super) fn forget_outdated(&mut self, marks: &Marks) {
        self.0.retain(|_, known| is_current(&known.result, marks));
    }
}

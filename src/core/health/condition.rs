//! What this proxy makes of a backend. [`Health::check_condition`] is one table (docs/guides/failover.md, the conditions
//! of a backend), and the proxy's vote and its delay of the fence command both follow from it.

use std::cmp::Reverse;

use super::{Health, Probe, Verdict, Watch};
use crate::Wall;
use homing_wire::health::FenceDelay;
use homing_wire::identity::BackendId;

/// The condition of a backend, or of one of its checks. A backend has the greatest of its checks' conditions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Condition {
    Good,
    /// The check is changing its state, or other backends may turn out to fail it too.
    Doubtful,
    /// The check's password or certificate is rejected, and another backend of the tag has accepted it.
    Rejected,
    /// The backend takes no new client, and serves its sessions.
    Full,
    /// The backend has failed, and may be fenced after this delay. The shortest delay of its checks counts.
    Failed(Reverse<Option<FenceDelay>>),
}

impl Condition {
    pub fn vote(self) -> Verdict {
        match self {
            Condition::Good => Verdict::Good,
            Condition::Doubtful | Condition::Rejected => Verdict::Unknown,
            Condition::Full => Verdict::NotAccepting,
            Condition::Failed(_) => Verdict::Failed,
        }
    }
}

impl Health {
    /// The condition by one check. The first rule that matches applies. `None`: the check is part of a shared failure.
    pub(super) fn check_condition(&self, probe: Probe, watch: &Watch) -> Option<Condition> {
        use Verdict::{Failed, Good, NotAccepting, Unknown};

        Some(match watch.says() {
            _ if self.shared_failures.leaves_out(probe) => return None,
            Failed if self.is_full(probe, watch) => Condition::Full,
            Failed if self.shared_failures.may_be_shared(probe) => Condition::Doubtful,
            Failed => Condition::Failed(Reverse(self.check_fence_delay(probe, watch))),
            Good if self.rejection_abstains(probe) => Condition::Rejected,
            Good => Condition::Good,
            Unknown | NotAccepting => Condition::Doubtful,
        })
    }

    /// The condition of a backend.
    pub(super) fn condition(&self, backend: BackendId) -> Condition {
        match self.condition_by_checks(backend) {
            Condition::Good if self.distrust.contains_key(&backend) => Condition::Doubtful,
            condition => condition,
        }
    }

    /// The condition by the backend's checks alone. It is doubtful if no check votes.
    pub(super) fn condition_by_checks(&self, backend: BackendId) -> Condition {
        self.watches_of(backend)
            .filter_map(|(&probe, watch)| self.check_condition(probe, watch))
            .max()
            .unwrap_or(Condition::Doubtful)
    }

    /// This proxy's vote on a backend, since when it holds, and the error of a vote against the backend.
    pub fn verdict(&self, backend: BackendId) -> (Verdict, Wall, &str) {
        let vote = self.condition(backend).vote();
        let is_cause = |&(&probe, watch): &(&Probe, &Watch)| {
            matches!(vote, Verdict::Failed | Verdict::NotAccepting)
                && self.check_condition(probe, watch).map(Condition::vote) == Some(vote)
        };
        if let Some((_, cause)) = self.watches_of(backend).find(is_cause) {
            return (
                vote,
                cause.since,
                cause.error.as_deref().unwrap_or_default(),
            );
        }
        let changes = self.watches_of(backend).map(|(_, watch)| watch.since);
        (vote, changes.max().unwrap_or_default(), "")
    }
}

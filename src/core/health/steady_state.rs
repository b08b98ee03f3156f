//! When health has nothing to decide, so that its thread may sleep between two heartbeats.

use homing_wire::identity::BackendId;

use super::{Decision, Health, Verdict};
use crate::Mono;

impl Health {
    /// Whether all backends are in service, all checks pass here, all other proxies vote so, and nothing is under way.
    /// One [`Health::look`] a second is then enough. The first failed probe of any proxy ends that.
    pub fn is_steady(&self, now: Mono) -> bool {
        let Some(view) = self.view.as_ref().filter(|view| view.handshaked) else {
            return false;
        };
        let others = view.proxies.len().saturating_sub(1);
        let is_fine = |(&id, decision): (&BackendId, &Decision)| {
            *decision == Decision::InService && self.votes.tally(id, now).good as usize == others
        };
        !view.is_unsettled
            && self.overrides.is_empty()
            && self.steps.is_empty()
            && !self.watches.is_empty()
            && self.watches.values().all(|it| it.says() == Verdict::Good)
            && self.decisions.iter().all(is_fine)
    }
}

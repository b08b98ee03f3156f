//! A proxy that reaches no backend, while most others do (docs/reference/http-api.md, liveness and readiness).
//!
//! Such a proxy fails every login, and so has the fewest sessions: a load balancer would send it all new clients. A
//! fault of the whole tier looks the same at first, because the others' votes are from before it. So the state must
//! last until they have probed again.

use super::{Health, Probe, Step, View};
use crate::Mono;
use crate::ring::Level;
use homing_wire::identity::BackendId;

/// Whether this proxy alone has no route to the backends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Isolation {
    #[default]
    None,
    /// The others' votes may be outdated until then.
    Suspected(Mono),
    Confirmed,
}

impl Health {
    /// Whether no check connects to any backend, while a majority of the proxies finds one good.
    pub fn reaches_no_backend(&self) -> bool {
        self.isolation == Isolation::Confirmed
    }

    pub(super) fn watch_isolation(&mut self, view: &View) {
        let was_confirmed = self.reaches_no_backend();
        self.isolation = match (self.confirmation_time(view), self.isolation) {
            (None, _) => Isolation::None,
            (Some(time), Isolation::None) => Isolation::Suspected(self.now.after(time)),
            (Some(_), Isolation::Suspected(until)) if self.now < until => self.isolation,
            (Some(_), _) => Isolation::Confirmed,
        };
        let (level, text) = match (was_confirmed, self.reaches_no_backend()) {
            (false, true) => (
                Level::Error,
                "health: this proxy reaches no backend, while most others do: /readyz fails",
            ),
            (true, false) => (
                Level::Info,
                "health: this proxy reaches a backend again, or the others do not either",
            ),
            _ => return,
        };
        self.steps.push(Step::Say(level, text.to_owned()));
        self.news += 1;
    }

    /// How long the others need to probe all backends again. `None`: this proxy does not look isolated.
    fn confirmation_time(&self, view: &View) -> Option<u64> {
        let mut longest = None;
        for &backend in view.backends.keys() {
            longest = longest.max(Some(self.round_time_if_unreachable(backend)?));
        }
        let all = view.proxies.len();
        longest.filter(|_| self.policy.act && self.votes.majority_reaches_backends(all, self.now))
    }

    /// The round time of the backend's fastest check, if none of its checks connects. A check that only reports cannot
    /// make a backend unreachable.
    fn round_time_if_unreachable(&self, backend: BackendId) -> Option<u64> {
        let voting = self.watches_of(backend);
        let since = voting.map(|(_, watch)| watch.unconnected).min()??;
        let mut all = self.watches.range(Probe::all_of(backend));
        if all.any(|(_, watch)| watch.unconnected.is_none() && watch.probed >= Some(since)) {
            return None;
        }
        let voting = self.watches_of(backend);
        voting
            .map(|(probe, _)| self.policy.checks[probe.check].rhythm.round_time())
            .min()
    }
}

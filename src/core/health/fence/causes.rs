//! Keeps the error for which a backend was fenced. Once the host is off, its checks only say that it is unreachable.

use std::collections::BTreeMap;

use crate::Mono;
use crate::health::condition::Condition;
use crate::health::{Health, Kind, Step, Verdict, View};
use homing_wire::health::DelayReason;
use homing_wire::identity::BackendId;

/// The cause where no check has failed at this proxy.
const OF_OTHERS: &str = "the checks of other proxies have failed";

/// Why a backend is being fenced, or was.
#[derive(Debug, Default)]
pub(super) struct FenceCause {
    /// The check and its error. `None`: no check has failed at this proxy.
    error: Option<String>,
    has_succeeded: bool,
    /// When the command was last delayed.
    pub last_delayed: Mono,
    /// Why it was delayed then.
    last_delay: Option<DelayReason>,
}

impl Health {
    /// Notes the error of each backend that is about to go down, and forgets those that health does not keep down.
    pub(super) fn note_fence_causes(&mut self, view: &View) {
        let mut causes = std::mem::take(&mut self.fence.causes);
        causes.retain(|&id, _| matches!(self.marks.get(id).kind, Kind::Falling | Kind::Down));
        for (&id, backend) in &view.backends {
            if self.awaits_fence(id, backend, self.now) {
                let cause = causes.entry(id).or_default();
                cause.has_succeeded = false;
                cause.error = cause.error.take().or_else(|| self.oldest_error(id));
                if let Some(delay) = self.fence_delay(id, view, self.now) {
                    cause.last_delayed = self.now;
                    cause.last_delay = Some(delay.reason);
                }
            }
        }
        self.fence.causes = causes;
    }

    fn oldest_error(&self, id: BackendId) -> Option<String> {
        let failing = self
            .watches_of(id)
            .filter(|(_, watch)| watch.failing.is_some());
        let (probe, watch) = failing.min_by_key(|&(&probe, watch)| {
            let condition = self.check_condition(probe, watch);
            (
                !matches!(condition, Some(Condition::Failed(_))),
                watch.failing,
            )
        })?;
        Some(format!(
            "{}: {}",
            self.policy.checks[probe.check].name,
            watch.error.as_ref()?
        ))
    }

    /// Why the command runs now, for the log: the check and its error, each proxy's vote, and the wait that has ended.
    pub(super) fn explain_fence(&self, id: BackendId, view: &View, now: Mono) -> String {
        let cause = self.fence.causes.get(&id);
        let error = cause.and_then(|cause| cause.error.as_ref());
        let check = error.map_or(OF_OTHERS.to_owned(), |error| format!("check {error}"));
        let mut votes = BTreeMap::from_iter(self.votes.on(id, now));
        votes.insert(view.me, self.condition(id).vote());
        let votes = view.proxies.iter().map(|proxy| {
            let vote = match votes.get(proxy) {
                Some(Verdict::Failed) => "failed",
                Some(Verdict::Good) => "good",
                Some(Verdict::NotAccepting) => "not accepting",
                Some(Verdict::Unknown) => "unknown",
                None => "silent",
            };
            format!("{proxy} {vote}")
        });
        let wait = match cause.and_then(|cause| cause.last_delay) {
            Some(DelayReason::Restart) => "the wait for a restart is over",
            Some(DelayReason::SharedFailure) => "the wait after a shared failure is over",
            None => "no wait applies",
        };
        format!(
            "{check}; votes: {}; {wait}",
            Vec::from_iter(votes).join(", ")
        )
    }

    /// The command has succeeded, at this proxy or another.
    pub(super) fn note_fence_success(&mut self, backend: BackendId) {
        self.fence.causes.entry(backend).or_default().has_succeeded = true;
        // A proxy that has missed the lock does not know when the command ran. It may have been long ago.
        let began = self.fence.lock.taken_at(backend).unwrap_or(Mono(0));
        self.steps.push(Step::Fenced { backend, began });
    }

    /// The error for which the command has fenced a backend. `None`: it has not, as far as this process knows.
    pub(in crate::health) fn fenced_for(&self, id: BackendId) -> Option<String> {
        let cause = self
            .fence
            .causes
            .get(&id)
            .filter(|cause| cause.has_succeeded)?;
        Some(cause.error.clone().unwrap_or_else(|| OF_OTHERS.to_owned()))
    }
}

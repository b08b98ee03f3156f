//! What the checks of a backend say of its processes.

use super::{FailureKind, Health, Verdict, Watch};
use crate::evidence::Sign;
use homing_wire::identity::BackendId;

impl Health {
    /// The sign of each backend that has one, as of the last [`Health::look`].
    pub fn signs(&self) -> Vec<(BackendId, Sign)> {
        let Some(view) = self.view.as_ref() else {
            return Vec::new();
        };
        let signs = view.backends.iter().filter_map(|(&id, backend)| {
            let watches = || self.watches_of(id).map(|(_, watch)| watch);
            let has_failed = self.consensus(id, view, self.now) == Verdict::Failed;
            // A firewall may refuse for one proxy, and a single service may be stopped.
            let refuses = |watch: &Watch| {
                watch.failing.is_some() && watch.last_failure == FailureKind::Refused
            };
            let responds = |watch: &Watch| {
                let lacks_greeting = watch.last_failure == FailureKind::NoGreeting;
                watch.unconnected.is_none() && watch.failing.is_some() && !lacks_greeting
            };
            watches().next()?;
            let answer = match watches().any(refuses) {
                true => Sign::Refuses,
                false => Sign::Answers,
            };
            let sign = match self.condition(id).vote() {
                Verdict::Good | Verdict::NotAccepting if !has_failed => answer,
                _ if has_failed && watches().all(refuses) => Sign::Stopped,
                _ if self.is_fenced(id, backend, self.now) => Sign::Stopped,
                _ if has_failed => Sign::Failed {
                    responds: watches().any(responds),
                },
                // A host that refuses is neither paused nor cut off.
                _ if watches().any(|watch| watch.is_out() && !refuses(watch)) => Sign::Silent,
                _ => answer,
            };
            let has_result = |watch: &Watch| watch.last_passed.or(watch.failing).is_some();
            (!sign.is_answer() || watches().any(has_result)).then_some((id, sign))
        });
        signs.collect()
    }
}

//! When a configured backend that the ring lacks has passed its checks (docs/guides/containers.md).

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Plan, Probe};
use crate::Mono;
use homing_wire::identity::BackendId;

/// A backend that the ring has not added after this time is proposed again.
const RETRY: Duration = Duration::from_secs(10);

/// The checks of one backend that waits to join the ring. Only checks with a part in failover count.
#[derive(Debug)]
pub struct Candidate {
    backend: BackendId,
    /// The state of each check, by its index in the policy.
    trials: BTreeMap<usize, Trial>,
    paused_until: Mono,
}

#[derive(Debug)]
struct Trial {
    interval: u64,
    rise: u32,
    /// Successes in a row.
    passes: u32,
    /// When the next probe is due; `None`: one is under way.
    due: Option<Mono>,
}

impl Candidate {
    /// A backend with this tag, whose probes are all due.
    pub fn new(backend: BackendId, tag: &[u8], checks: &[Plan], now: Mono) -> Candidate {
        let trial = |plan: &Plan| Trial {
            interval: plan.rhythm.interval,
            rise: plan.rhythm.rise,
            passes: 0,
            due: Some(now),
        };
        let checks = checks.iter().enumerate();
        let decisive = checks.filter(|(_, plan)| plan.failover && plan.covers(backend, tag));
        Candidate {
            backend,
            trials: decisive.map(|(check, plan)| (check, trial(plan))).collect(),
            paused_until: now,
        }
    }

    /// Since when a probe has been due, or when the next one will be.
    pub fn due(&self) -> Option<Mono> {
        self.trials.values().filter_map(|trial| trial.due).min()
    }

    /// A probe that is due. It counts as under way until [`Candidate::probed`].
    pub fn begin_probe(&mut self, now: Mono) -> Option<Probe> {
        let due = self.due().filter(|due| *due <= now)?;
        let (&check, trial) = self
            .trials
            .iter_mut()
            .find(|(_, trial)| trial.due == Some(due))?;
        trial.due = None;
        Some(Probe {
            backend: self.backend,
            check,
        })
    }

    /// Takes the result of a probe.
    pub fn probed(&mut self, check: usize, has_passed: bool, now: Mono) {
        if let Some(trial) = self.trials.get_mut(&check) {
            trial.passes = if has_passed {
                trial.passes.saturating_add(1)
            } else {
                0
            };
            trial.due = Some(now.after(trial.interval));
        }
    }

    /// Whether each check has passed `rise` times in a row.
    pub fn passes(&self) -> bool {
        self.trials.values().all(|trial| trial.passes >= trial.rise)
    }

    /// Whether the ring is to add the backend now, since it [passes](Candidate::passes). After a yes the ring gets some
    /// time to do so.
    pub fn admit(&mut self, now: Mono) -> bool {
        let is_admitted = self.passes() && self.paused_until <= now;
        if is_admitted {
            self.paused_until = now + RETRY;
        }
        is_admitted
    }
}

//! Checks whose password or certificate is rejected (docs/guides/health-checks.md).
//!
//! A check's account expires more often than one backend loses its passdb, so a rejection never takes a backend down.
//!
//! Only the backends of one tag are compared, since another tag may have another passdb. A disabled backend is left out:
//! it may have been off since before the account expired.
//!
//! | the last answer of another backend to that check | the rejected check |
//! |---|---|
//! | was a pass, even if that backend has died since | abstains: the backend neither returns nor takes over a pair |
//! | was never a pass | counts as passed, since the fault is the check's own |

use std::collections::{BTreeMap, BTreeSet};

use super::renumbering::Renumbering;
use super::{Backend, Failure, FailureKind, Health, Probe, State, Step, Verdict, View, Watch};
use crate::ring::Level;
use crate::{Mono, Wall};
use homing_wire::identity::BackendId;

/// A check that votes, and was rejected since it has last passed.
#[derive(Debug)]
pub(super) struct Rejection {
    pub why: String,
    /// When the first probe was rejected.
    pub since: Wall,
    pub began: Mono,
    /// How many probes were rejected.
    pub count: u32,
}

/// Some checks of each tag, by their numbers.
#[derive(Debug, Default)]
pub(super) struct ChecksByTag(BTreeMap<Vec<u8>, BTreeSet<usize>>);

impl ChecksByTag {
    /// Whether the tag of the probe's backend has the probe's check.
    pub fn contains(&self, probe: Probe, view: &View) -> bool {
        let backend = view.backends.get(&probe.backend);
        let checks = backend.and_then(|backend| self.0.get(&backend.tag));
        checks.is_some_and(|checks| checks.contains(&probe.check))
    }
}

/// The rejected checks of this proxy.
#[derive(Debug, Default)]
pub(super) struct Rejections {
    checks: BTreeMap<Probe, Rejection>,
    /// The checks to which some backend's last answer was a pass, or which some backend has not been asked yet.
    accepted: ChecksByTag,
}

impl Rejections {
    pub fn get(&self, probe: Probe) -> Option<&Rejection> {
        self.checks.get(&probe)
    }

    pub fn forget(&mut self, probe: Probe) {
        self.checks.remove(&probe);
    }

    /// Keeps the rejections through a reload. The next look fills `accepted` again.
    pub fn renumber(&mut self, numbers: &Renumbering) {
        numbers.apply(&mut self.checks);
    }
}

impl Health {
    /// Finds the checks whose rejections abstain. After a start any backend may be probed first, so one that has not
    /// been probed counts like a pass.
    pub(super) fn review_rejections(&mut self, view: &View) {
        let rejected = &mut self.rejections.checks;
        rejected.retain(|probe, _| self.watches.contains_key(probe));
        self.rejections.accepted = self.accepted_checks(view, |watch| {
            watch.last_passed.is_some() || watch.probed.is_none()
        });
    }

    /// Whether a check is rejected, and the fault may be the backend's.
    pub(super) fn rejection_abstains(&self, probe: Probe) -> bool {
        let is_accepted = |view| self.rejections.accepted.contains(probe, view);
        self.rejections.get(probe).is_some() && self.view.as_ref().is_some_and(is_accepted)
    }

    /// The checks that some backend passes now.
    pub(super) fn passing_checks(&self, view: &View) -> ChecksByTag {
        self.accepted_checks(view, |watch| watch.says() == Verdict::Good)
    }

    /// The checks whose password and certificate some backend accepts, as far as `has_passed` holds for its results.
    fn accepted_checks(&self, view: &View, has_passed: impl Fn(&Watch) -> bool) -> ChecksByTag {
        let mut accepted = BTreeMap::<&[u8], BTreeSet<usize>>::new();
        for (&probe, watch) in &self.watches {
            if let Some(backend) = view.backends.get(&probe.backend)
                && has_passed(watch)
                && self.is_pass_accepted(probe)
                && !self.is_disabled(probe.backend, backend)
            {
                accepted
                    .entry(&backend.tag)
                    .or_default()
                    .insert(probe.check);
            }
        }
        let owned = accepted
            .into_iter()
            .map(|(tag, checks)| (tag.to_vec(), checks));
        ChecksByTag(owned.collect())
    }

    /// Whether a backend is down, and not by health.
    fn is_disabled(&self, id: BackendId, backend: &Backend) -> bool {
        backend.down && !self.known_mark(id).is_down_by_health()
    }

    /// Whether the last pass in a probe's [`Watch`] shows that the check's password and certificate are accepted.
    fn is_pass_accepted(&self, probe: Probe) -> bool {
        self.rejections.get(probe).is_none() && !self.probes_host_only(probe)
    }

    /// Whether only an abstaining check keeps a backend from being good, and has been rejected `fall` times.
    pub(super) fn is_rejecting(&self, backend: BackendId) -> bool {
        let has_lasted = |(&probe, rejection): (&Probe, &Rejection)| {
            self.rejection_abstains(probe)
                && rejection.count >= self.policy.checks[probe.check].rhythm.fall
        };
        let mut rejections = self.rejections.checks.range(Probe::all_of(backend));
        rejections.any(has_lasted) && !self.fails_here(backend)
    }

    /// Notes the `result` of a probe. Returns whether it is the rejection of a check that votes.
    pub(super) fn note_rejection(
        &mut self,
        probe: Probe,
        result: &Result<(), Failure>,
        now: Mono,
        date: Wall,
    ) -> bool {
        let plan = &self.policy.checks[probe.check];
        let failure = match result {
            Err(failure) if failure.kind == FailureKind::Rejected && plan.failover => failure,
            Err(_) => return false,
            Ok(()) => {
                let ended = self.rejections.checks.remove(&probe);
                if ended.is_some() && self.watches[&probe].state == State::Up {
                    self.log_pass(probe);
                }
                return false;
            }
        };
        let rejection = self.rejections.checks.entry(probe).or_insert(Rejection {
            why: String::new(),
            since: date,
            began: now,
            count: 0,
        });
        rejection.why.clone_from(&failure.why);
        rejection.count = rejection.count.saturating_add(1);
        if rejection.count == plan.rhythm.fall {
            let text = format!(
                "health: backend {} fails check {}: {} (a rejection causes no failover)",
                probe.backend, plan.name, failure.why
            );
            self.steps.push(Step::Say(Level::Warning, text));
        }
        true
    }
}

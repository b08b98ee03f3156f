//! Checks that this proxy cannot make, since it cannot read their password or their TLS files.
//!
//! Such a check has no result, and the backend's other checks vote without it. But a backend that is down may be so
//! because of that check, unless the check was up. It then stays down until the check passes or an operator enables it.

use std::collections::BTreeMap;

use super::{Health, Kind, Probe, State, View, Watch};

/// A check of one backend that is not made.
#[derive(Clone, Debug)]
pub(super) struct Suspension {
    /// The check may have taken the backend down, which has not been in service since.
    keeps_down: bool,
}

/// The checks that cannot be made.
#[derive(Debug, Default)]
pub(super) struct UnusableChecks {
    /// Why, by the check's index in the policy.
    errors: BTreeMap<usize, String>,
    pub suspended: BTreeMap<Probe, Suspension>,
}

impl UnusableChecks {
    pub fn error(&self, probe: Probe) -> Option<&str> {
        self.errors.get(&probe.check).map(String::as_str)
    }

    /// Whether the other checks of a backend vote without this one.
    pub fn is_ignored(&self, probe: Probe) -> bool {
        let suspension = self.suspended.get(&probe);
        suspension.is_some_and(|suspension| !suspension.keeps_down)
    }
}

impl Health {
    /// Names all checks that cannot be made, by their index in the policy and each with its error.
    pub fn set_unusable_checks(&mut self, errors: BTreeMap<usize, String>) {
        self.unusable.errors = errors;
    }

    /// Drops the results of checks that have become unusable, and resumes those that are usable again.
    pub(super) fn suspend_unusable(&mut self, view: &View) {
        let UnusableChecks { errors, suspended } = &mut self.unusable;
        suspended.retain(|probe, _| {
            errors.contains_key(&probe.check) && self.watches.contains_key(probe)
        });
        let watches = self.watches.iter_mut();
        for (&probe, watch) in watches.filter(|(probe, _)| errors.contains_key(&probe.check)) {
            let suspension = suspended.entry(probe).or_insert_with(|| {
                let keeps_down = watch.state != State::Up;
                let rhythm = self.policy.checks[probe.check].rhythm;
                *watch = Watch::new(rhythm, 0, self.now, self.wall);
                self.rejections.forget(probe);
                self.news += 1;
                Suspension { keeps_down }
            });
            // Before the ring is complete the list is that of the settings.
            let is_up = view.handshaked
                && !view.backends[&probe.backend].down
                && self.marks.get(probe.backend).kind != Kind::Falling;
            suspension.keeps_down &= !is_up;
        }
    }
}

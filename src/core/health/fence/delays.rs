//! Delays the fence command for a backend that may come back by itself.
//!
//! | the backend | may be | is fenced |
//! |---|---|---|
//! | refuses connections | restarting its mail server | if a probe fails that began 30 s after the first refusal |
//! | has not passed since a shared outage | booting | five minutes after the end of that outage |
//!
//! Each proxy judges that by its own probes, and the command waits until a quorum votes `failed` without a delay. So
//! one proxy that starts, or was cut off from the backends, neither grants a delay nor ends one.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::Fence;
use crate::Mono;
use crate::health::condition::Condition;
use crate::health::renumbering::Renumbering;
use crate::health::{Health, Kind, Probe, Verdict, View, Watch};
use homing_wire::health::{DelayReason, FenceDelay};
use homing_wire::identity::BackendId;

/// How much later than most others a server may be up after a power cut.
const BOOT_TIME: Duration = Duration::from_mins(5);

/// A backend of a shared outage that has not passed all its checks since.
#[derive(Debug)]
pub(super) struct BootTime {
    /// When the backend became part of the shared outage.
    began: Mono,
    /// When the failure of each check was last shared.
    last_shared: BTreeMap<Probe, Mono>,
    /// Set once, when this proxy first votes against the backend. Another shared outage does not extend it.
    ends: Option<Mono>,
}

impl BootTime {
    /// Until when the failure of this check is tolerated. A check that has passed since shows a new failure.
    fn covers_until(&self, probe: Probe, watch: &Watch, now: Mono) -> Option<Mono> {
        let shared = self.last_shared.get(&probe).unwrap_or(&self.began);
        let ends = self.ends.unwrap_or(now + BOOT_TIME);
        (watch.last_passed < Some(*shared) && now < ends).then_some(ends)
    }
}

impl Fence {
    /// Keeps the boot times through a reload.
    pub(in crate::health) fn renumber(&mut self, numbers: &Renumbering) {
        for time in self.boot_times.values_mut() {
            numbers.apply(&mut time.last_shared);
        }
    }
}

impl Health {
    /// Notes the backends of shared outages, and starts the time of those that still fail afterwards.
    pub(in crate::health) fn grant_boot_times(&mut self, view: &View) {
        let mut times = std::mem::take(&mut self.fence.boot_times);
        for probe in self.shared_failures.in_outage() {
            let is_down = view
                .backends
                .get(&probe.backend)
                .is_none_or(|backend| backend.down);
            let has_failed_before = is_down || self.marks.get(probe.backend).kind == Kind::Falling;
            let time = times.entry(probe.backend).or_insert(BootTime {
                began: self.now,
                last_shared: BTreeMap::new(),
                ends: has_failed_before.then_some(self.now),
            });
            time.last_shared.insert(probe, self.now);
        }
        times.retain(|&id, _| self.fails_here(id));
        for (&id, time) in &mut times {
            if self.condition(id).vote() == Verdict::Failed {
                time.ends.get_or_insert(self.now + BOOT_TIME);
            }
        }
        self.fence.boot_times = times;
    }

    /// An operator who lowers the floor wants the failed backends replaced now.
    pub(in crate::health) fn end_boot_times(&mut self) {
        for time in self.fence.boot_times.values_mut() {
            time.ends = Some(self.now);
        }
    }

    /// The delay that one failed check asks for.
    pub(in crate::health) fn check_fence_delay(
        &self,
        probe: Probe,
        watch: &Watch,
    ) -> Option<FenceDelay> {
        let delay = |reason, until: Option<Mono>| {
            let seconds = until?.since(self.now).div_ceil(Mono::SECOND);
            Some(FenceDelay {
                seconds: u32::try_from(seconds).unwrap_or(u32::MAX),
                reason,
            })
        };
        let boot_time = self.fence.boot_times.get(&probe.backend);
        let boots = boot_time.and_then(|time| time.covers_until(probe, watch, self.now));
        delay(DelayReason::SharedFailure, boots)
            .max(delay(DelayReason::Restart, watch.may_restart_until()))
    }

    /// The delay that this proxy wants for a backend that has failed.
    pub(in crate::health) fn own_fence_delay(&self, id: BackendId) -> Option<FenceDelay> {
        match self.condition(id) {
            Condition::Failed(Reverse(delay)) if self.tier_has_fence_command() => delay,
            _ => None,
        }
    }

    /// The time until a quorum votes `failed` without a delay. `None`: it does, or no quorum votes `failed` at all.
    pub(super) fn fence_delay(&self, id: BackendId, view: &View, now: Mono) -> Option<FenceDelay> {
        let mut delays = Vec::from_iter(self.votes.fence_delays(id, now));
        if self.condition(id).vote() == Verdict::Failed {
            delays.push(self.own_fence_delay(id));
        }
        delays.sort_unstable();
        *delays.get(self.quorum(view) as usize - 1)?
    }

    /// Whether a quorum wants the backend fenced now.
    pub(super) fn agrees_on_fence(&self, id: BackendId, view: &View, now: Mono) -> bool {
        self.consensus(id, view, now) == Verdict::Failed
            && self.fence_delay(id, view, now).is_none()
    }
}

//! Logs it when this proxy reaches fewer than its list, or is rejected.

use super::{Machine, RingIo};
use homing_core::Mono;
use homing_core::split::{SplitNews, SplitWatch};

/// When the next look is due, and what was logged.
#[derive(Debug, Default)]
pub(super) struct SplitLog {
    watch: SplitWatch,
    next_look: Mono,
}

impl<M: Machine> RingIo<M> {
    /// Looks once a second. An idle ring thread has a turn that often.
    pub(super) fn look_for_split(&mut self) {
        let now = self.now.mono;
        if now < self.splits.next_look {
            return;
        }
        self.splits.next_look = now.after(Mono::SECOND);
        match self.splits.watch.look(self.machine.ring().split(), now) {
            Some(SplitNews::Split(line)) => {
                tracing::warn!("{line}");
                if let Some(remedies) = self.way_to_majority() {
                    tracing::warn!("fencing: no majority: {remedies}");
                }
                if let Some(steps) = self.stale_voters() {
                    tracing::warn!("fencing: voters are silent, but still count: {steps}");
                }
            }
            Some(SplitNews::Whole) => {
                tracing::info!("the split of the ring is over: all proxies are reached");
            }
            None => {}
        }
    }

    /// `None` also while one of two proxies has its lease, which then lasts.
    fn way_to_majority(&self) -> Option<String> {
        let view = self.machine.ring().view();
        let fencing = view.fencing?;
        let is_at_stake = fencing.lease_secs == 0 || fencing.proxies > 2;
        let remedies = view.split.way_to_majority();
        remedies.filter(|_| is_at_stake && !view.split.is_excluded)
    }

    fn stale_voters(&self) -> Option<String> {
        let config = self.user_table.as_ref()?.config().current();
        let ring = self.machine.ring();
        let steps = ring
            .split()
            .stale_voters(&ring.member_names(), &config.proxy_names);
        steps.filter(|_| config.director_fencing)
    }
}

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
            Some(SplitNews::Split(line)) => tracing::warn!("{line}"),
            Some(SplitNews::Whole) => {
                tracing::info!("the split of the ring is over: all proxies are reached");
            }
            None => {}
        }
    }
}

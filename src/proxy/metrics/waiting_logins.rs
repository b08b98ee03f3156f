//! Logins that are stalled now, for the status. A failure shows only at the timeout, or never if the client gives up.
//!
//! A login is counted only after [`LONG_WAIT`](homing_core::availability::LONG_WAIT), so others never take the lock.

use std::collections::BTreeMap;
use std::sync::Arc;

use homing_core::availability::WaitingLogins;
use homing_core::failures::Reason;
use parking_lot::Mutex;

/// The stalled logins of all mail threads, counted by reason.
#[derive(Debug, Default)]
pub struct WaitingLoginCounts(Mutex<BTreeMap<Reason, u64>>);

/// Keeps one login counted until it is dropped.
pub(crate) struct WaitingLoginGuard {
    counts: Arc<WaitingLoginCounts>,
    reason: Reason,
}

impl WaitingLoginCounts {
    /// The reasons for which a login is stalled now.
    pub fn all(&self) -> Vec<WaitingLogins> {
        let counts = self.0.lock();
        let waiting = counts
            .iter()
            .map(|(&reason, &count)| WaitingLogins { reason, count });
        waiting.filter(|logins| logins.count > 0).collect()
    }

    pub(crate) fn enter(self: &Arc<Self>, reason: Reason) -> WaitingLoginGuard {
        *self.0.lock().entry(reason).or_default() += 1;
        WaitingLoginGuard {
            counts: Arc::clone(self),
            reason,
        }
    }
}

impl WaitingLoginGuard {
    pub fn reason(&self) -> Reason {
        self.reason
    }
}

impl Drop for WaitingLoginGuard {
    fn drop(&mut self) {
        if let Some(count) = self.counts.0.lock().get_mut(&self.reason) {
            *count -= 1;
        }
    }
}

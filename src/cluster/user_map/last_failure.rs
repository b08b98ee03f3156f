//! The last lookup of a socketmap that has failed, for the status.

use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use parking_lot::Mutex;

use homing_user_table::homes::MapFailure;

/// A lookup that has failed.
#[derive(Clone)]
pub(super) struct FailedLookup {
    pub mailbox: Vec<u8>,
    pub failure: MapFailure,
}

/// While it is empty, a lookup that succeeds takes no lock.
#[derive(Default)]
pub(super) struct LastFailure {
    is_set: AtomicBool,
    lookup: Mutex<Option<FailedLookup>>,
}

impl LastFailure {
    pub fn get(&self) -> Option<FailedLookup> {
        self.lookup.lock().clone()
    }

    pub fn set(&self, mailbox: &[u8], failure: &MapFailure) {
        let mut lookup = self.lookup.lock();
        *lookup = Some(FailedLookup {
            mailbox: mailbox.to_vec(),
            failure: failure.clone(),
        });
        self.is_set.store(true, Relaxed);
    }

    /// Forgets the failure if `is_over` says so of its mailbox.
    pub fn clear_if(&self, is_over: impl FnOnce(&[u8]) -> bool) {
        if !self.is_set.load(Relaxed) {
            return;
        }
        let mut lookup = self.lookup.lock();
        lookup.take_if(|failed| is_over(&failed.mailbox));
        self.is_set.store(lookup.is_some(), Relaxed);
    }
}

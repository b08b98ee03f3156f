//! The sessions that the old process of an upgrade has still to send.

use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// What the new process knows of the old one.
#[derive(Debug, Default)]
pub struct Predecessor {
    may_send: AtomicBool,
    is_moving: AtomicBool,
    coming: AtomicUsize,
}

impl Predecessor {
    /// Whether the sessions that it had at the upgrade are still coming.
    pub fn is_moving(&self) -> bool {
        self.is_moving.load(Ordering::Relaxed)
    }

    /// Whether a session may still come.
    pub(crate) fn may_send(&self) -> bool {
        self.may_send.load(Ordering::Relaxed)
    }

    /// How many sessions may still come. They need room here, before new clients.
    pub(crate) fn coming(&self) -> usize {
        if self.may_send() {
            self.coming.load(Ordering::Relaxed)
        } else {
            0
        }
    }

    /// The old process has this many sessions left.
    pub(crate) fn expect_sessions(&self, count: usize) {
        self.coming.store(count, Ordering::Relaxed);
    }

    pub(crate) fn set(&self, may_send: bool, is_moving: bool) {
        self.may_send.store(may_send, Ordering::Relaxed);
        self.is_moving.store(is_moving, Ordering::Relaxed);
    }
}

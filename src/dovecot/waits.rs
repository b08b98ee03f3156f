//! A flag of each core: whether lookups wait there.

use std::sync::atomic::{AtomicBool, Ordering};

/// Whether lookups wait on a core. If none do, news of single users need not be sent there.
///
/// A core sets the flag, and then tries the lookup once more under the lock of the user's shard. So it sees news that
/// came before the flag was set.
#[derive(Debug, Default)]
pub struct Waits(AtomicBool);

impl Waits {
    /// Publishes whether lookups wait.
    pub fn set(&self, waits: bool) {
        self.0.store(waits, Ordering::Release);
    }

    /// What was said last.
    pub fn get(&self) -> bool {
        self.0.load(Ordering::Acquire)
    }
}

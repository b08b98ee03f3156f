//! The count of additions to a table whose shards belong to all threads.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use homing_mail::penalty::AdditionCount;

/// A count that all shards share. It orders nothing else: a shard that reads an older count only keeps its entries a
/// moment longer.
#[derive(Clone, Debug, Default)]
pub(super) struct SharedCount(Arc<AtomicU64>);

impl AdditionCount for SharedCount {
    fn total(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }

    fn add(&self, additions: u64) {
        self.0.fetch_add(additions, Ordering::Relaxed);
    }
}

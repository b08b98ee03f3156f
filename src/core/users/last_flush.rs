//! What the last flush of a backend means for users that a proxy has kept because it missed that flush
//! (docs/protocol/ring-extensions.md, stamps).
//!
//! The time of a flush and that of a user come from different clocks, which may have been set since. So a comparison of
//! the two only decides between two places of a user. To drop a user who may have sessions it takes a closed backend,
//! where nobody has been placed since the flush, whatever the clocks say.

use super::Shard;
use crate::backends::is_closed;
use crate::future::as_evidence;
use crate::snapshot::Snapshot;
use crate::{BackendSlot, Wall};

/// Proxies that have flushed a backend together remember times that differ by less, in seconds.
const ONE_FLUSH: u64 = 10;

/// Whether a proxy that was flushed at `known` last has missed the flush of `emptied`.
pub(crate) fn missed_flush(known: u64, emptied: u64) -> bool {
    known + ONE_FLUSH < emptied
}

/// The last flush of a backend, and the state of that backend now.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LastFlush {
    /// 0: there was none.
    time: Wall,
    /// The backend was down at the flush, and has been ever since.
    pub is_closed: bool,
    /// The backend is up and has a weight.
    pub takes_users: bool,
}

impl LastFlush {
    pub fn of(backend: BackendSlot, now: Wall, snapshot: &Snapshot) -> LastFlush {
        let Some(state) = snapshot.backend(backend).map(|view| &view.shown) else {
            return LastFlush::default();
        };
        let time = as_evidence(state.emptied, now);
        LastFlush {
            time,
            is_closed: is_closed(state.down, state.last_updown_change, time),
            takes_users: !state.down && state.weight > 0,
        }
    }

    /// Whether a user of this time is from before the flush, at every proxy that took part in it.
    pub fn is_clearly_after(self, stamp: Wall) -> bool {
        missed_flush(stamp.0, self.time.0)
    }

    /// Whether a user of this time has not logged in since the flush.
    pub fn is_not_before(self, stamp: Wall) -> bool {
        stamp <= self.time
    }
}

impl Shard {
    /// Forgets the users of closed backends who are only remembered, or are from before the flush.
    pub fn forget_at_closed_backends(&mut self, now: Wall, snapshot: &Snapshot) {
        self.forget(|entry| {
            let flush = LastFlush::of(entry.backend(), now, snapshot);
            flush.is_closed && (entry.is_remembered() || flush.is_clearly_after(entry.stamp()))
        });
    }

    /// Forgets the users who are remembered from before the flush of a backend that takes no users. For a proxy that
    /// knows no ring yet: a ring hands over all who have sessions.
    pub fn forget_remembered_before_flush(&mut self, now: Wall, snapshot: &Snapshot) {
        self.forget(|entry| {
            let flush = LastFlush::of(entry.backend(), now, snapshot);
            entry.is_remembered() && !flush.takes_users && flush.is_not_before(entry.stamp())
        });
    }
}

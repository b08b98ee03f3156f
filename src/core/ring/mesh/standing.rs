//! Whether this proxy is in a complete ring, and whether that ring agrees.

use crate::snapshot::RingState;
use crate::{Mono, Wall};
use homing_wire::ring::MINOR;

/// This proxy's place in its ring.
#[derive(Debug)]
pub(crate) struct Standing {
    is_handshaked: bool,
    has_been_handshaked: bool,
    is_synced: bool,
    is_open: bool,
    sync_since: Option<Wall>,
    min_version: u32,
    is_rejoining: bool,
    needs_majority: bool,
    decides_alone: bool,
    begun_alone_until: Option<Mono>,
    is_resuming: bool,
    /// The snapshot may no longer show this standing, or the connections.
    has_changed: bool,
}

impl Standing {
    /// A proxy without others is a complete ring from its start.
    pub(super) fn at_start(has_others: bool, now: Wall) -> Standing {
        let state = RingState::at_start(has_others, now);
        Standing {
            is_handshaked: state.handshaked,
            has_been_handshaked: state.handshaked,
            is_synced: state.synced,
            is_open: false,
            sync_since: state.sync_since,
            min_version: MINOR,
            is_rejoining: false,
            needs_majority: false,
            decides_alone: false,
            begun_alone_until: None,
            is_resuming: false,
            has_changed: false,
        }
    }

    /// Whether this proxy has been in a complete ring since it started or rejoined.
    pub fn is_handshaked(&self) -> bool {
        self.is_handshaked
    }

    /// Whether this process has ever been in a complete ring, even if it is rejoining now.
    pub fn has_been_handshaked(&self) -> bool {
        self.has_been_handshaked
    }

    /// Whether our last SYNC is home, and nothing has changed since.
    pub fn is_synced(&self) -> bool {
        self.is_synced
    }

    /// When [`Standing::is_synced`] last changed.
    pub fn sync_since(&self) -> Option<Wall> {
        self.sync_since
    }

    /// Whether another proxy has reported a gap that is not known to be closed.
    pub fn is_open(&self) -> bool {
        self.is_open
    }

    pub fn set_open(&mut self, is_open: bool) {
        self.is_open = is_open;
        self.has_changed = true;
    }

    /// The lowest minor version of the protocol in the ring.
    pub fn min_version(&self) -> u32 {
        self.min_version
    }

    pub fn set_min_version(&mut self, minor: u32) {
        self.has_changed |= self.min_version != minor;
        self.min_version = minor;
    }

    /// Whether this proxy was in a ring, and joins it again.
    pub fn is_rejoining(&self) -> bool {
        self.is_rejoining
    }

    pub fn begin_rejoining(&mut self) {
        self.is_handshaked = false;
        self.is_rejoining = true;
        self.begun_alone_until = None;
        self.is_resuming = false;
        self.has_changed = true;
    }

    pub fn end_rejoining(&mut self) {
        self.is_rejoining = false;
    }

    /// Whether this proxy has found that its clocks stood still, and has not caught up with the ring yet.
    pub fn is_resuming(&self) -> bool {
        self.is_resuming
    }

    pub fn set_resuming(&mut self, is_resuming: bool) {
        self.is_resuming = is_resuming;
    }

    /// With fencing this proxy is synced only as a majority.
    pub fn require_majority(&mut self) {
        self.needs_majority = true;
    }

    pub fn needs_majority(&self) -> bool {
        self.needs_majority
    }

    /// With fencing: whether no other proxy can serve, so that this one is a majority by itself.
    pub fn decides_alone(&self) -> bool {
        self.decides_alone
    }

    pub fn set_decides_alone(&mut self, decides_alone: bool) {
        self.decides_alone = decides_alone;
    }

    /// This proxy has the whole table. A half is handshaked without being synced.
    pub fn set_handshaked(&mut self) {
        self.is_handshaked = true;
        self.has_been_handshaked = true;
        self.set_open(false);
    }

    /// This proxy has begun alone. Until then saved users may be left that no other proxy has compared with its own.
    pub fn begun_alone_until(&self) -> Option<Mono> {
        self.begun_alone_until
    }

    pub fn set_begun_alone_until(&mut self, until: Option<Mono>) {
        self.begun_alone_until = until;
    }

    /// Whether this proxy has begun alone, and has been in no ring with others since.
    pub fn began_alone(&self) -> bool {
        self.begun_alone_until.is_some()
    }

    /// Whether [`Standing::begun_alone_until`] is still to come.
    pub fn recalls(&self, now: Mono) -> bool {
        self.begun_alone_until.is_some_and(|until| now < until)
    }

    pub(super) fn set_synced(&mut self, now: Wall) {
        if !self.is_synced {
            self.sync_since = Some(now);
        }
        self.is_synced = true;
        self.set_handshaked();
    }

    pub(super) fn set_unsynced(&mut self, now: Wall) {
        self.is_synced = false;
        self.sync_since = Some(now);
        self.has_changed = true;
    }

    pub(super) fn mark_changed(&mut self) {
        self.has_changed = true;
    }

    /// Whether a new snapshot may be needed.
    pub fn has_changed(&self) -> bool {
        self.has_changed
    }

    pub fn mark_published(&mut self) {
        self.has_changed = false;
    }
}

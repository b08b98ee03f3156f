//! New snapshots for the lookups.

use std::sync::Arc;

use super::{Ring, RingState, Table};
use crate::Wall;
use crate::snapshot::Snapshot;

impl Ring {
    /// The snapshot of the present state, published if it is new.
    pub(super) fn fresh<T: Table>(&mut self, table: &mut T) -> Arc<Snapshot> {
        self.refresh(table);
        Arc::clone(&self.snapshot)
    }

    /// [`Snapshot::sync_since`] for a snapshot with this `synced`. With fencing new users also wait after a SYNC has
    /// returned, so the rounds of SYNC do not say for how long they have waited.
    pub(super) fn sync_since(&self, synced: bool) -> Option<Wall> {
        match self.lease {
            None => self.standing.sync_since,
            Some(_) if synced == self.snapshot.synced => self.snapshot.sync_since,
            Some(_) => Some(self.now.wall),
        }
    }

    /// Has [`Ring::snapshot`] show the present state.
    pub(super) fn refresh<T: Table>(&mut self, table: &mut T) {
        if self.stale {
            let has_switched = self.begin_switches();
            self.stale = false;
            self.end_void_drains();
            let standing = self.standing();
            let same = RingState::of(&self.snapshot) == standing;
            if !same || self.director.has_changed() {
                self.snapshot = Arc::new(self.director.snapshot(standing));
                let mut backends = self.director.backends().iter();
                self.has_idle_backend = backends.any(|it| it.down || it.vhosts == 0);
                self.recent_lines.forget();
                match has_switched {
                    true => self.publish_switch(table),
                    false => table.publish(&self.snapshot),
                }
            }
        }
    }
}

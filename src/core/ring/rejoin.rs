//! A proxy that the others may have given up joins the ring again (docs/protocol/ring-extensions.md, a proxy that stood
//! still).
//!
//! It has stood still, its lease has expired, or its handshake has stalled. The others may have moved users without it.
//! It keeps what it knows as if that had been read from the state file, so everything that a complete ring says counts
//! more.

use std::time::Duration;

use super::Ring;
use super::backends::Recall;
use super::driver::{Event, Level, LocalProxy, Notice, Permission, Table};
use crate::registry::EndSessions;
use crate::users::Shard;
use homing_wire::time::nanos;

/// Neighbours give a silent proxy up 6 s after their PING at the earliest. It must have stopped by then.
const STALL: Duration = Duration::from_secs(5);
/// The driver may sleep for a second, so a shorter limit would find stalls that are none.
const SHORTEST_STALL: Duration = Duration::from_secs(2);

impl Ring {
    /// What the proxy may do. The driver asks at the end of each turn.
    pub fn permission(&self) -> Permission {
        let tier = &self.tier;
        if self.is_excluded {
            return Permission::Excluded;
        }
        let is_lone = tier.leases().decides_alone() && tier.mesh.listed().count() == 1;
        if is_lone && tier.is_handshaked() {
            return Permission::Always;
        }
        if tier.has_fencing() {
            return Permission::Leased(tier.leases().until(&tier.mesh));
        }
        if tier.is_synced() && !tier.mesh.has_neighbour() {
            return Permission::Always;
        }
        let given_up = tier
            .limits()
            .ping_idle
            .saturating_sub(Duration::from_secs(1));
        Permission::Watched {
            stall: nanos(given_up.clamp(SHORTEST_STALL, STALL)),
            is_paused: tier.mesh.standing().is_rejoining(),
        }
    }

    /// The driver has not had a turn for this long. With fencing the lease decides: the others move nobody while it lasts.
    pub(super) fn stalled<T: Table>(&mut self, time: Duration, table: &mut T) {
        let has_met_nobody = !self.tier.is_handshaked() && !self.tier.mesh.has_connection(|_| true);
        if matches!(self.permission(), Permission::Watched { .. }) && !has_met_nobody {
            self.tier
                .mesh
                .log(Event::Notice(Notice::Stalled(time.as_secs())));
            self.rejoin("Stood still, joining again", table);
        }
    }

    /// Fences this proxy if its lease has expired. Nothing that is known here counts against a majority any more then.
    pub(super) fn check_lease<T: Table>(&mut self, table: &mut T) {
        let tier = &mut self.tier;
        let now = tier.now().mono;
        if self.is_leaving
            || tier
                .leases()
                .until(&tier.mesh)
                .is_none_or(|until| now < until)
        {
            return;
        }
        self.end_lease(table);
    }

    /// A proxy that is removed, or that a majority refuses, ends its sessions, and joins again when it is let in. The
    /// others move users without it.
    pub(super) fn follow_refusals<T: Table>(&mut self, table: &mut T) {
        let tier = &mut self.tier;
        if tier.mesh.is_excluded() == self.is_excluded {
            return;
        }
        self.is_excluded = !self.is_excluded;
        if !self.is_excluded {
            return tier.mesh.log(Event::Notice(Notice::NotExcluded));
        }
        let remover = tier.mesh.removals().remover_of(tier.mesh.me());
        let notice = remover.map_or(Notice::Excluded, Notice::Removed);
        tier.mesh.log(Event::Notice(notice));
        self.own_removal_confirmed();
        let tier = &mut self.tier;
        if tier.leases().until(&tier.mesh).is_some() {
            return self.end_lease(table);
        }
        table.proxy().end_sessions(EndSessions::Fenced);
        if tier.is_handshaked() {
            self.rejoin("Excluded, joining again", table);
        }
    }

    /// A joining proxy whose handshake has stalled may miss moves. It stops serving, so they need not wait for it.
    pub(super) fn follow_stalled_handshake<T: Table>(&mut self, table: &mut T) {
        let tier = &mut self.tier;
        let Some(peer) = tier.mesh.take_stall() else {
            return;
        };
        tier.mesh.log(Event::Notice(Notice::TableStalled(peer)));
        if tier.has_fencing() {
            self.moves.void_held(tier.now().mono, tier, table);
        }
        self.rejoin("Handshake stalled, joining again", table);
    }

    fn end_lease<T: Table>(&mut self, table: &mut T) {
        let tier = &mut self.tier;
        let now = tier.now().mono;
        // The next lease may come before a mail thread has looked.
        table.proxy().end_sessions(EndSessions::Fenced);
        tier.expire_lease();
        self.evidence.serving.set_announced(false);
        // With an inherited lease this process is joining already, and its handshakes go on.
        if tier.is_handshaked() {
            self.moves.void_held(now, tier, table);
            self.rejoin("Lease expired, joining again", table);
        }
    }

    /// What waits in the connections is old, and the handshakes on them spoke for a complete ring. So all are closed.
    fn rejoin<T: Table>(&mut self, why: &str, table: &mut T) {
        self.tier.mesh.close_where(|_| true, why, Level::Debug);
        self.follow_mesh(table);
        let tier = &mut self.tier;
        tier.begin_rejoining();
        self.users.set_started(tier.now().wall);
        self.backend_lines.begin_rejoining(tier);
        self.moves.release_all(tier, table);
        tier.change_all_users(table, Shard::remember_all);
    }

    /// Once the ring is synced again, users are left that a complete ring has not named. After a stall they may have
    /// sessions here, so the others must learn of them. After fencing they have none.
    pub(super) fn finish_rejoining<T: Table>(&mut self, table: &mut T) {
        let tier = &mut self.tier;
        if !tier.mesh.standing().is_rejoining() || !tier.is_handshaked() {
            return;
        }
        tier.mesh.standing_mut().end_rejoining();
        let has_fencing = tier.has_fencing();
        if !has_fencing {
            tier.mesh.log(Event::Notice(Notice::CaughtUp));
        }
        if self.backend_lines.recall() != Recall::Never {
            return;
        }
        if has_fencing {
            tier.refresh(table);
            tier.change_all_users(table, Shard::forget_remembered);
        } else {
            tier.announce_remembered(table);
        }
        table.proxy().end_sessions(EndSessions::Displaced(None));
    }
}

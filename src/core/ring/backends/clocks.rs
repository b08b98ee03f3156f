//! A proxy that returns with a wrong clock undoes no command of a running ring
//! (docs/protocol/ring-extensions.md, a return with a wrong clock).
//!
//! Peers correct a stamp by the difference that the clocks have now. That is wrong for a stamp from before a reboot or
//! a pause, when the difference was another one: a late clock would make an old command the last one, and
//! so would a clock that was ahead and is right again.

use super::joining::is_in_a_ring;
use super::{BackendLines, contradict};
use crate::Wall;
use crate::backends::HostLine;
use crate::ring::driver::{ConnId, Level, Table};
use crate::ring::mesh::clocks::{LostTime, differs};
use crate::ring::mesh::{Mesh, PeerConnection};
use crate::ring::tier::TierState;
use homing_wire::identity::BackendId;
use homing_wire::ring::{Broadcast, Command};

impl BackendLines {
    /// A peer has shown its clock in ME. Only that of a complete ring counts: a proxy that began alone may itself have
    /// returned with an old file and a wrong clock.
    pub fn compare_clock<T: Table>(&mut self, id: ConnId, tier: &mut TierState, table: &mut T) {
        let of_ring = |peer: &&PeerConnection| is_in_a_ring(peer) && !peer.began_alone();
        let peer = tier.mesh.connection(id).filter(of_ring);
        let ring_lead = peer.and_then(PeerConnection::clock_lead);
        if !tier.is_handshaked() {
            tier.mesh.note_clock(id);
            self.ring_lead = ring_lead.or(self.ring_lead);
            self.compare_joiners(tier);
        } else if ring_lead.is_none() {
            tier.mesh.note_clock(id);
            if !tier.mesh.standing().began_alone() {
                check_joiner(id, differs, &mut tier.mesh);
            }
        } else if let Some(lost) = tier.mesh.take_lost_time(id) {
            begin_resuming(lost, tier, table);
        }
    }

    /// A proxy that has found a pause keeps its users of before to itself, until its new left has told it of the flushes
    /// that it has missed. Then the ring learns of those that it would forget sooner, or has forgotten.
    pub fn finish_resuming<T: Table>(&self, tier: &mut TierState, table: &mut T) {
        let mesh = &tier.mesh;
        let is_back = || mesh.left().is_some() && mesh.right().is_some() && tier.is_synced();
        if mesh.standing().is_resuming() && is_back() {
            tier.mesh.standing_mut().set_resuming(false);
            tier.announce_remembered(table);
        }
    }

    /// Compares the clocks of this joining proxy, and of those that join beside it, with the ring's. What this one has
    /// saved is void if its own clock differs or did so, or if it may have merged its list with that of a proxy whose
    /// clock does.
    fn compare_joiners(&mut self, tier: &mut TierState) {
        let Some(ring_lead) = self.ring_lead else {
            return;
        };
        let peers = Vec::from_iter(tier.mesh.connections().map(|(id, _)| id));
        let is_doubtful = self
            .saved
            .as_ref()
            .is_some_and(|saved| saved.has_doubtful_times);
        // Proxies that start together, as on one hypervisor, may have shared a wrong clock that none of them shows now.
        let is_wrong = |lead: i64| is_doubtful || differs(lead.saturating_sub(ring_lead));
        for &id in &peers {
            check_joiner(id, is_wrong, &mut tier.mesh);
        }
        let lacks_ring_list = !self.has_ring_list(tier);
        let has_merged = lacks_ring_list && peers.iter().any(|&id| distrusts(id, &tier.mesh));
        if !has_merged && !is_doubtful && !differs(ring_lead) {
            return;
        }
        if let Some(saved) = &mut self.saved {
            saved.is_void = true;
        }
        if lacks_ring_list {
            tier.change_backends().backdate(Wall(u64::MAX), u64::MAX);
        }
    }
}

/// This proxy's clocks have stood still. What it knows from before is older than its times say.
fn begin_resuming<T: Table>(lost: LostTime, tier: &mut TierState, table: &mut T) {
    tier.change_backends()
        .backdate(lost.last_stamp, lost.seconds);
    // The times of users stay. The gain may also be the peer's, and then users with sessions would expire.
    tier.change_all_users(table, |shard| shard.remember_until(lost.last_stamp));
    let mesh = &mut tier.mesh;
    if !mesh.standing().is_resuming() {
        // Lines that have waited in them would be passed on as news.
        let why = "Clocks stood still, connecting again";
        mesh.close_where(PeerConnection::is_established, why, Level::Debug);
    }
    mesh.standing_mut().set_resuming(true);
}

/// Notes whether a peer joins with a wrong clock. `is_wrong` gets the seconds by which that is ahead of ours.
fn check_joiner(id: ConnId, is_wrong: impl Fn(i64) -> bool, mesh: &mut Mesh) {
    let joins = |peer: &&PeerConnection| {
        peer.is_joining() && !peer.began_alone() && !peer.exchange().has_agreed
    };
    let peer = mesh.connection(id).filter(joins);
    if let Some(lead) = peer.and_then(PeerConnection::clock_lead)
        && let Some(exchange) = mesh.exchange_mut(id)
    {
        exchange.is_distrusted = is_wrong(lead);
    }
}

/// Whether the peer joins with a wrong clock, and has not agreed yet. It may not have met the ring, and then defends
/// what it has saved.
pub(super) fn distrusts(id: ConnId, mesh: &Mesh) -> bool {
    let exchange = mesh.connection(id).map(PeerConnection::exchange);
    exchange.is_some_and(|exchange| exchange.is_distrusted)
}

/// A distrusted peer's line as a proxy without the ring's list takes it: any command of the ring is later.
pub(super) fn as_oldest<'a>(line: &HostLine<'a>) -> HostLine<'a> {
    let mut line = *line;
    if let Some(stamps) = &mut line.stamps {
        stamps.ordered = stamps.ordered.min(1);
    }
    line
}

/// Answers a distrusted peer with the ring's state of a backend, as a new command. It would reject the true stamp.
pub(super) fn overrule(id: ConnId, backend: BackendId, tier: &mut TierState) {
    if tier.backends().find(backend).is_some() {
        tier.stamp_backend(backend);
        return contradict(backend, tier);
    }
    let removal = Command::Broadcast(tier.mesh.own_origin(), Broadcast::HostRemove(backend));
    tier.mesh.send(id, &removal);
}

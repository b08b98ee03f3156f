//! The sender of lines about users, and whose memory counts where it differs from ours.

use crate::ring::driver::{ConnId, Table};
use crate::ring::mesh::PeerConnection;
use crate::ring::mesh::clocks::CLOCK_DIFFERENCE;
use crate::ring::tier::TierState;
use crate::users::StaleSide;
use crate::{Mono, Refusal, Wall};
use homing_wire::ring::MemberId;
use homing_wire::time::nanos;

/// What holds for all users of one batch.
pub(super) struct LineSource {
    pub member: Option<MemberId>,
    /// The member's number in user entries.
    pub number: u16,
    /// Whether a new user may be taken in.
    pub room: Result<(), Refusal>,
    /// The present line is part of a handshake.
    pub is_handshake: bool,
    /// The sender's clock is behind, and its times were made later.
    pub is_behind: bool,
    /// This proxy has just found that its clocks had stood still.
    pub has_resumed: bool,
    /// When the sender connected, by the earlier of both clocks, as far as they may differ.
    since: Wall,
    /// The sender was in no complete ring when it connected.
    is_joining: bool,
    /// This proxy speaks for a complete ring.
    is_our_ring_complete: bool,
    /// This proxy has known users before that the others may have moved since.
    may_be_outdated: bool,
}

impl LineSource {
    pub fn new<T: Table>(id: ConnId, tier: &mut TierState, table: &T) -> LineSource {
        let member = tier.mesh.member_at(id);
        let number = tier.decider_number(member);
        let now = tier.now();
        let peer = tier.mesh.connection(id);
        let age = peer
            .map_or(0, |peer| nanos(peer.age(now.mono)))
            .div_ceil(Mono::SECOND);
        // With fencing a proxy may get its lease between its VERSION and its backends. Its users must not count as
        // remembered then, or they would be forgotten with our first lease.
        let has_lease =
            |peer: &PeerConnection| tier.has_fencing() && peer.exchange().has_replaced_backends;
        LineSource {
            member,
            number,
            room: table.room(),
            is_handshake: false,
            is_behind: tier.mesh.correction(id).whole > 0,
            has_resumed: tier.mesh.standing().is_resuming(),
            since: Wall(now.wall.0.saturating_sub(age + CLOCK_DIFFERENCE)),
            is_joining: peer.is_some_and(|peer| peer.is_joining() && !has_lease(peer)),
            is_our_ring_complete: tier.mesh.speaks_for_a_ring(id),
            may_be_outdated: tier.mesh.standing().is_rejoining() || tier.has_fencing(),
        }
    }

    /// Which side knows only the past.
    pub fn past(&self) -> StaleSide {
        match (self.is_our_ring_complete, self.is_joining) {
            (false, true) => StaleSide::Both,
            (false, false) if self.may_be_outdated => StaleSide::Outdated,
            (false, false) => StaleSide::Ours,
            (true, true) if self.is_handshake => StaleSide::Theirs,
            (true, _) => StaleSide::Neither,
        }
    }

    /// As [`LineSource::past`], for a user with this time. A login since the sender connected is nothing that a complete
    /// ring may have forgotten. The users that a resumed proxy remembers are older than their times say.
    pub fn past_of(&self, stamp: Option<Wall>) -> StaleSide {
        match self.past() {
            StaleSide::Both if stamp.is_some_and(|at| at >= self.since) => StaleSide::Ours,
            StaleSide::Neither if self.has_resumed => StaleSide::Paused,
            past => past,
        }
    }
}

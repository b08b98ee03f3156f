//! What two proxies send each other when they meet (docs/protocol/ring.md, connections).
//!
//! Both send VERSION and ME, and then settings and records. The dialler goes on with its backends, drains, moves and
//! users. Each ends with DONE.

use crate::registry::EndSessions;
use crate::ring::Ring;
use crate::ring::driver::{ConnId, Level, LocalProxy, Table};
use crate::ring::mesh::{PeerConnection, PeerVersion};
use crate::ring::tier::{settings, takes_users};
use crate::users::Shard;
use homing_wire::ring::{MINOR_TAGS, MemberId, Role};

impl Ring {
    pub(super) fn version_received(&mut self, id: ConnId, version: PeerVersion, offers_tls: bool) {
        let tier = &mut self.tier;
        if !tier.mesh.version_received(id, version, offers_tls) {
            return;
        }
        let backends = tier.backends();
        let uses_tags = backends
            .iter()
            .any(|backend| takes_users(backend) && !backends.tag_name(backend.tag).is_empty());
        if version.minor < MINOR_TAGS && uses_tags {
            let why = "Director version is too old for tags: there are backends with tags";
            return tier.mesh.close(id, why, Level::Error);
        }
        settings::send(id, tier);
        self.offer_rules(id);
        let tier = &mut self.tier;
        self.votes.offer(id, &mut tier.mesh);
        tier.mesh.send_joined(id);
        tier.offer_records(id);
        if !tier.mesh.is_homing_at(id) {
            self.offer_table(id);
        }
    }

    /// Handles a received ME line. A Homing proxy gets our backends only now, because its clock may show that their
    /// stamps are wrong.
    pub(super) fn me_received<T: Table>(
        &mut self,
        id: ConnId,
        who: MemberId,
        time: Option<u64>,
        table: &mut T,
    ) {
        self.tier.mesh.me_received(id, who, time);
        if self.tier.mesh.is_notice(id) {
            return;
        }
        self.backend_lines.compare_clock(id, &mut self.tier, table);
        if self.tier.mesh.is_homing_at(id) {
            self.offer_table(id);
        }
    }

    /// Sends backends, drains and users to a proxy that this one has dialled.
    fn offer_table(&mut self, id: ConnId) {
        let tier = &mut self.tier;
        if tier
            .mesh
            .connection(id)
            .is_some_and(PeerConnection::is_dialler)
        {
            tier.offer_backends(id);
            self.feed.begin(id, &mut tier.mesh);
            tier.offer_drains(id);
        }
    }

    /// Handles a received HOST-HAND-START line. If the peer is in a complete ring and this proxy is not, what this one
    /// remembers gives way.
    pub(super) fn backends_begin<T: Table>(
        &mut self,
        id: ConnId,
        is_theirs_complete: bool,
        table: &mut T,
    ) {
        let tier = &mut self.tier;
        if !self
            .backend_lines
            .block_begins(id, is_theirs_complete, tier)
        {
            return;
        }
        self.backend_lines.ring_found(tier.mesh.is_homing_at(id));
        tier.forbid_half();
        self.moves.forget_finished(tier);
        // Users that the ring does not know were forgotten for a reason. Those of a proxy that rejoins may have sessions
        // here, which must end if the ring has them elsewhere.
        if !tier.mesh.standing().is_rejoining() {
            tier.change_all_users(table, Shard::forget_remembered);
            table.proxy().end_sessions(EndSessions::Displaced(None));
        }
        // What commands of others have done here is gone with our backends. So a second copy is no duplicate, and may be on
        // its way behind this block.
        tier.mesh.members_mut().forget_commands();
    }

    /// Handles a received HOST-HAND-END line.
    pub(super) fn backends_end<T: Table>(&mut self, id: ConnId, table: &mut T) {
        if self.backend_lines.block_ends(id, &mut self.tier) {
            self.moves.repeat_held(&mut self.tier, table);
        }
    }

    pub(super) fn done_received<T: Table>(&mut self, id: ConnId, table: &mut T) {
        let tier = &mut self.tier;
        match tier.mesh.establish(id) {
            Some(Role::Dialler) => tier.mesh.assign_right(id),
            Some(Role::Acceptor) => {
                // Logins see the peer's backends before it gets our DONE.
                tier.refresh(table);
                self.feed.repeat(id, tier);
                tier.mesh.finish_handshake(id);
                tier.mesh.announce_joiner(id);
                tier.mesh.assign_left(id);
            }
            None => {}
        }
    }
}

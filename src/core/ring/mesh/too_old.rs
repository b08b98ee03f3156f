//! Proxies of a release that cannot be in this ring (docs/protocol/ring-extensions.md, releases that are too old).
//!
//! Such a proxy may be serving users, in a ring of its own. A running proxy passes it over. A starting one stays out of
//! every ring until it has gone: it would otherwise form a second ring, or break the link that the others have to it.

use super::Mesh;
use super::connection::{PeerConnection, PeerVersion};
use crate::members::Rejection;
use crate::ring::driver::{ConnId, Level};
use homing_wire::ring::MemberId;

pub(super) const TOO_OLD: &str =
    "Homing 1.2 and earlier cannot share a ring with this release: upgrade to 1.4.0 first";
/// Why a starting proxy takes no other connection meanwhile.
pub(super) const WAITING: &str =
    "the start waits for a proxy of Homing 1.2 or earlier to be upgraded, stopped or removed";

impl Mesh {
    /// The listed proxies that were too old when they were last met.
    pub(super) fn too_old_members(&self) -> Vec<MemberId> {
        let rejections = self.rejections().into_iter();
        let too_old = rejections.filter(|(_, rejection)| *rejection == Rejection::TooOld);
        too_old.map(|(member, _)| member).collect()
    }

    /// Whether a connection was dialled to one of the [`Mesh::too_old_members`]. Nothing is said on it before its
    /// VERSION, since our ME would make that proxy send its left to us.
    pub(super) fn redials_too_old(&self, id: ConnId) -> bool {
        let dialled = self.member_at(id);
        dialled.is_some_and(|member| self.too_old_members().contains(&member))
    }

    /// Whether this proxy's start waits for the [`Mesh::too_old_members`] to go.
    pub(super) fn awaits_too_old(&self) -> bool {
        !self.standing.has_been_handshaked() && !self.too_old_members().is_empty()
    }

    /// Handles the VERSION of a peer that is too old. One that has dialled us is rejected at its ME, which names it.
    pub(super) fn too_old_version_received(&mut self, id: ConnId, version: PeerVersion) {
        let Some(peer) = self.connections.get_mut(id) else {
            return;
        };
        let has_greeted = peer.is_greeted();
        peer.accept_version(version);
        let dialled = peer.member();
        if dialled.is_none() || !has_greeted {
            peer.mute_until_version();
        }
        if let Some(member) = dialled {
            self.reject_too_old(id, member);
        }
    }

    /// Closes the connection of a member that has shown who it is, and is too old.
    pub(super) fn reject_too_old(&mut self, id: ConnId, who: MemberId) {
        self.members.note_program(who, true);
        if let Some(member) = self.members.get_mut(who) {
            member.set_rejection(Some((Rejection::TooOld, self.now.mono)));
        }
        self.note_turned_away(id);
        self.close(id, TOO_OLD, Level::Error);
    }

    /// A member has shown a level that is not too old.
    pub(super) fn forget_too_old(&mut self, who: MemberId) {
        if let Some(member) = self.members.get_mut(who)
            && matches!(member.rejection(), Some((Rejection::TooOld, _)))
        {
            member.set_rejection(None);
        }
    }

    /// While the start waits: closes all connections but those that look whether it must go on waiting.
    pub(super) fn stay_out_while_waiting(&mut self) {
        if self.awaits_too_old() {
            let too_old = self.too_old_members();
            let is_other =
                |peer: &PeerConnection| !peer.member().is_some_and(|who| too_old.contains(&who));
            self.close_where(is_other, WAITING, Level::Info);
        }
    }
}

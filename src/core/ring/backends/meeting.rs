//! The backends in a handshake (docs/protocol/ring-extensions.md, stamps).
//!
//! A proxy of a complete ring knows better than one that joins. Where neither does, as after a power cut, each brings
//! what it remembers, and the later command counts.

use super::clocks::{as_oldest, distrusts, overrule};
use super::joining::{has_followed, has_just_followed};
use super::{BackendLines, Fate, announce_gone, contradict, pass_on, tell_joiners};
use crate::Wall;
use crate::backends::{Announcer, HostLine, Merged, NewerSide, SURE};
use crate::future::at_most_now;
use crate::ring::driver::ConnId;
use crate::ring::mesh::{Mesh, PeerConnection};
use crate::ring::tier::TierState;
use homing_wire::identity::BackendId;
use homing_wire::ring::{Command, Host};

impl BackendLines {
    /// Handles a received HOST-HAND-START line. Returns whether the peer's backends replace ours.
    pub fn block_begins(&self, id: ConnId, is_theirs_complete: bool, tier: &mut TierState) -> bool {
        let is_ours_complete = tier.mesh.speaks_for_a_ring(id);
        let replaces_ours = is_theirs_complete && !is_ours_complete;
        let ours = tier.backends().iter().map(|backend| backend.id);
        let unnamed = replaces_ours.then(|| ours.collect());
        if let Some(exchange) = tier.mesh.exchange_mut(id) {
            exchange.ignores_backends = is_ours_complete && !is_theirs_complete;
            exchange.unnamed_backends = unnamed;
        }
        replaces_ours
    }

    /// HOST in the block.
    pub fn handed(&mut self, id: ConnId, host: &Host<'_>, tier: &mut TierState) {
        let Some(peer) = tier
            .mesh
            .connection(id)
            .filter(|peer| !peer.exchange().ignores_backends)
        else {
            return;
        };
        if let Err(error) = host.check_tag(peer.context().peer_minor) {
            return tier.mesh.refuse(id, &error);
        }
        let line = HostLine::from(host);
        // Another proxy's block may have ended the joining while this one was under way.
        let is_late = !peer.is_joining() && has_just_followed(host.id, &tier.mesh);
        // The settings of another joining proxy do not replace what the ring has sent.
        let is_no_command =
            self.only_follows(tier) && tier.backends().later(&line) == NewerSide::Neither;
        let is_distrusted = distrusts(id, &tier.mesh);
        let is_overruled = is_distrusted && self.has_ring_list(tier);
        let exchange = tier.mesh.exchange_mut(id);
        let merged = match exchange.and_then(|exchange| exchange.unnamed_backends.as_mut()) {
            Some(unnamed) => {
                unnamed.remove(&host.id);
                if line.stamps.is_none()
                    && let Some(exchange) = tier.mesh.exchange_mut(id)
                {
                    exchange.has_sent_unstamped_list = true;
                    self.saved = None;
                }
                if has_followed(host.id, &tier.mesh) {
                    return;
                }
                self.merge(&line, SURE, tier)
            }
            None if is_no_command || is_late || is_overruled => None,
            None if is_distrusted => self.merge(&as_oldest(&line), SURE, tier),
            None => self.merge_by(&line, 0, compares_stamps(id, &tier.mesh), tier),
        };
        let sender = tier.mesh.member_at(id);
        match merged {
            // A ring learns nothing from this, and may have had a later command when the line arrives.
            Some(Merged::Changed { announcer, .. }) if !tier.is_handshaked() => {
                let except = sender.filter(|_| announcer == Announcer::Origin);
                tell_joiners(host.id, except, tier);
            }
            merged => pass_on(merged, host.id, None, sender, tier),
        }
    }

    /// Handles a received HOST-HAND-END line. Returns whether the peer's backends have replaced ours.
    pub fn block_ends(&mut self, id: ConnId, tier: &mut TierState) -> bool {
        let unnamed = tier.mesh.end_backend_block(id);
        let has_replaced = unnamed.is_some();
        // The users of the other backends stay: news of them may have come before this block, and only once.
        for backend in unnamed.into_iter().flatten() {
            if !has_followed(backend, &tier.mesh) {
                self.forget(backend, Fate::Removed, tier);
            }
        }
        has_replaced
    }

    /// Handles a received HOST-GONE line. A proxy that joins a complete ring brings a later command forward when it has
    /// joined.
    pub fn gone_received(
        &mut self,
        id: ConnId,
        backend_id: BackendId,
        when: Wall,
        tier: &mut TierState,
    ) {
        let is_distrusted = distrusts(id, &tier.mesh);
        // Commands in a row have stamps that are ahead of the clock, which a proxy takes only from the ring that it joins.
        let when = if is_distrusted {
            when.min(Wall(1))
        } else if self.only_follows(tier) {
            when
        } else {
            at_most_now(when, tier.now().wall)
        };
        let Some(ordered) = tier
            .backends()
            .find(backend_id)
            .map(|backend| backend.ordered)
        else {
            return learn_of_removal(backend_id, when, tier);
        };
        let is_ignored = tier
            .mesh
            .connection(id)
            .is_some_and(|peer| peer.exchange().ignores_backends);
        if is_ignored || !compares_stamps(id, &tier.mesh) {
            return;
        }
        if is_distrusted {
            // Without the ring's list this proxy cannot tell, and the ring's repair will.
            if self.has_ring_list(tier) {
                overrule(id, backend_id, tier);
            }
            return;
        }
        // One that was removed and added in one second is there.
        if ordered >= when {
            return contradict(backend_id, tier);
        }
        let sender = tier.mesh.member_at(id);
        if tier.is_handshaked() {
            // The others in our ring follow only a command.
            self.drop_backend(backend_id, Fate::Removed, None, sender, tier);
            return;
        }
        self.forget(backend_id, Fate::Removed, tier);
        tier.note_removal(backend_id, when);
        announce_gone(backend_id, when, sender, tier);
        tier.sync_ring();
    }
}

/// Remembers the removal of a backend that is not in the list. Proxies that join together with this one get no block
/// from the ring, so they are told.
fn learn_of_removal(backend: BackendId, when: Wall, tier: &mut TierState) {
    let before = tier.backends().gone_since(backend);
    tier.note_removal(backend, when);
    if !tier.is_handshaked() && tier.backends().gone_since(backend) != before {
        let when = when.0;
        let line = Command::BackendGone { backend, when };
        tier.mesh.multicast(&line, PeerConnection::is_joining);
    }
}

/// Whether the later command about a backend counts in a handshake. Between complete rings only if the other proxy
/// does the same: Dovecot's director takes our block as it comes.
fn compares_stamps(id: ConnId, mesh: &Mesh) -> bool {
    let standing = mesh.standing();
    mesh.is_homing_at(id) || standing.recalls(mesh.now().mono) || !standing.is_handshaked()
}

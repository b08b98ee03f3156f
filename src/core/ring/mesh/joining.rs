//! A ring that works without a proxy keeps its links until that proxy has the user table
//! (docs/protocol/ring-extensions.md, the ring stays closed).
//!
//! Each neighbour gives its old link up at the joining proxy's DONE. So that proxy holds its DONE for one side back
//! until the handshake at the other side is complete. A slow or broken link then delays only the proxy that has it.

use std::time::Duration;

use super::Mesh;
use super::connection::{ANSWER, PeerConnection};
use crate::Mono;
use crate::ring::driver::ConnId;
use crate::ring::timers::Timer;
use homing_wire::ring::{Command, JoinKind, MemberId};

/// The wait for a handshake to begin at the other side. Without one the link there may be cut, and a tunnel round it
/// needs this side's connection to be complete.
const OTHER_SIDE: Duration = Duration::from_secs(3);
/// The lines that have piled up behind the table must be through in this time, or new users would wait for them.
const LONGEST_LAG: Duration = Duration::from_secs(2);
/// A table without a byte for this long has stalled. Its dialler replaces it after 6 s at the earliest.
const STALL: Duration = Duration::from_secs(5);
/// How long a stall or a long handshake is remembered. The next attempt stalls sooner, if the link is still broken.
const STALL_MEMORY: Duration = Duration::from_secs(30);
/// After an upgrade the ring opens for this proxy at once, for as long as the old process's lease could last.
const AFTER_UPGRADE: Duration = Duration::from_secs(30);

/// How this proxy's attempts to join have gone.
#[derive(Debug, Default)]
pub(super) struct Joining {
    upgraded_until: Mono,
    stalled_until: Mono,
    /// Until then [`OTHER_SIDE`] does not limit the wait for a left. A long handshake has shown that TCP works.
    left_expected_until: Mono,
    /// Until then [`OTHER_SIDE`] does not limit the wait for a right. A long handshake has shown that TCP works.
    right_expected_until: Mono,
}

impl Mesh {
    /// This process has the sessions of the one before, and perhaps its lease. The ring must not go on without it.
    pub fn follow_predecessor(&mut self) {
        self.joining.upgraded_until = self.now.mono + AFTER_UPGRADE;
    }

    /// How this proxy joins. `None`: it is in a complete ring.
    pub(super) fn join_kind(&self) -> Option<JoinKind> {
        let now = self.now.mono;
        if self.standing.is_handshaked() {
            None
        } else if now < self.joining.upgraded_until {
            Some(JoinKind::Upgraded)
        } else if now < self.joining.stalled_until {
            Some(JoinKind::Stalled)
        } else {
            Some(JoinKind::Ordinary)
        }
    }

    /// Whether this proxy joins by the rules of this module. Dovecot would not hold moves or give up its dial.
    fn may_hold_done(&self) -> bool {
        // The version is 0 until a VERSION line counts. One before TLS does not.
        let is_dovecot = |peer: &PeerConnection| peer.context().peer_minor > 0 && !peer.is_homing();
        self.join_kind().is_some_and(JoinKind::holds_done) && !self.connections.any(is_dovecot)
    }

    /// Our side of a handshake is complete. Sends DONE, now or from [`Mesh::send_held_done`].
    pub fn finish_handshake(&mut self, id: ConnId) {
        if let Some(peer) = self.connections.get_mut(id) {
            peer.owe_done(self.now.mono);
        }
        self.try_done(id);
    }

    /// Sends each DONE that need not wait any more. It is called once for each input.
    pub fn send_held_done(&mut self) {
        for id in self.connections.ids(|peer| peer.owes_done().is_some()) {
            self.try_done(id);
        }
        self.timers.set(Timer::Joining, self.next_join_deadline());
    }

    fn try_done(&mut self, id: ConnId) {
        if self.connection(id).is_none_or(is_being_fed) {
            return;
        }
        if self.may_hold_done() {
            if self.awaits_other_side(id) {
                return;
            }
            // The right gives its old link up soon after DONE, so the left must have caught up by then.
            let mut concerned = [self.left, Some(id)].into_iter().flatten();
            if let Some(lagging) = concerned.find(|&id| self.lags(id)) {
                return self.ping(lagging);
            }
        }
        if let Some(peer) = self.connections.get_mut(id) {
            peer.done_sent(self.now.mono);
        }
        self.send(id, &Command::Done);
    }

    fn awaits_other_side(&self, id: ConnId) -> bool {
        let Some(peer) = self.connection(id) else {
            return false;
        };
        let (other_side, expected_until) = if peer.is_dialler() {
            (self.left, self.joining.left_expected_until)
        } else {
            (self.right, self.joining.right_expected_until)
        };
        if other_side.is_some() {
            return false;
        }
        // Among proxies that all join, one must be first. No link to or from a stalled one is made without a table.
        if peer.is_joining() {
            let is_doubtful =
                [self.join_kind(), peer.join_kind()].contains(&Some(JoinKind::Stalled));
            let has_table = self.connections.any(PeerConnection::has_sent_table);
            return peer.is_dialler() && is_doubtful && !has_table;
        }
        let is_other_handshake = |other: &PeerConnection| {
            other.is_dialler() != peer.is_dialler() && is_in_handshake(other)
        };
        let now = self.now.mono;
        now < expected_until
            || self.connections.any(is_other_handshake)
            || peer.owes_done().is_some_and(|at| now < at + OTHER_SIDE)
    }

    /// Whether a proxy of the ring waits for our DONE, and no PONG has shown that its connection is free of a backlog.
    fn lags(&self, id: ConnId) -> bool {
        self.connection(id).is_some_and(|peer| {
            let lag = peer.round_trip().unwrap_or(peer.age(self.now.mono));
            let is_held = peer.owes_done().is_some() && !peer.is_joining();
            is_held && !peer.is_sent_away() && lag >= LONGEST_LAG
        })
    }

    /// Handles a received OPTIONS line, which follows the last user of a handshake.
    pub fn table_received(&mut self, id: ConnId) {
        let peer = self.connections.get_mut(id);
        if let Some(peer) = peer.filter(|peer| !peer.is_dialler()) {
            peer.table_received();
        }
    }

    /// Notes the handshakes that are long or have stalled. Returns the peer of a stalled one if this proxy must stop
    /// serving and greet all others again: they do not know of the stall yet, or the right has taken this proxy in.
    pub fn take_stall(&mut self) -> Option<MemberId> {
        if self.standing.is_handshaked() {
            self.joining = Joining::default();
        }
        if !self.may_hold_done() {
            return None;
        }
        let now = self.now.mono;
        let is_long = |peer: &&PeerConnection| is_in_handshake(peer) && peer.age(now) >= ANSWER;
        for peer in self.connections.values().filter(is_long) {
            if peer.is_dialler() {
                self.joining.right_expected_until = now + STALL_MEMORY;
            } else {
                self.joining.left_expected_until = now + STALL_MEMORY;
            }
        }
        let has_stalled = |peer: &&PeerConnection| self.stalls_at(peer).is_some_and(|at| at <= now);
        let peer = self.connections.values().find(has_stalled)?.member();
        let is_known = self.join_kind() == Some(JoinKind::Stalled);
        self.joining.stalled_until = now + STALL_MEMORY;
        peer.filter(|_| !is_known || self.right.is_some())
    }

    /// When a peer's table counts as stalled. `None`: it is not on its way, or the left has sent one.
    fn stalls_at(&self, peer: &PeerConnection) -> Option<Mono> {
        let is_coming = !peer.is_dialler() && is_in_handshake(peer) && !peer.has_sent_table();
        (is_coming && peer.is_introduced() && self.left.is_none())
            .then(|| peer.last_input() + STALL)
    }

    fn next_join_deadline(&self) -> Option<Mono> {
        self.join_kind()?;
        let of_peer = |peer: &PeerConnection| {
            let held_until = peer.owes_done().map(|since| since + OTHER_SIDE);
            [held_until, self.stalls_at(peer)]
        };
        let Joining {
            upgraded_until,
            stalled_until,
            left_expected_until,
            right_expected_until,
        } = self.joining;
        let own = [
            upgraded_until,
            stalled_until,
            left_expected_until,
            right_expected_until,
        ];
        let deadlines = self.connections.values().flat_map(of_peer).flatten();
        deadlines.chain(own).filter(|&at| at > self.now.mono).min()
    }

    /// Whether this line must not go on to a complete ring. A stalled proxy would be a short cut that drops
    /// USER-KILLED-EVERYWHERE. The next command of that origin could overtake the line, and make it a duplicate.
    pub(super) fn must_not_relay(&self, command: &Command<'_>) -> bool {
        self.right.is_none()
            && self.join_kind() == Some(JoinKind::Stalled)
            && matches!(command, Command::Broadcast(origin, _) if origin.proxy != self.me())
    }

    /// Whether a joining proxy may answer lookups by our handshake, although no round of the ring passes it.
    pub fn has_serving_joiner(&self) -> bool {
        let serves = |peer: &PeerConnection| match peer.join_kind() {
            Some(JoinKind::Ordinary) => true,
            Some(JoinKind::Stalled) => false,
            // The ring opens for such a proxy, so fencing holds all moves.
            Some(JoinKind::Upgraded) | None => peer.is_joining() && !self.standing.needs_majority(),
        };
        let is_fed =
            |peer: &PeerConnection| peer.exchange().has_our_backends && !peer.is_established();
        self.standing.is_handshaked() && self.connections.any(|peer| is_fed(peer) && serves(peer))
    }

    /// Whether this proxy has an informant, and another neighbour to come. A proxy that serves alone sends no
    /// USER-KILLED.
    pub fn joins_between_two(&self) -> bool {
        self.informant()
            .and_then(|id| self.member_at(id))
            .is_some_and(|informant| {
                let is_other = |peer: &PeerConnection| {
                    peer.is_introduced() && peer.member() != Some(informant)
                };
                self.connections.any(is_other)
            })
    }

    /// Whether a proxy may have sessions or tasks that no question reaches: a right that has just gone, or one that
    /// joins. With fencing the latter has none before it is in the ring.
    pub fn misses_sessions(&self) -> bool {
        self.misses_right() || !self.standing.needs_majority() && self.has_serving_joiner()
    }
}

fn is_being_fed(peer: &PeerConnection) -> bool {
    peer.exchange().next_shard.is_some()
}

/// A socket counts from TCP on, since TLS gets no further behind a wrong MTU. A tunnel may lead nowhere until ME.
fn is_in_handshake(peer: &PeerConnection) -> bool {
    let has_begun = peer.is_introduced() || peer.is_connected() && peer.carrier().is_none();
    has_begun && !peer.is_established() && !peer.is_sent_away()
}

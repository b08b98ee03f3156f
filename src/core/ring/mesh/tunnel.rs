//! Connections through other proxies (docs/protocol/ring-extensions.md, tunnels).
//!
//! When the link between two neighbours is cut, the rest of the ring is still a chain from one to the other. The dialler
//! sends the bytes of its connection leftwards along that chain. To all other modules a tunnel is an ordinary connection.
//! Proxies in between keep no state; the ends count bytes, and close the tunnel when some are lost.

use std::time::Duration;

use super::Mesh;
use super::connection::{Arrival, MAX_HOPS, PeerConnection, Tunnel};
use crate::ring::driver::ConnId;
use crate::ring::timers::Timer;
use homing_wire::ring::{Command, MemberId, Role, Segment, SegmentContent};

/// How often the direct way is tried while the right is reached through a tunnel. Each try is one TCP connect.
const DIRECT_PAUSE: Duration = Duration::from_secs(3);

impl Mesh {
    /// A dial takes long. Tries a tunnel beside it.
    pub(super) fn try_tunnel(&mut self, id: ConnId) {
        if let Some(to) = self.member_at(id) {
            self.dial_through_left(to);
        }
    }

    /// A proxy has not answered a dial. Tries to reach it through our left.
    pub(super) fn dial_through_left(&mut self, to: MemberId) {
        let is_wanted = self
            .members
            .get(to)
            .is_some_and(|member| member.homing && !member.removed)
            && !self.connections.any(|peer| peer.is_tunnel_to(to))
            && self.would_take_as_right(to);
        let Some(carrier) = self.left.filter(|&left| is_wanted && self.can_carry(left)) else {
            return;
        };
        let id = self.connections.next_id();
        // A new process must not continue the tunnels of the one before.
        let number = self.joins.wrapping_add(id.0 as u32);
        self.add_tunnel(id, Role::Dialler, carrier, to, number);
    }

    /// Whether a connection to this proxy would replace our right: it is a better one, or the same and silent.
    fn would_take_as_right(&self, to: MemberId) -> bool {
        match self.right.and_then(|id| self.connection(id)) {
            None => true,
            Some(right) if right.member() == Some(to) => right.is_suspect(),
            Some(_) => self.is_better_than_right(to),
        }
    }

    fn add_tunnel(&mut self, id: ConnId, role: Role, carrier: ConnId, to: MemberId, number: u32) {
        let tunnel = Tunnel::new(carrier, to, number);
        let address = self.members.locator(to).ip();
        let is_secure = self
            .connection(carrier)
            .is_some_and(PeerConnection::is_secure);
        let peer = PeerConnection::through(tunnel, role, address, is_secure, self.now.mono);
        self.connections.insert(id, peer);
        self.introduce(id);
    }

    /// Whether segments may go over this connection. Tunnels are not nested: two could carry each other.
    fn can_carry(&self, id: ConnId) -> bool {
        self.connection(id).is_some_and(|peer| {
            peer.is_established() && peer.is_homing() && peer.carrier().is_none()
        })
    }

    /// Whether a tunnel through the left could close the ring.
    pub fn left_can_carry(&self) -> bool {
        self.left.is_some_and(|left| self.can_carry(left))
    }

    /// Whether our right is this proxy, through a tunnel.
    pub(super) fn is_tunnelled(&self, to: MemberId) -> bool {
        let right = self.right.and_then(|id| self.connection(id));
        right.is_some_and(|peer| peer.is_tunnel_to(to))
    }

    /// The right, if it is reached through a tunnel.
    pub fn tunnelled_right(&self) -> Option<MemberId> {
        self.right_member()
            .filter(|&right| self.is_tunnelled(right))
    }

    /// Dials the right directly now and then while it is reached through a tunnel. That connection replaces the tunnel.
    pub fn try_direct_way(&mut self) {
        let Some(right) = self.tunnelled_right() else {
            return self.timers.stop(Timer::DirectWay);
        };
        let next = self.now.mono + DIRECT_PAUSE;
        if self.timers.start(Timer::DirectWay, next) <= self.now.mono {
            self.timers.set(Timer::DirectWay, next);
            self.dial(right);
        }
    }

    /// Handles a received VIA line. A segment for us waits for [`Mesh::take_segments`], behind the other lines of its
    /// carrier's read.
    pub fn segment_received(&mut self, id: ConnId, segment: &Segment<'_>) {
        if !self.can_carry(id) {
            return;
        }
        if segment.recipient() == self.me() {
            return self.segments.push((id, segment.detached()));
        }
        let Some((next, hops)) = self.next_hop(segment).zip(segment.hops.checked_sub(1)) else {
            return self.reject(id, segment);
        };
        let onward = Segment {
            hops,
            ..segment.clone()
        };
        self.send(next, &Command::Via(onward));
    }

    /// Leftwards from the dialler, rightwards from the acceptor, or straight to a recipient that is connected.
    fn next_hop(&self, segment: &Segment<'_>) -> Option<ConnId> {
        let onward = if segment.is_reply {
            self.right
        } else {
            self.left
        };
        let is_usable = |id: &ConnId| self.can_carry(*id);
        let all = onward
            .into_iter()
            .chain(self.connections.iter().map(|(id, _)| id));
        let is_recipient = |id: &ConnId| self.member_at(*id) == Some(segment.recipient());
        let is_not_back = |id: &ConnId| self.member_at(*id) != Some(segment.sender());
        let straight = all.filter(is_usable).find(is_recipient);
        straight.or(onward.filter(is_usable).filter(is_not_back))
    }

    /// Tells the sender of data that its tunnel leads nowhere.
    fn reject(&mut self, carrier: ConnId, segment: &Segment<'_>) {
        if matches!(segment.content, SegmentContent::Data(..)) {
            let end = Segment {
                is_reply: !segment.is_reply,
                hops: MAX_HOPS,
                content: SegmentContent::End,
                ..*segment
            };
            self.send(carrier, &Command::Via(end));
        }
    }

    /// The segments that a read has brought for us, each with its carrier.
    pub fn take_segments(&mut self) -> Vec<(ConnId, Segment<'static>)> {
        std::mem::take(&mut self.segments)
    }

    /// Follows a segment for us. If it has data, returns that and the tunnel's connection.
    pub fn open_segment<'a>(
        &mut self,
        carrier: ConnId,
        segment: &'a Segment<'_>,
    ) -> Option<(ConnId, &'a [u8])> {
        let Some(id) = self.tunnel_of(carrier, segment) else {
            self.reject(carrier, segment);
            return None;
        };
        let peer = self.connections.get_mut(id)?;
        match peer.segment_received(segment, self.now)? {
            Arrival::Data(bytes) => Some((id, bytes)),
            Arrival::End => {
                self.reject(carrier, segment);
                self.tunnel_ended(id);
                None
            }
        }
    }

    /// The connection that a segment belongs to. The first one of a dialler makes it.
    fn tunnel_of(&mut self, carrier: ConnId, segment: &Segment<'_>) -> Option<ConnId> {
        let sender = segment.sender();
        if let Some(id) = self.connections.ids(|peer| peer.owns(segment)).pop() {
            return Some(id);
        }
        let opens = !segment.is_reply && matches!(segment.content, SegmentContent::Data(0, _));
        let source = self.members.locator(sender).ip();
        if !opens || !self.can_carry(carrier) || self.refusal_of(source).is_some() {
            return None;
        }
        let id = self.connections.next_id();
        self.add_tunnel(id, Role::Acceptor, carrier, sender, segment.number);
        Some(id)
    }

    /// A tunnel that has never worked is not worth a line in the log: the failed dial has one.
    fn tunnel_ended(&mut self, id: ConnId) {
        match self
            .connection(id)
            .is_some_and(PeerConnection::is_introduced)
        {
            true => self.ended(id),
            false => drop(self.connections.remove(id)),
        }
    }

    /// A connection is gone, and with it the tunnels that it carried.
    pub(super) fn end_tunnels_over(&mut self, carrier: ConnId) {
        for id in self.connections.ids(|peer| peer.carrier() == Some(carrier)) {
            self.tunnel_ended(id);
        }
    }

    /// Moves what was written to tunnels into their carriers.
    pub fn write_tunnels(&mut self) {
        for id in self.connections.ids(|peer| peer.carrier().is_some()) {
            if let Some(peer) = self.connections.get_mut(id)
                && let Some((carrier, segments)) = peer.take_segments(self.members.me(), false)
            {
                self.send_segments(carrier, segments);
            }
        }
    }

    pub(super) fn send_segments(&mut self, carrier: ConnId, segments: Vec<Segment<'_>>) {
        for segment in segments {
            self.send(carrier, &Command::Via(segment));
        }
    }
}

//! Connections through other proxies (docs/protocol/ring.md, tunnels).
//!
//! When the link between two neighbours is cut, the rest of the ring is still a chain from one to the other. The dialler
//! sends the bytes of its connection leftwards along that chain. To all other modules a tunnel is an ordinary connection.
//! Proxies in between keep no state; the ends count bytes, and close the tunnel when some are lost.

use std::time::Duration;

use super::Mesh;
use super::connection::{PeerConnection, Tunnel};
use crate::ring::driver::ConnId;
use crate::ring::timers::Timer;
use homing_wire::ring::{Command, HOMING_ROLL, MemberId, Role, Segment, SegmentContent};

/// How often the direct way is tried while the right is reached through a tunnel. Each try is one TCP connect.
const DIRECT_PAUSE: Duration = Duration::from_secs(3);
/// A segment whose sender has left the ring would go round for ever. No useful ring has more proxies.
const MAX_HOPS: u32 = 64;

impl Mesh {
    /// A dial takes long. Tries a tunnel beside it.
    pub(super) fn try_tunnel(&mut self, id: ConnId) {
        let Some(peer) = self.connections.get_mut(id) else {
            return;
        };
        peer.has_tried_tunnel = true;
        if let Some(to) = peer.member {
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
        let address = self.members.locator(to).ip();
        let mut peer = PeerConnection::new(Role::Dialler, address, Some(to), self.now.mono);
        peer.expects_homing = true;
        self.add_tunnel(id, peer, Tunnel::new(carrier, to, number));
    }

    /// Whether a connection to this proxy would replace our right: it is a better one, or the same and silent.
    fn would_take_as_right(&self, to: MemberId) -> bool {
        match self.right.and_then(|id| self.connection(id)) {
            None => true,
            Some(right) if right.member == Some(to) => right.probed.is_some(),
            Some(_) => self.is_better_than_right(to),
        }
    }

    fn add_tunnel(&mut self, id: ConnId, mut peer: PeerConnection, tunnel: Tunnel) {
        peer.is_connected = true;
        // TLS is from proxy to proxy.
        peer.is_secure = self
            .connection(tunnel.carrier)
            .is_some_and(|carrier| carrier.is_secure);
        peer.tunnel = Some(tunnel);
        self.connections.insert(id, peer);
        self.introduce(id);
    }

    /// Whether segments may go over this connection. Tunnels are not nested: two could carry each other.
    fn can_carry(&self, id: ConnId) -> bool {
        self.connection(id).is_some_and(|peer| {
            peer.is_established() && peer.version.homing >= HOMING_ROLL && peer.tunnel.is_none()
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

    /// VIA. A segment for us waits for [`Mesh::take_segments`], behind the other lines of its carrier's read.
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
        let tunnel = self.connections.get_mut(id)?.tunnel.as_mut()?;
        match &segment.content {
            SegmentContent::Data(offset, bytes) if *offset == tunnel.received => {
                tunnel.received += bytes.len() as u64;
                return Some((id, bytes));
            }
            SegmentContent::Data(..) => {
                self.reject(carrier, segment);
                self.tunnel_ended(id);
            }
            SegmentContent::Ack(count) => {
                tunnel.acked = tunnel.acked.max(*count).min(tunnel.sent);
                let unacked = tunnel.unacked();
                self.written(id, unacked);
            }
            SegmentContent::End => self.tunnel_ended(id),
        }
        None
    }

    /// The connection that a segment belongs to. The first one of a dialler makes it.
    fn tunnel_of(&mut self, carrier: ConnId, segment: &Segment<'_>) -> Option<ConnId> {
        let sender = segment.sender();
        let is_meant = |tunnel: &Tunnel| tunnel.peer == sender && tunnel.number == segment.number;
        let has_tunnel = |peer: &PeerConnection| {
            peer.is_dialler() == segment.is_reply && peer.tunnel.as_ref().is_some_and(is_meant)
        };
        if let Some(id) = self.connections.ids(has_tunnel).pop() {
            return Some(id);
        }
        let opens = !segment.is_reply && matches!(segment.content, SegmentContent::Data(0, _));
        let source = self.members.locator(sender).ip();
        if !opens || !self.can_carry(carrier) || self.refusal_of(source).is_some() {
            return None;
        }
        let id = self.connections.next_id();
        let mut peer = PeerConnection::new(Role::Acceptor, source, None, self.now.mono);
        // The members in between vouch for the sender.
        peer.proven = vec![sender];
        self.add_tunnel(id, peer, Tunnel::new(carrier, sender, segment.number));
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
        let is_carried = |peer: &PeerConnection| {
            peer.tunnel
                .as_ref()
                .is_some_and(|tunnel| tunnel.carrier == carrier)
        };
        for id in self.connections.ids(is_carried) {
            self.tunnel_ended(id);
        }
    }

    /// Moves what was written to tunnels into their carriers.
    pub fn write_tunnels(&mut self) {
        for id in self.connections.ids(|peer| peer.tunnel.is_some()) {
            if let Some(mut peer) = self.connections.remove(id) {
                self.write_tunnel(&mut peer, false);
                self.connections.insert(id, peer);
            }
        }
    }

    /// Sends the bytes that wait in a tunnel, and acknowledges those that came. `ends`: it is closed behind them.
    pub(super) fn write_tunnel(&mut self, peer: &mut PeerConnection, ends: bool) {
        let is_reply = !peer.is_dialler();
        let Some(tunnel) = &mut peer.tunnel else {
            return;
        };
        let bytes = std::mem::take(&mut peer.out);
        let mut rest = bytes.as_slice();
        let mut contents = Vec::new();
        while !rest.is_empty() {
            let (some, more) = rest.split_at(Segment::room_for(rest));
            contents.push(SegmentContent::Data(tunnel.sent, some.into()));
            tunnel.sent += some.len() as u64;
            rest = more;
        }
        peer.unsent = tunnel.unacked();
        if ends {
            contents.push(SegmentContent::End);
        } else if tunnel.confirmed < tunnel.received {
            tunnel.confirmed = tunnel.received;
            contents.push(SegmentContent::Ack(tunnel.received));
        }
        for content in contents {
            let segment = Segment {
                dialler: if is_reply { tunnel.peer } else { self.me() },
                acceptor: if is_reply { self.me() } else { tunnel.peer },
                number: tunnel.number,
                is_reply,
                hops: MAX_HOPS,
                content,
            };
            self.send(tunnel.carrier, &Command::Via(segment));
        }
    }
}

//! Connections through other directors (docs/protocol/ring.md, tunnels).
//!
//! When the link between two neighbours is cut, the rest of the ring is still a chain from one to the other. The dialler
//! sends the bytes of its connection leftwards along that chain. To all other modules a tunnel is an ordinary connection.
//! Directors in between keep no state; the ends count bytes, and close the tunnel when some are lost.

use super::connection::{Conn, Tunnel};
use super::{ConnId, Ring, Table};
use crate::Mono;
use homing_wire::ring::{Command, HOMING_ROLL, MemberId, Role, Segment, SegmentContent};

/// How often the direct way is tried while the right is reached through a tunnel. Each try is one TCP connect.
const DIRECT_PAUSE: u64 = 3 * Mono::SECOND;
/// A segment whose sender has left the ring would go round for ever. No useful ring has more directors.
const MAX_HOPS: u32 = 64;

impl Ring {
    /// A director has not answered a dial. Tries to reach it through our left.
    pub(super) fn dial_through_left(&mut self, to: MemberId) {
        let is_tunnel_to_it = |conn: &Conn| conn.is_tunnel_to(to);
        let is_wanted = self
            .members
            .get(to)
            .is_some_and(|it| it.homing && !it.removed)
            && !self.conns.map.values().any(is_tunnel_to_it)
            && self.would_take_as_right(to);
        let Some(carrier) = self.left.filter(|&left| is_wanted && self.can_carry(left)) else {
            return;
        };
        let id = self.next_conn();
        // A new process must not continue the tunnels of the one before.
        let number = self.joins.wrapping_add(id.0 as u32);
        let mut conn = Conn::new(Role::Dialler, to.ip, Some(to), self.now.mono);
        conn.expects_homing = true;
        self.add_tunnel(id, conn, Tunnel::new(carrier, to, number));
        self.introduce_as_dialler(id);
    }

    /// Whether a connection to this director would replace our right: it is a better one, or the same and silent.
    fn would_take_as_right(&self, to: MemberId) -> bool {
        let Some(right) = self.right.and_then(|id| self.conns.get(id)) else {
            return true;
        };
        right.director.is_some_and(|present| match present == to {
            true => right.probed.is_some(),
            false => self.members.is_better_right(to, present),
        })
    }

    fn add_tunnel(&mut self, id: ConnId, mut conn: Conn, tunnel: Tunnel) {
        conn.connected = true;
        // TLS is from director to director.
        conn.secure = self.conns.get(tunnel.carrier).is_some_and(|it| it.secure);
        conn.tunnel = Some(tunnel);
        self.conns.map.insert(id, conn);
    }

    /// Whether segments may go over this connection. Tunnels are not nested: two could carry each other.
    pub(super) fn can_carry(&self, id: ConnId) -> bool {
        self.conns.get(id).is_some_and(|conn| {
            conn.established.is_some() && conn.homing >= HOMING_ROLL && conn.tunnel.is_none()
        })
    }

    /// Whether our right is this director, through a tunnel.
    pub(super) fn is_tunnelled(&self, to: MemberId) -> bool {
        let right = self.right.and_then(|id| self.conns.get(id));
        right.is_some_and(|conn| conn.is_tunnel_to(to))
    }

    /// Dials the right directly now and then while it is reached through a tunnel. That connection replaces the tunnel.
    pub(super) fn try_direct_way(&mut self) {
        let now = self.now.mono;
        let Some(right) = self.right().filter(|&right| self.is_tunnelled(right)) else {
            self.timers.direct = None;
            return;
        };
        if *self.timers.direct.get_or_insert(now.after(DIRECT_PAUSE)) <= now {
            self.timers.direct = Some(now.after(DIRECT_PAUSE));
            self.dial(right);
        }
    }

    /// VIA. A segment for us waits until the batch of its carrier is over.
    pub(super) fn segment_received(&mut self, id: ConnId, segment: &Segment<'_>) {
        if !self.can_carry(id) {
            return;
        }
        if segment.recipient() == self.members.me() {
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
        let usable = |id: &ConnId| self.can_carry(*id);
        let all = onward.iter().chain(self.conns.map.keys()).copied();
        let is_recipient = |id: &ConnId| self.conns.director(*id) == Some(segment.recipient());
        let is_not_back = |id: &ConnId| self.conns.director(*id) != Some(segment.sender());
        let straight = all.filter(usable).find(is_recipient);
        straight.or(onward.filter(usable).filter(is_not_back))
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

    /// Follows the segments that a read has brought for us.
    pub(super) fn read_segments<T: Table>(&mut self, table: &mut T) {
        for (carrier, segment) in std::mem::take(&mut self.segments) {
            let Some(id) = self.tunnel_of(carrier, &segment) else {
                self.reject(carrier, &segment);
                continue;
            };
            let Some(tunnel) = self.conns.get_mut(id).and_then(|it| it.tunnel.as_mut()) else {
                continue;
            };
            match &segment.content {
                SegmentContent::Data(offset, bytes) if *offset == tunnel.received => {
                    tunnel.received += bytes.len() as u64;
                    self.received(id, bytes, table);
                }
                SegmentContent::Data(..) => {
                    self.reject(carrier, &segment);
                    self.tunnel_ended(id);
                }
                SegmentContent::Ack(count) => {
                    tunnel.acked = tunnel.acked.max(*count).min(tunnel.sent);
                    let unacked = tunnel.unacked();
                    self.written(id, unacked);
                }
                SegmentContent::End => self.tunnel_ended(id),
            }
        }
    }

    /// The connection that a segment belongs to. The first one of a dialler makes it.
    fn tunnel_of(&mut self, carrier: ConnId, segment: &Segment<'_>) -> Option<ConnId> {
        let (peer, number) = (segment.sender(), segment.number);
        let is_it = |conn: &Conn| {
            let tunnel = conn.tunnel.as_ref();
            conn.is_dialler() == segment.is_reply
                && tunnel.is_some_and(|it| (it.peer, it.number) == (peer, number))
        };
        if let Some(id) = self.conns.ids(is_it).pop() {
            return Some(id);
        }
        let opens = !segment.is_reply && matches!(segment.content, SegmentContent::Data(0, _));
        if !opens || !self.can_carry(carrier) || self.refusal_of(peer.ip).is_some() {
            return None;
        }
        let id = self.next_conn();
        let conn = Conn::new(Role::Acceptor, peer.ip, None, self.now.mono);
        self.add_tunnel(id, conn, Tunnel::new(carrier, peer, number));
        self.introduce(id);
        Some(id)
    }

    /// A tunnel that has never worked is not worth a line in the log: the failed dial has one.
    fn tunnel_ended(&mut self, id: ConnId) {
        match self.conns.get(id).is_some_and(Conn::introduced) {
            true => self.ended(id),
            false => drop(self.conns.map.remove(&id)),
        }
    }

    /// A connection is gone, and with it the tunnels that it carried.
    pub(super) fn end_tunnels_over(&mut self, carrier: ConnId) {
        let is_carried = |conn: &Conn| conn.tunnel.as_ref().is_some_and(|it| it.carrier == carrier);
        for id in self.conns.ids(is_carried) {
            self.tunnel_ended(id);
        }
    }

    /// The end of every input: what tunnels have to say goes to their carriers.
    pub(super) fn write_tunnels(&mut self) {
        for id in self.conns.ids(|conn| conn.tunnel.is_some()) {
            if let Some(mut conn) = self.conns.map.remove(&id) {
                self.write_tunnel(&mut conn, false);
                self.conns.map.insert(id, conn);
            }
        }
    }

    /// Sends the bytes that wait in a tunnel, and confirms those that came. `ends`: it is closed behind them.
    pub(super) fn write_tunnel(&mut self, conn: &mut Conn, ends: bool) {
        let (me, is_reply) = (self.members.me(), !conn.is_dialler());
        let Some(tunnel) = &mut conn.tunnel else {
            return;
        };
        let bytes = std::mem::take(&mut conn.out);
        let (mut rest, mut contents) = (bytes.as_slice(), Vec::new());
        while !rest.is_empty() {
            let (some, more) = rest.split_at(Segment::room_for(rest));
            contents.push(SegmentContent::Data(tunnel.sent, some.into()));
            tunnel.sent += some.len() as u64;
            rest = more;
        }
        conn.unsent = tunnel.unacked();
        if ends {
            contents.push(SegmentContent::End);
        } else if std::mem::replace(&mut tunnel.confirmed, tunnel.received) < tunnel.received {
            contents.push(SegmentContent::Ack(tunnel.received));
        }
        let (dialler, acceptor) = match is_reply {
            true => (tunnel.peer, me),
            false => (me, tunnel.peer),
        };
        for content in contents {
            let segment = Segment {
                dialler,
                acceptor,
                number: tunnel.number,
                is_reply,
                hops: MAX_HOPS,
                content,
            };
            self.send(tunnel.carrier, &Command::Via(segment));
        }
    }
}

//! One end of a tunnel: the bytes of a connection become segments, and are counted so that a loss is noticed.

use std::net::IpAddr;

use super::PeerConnection;
use crate::Mono;
use crate::ring::driver::{ConnId, Now};
use homing_wire::ring::{MemberId, Role, Segment, SegmentContent};

/// A segment whose sender has left the ring would go round for ever. No useful ring has more proxies.
pub(crate) const MAX_HOPS: u32 = 64;

/// What a connection has instead of a socket if other proxies forward its bytes.
#[derive(Debug)]
pub(crate) struct Tunnel {
    /// The connection over which its segments leave.
    carrier: ConnId,
    peer: MemberId,
    /// The dialler's number for the tunnel.
    number: u32,
    /// Bytes that were sent.
    sent: u64,
    /// Bytes that the peer has acknowledged.
    acked: u64,
    /// Bytes that were read.
    received: u64,
    /// Bytes that we have acknowledged.
    confirmed: u64,
}

impl Tunnel {
    pub fn new(carrier: ConnId, peer: MemberId, number: u32) -> Tunnel {
        Tunnel {
            carrier,
            peer,
            number,
            sent: 0,
            acked: 0,
            received: 0,
            confirmed: 0,
        }
    }

    /// Unacknowledged bytes count as not written, so that a handshake does not fill the buffers of the proxies in
    /// between.
    fn unacked(&self) -> usize {
        usize::try_from(self.sent - self.acked).unwrap_or(usize::MAX)
    }
}

/// What a segment has brought to its tunnel.
#[derive(Debug)]
pub(crate) enum Arrival<'a> {
    /// The next bytes of the connection.
    Data(&'a [u8]),
    /// The peer has closed the tunnel, or bytes were lost.
    End,
}

impl PeerConnection {
    /// A connection through a tunnel. TLS is from proxy to proxy, so `is_secure` is that of the carrier.
    pub fn through(
        tunnel: Tunnel,
        role: Role,
        address: IpAddr,
        is_secure: bool,
        now: Mono,
    ) -> PeerConnection {
        let dialled = (role == Role::Dialler).then_some(tunnel.peer);
        PeerConnection {
            is_connected: true,
            is_secure,
            expects_homing: dialled.is_some(),
            // The members in between vouch for the peer.
            proven: vec![tunnel.peer],
            tunnel: Some(tunnel),
            ..PeerConnection::new(role, address, dialled, now)
        }
    }

    /// The connection over which the segments leave. `None`: this one has a socket.
    pub fn carrier(&self) -> Option<ConnId> {
        self.tunnel.as_ref().map(|tunnel| tunnel.carrier)
    }

    /// Whether it is a tunnel that we have opened to this proxy.
    pub fn is_tunnel_to(&self, member: MemberId) -> bool {
        self.is_dialler()
            && self
                .tunnel
                .as_ref()
                .is_some_and(|tunnel| tunnel.peer == member)
    }

    /// Whether a segment for this proxy belongs to this connection.
    pub fn owns(&self, segment: &Segment<'_>) -> bool {
        let is_meant =
            |tunnel: &Tunnel| tunnel.peer == segment.sender() && tunnel.number == segment.number;
        self.is_dialler() == segment.is_reply && self.tunnel.as_ref().is_some_and(is_meant)
    }

    /// `None`: the segment only acknowledges bytes of ours.
    pub fn segment_received<'a>(
        &mut self,
        segment: &'a Segment<'_>,
        now: Now,
    ) -> Option<Arrival<'a>> {
        let tunnel = self.tunnel.as_mut()?;
        match &segment.content {
            SegmentContent::Data(offset, bytes) if *offset == tunnel.received => {
                tunnel.received += bytes.len() as u64;
                Some(Arrival::Data(bytes))
            }
            SegmentContent::Data(..) | SegmentContent::End => Some(Arrival::End),
            SegmentContent::Ack(count) => {
                tunnel.acked = tunnel.acked.max(*count).min(tunnel.sent);
                let unacked = tunnel.unacked();
                self.written(unacked, now);
                None
            }
        }
    }

    /// The carrier, and segments with the bytes that wait and an acknowledgement. `ends`: the tunnel is closed behind
    /// them. `None`: the connection has a socket.
    pub fn take_segments(
        &mut self,
        me: MemberId,
        ends: bool,
    ) -> Option<(ConnId, Vec<Segment<'static>>)> {
        let is_reply = !self.is_dialler();
        let tunnel = self.tunnel.as_mut()?;
        let bytes = std::mem::take(&mut self.out);
        let mut rest = bytes.as_slice();
        let mut contents = Vec::new();
        while !rest.is_empty() {
            let (some, more) = rest.split_at(Segment::room_for(rest));
            contents.push(SegmentContent::Data(tunnel.sent, some.to_vec().into()));
            tunnel.sent += some.len() as u64;
            rest = more;
        }
        self.unsent = tunnel.unacked();
        if ends {
            contents.push(SegmentContent::End);
        } else if tunnel.confirmed < tunnel.received {
            tunnel.confirmed = tunnel.received;
            contents.push(SegmentContent::Ack(tunnel.received));
        }
        let segments = contents.into_iter().map(|content| Segment {
            dialler: if is_reply { tunnel.peer } else { me },
            acceptor: if is_reply { me } else { tunnel.peer },
            number: tunnel.number,
            is_reply,
            hops: MAX_HOPS,
            content,
        });
        Some((tunnel.carrier, segments.collect()))
    }
}

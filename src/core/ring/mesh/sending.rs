//! Lines to one peer, to all, or round the ring, and the bytes that the driver reads and writes.

use super::Mesh;
use super::announcements::News;
use super::connection::PeerConnection;
use crate::ring::driver::{ConnId, Level};
use homing_wire::line::Splitter;
use homing_wire::ring::{Broadcast, Command, MemberId, Origin};

impl Mesh {
    /// Writes a line to one connection, behind the announcements that wait.
    pub fn send(&mut self, id: ConnId, command: &Command<'_>) {
        self.write_news();
        self.send_ahead(id, command);
    }

    /// Writes a line to one connection, ahead of the announcements that wait.
    pub fn send_ahead(&mut self, id: ConnId, command: &Command<'_>) {
        if let Some(peer) = self.connections.get_mut(id) {
            let written = peer.write(command, self.standing.min_version());
            debug_assert!(written.is_ok(), "lines of our own fit");
        }
    }

    /// Writes a line to all connections but those of one member, behind the announcements that wait.
    pub fn broadcast(&mut self, command: &Command<'_>, except: Option<MemberId>) {
        self.write_news();
        let spares_the_ring = self.must_not_relay(command);
        self.multicast(command, |peer| {
            peer.is_other_than(except) && (!spares_the_ring || peer.is_joining())
        });
    }

    /// Writes a line to the wanted connections, ahead of the announcements that wait.
    pub fn multicast(&mut self, command: &Command<'_>, wanted: impl Fn(&PeerConnection) -> bool) {
        self.connections
            .write_to(wanted, command, self.standing.min_version());
    }

    /// Floods a command of our own through the ring.
    pub fn issue(&mut self, broadcast: Broadcast<'_>) {
        self.forward(broadcast, None, None);
    }

    /// Floods a command on, to all but its sender. One whose issuer is unknown goes on in our name.
    pub fn forward(
        &mut self,
        broadcast: Broadcast<'_>,
        origin: Option<Origin>,
        sender: Option<MemberId>,
    ) {
        let origin = origin.unwrap_or_else(|| self.own_origin());
        self.broadcast(&Command::Broadcast(origin, broadcast), sender);
    }

    /// The origin of our next command.
    pub fn own_origin(&mut self) -> Origin {
        Origin {
            proxy: self.members.me(),
            seq: self.members.next_seq(),
        }
    }

    /// Announces a user to all proxies. Users are collected, so that one line can have many.
    pub fn announce(&mut self, news: News) {
        self.connections.announce(news, self.standing.min_version());
    }

    /// Writes the announcements that wait.
    pub fn write_news(&mut self) {
        self.connections.write_news(self.standing.min_version());
    }

    /// Where a line goes next that must pass all proxies. It turns round at a gap, and before Dovecot's director.
    /// So it reaches all that can be reached, and comes home from the left. `None`: it is home, or cannot get there.
    pub fn next_in_round(&self, asker: MemberId, turns: &mut u32) -> Option<ConnId> {
        let last = if asker == self.me() { 1 } else { 2 };
        while *turns <= last {
            let next = [self.right, self.left, self.right][*turns as usize];
            if let Some(next) = next.filter(|&id| self.is_homing_at(id)) {
                return Some(next);
            }
            *turns += 1;
        }
        None
    }

    /// Whether a line of [`Mesh::next_in_round`] that has arrived here is back at its asker for good.
    pub fn is_home(&self, asker: MemberId, turns: u32) -> bool {
        asker == self.me() && turns != 1
    }

    /// Whether a line of [`Mesh::next_in_round`] may go on. That of a proxy that has gone would go round for ever.
    pub fn may_go_on(&self, hops: u32, turns: u32) -> bool {
        hops as usize <= 3 * self.members.iter().len() && turns <= 2
    }

    /// Bytes to be written, by connection.
    pub fn unwritten(&mut self) -> impl Iterator<Item = (ConnId, &mut Vec<u8>)> {
        self.connections.unwritten()
    }

    /// The driver has written to a connection, and `unsent` bytes still wait.
    pub fn written(&mut self, id: ConnId, unsent: usize) {
        if let Some(peer) = self.connections.get_mut(id) {
            peer.written(unsent, self.now);
        }
    }

    /// Closes the connections for which more than `limit` bytes wait. Such a peer would get outdated news one day.
    pub fn close_full(&mut self, limit: usize) {
        self.close_where(
            |peer| peer.waiting() > limit,
            "Output buffer is full",
            Level::Error,
        );
    }

    /// Bytes have arrived. Returns the connection's splitter for [`Mesh::end_read`], or `None` if they are discarded.
    pub fn begin_read(&mut self, id: ConnId, bytes: usize) -> Option<Splitter> {
        self.connections.get_mut(id)?.begin_read(bytes, self.now)
    }

    /// Notes a line that may begin the next stage of the handshake, and charges its sender.
    pub fn line_read(&mut self, id: ConnId, command: &Command<'_>) {
        if let Some(peer) = self.connections.get_mut(id) {
            peer.line_read(command);
        }
        self.charge(super::flood::price_of_line(command));
    }

    /// Adds points to what the lines of this read cost their sender.
    pub fn charge(&mut self, points: u64) {
        self.spent += points;
    }

    /// The lines of a read are followed. Their sender is cut off if it has said too much.
    pub fn end_read(&mut self, id: ConnId, splitter: Splitter) {
        let points = std::mem::take(&mut self.spent);
        let Some(peer) = self.connections.get_mut(id) else {
            return;
        };
        if !peer.end_read(splitter, points, self.now.mono) {
            self.blame(id);
            self.close(id, "Flood: no director has so much to say", Level::Error);
        } else if peer.needs_keepalive(self.now.mono) {
            self.send_ahead(id, &Command::Keepalive);
        }
    }

    /// Counts users of a handshake, in either direction.
    pub fn count_users(&mut self, id: ConnId, users: usize) {
        if let Some(peer) = self.connections.get_mut(id) {
            peer.count_users(users);
        }
    }

    /// The peer has room for more of our users, so its handshake has not stalled.
    pub fn note_progress(&mut self, id: ConnId) {
        if let Some(peer) = self.connections.get_mut(id) {
            peer.note_progress(self.now.mono);
        }
    }
}

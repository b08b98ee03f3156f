//! Silent connections: is the proxy gone, or only the connection? (docs/protocol/ring-extensions.md, redial and probe)

use std::time::Duration;

use super::Mesh;
use super::connection::{Dial, Due, PeerConnection};
use crate::Mono;
use crate::ring::driver::{ConnId, Event, Level};
use crate::ring::timers::Timer;
use homing_wire::ring::{Command, Load};
use homing_wire::time::nanos;

/// A PONG that took longer is worth a line in the log.
const SLOW_PONG: Duration = Duration::from_secs(5);

impl Mesh {
    /// When a timer of the table or a connection's timeout expires next.
    pub fn next_deadline(&self) -> Option<Mono> {
        let timeouts = self
            .connections
            .iter()
            .map(|(id, peer)| peer.timeout(self.is_neighbour(id), &self.limits).at);
        timeouts.chain(self.timers.next_deadline()).min()
    }

    /// Handles the timeouts of connections, and the mesh's own timers.
    pub fn tick(&mut self) {
        let now = self.now.mono;
        for id in self.connections.ids(|_| true) {
            let is_neighbour = self.is_neighbour(id);
            if let Some(peer) = self.connections.get_mut(id)
                && let Some(due) = peer.take_due(is_neighbour, &self.limits, now)
            {
                self.handle_timeout(id, due);
            }
        }
        if self.timers.take_due(Timer::Purge, now) {
            self.members.purge();
        }
        self.tick_search();
        self.tick_notices();
    }

    fn handle_timeout(&mut self, id: ConnId, due: Due) {
        match due {
            Due::Ping => self.ping(id),
            Due::Probe => self.probe(id),
            Due::Tunnel => self.try_tunnel(id),
            Due::Knock => self.knock(id),
            Due::Displaced => self.displace(id),
            Due::Close(why) => self.close_for_timeout(id, why, Level::Info),
            Due::GiveUp(why) => {
                self.note_lost(id);
                self.close_for_timeout(id, why, Level::Warning);
            }
        }
    }

    fn close_for_timeout(&mut self, id: ConnId, why: &str, level: Level) {
        let Some(peer) = self.connection(id) else {
            return;
        };
        let knocks_for = peer.knocks_for();
        // For a tunnel to a proxy that is down, the dial before it is in the log.
        let leads_nowhere = peer.carrier().is_some() && !peer.is_introduced();
        self.close(id, why, if leads_nowhere { Level::Debug } else { level });
        if let Some(neighbour) = knocks_for {
            self.knock_failed(neighbour);
        }
    }

    /// Asks a peer whether it is there, unless it is being asked.
    pub(super) fn ping(&mut self, id: ConnId) {
        let load = self.load(id);
        if let Some(peer) = self.connections.get_mut(id)
            && peer.begin_ping(self.now.mono)
        {
            self.send(id, &Command::Ping(Some(load)));
        }
    }

    pub fn ping_neighbours(&mut self) {
        for id in [self.left, self.right].into_iter().flatten() {
            self.ping(id);
        }
    }

    fn load(&self, id: ConnId) -> Load {
        Load {
            time: self.now.wall.0,
            waiting: self.connection(id).map_or(0, PeerConnection::waiting) as u64,
        }
    }

    /// Handles a received PING line.
    pub fn ping_received(&mut self, id: ConnId) {
        self.send(id, &Command::Pong(Some(self.load(id))));
    }

    /// Handles a received PONG line.
    pub fn pong_received(&mut self, id: ConnId, load: Option<Load>) {
        let Some(peer) = self.connections.get_mut(id) else {
            return;
        };
        let Some(pong) = peer.pong_received(load, self.now) else {
            return;
        };
        let member = peer.member();
        self.note_contact(id);
        if let Some((member, ahead)) = member.zip(pong.ahead) {
            self.log(Event::Corrected(member, ahead));
        }
        if let Some(member) = member.filter(|_| pong.took > SLOW_PONG) {
            self.log(Event::SlowPong(member, nanos(pong.took)));
        }
        if pong.was_challenged && self.left == Some(id) {
            self.left_is_there();
        }
    }

    /// Our right, or the one that should be it, is silent. A second connection shows whether its proxy is gone: at its
    /// ME the proxy gives up the first one, and at its DONE it is our right. Until then nothing changes.
    fn probe(&mut self, id: ConnId) {
        let Some(to) = self.member_at(id) else {
            return;
        };
        let dialled = self
            .connections
            .ids(|peer| peer.is_dialler() && peer.member() == Some(to));
        if dialled.iter().all(|&other| other == id) {
            self.dial_again(to);
        }
    }

    /// Whether this connection only probed a right that has spoken since.
    pub(super) fn is_answered_probe(&self, id: ConnId) -> bool {
        let right = self.right.filter(|&right| right != id);
        right
            .and_then(|right| self.connection(right))
            .is_some_and(|right| {
                right.member() == self.member_at(id)
                    && !right.is_suspect()
                    && right.carrier().is_none()
            })
    }

    /// A neighbour is silent that may only be busy, and that would begin again if it were dialled once more. Its kernel
    /// accepts a connection if the host is there. That one is closed without a word.
    fn knock(&mut self, id: ConnId) {
        if let Some(to) = self.member_at(id)
            && !self.connections.any(|other| other.knocks_for() == Some(id))
        {
            self.open_socket(to, Dial::Knock(id));
        }
    }

    /// Nobody answers at the host of a silent neighbour.
    pub(super) fn knock_failed(&mut self, neighbour: ConnId) {
        if self
            .connection(neighbour)
            .is_some_and(|peer| peer.is_suspect())
        {
            self.note_lost(neighbour);
            self.close(
                neighbour,
                "Ping timeout, and nobody answers at its address",
                Level::Warning,
            );
        }
    }
}

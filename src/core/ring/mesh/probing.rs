//! Silent connections: is the proxy gone, or only the connection? (docs/protocol/ring.md, redial and probe)

use std::time::Duration;

use super::Mesh;
use super::connection::PeerConnection;
use super::timeouts::{Due, Timeout};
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
            .map(|(id, peer)| self.timeout_of(id, peer).at);
        timeouts.chain(self.timers.next_deadline()).min()
    }

    fn timeout_of(&self, id: ConnId, peer: &PeerConnection) -> Timeout {
        peer.timeout(self.is_neighbour(id), &self.limits)
    }

    /// Handles the timeouts of connections, and the mesh's own timers.
    pub fn tick(&mut self) {
        let now = self.now.mono;
        for id in self.connections.ids(|_| true) {
            let timeout = self.connection(id).map(|peer| self.timeout_of(id, peer));
            if let Some(timeout) = timeout.filter(|timeout| timeout.at <= now) {
                self.handle_timeout(id, timeout.due);
            }
        }
        if self.timers.take_due(Timer::Purge, now) {
            self.members.purge();
        }
        self.tick_search();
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
        let knocks_for = peer.knocks_for;
        // For a tunnel to a proxy that is down, the dial before it is in the log.
        let leads_nowhere = peer.tunnel.is_some() && !peer.is_introduced();
        self.close(id, why, if leads_nowhere { Level::Debug } else { level });
        if let Some(neighbour) = knocks_for {
            self.knock_failed(neighbour);
        }
    }

    /// Asks a peer whether it is there, unless it is being asked.
    pub(super) fn ping(&mut self, id: ConnId) {
        let load = self.load(id);
        if let Some(peer) = self.connections.get_mut(id)
            && peer.ping.is_none()
            && peer.is_introduced()
        {
            peer.ping = Some(self.now.mono);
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

    /// PING.
    pub fn ping_received(&mut self, id: ConnId) {
        self.send(id, &Command::Pong(Some(self.load(id))));
    }

    /// PONG.
    pub fn pong_received(&mut self, id: ConnId, load: Option<Load>) {
        let Some(peer) = self.connections.get_mut(id) else {
            return;
        };
        let Some(since) = peer.ping.take() else {
            return;
        };
        let took = self.now.mono.duration_since(since);
        peer.tally.ping = took;
        let was_verifying = std::mem::take(&mut peer.is_verifying);
        match load {
            Some(load) => self.measure_clock(id, load.time, since),
            None => peer.clock.stop_measuring(),
        }
        if let Some(member) = self.member_at(id).filter(|_| took > SLOW_PONG) {
            self.log(Event::SlowPong(member, nanos(took)));
        }
        if was_verifying && self.left == Some(id) {
            self.left_is_there();
        }
    }

    /// Our right, or the one that should be it, is silent. A second connection shows whether its proxy is gone: at its
    /// ME the proxy gives up the first one, and at its DONE it is our right. Until then nothing changes.
    fn probe(&mut self, id: ConnId) {
        let Some(peer) = self.connections.get_mut(id) else {
            return;
        };
        peer.probed = Some(self.now.mono);
        let Some(to) = peer.member else {
            return;
        };
        let dialled = self
            .connections
            .ids(|peer| peer.is_dialler() && peer.member == Some(to));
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
                right.member == self.member_at(id)
                    && right.probed.is_none()
                    && right.tunnel.is_none()
            })
    }

    /// A neighbour is silent that may only be busy, and that would begin again if it were dialled once more. Its kernel
    /// accepts a connection if the host is there. That one is closed without a word.
    fn knock(&mut self, id: ConnId) {
        let Some(peer) = self.connections.get_mut(id) else {
            return;
        };
        peer.probed = Some(self.now.mono);
        if let Some(to) = peer.member
            && !self.connections.any(|other| other.knocks_for == Some(id))
        {
            self.open_socket(to).knocks_for = Some(id);
        }
    }

    /// Nobody answers at the host of a silent neighbour.
    pub(super) fn knock_failed(&mut self, neighbour: ConnId) {
        if self
            .connection(neighbour)
            .is_some_and(|peer| peer.probed.is_some())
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

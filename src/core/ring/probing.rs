//! A neighbour is silent: is its director gone, or only the connection? (docs/protocol/ring.md, redial and probe)

use super::connection::Conn;
use super::event::Level;
use super::{ConnId, Output, Ring};
use homing_wire::ring::Role;

impl Ring {
    /// Our right, or the one that should be it, is silent. Whether its director is gone or only the connection, a
    /// second one tells: at its ME the director gives up the first one, and at its DONE it is our right.
    /// Nothing changes as long as that does not come.
    pub(super) fn probe(&mut self, id: ConnId) {
        let now = self.now.mono;
        if let Some(conn) = self.conns.get_mut(id) {
            conn.probed = Some(now);
        }
        let Some(to) = self.conns.director(id) else {
            return;
        };
        let dialled = |(&other, conn): (&ConnId, &Conn)| {
            other != id && conn.is_dialler() && conn.director == Some(to)
        };
        if !self.conns.map.iter().any(dialled) {
            self.dial_once(to);
        }
    }

    /// A neighbour is silent that may only be busy, and that would begin again if it were dialled once more. Its
    /// kernel takes a connection if the host is there; that one is closed without a word.
    pub(super) fn knock(&mut self, id: ConnId) {
        let now = self.now.mono;
        let Some(conn) = self.conns.get_mut(id) else {
            return;
        };
        conn.probed = Some(now);
        let Some(to) = conn.director else {
            return;
        };
        if self
            .conns
            .map
            .values()
            .any(|conn| conn.knocks_for == Some(id))
        {
            return;
        }
        let knock = self.next_conn();
        let mut conn = Conn::new(Role::Dialler, to.ip, Some(to), now);
        conn.knocks_for = Some(id);
        self.conns.map.insert(knock, conn);
        self.outputs.push(Output::Dial(knock, to));
    }

    /// Nobody answers at the host of a silent neighbour.
    pub(super) fn nobody_there(&mut self, neighbour: Option<ConnId>) {
        let Some(id) = neighbour else {
            return;
        };
        if let Some(conn) = self.conns.get(id).filter(|conn| conn.probed.is_some()) {
            self.lost(conn.director, conn.established);
            self.close(
                id,
                "Ping timeout, and nobody answers at its address",
                Level::Warning,
            );
        }
    }

    /// Whether this connection was only to find out about one that has spoken since.
    pub(super) fn is_answered_probe(&self, id: ConnId) -> bool {
        self.right.is_some_and(|right| {
            right != id
                && self.conns.director(right) == self.conns.director(id)
                && self
                    .conns
                    .get(right)
                    .is_some_and(|conn| conn.probed.is_none() && conn.tunnel.is_none())
        })
    }
}

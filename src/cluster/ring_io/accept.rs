//! Connections that other proxies make to us.

use std::io;
use std::os::fd::OwnedFd;

use socket2::SockRef;

use super::tcp::RingSocket;
use super::{Machine, RingIo, owner};
use crate::ring_tls::{RingTransport, unproven};
use homing_core::ring::{Input, Level};
use homing_os::acceptor::{Limits, is_shut};
use homing_os::{peer, refusal};

/// Connections that came to our listener. A proxy has one left; a few more are new ones whose proxies did not say
/// yet who they are, and old ones that are about to end. Anyone who is in the list could open more, and each would hold
/// buffers until its handshake times out. A proxy whose network fails again and again dials every second, and each of
/// its lost connections is kept for ten.
pub(super) const LIMITS: Limits = Limits {
    all: 64,
    of_peer: 16,
};

impl<M: Machine> RingIo<M> {
    /// Accepts from a listening socket from now on.
    pub(super) fn listen(&mut self, number: usize, fd: OwnedFd) {
        self.listeners.insert(number);
        self.io.listen(number, fd);
    }

    /// No longer accepts from any listener.
    pub(super) fn stop_listening(&mut self) {
        for &number in &self.listeners {
            self.io.unlisten(number);
        }
    }

    /// The kernel refuses connections for a moment.
    pub(super) fn not_accepted(&mut self, error: &io::Error) {
        if is_shut(error) {
            return;
        }
        let text = || refusal("another proxy", error);
        self.log
            .line(Level::Error, "not accepted", self.now.mono, text);
    }

    /// Makes room for a new connection to a named proxy. The machine limits those that have proved a name.
    fn evict_unproven(&mut self) {
        let is_unproven = |conn: &RingSocket| conn.dialled.is_none() && !conn.link.is_secure();
        let conns = self.conns.iter();
        let open = conns.filter_map(|(id, conn)| is_unproven(conn).then_some((*id, conn.peer)));
        if let Some(id) = unproven::to_evict(open) {
            self.close(id);
            self.handle(Input::Ended(id));
        }
    }

    /// Another proxy has connected.
    pub(super) fn take(&mut self, fd: OwnedFd) {
        // It may have gone already, or be no TCP socket: then nobody can say who it is.
        let Some(source) = peer(&fd).map(|address| address.ip()) else {
            return;
        };
        let accepted = self.conns.values().filter(|conn| conn.dialled.is_none());
        if self.own.is_none() {
            self.evict_unproven();
        } else if let Err(why) = LIMITS.admit(source, accepted.map(|conn| conn.peer)) {
            let text = || format!("connection from {source} rejected: {why}");
            return self.log.line(Level::Warning, "flood", self.now.mono, text);
        }
        let id = self.machine.next_conn();
        // Lines are sent together already, and who waits for one should not wait for the acknowledgement of the one before.
        // TCP keep-alive would say later what PING says.
        let adopted = SockRef::from(&fd)
            .set_tcp_nodelay(true)
            .and_then(|()| self.io.adopt(fd, owner(id)));
        let sock = match adopted {
            Ok(sock) => sock,
            Err(error) => {
                let text =
                    || format!("cannot watch a connection from {source}, closing it: {error}");
                self.log.line(Level::Error, "watch", self.now.mono, text);
                return;
            }
        };
        self.io.read(sock);
        let link = RingTransport::accepted(self.machine.certificates().as_ref(), source);
        self.conns
            .insert(id, RingSocket::accepted(sock, source, link));
        self.handle(Input::Accepted { conn: id, source });
        self.perform();
    }
}

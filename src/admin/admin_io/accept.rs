//! Who may connect, and how many.

use std::io;
use std::net::IpAddr;
use std::os::fd::{AsFd, OwnedFd};

use nix::sys::socket::{getsockopt, sockopt};
use socket2::SockRef;

use super::client::AdminConnection;
use super::{AdminIo, IDLE_LIMIT};
use crate::peer;
use homing_core::Mono;
use homing_core::log_limit::left_out;
use homing_core::say;
use homing_os::{self as net, refusal};
use homing_settings::bound_listener::Gate;
use homing_wire::audit::{AdminClient, Endpoint};

/// Most connections at once; more wait in the listener's queue. The descriptors are among those that
/// are kept back for other things than logins.
pub(super) const CONNS_MAX: usize = 256;
/// Most connections of one address over TCP: a quarter, so that nobody takes all of them. Health checks, scripts and
/// people of one host have a few each.
pub(super) const CONNS_OF_PEER: usize = 64;
/// How long a connection may have nothing to do while there are this many, in all or of its address.
const IDLE_WHEN_FULL: u64 = 10 * Mono::SECOND;

impl AdminIo {
    pub(super) fn listen(&mut self, number: usize, fd: OwnedFd, gate: Gate) {
        self.listeners.insert(number, gate);
        self.io.listen(number, fd);
    }

    /// Stops accepting from a listener. Its connections stay open.
    pub(super) fn unlisten(&mut self, number: usize) {
        self.io.unlisten(number);
    }

    /// How long a connection may have nothing to do.
    pub(super) fn idle_limit(&self, conn: &AdminConnection) -> u64 {
        let is_full = conn.ip.is_some_and(|ip| self.of_peer(ip) >= CONNS_OF_PEER);
        match is_full || self.conns.len() >= CONNS_MAX {
            true => IDLE_WHEN_FULL,
            false => IDLE_LIMIT,
        }
    }

    fn of_peer(&self, ip: IpAddr) -> usize {
        let all = self.conns.values();
        all.filter(|conn| conn.ip == Some(ip)).count()
    }

    /// Somebody has connected to a listener.
    pub(super) fn accepted(&mut self, fd: OwnedFd, at: usize) {
        let gate = self.listeners.get(&at);
        if gate.is_none_or(|gate| gate.admit(fd.as_fd()).is_err()) {
            return;
        }
        if self.conns.len() < CONNS_MAX {
            self.take(fd);
        } else {
            self.early.keep((fd, ()), &mut *self.io);
        }
    }

    pub(super) fn not_accepted(&mut self, error: &io::Error) {
        if let Some(more) = self.faults.allow(self.now) {
            say!(Level::Error, refusal("an admin connection", error), more);
        }
    }

    fn take(&mut self, fd: OwnedFd) {
        let Some(address) = net::peer(&fd) else {
            let peer = match getsockopt(&fd, sockopt::PeerCredentials) {
                Ok(it) => peer::on_path(it.pid(), it.uid()),
                Err(_) => Endpoint::Unknown("on a path".to_owned()),
            };
            return self.serve(fd, None, peer);
        };
        let ip = address.ip();
        if self.of_peer(ip) >= CONNS_OF_PEER {
            if let Some(more) = self.refused.allow(self.now) {
                let more = left_out(more);
                tracing::warn!(
                    "admin connection from {ip} rejected: it has {CONNS_OF_PEER} already{more}"
                );
            }
            return;
        }
        // Replies are short, and each is waited for. Only speed is lost without it.
        let _ = SockRef::from(&fd).set_tcp_nodelay(true);
        self.serve(fd, Some(ip), Endpoint::Tcp(address));
    }

    /// An id that no caller has. 0 is the watch for replies.
    pub(super) fn next_id(&mut self) -> u32 {
        loop {
            self.last_conn = self.last_conn.wrapping_add(1).max(1);
            if !self.conns.contains_key(&self.last_conn)
                && !self.calls.contains_key(&self.last_conn)
            {
                return self.last_conn;
            }
        }
    }

    fn serve(&mut self, fd: OwnedFd, ip: Option<IpAddr>, peer: Endpoint) {
        let id = self.next_id();
        let sock = match self.io.adopt(fd, id) {
            Ok(sock) => sock,
            Err(error) => return self.not_accepted(&error),
        };
        let conn = AdminConnection::new(sock, ip, AdminClient::Socket(peer), self.now);
        self.conns.insert(id, conn);
        self.work(id);
        self.look_for_room();
    }

    /// More are accepted while there are places.
    pub(super) fn look_for_room(&mut self) {
        while let Some((fd, ())) = self.early.next(self.conns.len() < CONNS_MAX, &mut *self.io) {
            self.take(fd);
        }
    }
}

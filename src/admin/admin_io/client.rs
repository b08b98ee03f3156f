//! One connection of a client.

use std::net::IpAddr;

use homing_mail::Secret;
use homing_wire::audit::{AdminClient, Invocation};

use super::SessionWatch;
use super::operations::RunningOperation;
use homing_api::{Session, UserList};
use homing_core::Mono;
use homing_os::driver::{Driver, Sock};

/// A client.
pub(super) struct AdminConnection {
    pub(super) sock: Sock,
    /// The client's address, over TCP.
    pub(super) ip: Option<IpAddr>,
    /// Who the client is, for the log.
    pub(super) peer: AdminClient,
    /// The command line that the client has reported, for events.
    pub(super) invocation: Option<Invocation>,
    pub(super) session: Session,
    /// What came when the session had no room for it.
    pub(super) early: Vec<u8>,
    /// The client says nothing more.
    pub(super) ended: bool,
    /// The operation that takes steps in the name of this client.
    pub(super) operation: Option<RunningOperation>,
    /// A list that is being written.
    pub(super) list: Option<UserList>,
    pub(super) watch: SessionWatch,
    /// When something was last read or written.
    pub(super) active: Mono,
}

impl AdminConnection {
    /// The connection of a client with this address and this name.
    pub(super) fn new(
        sock: Sock,
        ip: Option<IpAddr>,
        peer: AdminClient,
        now: Mono,
    ) -> AdminConnection {
        AdminConnection {
            sock,
            ip,
            peer,
            invocation: None,
            session: Session::default(),
            early: Vec::new(),
            ended: false,
            operation: None,
            list: None,
            watch: SessionWatch::default(),
            active: now,
        }
    }

    /// The client has said something.
    pub(super) fn receive(&mut self, bytes: &[u8], now: Mono) {
        self.active = now;
        self.early.extend_from_slice(bytes);
        self.take_early();
    }

    /// The client says nothing more.
    pub(super) fn end(&mut self) {
        self.ended = true;
        self.take_early();
    }

    /// Gives the session what there is room for. True: there was something.
    pub(super) fn take_early(&mut self) -> bool {
        let room = self.session.room();
        let count = self.early.len().min(room);
        if count > 0 {
            self.session.receive(&self.early[..count]);
            self.early.drain(..count);
        }
        if self.early.is_empty() && self.ended {
            self.session.end();
        }
        count > 0
    }

    /// Whether there is more to read.
    pub(super) fn has_room(&self) -> bool {
        self.early.is_empty() && self.session.room() > 0
    }

    /// Sends what the session says. Nothing is sent to a client that is gone, but its commands count.
    pub(super) fn flush(&mut self, io: &mut dyn Driver) {
        let out = self.session.out();
        if !out.is_empty() {
            io.send(self.sock, Secret::new(std::mem::take(out)));
        }
    }
}

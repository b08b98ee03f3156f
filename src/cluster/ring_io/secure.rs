//! TLS of the ring's connections, between the sockets and the machine.

use std::net::IpAddr;

use super::{Machine, READ_SIZE, RingIo};
use crate::ring_tls::{LinkFault, Opened, RingTransport, Subject};
use homing_core::Mono;
use homing_core::ring::{ConnId, Input, Level};

/// How often the end of our certificate is looked at, nanoseconds.
pub(super) const LOOK_EVERY: u64 = 86_400 * Mono::SECOND;

impl<M: Machine> RingIo<M> {
    /// The machine wants a connection that it dialled to go over to TLS.
    pub(super) fn secure(&mut self, id: ConnId) {
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        match (self.machine.certificates(), conn.dialled) {
            (Some(certificates), Some(proxy)) => {
                let name = self.machine.ring().members().name(proxy).cloned();
                let subject = name.map_or(Subject::Address(conn.peer), Subject::Name);
                let mut ask = Vec::new();
                conn.link = RingTransport::ask(certificates, subject, &mut ask);
                conn.send_as_it_is(&mut ask, &mut *self.io);
            }
            // A reload has taken them away.
            _ => {
                self.close(id);
                self.answers.push_back(Input::Ended(id));
            }
        }
    }

    /// The first `count` bytes of `scratch` have come on a connection that is not plain, or may become
    /// one of TLS.
    pub(super) fn read_through(&mut self, id: ConnId, count: usize) {
        if self
            .conns
            .get(&id)
            .is_some_and(|conn| conn.link.is_offered())
        {
            // The answer to STARTTLS comes behind what was said before.
            self.perform();
            self.write();
        }
        let Some(conn) = self.conns.get_mut(&id) else {
            return;
        };
        let was_secure = conn.link.is_secure();
        let mut opened = Opened::default();
        let received = conn.link.received(&self.scratch[..count], &mut opened);
        let told = !opened.out.is_empty();
        conn.send_as_it_is(&mut opened.out, &mut *self.io);
        conn.unsent = self.io.waiting(conn.sock);
        let unsent = conn.unsent;
        let (is_secure, peer) = (conn.link.is_secure(), conn.peer);
        if is_secure && !was_secure {
            let mut proven = self.machine.ring().member_names();
            proven.retain(|_, name| conn.link.proves(&Subject::Name(name.clone())));
            if !proven.is_empty() {
                self.handle(Input::Proven(id, &Vec::from_iter(proven.into_keys())));
            }
            let text = || format!("proxy {peer}: its certificate is valid, TLS 1.3 begins");
            self.log.line(Level::Info, "tls", self.now.mono, text);
            self.handle(Input::Secured(id));
        }
        if told {
            self.handle(Input::Written(id, unsent));
        }
        self.taken += count;
        // TLS may have kept a part of a record, so that there may be more bytes than were read.
        for bytes in opened.plain.chunks(READ_SIZE) {
            self.make_room(bytes.len() + bytes.len() / 2);
            self.handle(Input::Received(id, bytes));
        }
        if let Err(fault) = received {
            self.end_of_tls(id, peer, &fault);
        }
    }

    /// Warns each day, before the others refuse our certificate.
    pub(super) fn look_at_certificate(&mut self) {
        if self.now.mono < self.next_look {
            return;
        }
        self.next_look = self.now.mono.after(LOOK_EVERY);
        let certificates = self.machine.certificates();
        if let Some(warning) = certificates.and_then(|it| it.ends_soon(self.now.date)) {
            tracing::warn!("{warning}");
        }
    }

    fn end_of_tls(&mut self, id: ConnId, peer: IpAddr, fault: &LinkFault) {
        let dialled = self.conns.get(&id).and_then(|conn| conn.dialled);
        let text = || match dialled.filter(|proxy| proxy.is_named()) {
            Some(proxy) => format!("proxy {proxy} at {peer}: {fault}"),
            None => format!("proxy {peer}: {fault}"),
        };
        self.log.line(Level::Error, "no tls", self.now.mono, text);
        // The machine may have closed it in the meantime.
        if let Some(conn) = self.conns.remove(&id) {
            self.look_up_again(&conn);
            conn.close(Vec::new(), &mut *self.io);
            self.handle(Input::TlsFailed {
                conn: id,
                refuses_us: fault.refuses_us,
            });
            self.handle(Input::Ended(id));
        }
    }
}

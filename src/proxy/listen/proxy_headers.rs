//! Connections of load balancers. They become those of clients once a PROXY header has named the client.
//!
//! The header is looked at and left in the socket until it is whole. Nothing behind it is read here, so that TLS can
//! begin with the next byte.

use std::net::{IpAddr, SocketAddr};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::sync::Arc;

use homing_mail::proxy_protocol::{Header, MAX_HEADER, read};
use nix::errno::Errno;
use nix::sys::socket::{MsgFlags, recv};
use slab::Slab;

use crate::config::Service;
use crate::origin::Peer;
use crate::token::Token;
use homing_core::Mono;
use homing_core::listener_faults::Ends;
use homing_os::driver::{Driver, Sock};
use homing_settings::Haproxy;
use homing_user_table::outcomes::Outcomes;

/// Connections that may wait for their header. A load balancer sends it with its first packet.
const MAX_WAITING_HEADERS: usize = 4096;

struct Arrival {
    sock: Sock,
    service: Arc<Service>,
    addresses: (SocketAddr, SocketAddr),
    until: Mono,
    /// A part of the header has come: another look makes sense after a while, and not at once.
    is_partial: bool,
}

/// The connections of one thread that wait for their header.
#[derive(Default)]
pub(crate) struct Arrivals {
    waiting: Slab<Arrival>,
}

/// A connection whose client is known.
pub(crate) type Known = (OwnedFd, Arc<Service>, Peer);

enum Look {
    /// The header has been taken.
    Whole(Header),
    /// Nothing, or a part of it.
    Partial(bool),
    /// Other data has come, for this reason no header.
    Invalid(&'static str),
    /// The load balancer has gone, as its health checks do.
    Gone,
}

impl Arrivals {
    /// A load balancer has connected. `addresses`: its own, and ours.
    pub fn begin(
        &mut self,
        fd: OwnedFd,
        service: Arc<Service>,
        addresses: (SocketAddr, SocketAddr),
        now: Mono,
        io: &mut dyn Driver,
        outcomes: &Outcomes,
    ) -> Option<Known> {
        let balancer = addresses.0.ip();
        let is_partial = match look(fd.as_fd()) {
            Look::Whole(header) => return Some(known(fd, service, addresses, header)),
            Look::Partial(is_partial) => is_partial,
            Look::Gone => return None,
            Look::Invalid(why) => {
                record_headerless(addresses, outcomes, now);
                complain(&service, balancer, why);
                return None;
            }
        };
        if self.waiting.len() >= MAX_WAITING_HEADERS {
            complain(
                &service,
                balancer,
                "thousands of them wait for their PROXY header",
            );
            return None;
        }
        let place = self.waiting.vacant_entry();
        let owner = Token::Balancer(place.key()).into();
        let sock = io.watch(fd, owner).ok()?;
        if !is_partial {
            io.read(sock);
        }
        place.insert(Arrival {
            sock,
            until: now.after(homing_os::clock::nanos(service.config.haproxy_timeout)),
            service,
            addresses,
            is_partial,
        });
        None
    }

    /// Something has come, or the load balancer has gone.
    pub fn readable(
        &mut self,
        key: usize,
        now: Mono,
        io: &mut dyn Driver,
        outcomes: &Outcomes,
    ) -> Option<Known> {
        let arrival = self.waiting.get_mut(key)?;
        match look(io.fd(arrival.sock)) {
            Look::Partial(false) => {
                io.read(arrival.sock);
                None
            }
            Look::Partial(true) => {
                arrival.is_partial = true;
                None
            }
            Look::Whole(header) => {
                // The kernel has nothing to do with it after `Event::Readable`.
                let fd = io.detach(arrival.sock)?.fd;
                let it = self.waiting.remove(key);
                Some(known(fd, it.service, it.addresses, header))
            }
            Look::Gone => {
                self.end(key, io);
                None
            }
            Look::Invalid(why) => {
                let it = self.end(key, io);
                record_headerless(it.addresses, outcomes, now);
                complain(&it.service, it.addresses.0.ip(), why);
                None
            }
        }
    }

    /// Ends the connections that have waited too long, and looks whether others have the rest of their header.
    pub fn tick(&mut self, now: Mono, io: &mut dyn Driver) {
        let late = |(key, arrival): (usize, &Arrival)| (now >= arrival.until).then_some(key);
        let late: Vec<usize> = self.waiting.iter().filter_map(late).collect();
        for key in late {
            let it = self.end(key, io);
            let why = "no PROXY header came within haproxy_timeout";
            complain(&it.service, it.addresses.0.ip(), why);
        }
        for (_, arrival) in self.waiting.iter_mut().filter(|(_, it)| it.is_partial) {
            arrival.is_partial = false;
            io.read(arrival.sock);
        }
    }

    /// Whether no connection waits for its header.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    /// Closes all.
    pub fn clear(&mut self, io: &mut dyn Driver) {
        for arrival in self.waiting.drain() {
            io.close(arrival.sock);
        }
    }

    fn end(&mut self, key: usize, io: &mut dyn Driver) -> Arrival {
        let arrival = self.waiting.remove(key);
        io.close(arrival.sock);
        arrival
    }
}

fn record_headerless((peer, listener): (SocketAddr, SocketAddr), outcomes: &Outcomes, now: Mono) {
    let ends = Ends {
        peer: peer.ip(),
        listener,
    };
    outcomes.listener_faults.lock().record_headerless(ends, now);
}

/// Says once what is wrong with a load balancer.
fn complain(service: &Service, balancer: IpAddr, why: &str) {
    if service.faulty_balancers.is_news(balancer) {
        tracing::warn!(
            "a connection from {} was closed: {why}. It is in haproxy_trusted_networks, and the listener has \
             haproxy = true: its load balancer must send the header (HAProxy: send-proxy-v2)",
            balancer.to_canonical()
        );
    }
}

fn known(
    fd: OwnedFd,
    service: Arc<Service>,
    addresses: (SocketAddr, SocketAddr),
    header: Header,
) -> Known {
    let (client, local) = header.addresses.unwrap_or(addresses);
    let peer = Peer {
        client,
        local,
        socket: addresses.into(),
        is_named: header.addresses.is_some(),
        is_test: false,
        tls: header.tls,
        is_private: header.tls || service.haproxy == Haproxy::Secured,
        name: header.name,
    };
    (fd, service, peer)
}

fn look(fd: BorrowedFd<'_>) -> Look {
    let mut bytes = [0; MAX_HEADER];
    let seen = match recv(
        fd.as_raw_fd(),
        &mut bytes,
        MsgFlags::MSG_PEEK | MsgFlags::MSG_DONTWAIT,
    ) {
        Ok(0) => return Look::Gone,
        Ok(seen) => seen,
        Err(Errno::EAGAIN | Errno::EINTR) => return Look::Partial(false),
        Err(_) => return Look::Gone,
    };
    match read(&bytes[..seen]) {
        Ok(None) => Look::Partial(true),
        Err(why) => Look::Invalid(why),
        Ok(Some((header, length))) => {
            // It is there, so all of it comes at once.
            match recv(fd.as_raw_fd(), &mut bytes[..length], MsgFlags::MSG_DONTWAIT) {
                Ok(taken) if taken == length => Look::Whole(header),
                _ => Look::Gone,
            }
        }
    }
}

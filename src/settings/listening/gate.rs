//! The check of a listener's `allow`. Every thread that accepts clients makes it first, before it reads a byte.
//!
//! The address is that of the socket's peer. A PROXY header or XCLIENT could name any other.

use std::net::{IpAddr, SocketAddr};
use std::os::fd::BorrowedFd;
use std::sync::Arc;

use homing_core::listener_faults::Ends;
use homing_core::log_limit::{LogLimit, left_out};
use homing_os::clock;
use ipnet::IpNet;
use parking_lot::Mutex;
use socket2::SockRef;

use crate::{Config, ListenAddress, Listener, ListenerKind};

/// Who may connect to a listener. The default has no list: it admits everybody, without a system call.
#[derive(Clone, Debug, Default)]
pub struct Gate(Option<Arc<AllowList>>);

#[derive(Debug)]
struct AllowList {
    kind: ListenerKind,
    networks: Vec<IpNet>,
    /// A limit of its own, so that rejected clients suppress no other warning.
    log: Mutex<LogLimit>,
}

/// A connection that must be closed. [`Gate::admit`] has logged it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NotAllowed {
    /// `None`: the client has gone before its address could be read.
    pub ends: Option<Ends>,
}

impl Gate {
    /// The gate for clients of these networks, or for everybody if there are none.
    pub fn new(kind: ListenerKind, networks: &[IpNet]) -> Gate {
        let list = || AllowList {
            kind,
            networks: networks.to_vec(),
            log: Mutex::default(),
        };
        Gate((!networks.is_empty()).then(|| Arc::new(list())))
    }

    /// The gate of a listener of the configuration.
    pub fn of(listener: &Listener) -> Gate {
        Gate::new(listener.kind, &listener.allow)
    }

    /// The gate of the listener that would accept this connection now. For one that an earlier process has accepted.
    pub fn of_connection(config: &Config, connection: BorrowedFd<'_>) -> Gate {
        let local = SockRef::from(&connection).local_addr().ok();
        let place = local.and_then(|address| address.as_socket());
        let place = place.map(|address| ListenAddress::Tcp(canonical(address)));
        let mut listeners = config.listeners.iter();
        let listener =
            place.and_then(|place| listeners.find(|listener| listener.place.collides_with(&place)));
        listener.map(Gate::of).unwrap_or_default()
    }

    /// Whether the gate has a list, and this address is in it.
    pub fn lists(&self, ip: IpAddr) -> bool {
        let mut networks = self.0.iter().flat_map(|list| &list.networks);
        networks.any(|network| network.contains(&ip.to_canonical()))
    }

    /// Checks a connection that was just accepted.
    ///
    /// # Errors
    /// There is a list, and the peer is not known to be in it.
    #[inline]
    pub fn admit(&self, connection: BorrowedFd<'_>) -> Result<(), NotAllowed> {
        match &self.0 {
            None => Ok(()),
            Some(list) => self.check(list, connection),
        }
    }

    fn check(&self, list: &AllowList, connection: BorrowedFd<'_>) -> Result<(), NotAllowed> {
        let socket = SockRef::from(&connection);
        let gone = NotAllowed { ends: None };
        let peer = socket.peer_addr().ok().and_then(|peer| peer.as_socket());
        let peer = peer.ok_or(gone)?.ip().to_canonical();
        if self.lists(peer) {
            return Ok(());
        }
        let local = socket.local_addr().ok().and_then(|local| local.as_socket());
        let listener = canonical(local.ok_or(gone)?);
        let allowed = list.log.lock().allow(clock::mono());
        if let Some(more) = allowed {
            let (name, more) = (list.kind.name(), left_out(more));
            tracing::warn!(
                "{name}: a client at {peer} was rejected: it is not in allow of the listener {listener}{more}"
            );
        }
        let ends = Some(Ends { peer, listener });
        Err(NotAllowed { ends })
    }
}

/// A socket of systemd or of Dovecot's master may show an IPv4 address in its IPv6 form.
fn canonical(address: SocketAddr) -> SocketAddr {
    SocketAddr::new(address.ip().to_canonical(), address.port())
}

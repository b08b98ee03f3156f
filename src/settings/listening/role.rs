//! What a proxy does, by the sockets that it holds.
//!
//! Those are the `[[listener]]` tables, unless Dovecot's master starts the proxy. Then they are the master's, and no
//! table is opened.

use std::net::SocketAddr;

use homing_core::placement_rules::Service;

use super::listener::Listed;
use crate::loading::problem::Problems;
use crate::{Clients, Config, Listener, ListenerKind, Sockets};

/// A listening socket that Dovecot's master hands over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HandedSocket {
    /// What the socket speaks.
    pub kind: ListenerKind,
    /// `None`: the socket has a path.
    pub address: Option<SocketAddr>,
}

/// What is known of a proxy that Dovecot's master starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnderMaster {
    /// The kinds of the master's sockets.
    kinds: Vec<ListenerKind>,
}

fn has_no_clients(kind: ListenerKind) -> bool {
    matches!(kind.clients(), Clients::Directors | Clients::Operators)
}

impl Sockets {
    /// The addresses of the master's ring listeners, in its order. `None`: they are not known yet.
    pub(crate) fn ring_addresses(&self) -> Option<Vec<SocketAddr>> {
        match self {
            Sockets::FromSettings => Some(Vec::new()),
            Sockets::HandedOver(handed) => {
                let rings = handed.iter().filter(|one| one.kind == ListenerKind::Ring);
                Some(rings.filter_map(|ring| ring.address).collect())
            }
            Sockets::Unseen => None,
        }
    }
}

/// Gives `config` the role of the master's sockets, and reports the `tables` that have no effect there. Such a file
/// still starts, since earlier releases have accepted it.
pub(crate) fn follow_master(
    config: &mut Config,
    tables: &[Listed],
    sockets: &Sockets,
    problems: &mut Problems<'_>,
) {
    let (kinds, handed) = match sockets {
        Sockets::FromSettings => return,
        Sockets::HandedOver(handed) => (handed.iter().map(|one| one.kind).collect(), Some(handed)),
        Sockets::Unseen => (vec![ListenerKind::Login], None),
    };
    config.under_master = Some(UnderMaster { kinds });
    config.listeners.retain(|table| !table.kind.is_proxied());
    // One table can make several listeners.
    for same in tables.chunk_by(|one, next| one.at == next.at) {
        report(&same[0], handed.map(Vec::as_slice), problems);
    }
}

/// `handed`: the master's sockets, if they are known.
fn report(table: &Listed, handed: Option<&[HandedSocket]>, problems: &mut Problems<'_>) {
    let Listed { listener, at, .. } = table;
    let (kind, address) = (listener.kind, listener.place.tcp());
    let name = kind.name();
    if describes_socket(listener) {
        let Some(handed) = handed else {
            let what = format!(
                "This {name} listener is not opened. The table applies only if Dovecot's service director has that \
                 socket"
            );
            return problems.warning(Some(*at), "listener", what);
        };
        if handed.contains(&HandedSocket { kind, address }) {
            return;
        }
    }
    let what = format!(
        "This {name} listener is not opened: Dovecot's master makes all sockets of its service"
    );
    let accepted = if kind.is_proxied() {
        "such a listener if Homing has its own systemd unit"
    } else {
        "no such table, and the socket in Dovecot's service director (docs/appendix/dovecot-service.md, listeners)"
    };
    problems.bearable(Some(*at), "listener", what, accepted);
}

/// Whether a table can add to a socket of the master: its `allow`, or the path at which commands find the proxy.
fn describes_socket(table: &Listener) -> bool {
    table.kind == ListenerKind::Admin || !table.kind.is_proxied() && !table.allow.is_empty()
}

impl Config {
    /// Whether other proxies can connect for the ring, now or after `homing proxy add`.
    pub fn has_ring_port(&self) -> bool {
        self.socket_kinds().any(|kind| kind == ListenerKind::Ring)
            || !self.director_servers.is_empty()
    }

    fn socket_kinds(&self) -> impl Iterator<Item = ListenerKind> + Clone {
        let (handed, tables) = match &self.under_master {
            Some(master) => (&master.kinds[..], &[][..]),
            None => (&[][..], &self.listeners[..]),
        };
        let of_tables = tables.iter().map(|table| table.kind);
        handed.iter().copied().chain(of_tables)
    }

    /// Whether the proxy holds a socket of this kind.
    pub fn holds(&self, kind: ListenerKind) -> bool {
        self.socket_kinds().any(|held| held == kind)
    }

    /// Which clients the proxy serves. Settings without any socket are those of a service of Dovecot's master, as a
    /// command reads them.
    pub fn role(&self) -> Service {
        let mut kinds = self.socket_kinds();
        let is_empty = kinds.clone().next().is_none();
        if is_empty || kinds.clone().any(|kind| kind.clients() == Clients::Dovecot) {
            Service::Lookups
        } else if kinds.all(has_no_clients) {
            Service::Witness
        } else {
            Service::Mail
        }
    }

    /// Whether all sockets of the proxy are for other proxies and operators.
    pub fn is_witness(&self) -> bool {
        self.role() == Service::Witness
    }

    /// Whether Dovecot's processes ask this proxy. Their sessions do not pass through it.
    pub fn serves_dovecot(&self) -> bool {
        self.role() == Service::Lookups
    }

    /// Whether the operator has set up a health listener, even one that is not opened.
    pub fn expects_failover(&self) -> bool {
        let is_health = |table: &Listener| table.kind == ListenerKind::Health;
        self.holds(ListenerKind::Health) || self.listeners.iter().any(is_health)
    }
}

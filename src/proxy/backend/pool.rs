//! The backends of one listener alone. Their users are not in the user table: any backend that answers will do.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use homing_mail::Protocol;
use homing_mail::log::{BackendFailureKind, Event};

use homing_core::Mono;
use homing_settings::{Haproxy, OwnBackend, ServerAddress};
use homing_wire::identity::{BackendId, BackendService};
use parking_lot::Mutex;

/// How long one that has not answered is left out while others are there.
const REST: u64 = 30 * Mono::SECOND;

/// The backends of a listener that has its own.
#[derive(Debug)]
pub(crate) struct Pool {
    /// The backends as they were at the start.
    configured: Vec<OwnBackend>,
    /// The present addresses of their host names.
    relays: Vec<ServerAddress>,
    /// Until when each backend is left out.
    rests: Mutex<BTreeMap<BackendService, Mono>>,
    /// How often one was chosen.
    turn: AtomicUsize,
}

/// Properties of a listener that neither a reload nor its backends change.
#[derive(Clone, Debug)]
pub(crate) struct ListenerSpec {
    pub protocol: Protocol,
    /// Where all of its clients have connected to; `None`: it has several addresses.
    pub local: Option<SocketAddr>,
    /// TLS begins with the first byte.
    pub implicit_tls: bool,
    /// The listener's own backends; `None`: those of the proxy.
    pub pool: Option<Arc<Pool>>,
    /// Whether load balancers name their clients there.
    pub haproxy: Haproxy,
    /// Whether clients are asked for a certificate.
    pub client_certificate: homing_settings::CertificateDemand,
    /// The listener's own `ssl_options`; `None`: the global ones.
    pub ssl_options: Option<homing_settings::SslOptions>,
    /// The listener's own `mail_backend_haproxy`.
    pub backend_haproxy: Option<bool>,
    /// The listener's `mail_auth_headers`.
    pub auth_headers: Vec<String>,
    /// Who may connect.
    pub gate: homing_settings::bound_listener::Gate,
}

/// Backends that must offer the same: a protocol's, and which ones if they are not the proxy's. Those are named
/// by their addresses at the start, so a group outlasts a change in DNS.
pub(crate) type Group = (Protocol, Vec<BackendService>);

impl ListenerSpec {
    /// The backends that its clients may get.
    pub fn group(&self) -> Group {
        group_of(self.protocol, self.pool.as_deref())
    }
}

pub(crate) fn group_of(protocol: Protocol, pool: Option<&Pool>) -> Group {
    let configured = pool.into_iter().flat_map(|pool| &pool.configured);
    (protocol, configured.map(|it| it.address).collect())
}

impl Pool {
    /// A listener's pool of backends. `None`: the listener has none of its own. `relays`: those of the configuration.
    pub fn of(backends: &[OwnBackend], relays: &[ServerAddress]) -> Option<Pool> {
        (!backends.is_empty()).then(|| Pool {
            configured: backends.to_vec(),
            relays: relays.to_vec(),
            rests: Mutex::default(),
            turn: AtomicUsize::new(0),
        })
    }

    /// The next in turn of those that answer; if none does, the one that has rested longest.
    pub fn choose(&self, now: Mono) -> Option<BackendService> {
        let mut all = Vec::from_iter(self.addresses());
        let turn = self.turn.fetch_add(1, Ordering::Relaxed) % all.len().max(1);
        all.rotate_left(turn);
        let mut rests = self.rests.lock();
        rests.retain(|_, until| now < *until);
        all.into_iter().min_by_key(|it| rests.get(it))
    }

    /// Learns from what has become of a login.
    pub fn note(&self, event: &Event, now: Mono) {
        let (backend, until) = match event {
            Event::Started { backend, .. } => (backend, now),
            Event::Again {
                backend, trouble, ..
            }
            | Event::Failed {
                backend, trouble, ..
            } if !matches!(
                trouble,
                BackendFailureKind::Placement | BackendFailureKind::Other
            ) =>
            {
                (backend, now.after(REST))
            }
            _ => return,
        };
        if let Some(backend) = backend {
            self.rests.lock().insert(*backend, until);
        }
    }

    /// The pool's current backends, each with its port.
    pub fn addresses(&self) -> impl Iterator<Item = BackendService> + use<> {
        self.present().map(|it| it.address)
    }

    /// The name by which a backend was configured.
    pub fn host_name(&self, backend: BackendId) -> Option<Box<str>> {
        let found = self.present().find(|it| it.address.id() == backend)?;
        found.name.map(Box::from)
    }

    fn present(&self) -> impl Iterator<Item = OwnBackend> + use<> {
        OwnBackend::present(&self.configured, &self.relays).into_iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_that_answer_take_turns() {
        let addresses = [1, 2, 3].map(|host| BackendService::from(([10, 0, 0, host], 587)));
        let backends = addresses.map(|address| OwnBackend {
            address,
            name: None,
        });
        let pool = Pool::of(&backends, &[]).unwrap();
        let [one, two, three] = addresses;
        let next = |seconds: u64| pool.choose(Mono(seconds * Mono::SECOND)).unwrap();
        assert_eq!([next(1), next(1), next(1), next(1)], [one, two, three, one]);
        let fail = |backend, seconds: u64| {
            let failed = Event::Failed {
                backend: Some(backend),
                trouble: BackendFailureKind::Connection,
                why: String::new(),
                is_provokable: false,
            };
            pool.note(&failed, Mono(seconds * Mono::SECOND));
        };
        fail(two, 2);
        assert_eq!([next(2), next(2), next(2)], [three, three, one]);
        fail(one, 3);
        fail(three, 4);
        assert_eq!([next(5), next(5)], [two, two], "it has rested longest");
        let started = Event::Started {
            backend: Some(three),
            after: std::time::Duration::ZERO,
            reconnects: 0,
        };
        pool.note(&started, Mono(5 * Mono::SECOND));
        assert_eq!([next(6), next(6)], [three, three]);
        fail(three, 6);
        assert_eq!(next(33), one, "its rest is over");
    }
}

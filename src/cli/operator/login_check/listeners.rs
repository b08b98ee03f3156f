//! The mail listeners at which the logins are tried, and the LMTP listener.

use std::collections::BTreeSet;
use std::fmt;
use std::net::SocketAddr;

use crate::operator::connection::source::reachable;
use homing_mail::Protocol;
use homing_mail::routed::RoutedProtocol;
use homing_settings::{CertificateDemand, Config, ListenAddress, Listener, ListenerKind};

/// A port for mail clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct MailListener {
    pub protocol: Protocol,
    /// Where this machine reaches the listener.
    pub address: SocketAddr,
    /// TLS begins with the first byte, and not by STARTTLS.
    pub has_implicit_tls: bool,
    /// No login succeeds without a client certificate.
    pub needs_certificate: bool,
    /// The listener sends logins to its own relays, and to no backend of the tier.
    pub has_own_backends: bool,
    /// Equal for listeners whose passwords the same servers check, with the same protocol and headers.
    route: usize,
}

/// All mail listeners. Of those that differ only in their address it has one, and prefers IPv4, since a machine may lack
/// IPv6.
pub(super) fn of(settings: &Config) -> Vec<MailListener> {
    let mut listeners = Vec::new();
    for listener in &settings.listeners {
        if let (ListenerKind::Mail(protocol), ListenAddress::Tcp(address)) =
            (listener.kind, &listener.place)
        {
            let has_same_route = |other: &Listener| {
                other.kind == listener.kind
                    && other.backends == listener.backends
                    && other.mail_auth_headers == listener.mail_auth_headers
            };
            listeners.push(MailListener {
                protocol,
                address: reachable(*address),
                has_implicit_tls: protocol.has_implicit_tls(address.port(), listener.ssl),
                needs_certificate: listener.client_certificate == CertificateDemand::Required,
                has_own_backends: !listener.backends.is_empty(),
                route: (settings.listeners.iter().position(has_same_route)).unwrap_or_default(),
            });
        }
    }
    listeners.sort_by_key(|listener| listener.address.is_ipv6());
    let mut seen = BTreeSet::new();
    listeners.retain(|listener| {
        let tls = (listener.has_implicit_tls, listener.needs_certificate);
        seen.insert((listener.route, listener.address.port(), tls))
    });
    listeners
}

/// One LMTP listener, since all deliver alike. It prefers IPv4, then a Unix socket.
pub(super) fn lmtp(settings: &Config) -> Option<&Listener> {
    let is_lmtp =
        |listener: &&Listener| listener.kind == ListenerKind::Routed(RoutedProtocol::Lmtp);
    let rank = |listener: &&Listener| match listener.place {
        ListenAddress::Tcp(SocketAddr::V4(_)) => 0,
        ListenAddress::Unix(_) | ListenAddress::Fifo(_) => 1,
        ListenAddress::Tcp(SocketAddr::V6(_)) => 2,
    };
    settings.listeners.iter().filter(is_lmtp).min_by_key(rank)
}

/// The listeners that get a wrong password: the first of each protocol, and each one whose passwords go elsewhere.
pub(super) fn one_per_route(listeners: &[MailListener]) -> Vec<MailListener> {
    let mut seen = BTreeSet::new();
    let is_first = |listener: &&MailListener| seen.insert(listener.route);
    listeners.iter().filter(is_first).copied().collect()
}

impl fmt::Display for MailListener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} at {}", self.protocol.name(), self.address)
    }
}

#[test]
fn a_listener_with_relays_of_its_own_is_tested_apart() {
    let listener = |address: &str, relay: Option<[u8; 4]>| {
        let place = ListenAddress::Tcp(address.parse().unwrap());
        let mut listener = Listener::new(ListenerKind::Mail(Protocol::Submission), place, 0);
        listener
            .backends
            .extend(relay.map(|ip| homing_settings::OwnBackend {
                address: (ip, 587).into(),
                name: None,
            }));
        listener
    };
    let settings = Config {
        listeners: vec![
            listener("[::]:587", None),
            listener("10.1.0.2:587", None),
            listener("0.0.0.0:465", None),
            listener("10.1.0.3:587", Some([10, 4, 0, 1])),
        ],
        ..Config::default()
    };
    let addresses = |listeners: &[MailListener]| {
        Vec::from_iter(listeners.iter().map(|one| one.address.to_string()))
    };
    let all = of(&settings);
    assert_eq!(
        addresses(&all),
        ["10.1.0.2:587", "127.0.0.1:465", "10.1.0.3:587"]
    );
    assert_eq!(
        addresses(&one_per_route(&all)),
        ["10.1.0.2:587", "10.1.0.3:587"]
    );
}

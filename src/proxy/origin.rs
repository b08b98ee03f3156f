//! Where a client comes from, as logs and backends name it.

use std::net::{IpAddr, SocketAddr};

use homing_mail::dialogue::client::Protection;
use homing_mail::origin::{Hello, Origin};
use homing_mail::outbound::Word;
use homing_mail::sasl::encode;
use ipnet::IpNet;

use homing_os::clock;
use homing_settings::Config;

/// How many proxies may follow, as Dovecot says it.
const TTL: u8 = 6;

/// Who has connected.
pub(crate) struct Peer {
    pub client: SocketAddr,
    /// The address that the client has connected to.
    pub local: SocketAddr,
    /// Both ends of the connection itself, the other one first.
    pub socket: [SocketAddr; 2],
    /// A PROXY header has named `client` and `local`.
    pub is_named: bool,
    /// `homing check --login` has announced the connection.
    pub is_test: bool,
    /// The client speaks TLS, which ends before us.
    pub tls: bool,
    /// Nobody can listen who has no right to.
    pub is_private: bool,
    /// The server that it has asked for in that TLS.
    pub name: Option<Word>,
}

impl Peer {
    /// One that has connected by itself.
    pub fn direct((client, local): (SocketAddr, SocketAddr)) -> Peer {
        let ips = [client, local].map(|it| it.ip().to_canonical());
        Peer {
            client,
            local,
            socket: [client, local],
            is_named: false,
            is_test: false,
            tls: false,
            // Nobody can listen between two programs of one machine.
            is_private: ips[0] == ips[1] || ips[0].is_loopback(),
            name: None,
        }
    }

    /// A test login, which counts as a remote client with the address `client`.
    pub fn of_test(addresses: (SocketAddr, SocketAddr), client: IpAddr) -> Peer {
        Peer {
            client: SocketAddr::new(client, addresses.0.port()),
            is_private: false,
            is_test: true,
            ..Peer::direct(addresses)
        }
    }
}

/// Whether a mail proxy at this address may name its clients.
pub(crate) fn may_name(config: &Config, client: IpAddr) -> bool {
    is_in(&config.login_trusted_networks, client)
}

/// How a connection is protected. `implicit_tls`: TLS begins with its first byte.
pub(crate) fn protection(config: &Config, peer: &Peer, implicit_tls: bool) -> Protection {
    let client = peer.client.ip();
    Protection {
        tls: implicit_tls || peer.tls,
        private: implicit_tls || peer.is_private || is_in(&config.login_plain_networks, client),
        is_trusted: may_name(config, client),
    }
}

/// An IPv4 address counts also in its IPv6 form.
pub(crate) fn is_in(networks: &[IpNet], client: IpAddr) -> bool {
    let client = client.to_canonical();
    networks.iter().any(|it| it.contains(&client))
}

/// A client's origin, in the form that logs and backends get.
pub(crate) fn origin(peer: Peer, config: &Config) -> Origin {
    Origin {
        client: peer.client,
        local: peer.local,
        socket: peer.socket,
        proxy_header: peer.is_named.then(|| Box::new([peer.client, peer.local])),
        session: session_id(peer.client),
        ttl: TTL,
        tls: peer.tls,
        // As Dovecot's login processes count it.
        is_private: peer.is_private || may_name(config, peer.client.ip()),
        suite: None,
        certificate: Default::default(),
        name: peer.name,
        hello: Hello::default(),
        forward: Vec::new(),
    }
}

/// A session id as Dovecot makes them: time, port and address, in base64.
fn session_id(client: SocketAddr) -> Word {
    let mut bytes = Vec::with_capacity(24);
    bytes.extend_from_slice(&(clock::mono().0 / 1000).to_le_bytes()[..6]);
    bytes.extend_from_slice(&client.port().to_le_bytes());
    match client.ip().to_canonical() {
        IpAddr::V4(ip) => bytes.extend_from_slice(&ip.octets()),
        IpAddr::V6(ip) => bytes.extend_from_slice(&ip.octets()),
    }
    Word::new(&encode(&bytes)).expect("base64 is a word")
}

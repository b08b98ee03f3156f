//! Where a login comes from: the client's addresses, its TLS, and how it has introduced itself.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};

use crate::outbound::Word;

pub use homing_wire::tls::{ClientCertificate, Suite};

/// Where a login comes from, as backends that trust the proxy are told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The mail client's address.
    pub client: SocketAddr,
    /// The address that the client has connected to.
    pub local: SocketAddr,
    /// Both ends of our connection, the other one first. They differ where a proxy or a load balancer stands between.
    pub socket: [SocketAddr; 2],
    /// The client and the address that it has connected to, as a PROXY header has named them.
    pub proxy_header: Option<Box<[SocketAddr; 2]>>,
    /// The name of this connection in the logs of all machines that it crosses.
    pub session: Word,
    /// How many proxies may still follow.
    pub ttl: u8,
    /// Whether the client speaks TLS.
    pub tls: bool,
    /// Nobody can listen on the way, with TLS or without: as between two programs of one machine.
    pub is_private: bool,
    /// The client's TLS cipher suite. `None`: there is no TLS, or it ends before us.
    pub suite: Option<Suite>,
    /// The certificate that the client has shown in TLS.
    pub certificate: ClientCertificate,
    /// The name that it has asked for in TLS.
    pub name: Option<Word>,
    /// Names in SMTP.
    pub hello: Hello,
    /// What a proxy in front passes on of its passdb: names and values.
    pub forward: Vec<(Vec<u8>, Vec<u8>)>,
}

/// How SMTP has both sides introduce themselves.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Hello {
    /// Our own name.
    pub own: String,
    /// The client's name. Empty: it has said none.
    pub client: Word,
    /// Whether the client has greeted with EHLO.
    pub is_extended: bool,
}

impl Hello {
    /// The value of XCLIENT's HELO: the client's name if that is a domain or an address literal, or else empty.
    ///
    /// Dovecot 2.4.5 rejects an XCLIENT with any other name, and earlier versions ignore the field then.
    pub(crate) fn xclient_name(&self) -> &str {
        let name = &*self.client;
        let is_label = |label: &str| !label.is_empty() && !label.contains([':', '[', ']']);
        let literal = name
            .strip_prefix('[')
            .and_then(|rest| rest.strip_suffix(']'));
        let is_valid = match literal {
            Some(literal) => is_address(literal),
            None => name.split('.').all(is_label),
        };
        if is_valid { name } else { "" }
    }
}

/// Whether the text between two brackets is an address as in RFC 5321, section 4.1.3.
fn is_address(literal: &str) -> bool {
    match literal.split_once(':') {
        Some((tag, address)) => {
            tag.eq_ignore_ascii_case("IPv6") && address.parse::<Ipv6Addr>().is_ok()
        }
        None => literal.parse::<Ipv4Addr>().is_ok(),
    }
}

impl Origin {
    /// The origin for a login of Homing's own, which tells the server nothing but this name for EHLO.
    pub fn of_homing(name: String) -> Origin {
        let nowhere = SocketAddr::from(([0, 0, 0, 0], 0));
        Origin {
            client: nowhere,
            local: nowhere,
            socket: [nowhere; 2],
            proxy_header: None,
            session: Default::default(),
            ttl: 0,
            tls: true,
            is_private: true,
            suite: None,
            certificate: Default::default(),
            name: None,
            hello: Hello {
                own: name,
                ..Hello::default()
            },
            forward: Vec::new(),
        }
    }

    /// The origin of a client without TLS, for tests.
    #[cfg(test)]
    pub(crate) fn sample() -> Origin {
        let [client, local] = ["192.0.2.7:51322", "192.0.2.1:143"].map(|it| it.parse().unwrap());
        Origin {
            client,
            local,
            socket: [client, local],
            proxy_header: None,
            session: "SID".into(),
            ttl: 6,
            tls: false,
            is_private: true,
            suite: None,
            certificate: Default::default(),
            name: None,
            hello: Hello::default(),
            forward: Vec::new(),
        }
    }

    /// The port that a backend is told. A Unix socket has none, a load balancer may send 0, and Dovecot refuses that.
    pub(crate) fn client_port(&self) -> Option<u16> {
        Some(self.client.port()).filter(|&port| port != 0)
    }

    /// XCLIENT outside SMTP, as far as it is about the connection.
    pub(crate) fn xclient(&self) -> String {
        let port = self.client_port().map(|port| format!(" PORT={port}"));
        format!(
            "XCLIENT ADDR={}{} SESSION={} TTL={} CLIENT-TRANSPORT={}",
            self.client.ip().to_canonical(),
            port.unwrap_or_default(),
            self.session,
            self.ttl,
            self.transport(),
        )
    }

    /// The client's transport, in the words of `x-client-transport`.
    pub(crate) fn transport(&self) -> &'static str {
        if self.tls { "TLS" } else { "insecure" }
    }
}

#[test]
fn port_0_is_left_out_of_xclient() {
    let mut origin = Origin::sample();
    assert!(
        origin
            .xclient()
            .contains("ADDR=192.0.2.7 PORT=51322 SESSION")
    );
    origin.client.set_port(0);
    assert!(origin.xclient().contains("ADDR=192.0.2.7 SESSION"));
}

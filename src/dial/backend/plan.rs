//! How a backend is reached.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use rustls::ClientConfig;

use super::BackendTrust;
use homing_settings::backend_tls::Endpoint;
use homing_wire::identity::BackendId;
use homing_wire::identity::BackendService;

/// All that the settings and the auth service have decided about one connection.
#[derive(Clone, Debug)]
pub struct DialPlan {
    /// The backend to connect to. Only the [`Dialer`](super::Dialer) makes an address of it.
    pub backend: BackendId,
    /// The port of the service there.
    pub port: u16,
    /// The address to connect from. `None`: the dialer chooses.
    pub source: Option<IpAddr>,
    /// What the backend expects first.
    pub header: ProxyHeader,
    /// When TLS begins.
    pub tls: TlsPlan,
}

impl DialPlan {
    /// A bare TCP connection to a service of a backend.
    pub fn plain(service: BackendService) -> DialPlan {
        DialPlan {
            backend: service.id(),
            port: service.port(),
            source: None,
            header: ProxyHeader::None,
            tls: TlsPlan::Never,
        }
    }
}

/// What a backend is told before anything else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ProxyHeader {
    /// Nothing: the backend expects no header.
    None,
    /// The connection is Homing's own.
    Local,
    /// The client's address, and the address to which it has connected.
    Client(SocketAddr, SocketAddr),
}

/// When TLS with a backend begins.
#[derive(Clone, Debug, Default)]
pub enum TlsPlan {
    /// The connection stays in plain text.
    #[default]
    Never,
    /// TLS begins when the dialogue has agreed on STARTTLS.
    OnRequest(UpstreamTls),
    /// TLS begins with the first byte behind the PROXY header.
    Implicit(UpstreamTls),
}

/// How a backend's certificate is judged.
#[derive(Clone, Debug)]
pub struct UpstreamTls {
    /// Which certificates are accepted.
    pub verification: Verification,
    /// The name that the certificate must have. `None`: it must have the address that was dialled.
    pub name: Option<Box<str>>,
}

/// Which certificates a connection accepts.
#[derive(Clone, Debug)]
pub enum Verification {
    /// Accepts the certificates that this TLS configuration accepts.
    By(Arc<ClientConfig>),
    /// Accepts the certificates that are trusted for this backend port. Exceptions apply by the address that is dialled,
    /// which DNS may change until then. Boxed, so that a login stays small.
    Of(Box<(Arc<BackendTrust>, BackendService)>),
}

impl Verification {
    /// How `trust` verifies a service of a backend.
    pub fn of(trust: &Arc<BackendTrust>, service: BackendService) -> Verification {
        if service.id().is_named() {
            return Verification::Of(Box::new((Arc::clone(trust), service)));
        }
        let address = Some(service.id().default_locator());
        let client = trust.client(Endpoint { service, address });
        Verification::By(Arc::clone(&client.config))
    }

    pub(super) fn config_at(self, peer: IpAddr) -> Arc<ClientConfig> {
        match self {
            Verification::By(config) => config,
            Verification::Of(named) => {
                let (trust, service) = *named;
                let address = Some(peer);
                Arc::clone(&trust.client(Endpoint { service, address }).config)
            }
        }
    }
}

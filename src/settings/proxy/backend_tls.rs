//! Which backends need TLS and a trusted certificate: all, but for the exceptions that the settings make.

use std::borrow::Cow;
use std::net::{IpAddr, Ipv4Addr};
use std::path::PathBuf;

use homing_core::locators::Locators;
use homing_wire::identity::BackendService;
use homing_wire::tls::TlsPolicy;
use ipnet::IpNet;

use crate::tier::network::Network;
use crate::{BackendList, BackendTls, Certificate, Config};

/// One port of a backend, with the address at which it is dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The backend and its port.
    pub service: BackendService,
    /// `None`: a named backend has no address now.
    pub address: Option<IpAddr>,
}

impl Endpoint {
    /// The endpoint of a service by the present addresses of named backends.
    #[inline]
    pub fn of(service: BackendService, locators: &Locators) -> Endpoint {
        let address = locators.of(service.id());
        Endpoint { service, address }
    }
}

/// The exceptions for the backends of one tag. A value that is borrowed from its [`Config`] costs a login nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsExceptions<'a> {
    listed: Cow<'a, BackendList>,
    own_networks: Cow<'a, [IpNet]>,
    mode: BackendTls,
    requires_valid_cert: bool,
    names_ca: bool,
}

// Each login asks, and this crate is compiled without optimisation.
impl TlsExceptions<'_> {
    /// Whether a port that offers no STARTTLS may be used without TLS. An operator who names a CA or demands STARTTLS
    /// means this machine too.
    #[inline]
    pub fn allows_clear_text(&self, endpoint: Endpoint) -> bool {
        let is_demanded =
            self.mode == BackendTls::StartTls || self.names_ca && self.requires_valid_cert;
        self.is_listed(endpoint) || !is_demanded && self.is_own(endpoint)
    }

    /// Whether the certificate at this port must come from a CA, or have a pinned key.
    #[inline]
    pub fn verifies(&self, endpoint: Endpoint) -> bool {
        self.requires_valid_cert
            && (self.names_ca || !self.is_own(endpoint) && !self.is_listed(endpoint))
    }

    /// Whether `mail_backends_without_tls` covers this port.
    #[inline]
    pub fn is_listed(&self, endpoint: Endpoint) -> bool {
        self.listed.covers(endpoint.service, endpoint.address)
    }

    #[inline]
    fn is_own(&self, endpoint: Endpoint) -> bool {
        endpoint.address.is_some_and(|address| {
            let address = address.to_canonical();
            address.is_loopback() || self.own_networks.iter().any(|own| own.contains(&address))
        })
    }

    fn into_owned(self) -> TlsExceptions<'static> {
        TlsExceptions {
            listed: Cow::Owned(self.listed.into_owned()),
            own_networks: Cow::Owned(self.own_networks.into_owned()),
            ..self
        }
    }
}

/// All settings by which the certificates of one tag's backends are judged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TrustSettings {
    /// The backends that need no TLS, or no trusted certificate.
    pub exceptions: TlsExceptions<'static>,
    /// `ssl_client_ca_file`.
    pub ca_file: Option<PathBuf>,
    /// `ssl_client_ca_dir`. Without both the system's CAs apply.
    pub ca_dir: Option<PathBuf>,
    /// The file of `homing backend trust`, which need not exist.
    pub pin_file: Option<PathBuf>,
    /// The versions, suites and groups.
    pub policy: TlsPolicy,
    /// The certificate that Homing shows.
    pub certificate: Option<Certificate>,
}

impl Config {
    /// Whether `ssl_client_ca_file` or `ssl_client_ca_dir` replaces the system's CAs.
    #[inline]
    pub fn names_ca(&self) -> bool {
        self.ssl_client_ca_file.is_some() || self.ssl_client_ca_dir.is_some()
    }

    /// The exceptions for the backends that these settings reach.
    #[inline]
    pub fn tls_exceptions(&self) -> TlsExceptions<'_> {
        TlsExceptions {
            listed: Cow::Borrowed(&self.mail_backends_without_tls),
            own_networks: Cow::Borrowed(&self.own_networks),
            mode: self.mail_backend_tls,
            requires_valid_cert: self.ssl_client_require_valid_cert,
            names_ca: self.names_ca(),
        }
    }

    /// How the certificates of the backends that these settings reach are judged.
    pub fn trust_settings(&self) -> TrustSettings {
        TrustSettings {
            exceptions: self.tls_exceptions().into_owned(),
            ca_file: self.ssl_client_ca_file.clone(),
            ca_dir: self.ssl_client_ca_dir.clone(),
            pin_file: self.pin_file.clone(),
            policy: self.tls_policy(),
            certificate: self.certificate_for_backends(),
        }
    }
}

/// This machine's addresses. The interfaces do not show what a local route adds, so each configured server is asked for.
pub(crate) fn own_networks(config: &Config, network: &dyn Network) -> Vec<IpNet> {
    let mut own = network.own_networks();
    let backends = config
        .director_mail_servers
        .iter()
        .map(|backend| backend.id);
    let relays = config
        .listeners
        .iter()
        .flat_map(|listener| &listener.backends);
    let servers = backends.chain(relays.map(|relay| relay.address.id()));
    for address in servers
        .filter(|id| !id.is_named())
        .map(|id| id.default_locator().to_canonical())
    {
        // A socket can also be bound to these.
        let is_group = address.is_multicast() || address == Ipv4Addr::BROADCAST;
        if !is_group
            && own.iter().all(|known| !known.contains(&address))
            && network.is_local(address)
        {
            own.push(address.into());
        }
    }
    own
}

#[test]
fn only_own_and_listed_backends_do_without_tls_or_a_trusted_certificate() {
    use crate::tier::network::Anything;
    const CA: &str = "ssl_client_ca_file = '/ca'";
    const ANY: &str = "ssl_client_require_valid_cert = false";
    const STARTTLS: &str = "mail_backend_tls = 'starttls'";
    let (other, listed, own, loopback) = ("10.2.0.11", "10.2.0.12", "10.1.0.2", "127.0.0.9");
    for (line, address, allows_clear_text, verifies) in [
        ("", other, false, true),
        ("", listed, true, false),
        ("", own, true, false),
        ("", loopback, true, false),
        (CA, other, false, true),
        (CA, listed, true, true),
        (CA, own, false, true),
        (ANY, other, false, false),
        (ANY, own, true, false),
        (STARTTLS, listed, true, false),
        (STARTTLS, own, false, false),
    ] {
        let text = format!("backends = '{other}'\nmail_backends_without_tls = '{listed}'\n{line}");
        let loaded = crate::parse("t".as_ref(), &text, &Anything, &crate::Sockets::Unseen);
        let mut config = loaded.unwrap().settings;
        config.own_networks = vec!["10.1.0.2/32".parse().unwrap()];
        let service = format!("{address}:143").parse().unwrap();
        let endpoint = Endpoint::of(service, &Locators::default());
        let exceptions = config.tls_exceptions();
        assert_eq!(
            (
                exceptions.allows_clear_text(endpoint),
                exceptions.verifies(endpoint)
            ),
            (allows_clear_text, verifies),
            "{line} {address}"
        );
    }
}

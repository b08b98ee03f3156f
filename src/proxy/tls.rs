//! Configurations of TLS towards clients and backends, by the policy of the settings.

use std::net::SocketAddr;
use std::path::Path;
use std::sync::Arc;

use homing_mail::hello::{groups, is_of_wolfssl};
use homing_net::chain::Chain;
use homing_net::key_exchange::{ServerConfigs, allowed_by};
use homing_net::trust::{self, MAX_PEM, read_bytes};
use homing_settings::{Certificate, Config, SslOptions};
use homing_wire::tls::TlsPolicy;
use rustls::pki_types::CertificateDer;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, ServerConfig, SignatureAlgorithm};

use crate::certificate_set::CertificateSet;
use crate::certificates::Certificates;
use crate::config::{ServiceBuilder, SetupError};
use crate::tickets::{TicketKeys, Ticketer};

/// Why a provider can be used.
pub(super) const POLICY_IS_VALID: &str = "the settings leave a suite and a group";

/// TLS for clients. A resumed session needs no signature, and in TLS 1.2 no key exchange either.
pub(super) fn server(
    certificates: &Arc<Certificates>,
    tickets: &Arc<TicketKeys>,
    policy: &TlsPolicy,
) -> ServerConfigs {
    let configure = |provider| {
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(certificates.clone());
        config.ticketer = Ticketer::new(tickets, policy);
        // A client has several connections, and each of them brings one.
        config.send_tls13_tickets = 1;
        Ok(config)
    };
    ServerConfigs::with_policy(policy, configure).expect(POLICY_IS_VALID)
}

impl ServiceBuilder {
    /// The `ssl_options` of the listener with this address. `None`: it has none of its own.
    pub(super) fn ssl_options(&self, listener: Option<SocketAddr>) -> Option<SslOptions> {
        self.listener(listener?)?.ssl_options
    }

    /// TLS that asks for no certificate, for a listener with these options of its own and these ALPN names.
    pub(super) fn server_with(&self, options: Option<SslOptions>, names: &[&str]) -> ServerConfigs {
        let server = self.server.with_alpn(names);
        match options.unwrap_or(self.config.ssl_options) {
            SslOptions::None => server,
            SslOptions::NoTicket => server.without_tickets(),
        }
    }
}

/// The configuration for the client that has sent this ClientHello.
///
/// wolfSSL gets no ticket in TLS 1.3. Common builds of it close the connection if a ticket's nonce has more than 8
/// bytes, and rustls always sends 32.
pub(super) fn for_hello(configs: &ServerConfigs, hello: &[u8]) -> Arc<ServerConfig> {
    let mut config = configs.for_groups(groups(hello).into_iter());
    if is_of_wolfssl(hello) {
        Arc::make_mut(&mut config).send_tls13_tickets = 0;
    }
    config
}

/// Whether `ssl_cipher_list` leaves a suite for one of the certificates in `set`, or for the self-signed one.
///
/// # Errors
/// No client could use TLS 1.2, though `ssl_min_protocol` allows it.
pub fn check_suites(config: &Config, set: &CertificateSet) -> Result<(), SetupError> {
    let mut keys = Vec::from_iter(set.iter().map(|it| it.key.key.algorithm()));
    if config.ssl_server_cert_file.is_empty() {
        keys.push(SignatureAlgorithm::ECDSA);
    }
    let mut suites = allowed_by(&config.tls_policy()).cipher_suites.clone();
    suites.retain(|it| it.tls13().is_none());
    let fits = |key: &SignatureAlgorithm| {
        suites
            .iter()
            .any(|it| it.usable_for_signature_algorithm(*key))
    };
    match keys.first() {
        None => Ok(()),
        Some(_) if suites.is_empty() || keys.iter().any(fits) => Ok(()),
        Some(SignatureAlgorithm::RSA) => Err(SetupError::NoSuite("RSA")),
        Some(_) => Err(SetupError::NoSuite("ECDSA")),
    }
}

/// TLS with a server. It is shown `certificate` if it asks. Without `authorities` any certificate of its own will do.
///
/// # Errors
/// The files of `certificate` cannot be used, or none of the authorities.
pub fn client(
    policy: &TlsPolicy,
    certificate: Option<&Certificate>,
    authorities: Option<Vec<CertificateDer<'static>>>,
) -> Result<ClientConfig, SetupError> {
    let config = trust::client(allowed_by(policy), authorities);
    let mut config = config.ok_or(SetupError::NoAuthority)?;
    if let Some(files) = certificate {
        config.client_auth_cert_resolver = Arc::new(SingleCertAndKey::from(read_key(files)?));
    }
    Ok(config)
}

fn read_key(Certificate { cert, key }: &Certificate) -> Result<CertifiedKey, SetupError> {
    const CERT: &str = "ssl_client_cert_file";
    let of_key = if key == cert {
        CERT
    } else {
        "ssl_client_key_file"
    };
    let read = |setting, file: &Path| {
        read_bytes(file, MAX_PEM).map_err(|why| SetupError::file(setting, file, why))
    };
    match Chain::of(cert.display(), &read(CERT, cert)?, &read(of_key, key)?) {
        Ok(chain) => Ok(chain.key),
        Err(why) if why.is_of_key() => Err(SetupError::file(of_key, key, why)),
        Err(why) => Err(SetupError::file(CERT, cert, why)),
    }
}

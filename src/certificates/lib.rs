//! The certificates for mail clients, and the TLS configuration that serves them.
//!
//! | module | what it does |
//! |---|---|
//! | `certificates` | renewals |
//! | `certificate_set` | the choice for a client |
//! | `certificate_files` | the files |
//! | `certificate_pattern` | paths with `*`, and the search for their files |
//! | `certificate_check` | reads them all, for `homing check` |
//! | `scanner` | notices which files have changed |
//! | `admission` | leaves out what does not fit below a cap on memory |
//! | `pace` | lets sessions use the CPU during work on all certificates |
//! | `keys` | keys that are loaded at their first use |
//! | `resolver` | gives a handshake its certificate |
//! | `default_certificate` | which one clients without SNI get |
//! | `own_certificate` | that of a proxy whose settings have none |
//! | `client_authorities` | the CAs and CRLs of clients' certificates |
//! | `status` | what operators see of certificates, CRLs and TLS checks |
//! | `watch` | the list of all certificates in use, also those of other layers |
//! | `tickets` | the keys of session tickets |

pub mod admission;
pub mod certificate_check;
pub mod certificate_files;
pub mod certificate_pattern;
pub mod certificate_set;
pub mod certificates;
pub mod client_authorities;
mod default_certificate;
pub mod keys;
pub mod own_certificate;
mod pace;
pub mod resolver;
pub mod scanner;
pub mod status;
pub mod tickets;
pub mod watch;

use std::sync::Arc;

use homing_mail::hello::{groups, is_of_wolfssl};
use homing_settings::Config;
use homing_tls::key_exchange::{ServerConfigs, allowed_by};
use homing_wire::tls::TlsPolicy;
use rustls::{ServerConfig, SignatureAlgorithm};

use crate::certificate_set::CertificateSet;
use crate::resolver::Resolver;
use crate::tickets::{TicketKeys, Ticketer};
use homing_settings::files::SetupError;

/// Why a provider can be used.
const POLICY_IS_VALID: &str = "the settings leave a suite and a group";

/// TLS for clients. A resumed session needs no signature, and in TLS 1.2 no key exchange either.
pub fn server(
    certificates: &Arc<Resolver>,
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

/// The configuration for the client that has sent this ClientHello.
///
/// wolfSSL gets no ticket in TLS 1.3. Common builds of it close the connection if a ticket's nonce has more than 8
/// bytes, and rustls always sends 32.
pub fn for_hello(configs: &ServerConfigs, hello: &[u8]) -> Arc<ServerConfig> {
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
    let mut keys = Vec::from_iter(set.fallbacks().iter().map(|one| one.kind.algorithm()));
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

//! TLS towards clients.

use std::sync::Arc;

use rustls::ServerConfig;
use rustls::server::ProducesTickets;

use crate::certificates::Certificates;
use homing_net::key_exchange::ServerConfigs;

/// TLS 1.2 and 1.3 for clients. A resumed session needs no signature, and in TLS 1.2 no key exchange either.
///
/// # Errors
/// The library has none of the versions that it says it has.
pub fn server(
    certificates: Arc<Certificates>,
    ticketer: &Arc<dyn ProducesTickets>,
) -> Result<ServerConfigs, rustls::Error> {
    let configure = |provider| {
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_no_client_auth()
            .with_cert_resolver(certificates.clone());
        config.ticketer = Arc::clone(ticketer);
        // A client has several connections, and each of them brings one.
        config.send_tls13_tickets = 1;
        Ok(config)
    };
    ServerConfigs::new(configure)
}

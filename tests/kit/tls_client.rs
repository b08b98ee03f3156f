//! Homing's TLS as a client, for tests that connect to a server.

use homing_tls::key_exchange::all_groups;
use homing_tls::trust::client;
use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;

/// Accepts any certificate.
pub fn trusting() -> ClientConfig {
    client(all_groups(), None).expect("no CA is needed")
}

/// Accepts certificates that come from these CAs, or are self-signed and among them. `None`: none of them can be used.
pub fn verifying(authorities: Vec<CertificateDer<'static>>) -> Option<ClientConfig> {
    client(all_groups(), Some(authorities))
}

//! Gives a handshake its certificate.

use std::sync::{Arc, OnceLock};

use homing_os::clock;
use homing_tls::skim::KeyKind;
use parking_lot::RwLock;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;

use crate::certificate_set::CertificateSet;

/// The certificates that clients are shown.
#[derive(Debug)]
pub struct Resolver {
    /// Serves if no configured file is usable.
    pub self_signed: CertificateSet,
    /// Set before the first client comes. The writer locks it for one file at a time.
    pub configured: OnceLock<Arc<RwLock<CertificateSet>>>,
}

impl ResolvesServerCert for Resolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let offered = hello.signature_schemes();
        let can_sign = |kind: KeyKind| kind.schemes().iter().any(|scheme| offered.contains(scheme));
        let configured = self.configured.get().map(|set| set.read());
        let set = configured
            .as_deref()
            .filter(|set| !set.is_empty())
            .unwrap_or(&self.self_signed);
        set.choose(hello.server_name(), can_sign, clock::real())?
            .key
            .for_handshake()
    }
}

//! Chooses the group of the TLS key exchange.
//!
//! A rustls server prefers P-384 to X25519 and P-256, whatever the configured order. Common clients list P-384 but send
//! no key share for it. That would cost a second round trip, and seven times the CPU time. So a server offers P-384
//! only to a client that lists neither of the others.

use std::sync::Arc;

use rustls::crypto::ring::{self, kx_group};
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::{Error, ServerConfig};

/// The groups that are cheap to compute.
static FAST: [&dyn SupportedKxGroup; 2] = [kx_group::X25519, kx_group::SECP256R1];

/// A provider with the fast groups, then P-384. A client sends its key share for X25519.
pub fn all_groups() -> Arc<CryptoProvider> {
    provider([&FAST[..], &[kx_group::SECP384R1]].concat())
}

#[expect(deprecated, reason = "ring has no post-quantum group")]
fn provider(kx_groups: Vec<&'static dyn SupportedKxGroup>) -> Arc<CryptoProvider> {
    Arc::new(CryptoProvider {
        kx_groups,
        ..ring::default_provider()
    })
}

/// One server's configuration with and without P-384.
#[derive(Clone, Debug)]
pub struct ServerConfigs {
    fast: Arc<ServerConfig>,
    all: Arc<ServerConfig>,
}

impl ServerConfigs {
    /// Calls `configure` for each of the two providers.
    ///
    /// # Errors
    /// Those of `configure`.
    pub fn new(
        configure: impl Fn(Arc<CryptoProvider>) -> Result<ServerConfig, Error>,
    ) -> Result<ServerConfigs, Error> {
        Ok(ServerConfigs {
            fast: Arc::new(configure(provider(FAST.to_vec()))?),
            all: Arc::new(configure(all_groups())?),
        })
    }

    /// The configuration for a client that lists these groups, by their IANA numbers.
    pub fn for_groups(&self, mut listed: impl Iterator<Item = u16>) -> Arc<ServerConfig> {
        let is_fast = |group| FAST.iter().any(|it| u16::from(it.name()) == group);
        match listed.any(is_fast) {
            true => Arc::clone(&self.fast),
            false => Arc::clone(&self.all),
        }
    }
}

//! Chooses the group of the TLS key exchange, and the order of the cipher suites.
//!
//! A rustls server prefers P-384 to X25519 and P-256, whatever the configured order. Common clients list P-384 but send
//! no key share for it. That would cost a second round trip, and more than twice the CPU time. So a server offers the
//! larger curves only to a client that lists neither of the others.

use std::sync::Arc;

use homing_wire::tls::TlsPolicy;
use rustls::crypto::aws_lc_rs::{default_provider, kx_group};
use rustls::crypto::{CryptoProvider, SupportedKxGroup};
use rustls::server::ProducesTickets;
use rustls::{CipherSuite, Error, ServerConfig};

type Groups = &'static [&'static dyn SupportedKxGroup];

/// Preferred to all others. TLS 1.2 does not have it.
static POST_QUANTUM: Groups = &[kx_group::X25519MLKEM768];
/// The classical groups that are cheap to compute.
static FAST: Groups = &[kx_group::X25519, kx_group::SECP256R1];
/// The slow groups, for peers that have no other.
static SLOW: Groups = &[kx_group::SECP384R1, &crate::p521::P521];

/// Offered first, as browsers do. CPUs have instructions for its SHA-256, and few for the SHA-384 of AES-256.
const FIRST_SUITE: CipherSuite = CipherSuite::TLS13_AES_128_GCM_SHA256;

/// A provider with all groups. A client sends key shares for X25519MLKEM768 and X25519, so both take one round trip.
pub fn all_groups() -> Arc<CryptoProvider> {
    allowed_by(&TlsPolicy::default())
}

/// [`all_groups`] without the suites and groups that `policy` excludes.
pub fn allowed_by(policy: &TlsPolicy) -> Arc<CryptoProvider> {
    provider(&[POST_QUANTUM, FAST, SLOW], policy)
}

fn provider(groups: &[Groups], policy: &TlsPolicy) -> Arc<CryptoProvider> {
    let mut provider = CryptoProvider {
        kx_groups: groups.concat(),
        ..default_provider()
    };
    crate::key_schedule::install(&mut provider);
    let (groups, suites) = (&mut provider.kx_groups, &mut provider.cipher_suites);
    groups.retain(|it| !policy.excluded_groups.contains(&it.name().into()));
    suites.retain(|it| !policy.excluded_suites.contains(&it.suite().into()));
    suites.sort_by_key(|it| it.suite() != FIRST_SUITE);
    Arc::new(provider)
}

/// Whether `provider` has this group, and it is one of [`FAST`].
fn has_fast(provider: &CryptoProvider, group: u16) -> bool {
    let is_it = |it: &&dyn SupportedKxGroup| u16::from(it.name()) == group;
    FAST.iter().any(is_it) && provider.kx_groups.iter().any(is_it)
}

/// One server's configuration with and without the larger curves.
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
        ServerConfigs::with_policy(&TlsPolicy::default(), configure)
    }

    /// As [`ServerConfigs::new`], without what `policy` excludes.
    ///
    /// # Errors
    /// Those of `configure`.
    pub fn with_policy(
        policy: &TlsPolicy,
        configure: impl Fn(Arc<CryptoProvider>) -> Result<ServerConfig, Error>,
    ) -> Result<ServerConfigs, Error> {
        let (fast, all) = (provider(&[POST_QUANTUM, FAST], policy), allowed_by(policy));
        // A provider needs a group. No client gets this one then.
        let fast = match fast.kx_groups.is_empty() {
            true => Arc::clone(&all),
            false => fast,
        };
        let for_provider = |provider| {
            let mut config = configure(provider)?;
            (config.enable_secret_extraction, config.key_log) = (true, crate::records::key_log());
            Ok::<_, Error>(Arc::new(config))
        };
        Ok(ServerConfigs {
            fast: for_provider(fast)?,
            all: for_provider(all)?,
        })
    }

    /// A copy of the configurations for a protocol with these ALPN names. A client that offers only other names is
    /// refused.
    pub fn with_alpn(&self, names: &[&str]) -> ServerConfigs {
        self.changed(|config| {
            config.alpn_protocols = names.iter().map(|name| name.as_bytes().to_vec()).collect();
        })
    }

    /// A copy of the configurations for clients that neither get session tickets nor may use any.
    pub fn without_tickets(&self) -> ServerConfigs {
        self.changed(|config| {
            config.ticketer = Arc::new(NoTickets);
            config.send_tls13_tickets = 0;
        })
    }

    fn changed(&self, change: impl Fn(&mut ServerConfig)) -> ServerConfigs {
        let copy = |config: &ServerConfig| {
            let mut config = config.clone();
            change(&mut config);
            Arc::new(config)
        };
        ServerConfigs {
            fast: copy(&self.fast),
            all: copy(&self.all),
        }
    }

    /// The configuration for a client that lists these groups, by their IANA numbers.
    pub fn for_groups(&self, mut listed: impl Iterator<Item = u16>) -> Arc<ServerConfig> {
        match listed.any(|group| has_fast(self.fast.crypto_provider(), group)) {
            true => Arc::clone(&self.fast),
            false => Arc::clone(&self.all),
        }
    }
}

/// Turns tickets off. rustls keeps its own such type private.
#[derive(Debug)]
struct NoTickets;

impl ProducesTickets for NoTickets {
    fn enabled(&self) -> bool {
        false
    }

    fn lifetime(&self) -> u32 {
        0
    }

    fn encrypt(&self, _: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn decrypt(&self, _: &[u8]) -> Option<Vec<u8>> {
        None
    }
}

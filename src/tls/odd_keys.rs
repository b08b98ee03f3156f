//! Lets a server of TLS 1.2 use an Ed448 or Brainpool key, for a client that accepts any certificate.
//!
//! TLS 1.3 needs only the signature schemes of `verifier`. In TLS 1.2 the cipher suite must allow Ed448, and the client
//! must list the curve of the server's key among its groups.

use std::sync::LazyLock;

use rustls::crypto::{ActiveKeyExchange, CipherSuiteCommon, CryptoProvider, SupportedKxGroup};
use rustls::{
    Error, NamedGroup, PeerIncompatible, ProtocolVersion, SignatureScheme, SupportedCipherSuite,
    Tls12CipherSuite,
};

/// brainpoolP256r1, brainpoolP384r1 and brainpoolP512r1.
static BRAINPOOL: [KeyCurve; 3] = [KeyCurve(26), KeyCurve(27), KeyCurve(28)];

/// A curve that is listed for the server's key alone. It stands last, so servers exchange keys in another group.
#[derive(Debug)]
struct KeyCurve(u16);

impl SupportedKxGroup for KeyCurve {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        Err(PeerIncompatible::NoKxGroupsInCommon.into())
    }

    fn name(&self) -> NamedGroup {
        self.0.into()
    }

    fn usable_for_version(&self, version: ProtocolVersion) -> bool {
        version == ProtocolVersion::TLSv1_2
    }
}

/// `provider` with these curves, and with Ed448 in its suites for ECDSA.
pub(crate) fn allow(provider: &CryptoProvider) -> CryptoProvider {
    static WITH_ED448: LazyLock<Vec<Tls12CipherSuite>> = LazyLock::new(|| {
        let all = rustls::crypto::aws_lc_rs::ALL_CIPHER_SUITES.iter();
        all.filter_map(with_ed448).collect()
    });
    let mut provider = provider.clone();
    for suite in &mut provider.cipher_suites {
        let mut wider = WITH_ED448.iter();
        if let Some(wider) = wider.find(|it| it.common.suite == suite.suite()) {
            *suite = wider.into();
        }
    }
    let curves = BRAINPOOL.iter().map(|it| it as &dyn SupportedKxGroup);
    // rustls sends a key share for the first classical group, and that must not be one of these.
    let mut groups = provider.kx_groups.iter();
    if groups.any(|it| it.usable_for_version(ProtocolVersion::TLSv1_2)) {
        provider.kx_groups.extend(curves);
    }
    provider
}

fn with_ed448(suite: &SupportedCipherSuite) -> Option<Tls12CipherSuite> {
    let SupportedCipherSuite::Tls12(suite) = *suite else {
        return None;
    };
    let is_for_curves = suite.sign.contains(&SignatureScheme::ED25519);
    is_for_curves.then(|| Tls12CipherSuite {
        common: CipherSuiteCommon { ..suite.common },
        sign: [suite.sign, &[SignatureScheme::ED448]].concat().leak(),
        ..*suite
    })
}

#[test]
fn a_client_with_a_hybrid_group_alone_begins_its_handshake() {
    let mut provider = CryptoProvider::clone(&crate::key_exchange::all_groups());
    provider.kx_groups.truncate(1);
    provider.cipher_suites.retain(|it| it.tls13().is_some());
    let config = crate::trust::client(provider.into(), None).unwrap();
    rustls::ClientConnection::new(config.into(), "mail.example".try_into().unwrap()).unwrap();
}

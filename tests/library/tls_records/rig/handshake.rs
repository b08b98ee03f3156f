//! Handshakes without chance: random numbers, key exchange and signatures are constants. So the bytes of a peer can be
//! recorded once, and give the same keys to every session that hears them.

use std::sync::{Arc, LazyLock, OnceLock};

use homing::tls::key_exchange::{ServerConfigs, all_groups};
use homing::tls::{Tls, TlsSession, trust};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::aws_lc_rs::ALL_CIPHER_SUITES;
use rustls::crypto::{
    ActiveKeyExchange, CryptoProvider, GetRandomFailed, SecureRandom, SharedSecret,
    SupportedKxGroup,
};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::{CertifiedKey, Signer, SigningKey, SingleCertAndKey};
use rustls::{
    ClientConnection, Connection, DigitallySignedStruct, Error, KeyLog, NamedGroup, ServerConfig,
    ServerConnection, SignatureAlgorithm, SignatureScheme, SupportedCipherSuite,
};

use super::Keys;

#[derive(Debug)]
struct Constant;

impl SecureRandom for Constant {
    fn fill(&self, bytes: &mut [u8]) -> Result<(), GetRandomFailed> {
        bytes.fill(7);
        Ok(())
    }
}

impl SupportedKxGroup for Constant {
    fn start(&self) -> Result<Box<dyn ActiveKeyExchange>, Error> {
        Ok(Box::new(Constant))
    }

    fn name(&self) -> NamedGroup {
        NamedGroup::X25519
    }
}

impl ActiveKeyExchange for Constant {
    fn complete(self: Box<Self>, _: &[u8]) -> Result<SharedSecret, Error> {
        Ok([8; 32][..].into())
    }

    fn pub_key(&self) -> &[u8] {
        &[9; 32]
    }

    fn group(&self) -> NamedGroup {
        NamedGroup::X25519
    }
}

type Valid = Result<HandshakeSignatureValid, Error>;

impl ServerCertVerifier for Constant {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Valid {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Valid {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        [true, false]
            .map(|it| ConstantKey { is_rsa: it }.scheme())
            .into()
    }
}

#[derive(Clone, Copy, Debug)]
struct ConstantKey {
    is_rsa: bool,
}

impl SigningKey for ConstantKey {
    fn choose_scheme(&self, _: &[SignatureScheme]) -> Option<Box<dyn Signer>> {
        Some(Box::new(*self))
    }

    fn algorithm(&self) -> SignatureAlgorithm {
        match self.is_rsa {
            true => SignatureAlgorithm::RSA,
            false => SignatureAlgorithm::ECDSA,
        }
    }
}

impl Signer for ConstantKey {
    fn sign(&self, _: &[u8]) -> Result<Vec<u8>, Error> {
        Ok(vec![1])
    }

    fn scheme(&self) -> SignatureScheme {
        match self.is_rsa {
            true => SignatureScheme::RSA_PSS_SHA256,
            false => SignatureScheme::ECDSA_NISTP256_SHA256,
        }
    }
}

/// The first traffic secrets of the client and of the server.
#[derive(Debug, Default)]
struct Secrets([OnceLock<Vec<u8>>; 2]);

impl KeyLog for Secrets {
    fn log(&self, label: &str, _: &[u8], secret: &[u8]) {
        if label.ends_with("_SECRET_0") {
            self.0[usize::from(label.starts_with("SERVER"))].get_or_init(|| secret.to_vec());
        }
    }
}

/// With Homing's configuration, but for all that depends on chance. `log` replaces its key log.
fn connection(
    suite: SupportedCipherSuite,
    is_client: bool,
    log: Option<Arc<dyn KeyLog>>,
) -> Connection {
    let provider = Arc::new(CryptoProvider {
        cipher_suites: vec![suite],
        kx_groups: vec![&Constant],
        secure_random: &Constant,
        ..CryptoProvider::clone(&all_groups())
    });
    if is_client {
        let mut config = trust::client(provider, None).unwrap();
        config
            .dangerous()
            .set_certificate_verifier(Arc::new(Constant));
        config.key_log = log.unwrap_or(config.key_log);
        let name = "localhost".try_into().unwrap();
        return ClientConnection::new(config.into(), name).unwrap().into();
    }
    let is_rsa = !suite.usable_for_signature_algorithm(SignatureAlgorithm::ECDSA);
    let key = CertifiedKey::new(vec![vec![1].into()], Arc::new(ConstantKey { is_rsa }));
    let builder =
        ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let builder = builder.unwrap().with_no_client_auth();
    let config = builder.with_cert_resolver(Arc::new(SingleCertAndKey::from(key)));
    let configs = ServerConfigs::new(|_| Ok(config.clone())).unwrap();
    let mut config = ServerConfig::clone(&configs.for_groups(std::iter::empty()));
    config.key_log = log.unwrap_or(config.key_log);
    ServerConnection::new(config.into()).unwrap().into()
}

/// Moves all that one side has to send, and returns it.
fn pass(from: &mut Connection, to: &mut Connection) -> Vec<u8> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    if !bytes.is_empty() {
        assert_eq!(to.read_tls(&mut &bytes[..]).unwrap(), bytes.len());
        to.process_new_packets().unwrap();
    }
    bytes
}

/// A suite, Homing's role, and what its peer has after the handshake.
pub struct Setup {
    /// The only one that both sides offer.
    pub suite: SupportedCipherSuite,
    /// Homing is the client: the peer is a backend.
    pub is_client: bool,
    /// All that the peer sends in the handshake, and its tickets.
    pub handshake: Vec<u8>,
    /// The keys with which the peer seals.
    pub sends: Keys,
    /// The keys with which the peer opens.
    pub hears: Keys,
}

impl Setup {
    fn record(suite: SupportedCipherSuite, is_client: bool) -> Setup {
        let secrets = Arc::new(Secrets::default());
        let mut ours = connection(suite, is_client, None);
        let mut peer = connection(suite, !is_client, Some(secrets.clone()));
        let mut handshake = Vec::new();
        for _ in 0..4 {
            pass(&mut ours, &mut peer);
            handshake.extend(pass(&mut peer, &mut ours));
        }
        let extracted = peer.dangerous_extract_secrets().unwrap();
        let secret = |of_server: bool| secrets.0[usize::from(of_server)].get().cloned();
        Setup {
            suite,
            is_client,
            handshake,
            sends: Keys::new(extracted.tx, secret(is_client)),
            hears: Keys::new(extracted.rx, secret(!is_client)),
        }
    }

    /// Whether the suite is one of TLS 1.3.
    pub fn is_tls13(&self) -> bool {
        self.suite.tls13().is_some()
    }

    /// Homing's side before the handshake, in rustls. `log` replaces its key log.
    pub fn session(&self, log: Option<Arc<dyn KeyLog>>) -> TlsSession {
        TlsSession::new(Tls::new(connection(self.suite, self.is_client, log)))
    }
}

/// The nine suites in both roles.
pub fn all_setups() -> &'static [Setup] {
    static ALL: LazyLock<Vec<Setup>> = LazyLock::new(|| {
        let both = |&suite| [false, true].map(|is_client| Setup::record(suite, is_client));
        ALL_CIPHER_SUITES.iter().flat_map(both).collect()
    });
    &ALL
}

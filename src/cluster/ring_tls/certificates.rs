//! The certificates of `director_ring_tls_*`: read, checked against each other, and made into what
//! rustls needs for both ends of a connection.

use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use homing_wire::words::counted;
use rustls::client::{
    Resumption, WebPkiServerVerifier, verify_server_cert_signed_by_trust_anchor, verify_server_name,
};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, Error, RootCertStore,
    ServerConfig, SignatureScheme, version,
};

use super::fault::{certificate_fault, name_fault, secret_fault};
use super::secret;
use super::subject::Subject;
use homing_certificates::watch::{CertificateInUse, Purpose};
use homing_core::Wall;
use homing_settings::RingTls;
use homing_tls::chain::{CertificateFacts, Chain, ChainError};
use homing_tls::expiry::ChainExpiry;
use homing_tls::key_exchange::all_groups;
use homing_tls::trust;

const CERT: &str = "director_ring_tls_cert";
const KEY: &str = "director_ring_tls_key";
const CA: &str = "director_ring_tls_ca";
const SECRET: &str = "director_ring_secret_file";

/// An operator is warned so long before the others refuse our certificate, seconds: time to find who can make another.
const SOON: u64 = 21 * DAY;
const DAY: u64 = 86_400;
/// The last second of the year 9999, which is "never" in certificates.
const NEVER: u64 = 253_402_300_799;
/// Longest chain whose ends are looked for.
const LONGEST_CHAIN: usize = 16;

/// Files that cannot be used.
#[derive(Debug, thiserror::Error)]
#[error("{setting}: {what}")]
pub struct Unusable {
    /// The setting that names the file.
    pub setting: &'static str,
    /// What is wrong with the file.
    pub what: String,
    /// The error that `what` quotes.
    pub source: Option<Box<dyn std::error::Error + Send + Sync>>,
}

impl Unusable {
    /// The file of `setting` is at fault.
    pub fn file(
        setting: &'static str,
        file: &Path,
        cause: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Unusable {
        let cause = cause.into();
        Unusable {
            setting,
            what: format!("{}: {cause}", file.display()),
            source: Some(cause),
        }
    }
}

/// Who we are, and whom we believe.
pub struct Certificates {
    own: Arc<SingleCertAndKey>,
    client: Arc<ClientConfig>,
    /// Verifies a dialler's certificate against the authorities. [`Named`] checks whose certificate it is.
    diallers: Arc<dyn ClientCertVerifier>,
    provider: Arc<CryptoProvider>,
    /// The file of our certificate. `ends` is when the other proxies will refuse it; `None`: never.
    file: PathBuf,
    ends: Option<Wall>,
    in_use: Vec<CertificateInUse>,
    /// The ring's proxies are known by name, so the address of a dialler says nothing.
    is_named: bool,
    is_of_secret: bool,
}

/// Nothing of the key.
impl fmt::Debug for Certificates {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Certificates")
    }
}

/// Certificates, and what an operator should know of them.
#[derive(Debug)]
pub struct Loaded {
    /// The certificates to use from now on.
    pub certificates: Arc<Certificates>,
    /// What other proxies will not like.
    pub warnings: Vec<String>,
}

impl Certificates {
    /// Reads the files. `own`: our address or name in the ring, which the certificate must name.
    ///
    /// A certificate out of its time is only a warning: time passes in a running proxy as well,
    /// and logins should not stop for it. The other proxies will refuse it.
    ///
    /// # Errors
    /// A file cannot be read or is no PEM, or they do not belong together.
    pub fn load(files: &RingTls, own: Option<&Subject>, now: Wall) -> Result<Loaded, Unusable> {
        let provider = all_groups();
        let key = certified_key((CERT, &files.cert), (KEY, &files.key))?;
        let chain = key.cert.clone();
        let mut roots = RootCertStore::empty();
        let authorities = trust::certificates(&files.ca);
        let authorities = authorities.map_err(|what| Unusable::file(CA, &files.ca, what))?;
        let in_use = in_use(files, &chain, &authorities);
        for authority in authorities {
            roots
                .add(authority)
                .map_err(|_| Unusable::file(CA, &files.ca, ChainError::Malformed))?;
        }
        let roots = Arc::new(roots);
        let fault = |error: &dyn fmt::Display| Unusable::file(CA, &files.ca, error.to_string());
        let diallers = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .map_err(|error| fault(&error))?;
        let mut warnings = Vec::new();
        let time = UnixTime::since_unix_epoch(Duration::from_secs(now.0));
        match check_own(&chain, &roots, &*diallers, &provider, own, time) {
            Ok(()) => {}
            Err(error) if is_of_time(&error) => {
                let what = certificate_fault(&error);
                warnings.push(format!("{}", Unusable::file(CERT, &files.cert, what)));
            }
            Err(error) => {
                let what = certificate_fault(&error);
                return Err(Unusable::file(CERT, &files.cert, what));
            }
        }
        let ends = end_of(|time| check_own(&chain, &roots, &*diallers, &provider, own, time));
        let certificates = Certificates {
            ends,
            in_use,
            ..Certificates::new(key, roots, &files.cert, own).map_err(|error| fault(&error))?
        };
        if warnings.is_empty() {
            warnings.extend(certificates.ends_soon(now));
        }
        Ok(Loaded {
            certificates: Arc::new(certificates),
            warnings,
        })
    }

    /// Derives the certificates from the secrets of a file. They never expire.
    ///
    /// # Errors
    /// The file cannot be read, or has a secret that could be guessed.
    pub fn of_secret(file: &Path, own: &Subject) -> Result<Certificates, Unusable> {
        let fault = |error: &dyn fmt::Display| Unusable::file(SECRET, file, error.to_string());
        own.server_name().map_err(|error| fault(&error))?;
        let (key, roots) =
            secret::derive(file, own).map_err(|error| Unusable::file(SECRET, file, error))?;
        let certificates = Certificates::new(key, Arc::new(roots), file, Some(own));
        Ok(Certificates {
            is_of_secret: true,
            ..certificates.map_err(|error| fault(&error))?
        })
    }

    fn new(
        key: CertifiedKey,
        roots: Arc<RootCertStore>,
        file: &Path,
        subject: Option<&Subject>,
    ) -> Result<Certificates, Box<dyn std::error::Error>> {
        let provider = all_groups();
        let own = Arc::new(SingleCertAndKey::from(key));
        let diallers =
            WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone()).build()?;
        let acceptors =
            WebPkiServerVerifier::builder_with_provider(roots, provider.clone()).build()?;
        let mut client = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&version::TLS13])?
            .with_webpki_verifier(acceptors)
            .with_client_cert_resolver(own.clone());
        // A resumed session is not checked again; the certificates may be others by then.
        client.resumption = Resumption::disabled();
        // A proxy has one certificate, and the name would go in clear text.
        client.enable_sni = false;
        Ok(Certificates {
            own,
            client: Arc::new(client),
            diallers,
            provider,
            file: file.to_owned(),
            ends: None,
            in_use: Vec::new(),
            is_named: matches!(subject, Some(Subject::Name(_))),
            is_of_secret: false,
        })
    }

    /// Why TLS with another proxy has failed, where a secret or names change the usual cause and remedy.
    pub fn special_cause(&self, error: &Error) -> Option<&'static str> {
        let of_secret = secret_fault(error).filter(|_| self.is_of_secret);
        of_secret.or(name_fault(error).filter(|_| self.is_named))
    }

    /// When the other proxies will refuse ours; `None`: never.
    pub fn ends(&self) -> Option<Wall> {
        self.ends
    }

    /// What an operator should know if that is soon, or was.
    pub fn ends_soon(&self, now: Wall) -> Option<String> {
        let ends = self.ends?.0;
        let what = match ends.saturating_sub(now.0) {
            0 => "it has expired, and the other proxies reject it".to_owned(),
            left if left < SOON => format!("it expires in {}", counted(left / DAY, "day")),
            _ => return None,
        };
        let what = format!("{what}: `homing proxy certificates DIR` makes a new one");
        Some(Unusable::file(CERT, &self.file, what).to_string())
    }

    /// This proxy's certificate, and its CA. Empty: they are derived from a secret, and never expire.
    pub fn in_use(&self) -> &[CertificateInUse] {
        &self.in_use
    }

    /// The TLS settings for a connection that we make.
    pub(super) fn client(&self) -> Arc<ClientConfig> {
        Arc::clone(&self.client)
    }

    /// The TLS settings for a connection that comes from this address.
    pub(super) fn server(&self, peer: IpAddr) -> Result<Arc<ServerConfig>, Error> {
        let authorities = Arc::clone(&self.diallers);
        let verifier = match self.is_named {
            true => authorities,
            false => Arc::new(Named { authorities, peer }),
        };
        let mut config = ServerConfig::builder_with_provider(self.provider.clone())
            .with_protocol_versions(&[&version::TLS13])?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(self.own.clone());
        // As for the client.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }
}

/// Our key with its chain. Each file comes with its setting. The bytes of the key are wiped; rustls has its own copy.
pub fn certified_key(
    cert: (&'static str, &Path),
    key: (&'static str, &Path),
) -> Result<CertifiedKey, Unusable> {
    let bytes = |(setting, file)| {
        trust::read_bytes(file, trust::MAX_PEM).map_err(|what| Unusable::file(setting, file, what))
    };
    let chain = Chain::of(cert.0, &bytes(cert)?, &bytes(key)?);
    chain.map(|it| it.key).map_err(|error| {
        let (setting, file) = if error.is_of_key() { key } else { cert };
        Unusable::file(setting, file, error)
    })
}

fn in_use(
    files: &RingTls,
    chain: &[CertificateDer<'_>],
    authorities: &[CertificateDer<'_>],
) -> Vec<CertificateInUse> {
    let authorities = Vec::from_iter(authorities.iter().filter_map(CertificateFacts::of));
    let Some(ChainExpiry { chain, authority }) = ChainExpiry::of(chain, &authorities) else {
        return Vec::new();
    };
    let own = CertificateInUse::of_file(Purpose::Ring, Some(&files.cert), chain);
    let authority =
        authority.map(|expiry| CertificateInUse::of_file(Purpose::RingCa, Some(&files.ca), expiry));
    [own].into_iter().chain(authority).collect()
}

/// What the other proxies will check of us.
fn check_own(
    chain: &[CertificateDer<'static>],
    roots: &RootCertStore,
    diallers: &dyn ClientCertVerifier,
    provider: &CryptoProvider,
    own: Option<&Subject>,
    now: UnixTime,
) -> Result<(), Error> {
    let Some((first, others)) = chain.split_first() else {
        return Err(Error::NoCertificatesPresented);
    };
    let parsed = ParsedCertificate::try_from(first)?;
    if let Some(own) = own {
        own.verify(&parsed)?;
    }
    let algorithms = provider.signature_verification_algorithms.all;
    verify_server_cert_signed_by_trust_anchor(&parsed, roots, others, now, algorithms)?;
    diallers.verify_client_cert(first, others, now)?;
    Ok(())
}

/// When the first certificate of a chain ends, by what the check of it says at a time; `None`: never, or it is wrong for
/// another reason.
fn end_of(check: impl Fn(UnixTime) -> Result<(), Error>) -> Option<Wall> {
    let mut time = NEVER;
    for _ in 0..LONGEST_CHAIN {
        match check(UnixTime::since_unix_epoch(Duration::from_secs(time))) {
            Ok(()) => return (time != NEVER).then_some(Wall(time)),
            Err(Error::InvalidCertificate(CertificateError::ExpiredContext {
                not_after, ..
            })) => time = not_after.as_secs(),
            Err(_) => return None,
        }
    }
    None
}

fn is_of_time(error: &Error) -> bool {
    matches!(
        error,
        Error::InvalidCertificate(
            CertificateError::Expired
                | CertificateError::ExpiredContext { .. }
                | CertificateError::NotValidYet
                | CertificateError::NotValidYetContext { .. }
        )
    )
}

/// Takes a dialler's certificate that comes from an authority and names the address that it dials
/// from: any proxy's certificate would do otherwise, wherever it was stolen.
#[derive(Debug)]
struct Named {
    authorities: Arc<dyn ClientCertVerifier>,
    peer: IpAddr,
}

impl ClientCertVerifier for Named {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.authorities.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let verified = self
            .authorities
            .verify_client_cert(end_entity, intermediates, now)?;
        let parsed = ParsedCertificate::try_from(end_entity)?;
        verify_server_name(&parsed, &ServerName::IpAddress(self.peer.into()))?;
        Ok(verified)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, Error> {
        self.authorities.verify_tls12_signature(message, cert, dss)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, Error> {
        self.authorities.verify_tls13_signature(message, cert, dss)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.authorities.supported_verify_schemes()
    }
}

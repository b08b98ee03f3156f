//! TLS for checks: it verifies a server as logins do, and keeps the expiry of the chain, also of a rejected one.

use std::net::IpAddr;
use std::sync::{Arc, OnceLock};

use homing_wire::escape::escape_controls;
use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use crate::chain::CertificateFacts;
use crate::expiry::{ChainExpiry, Expiry};
use crate::pin::KeyPin;
use crate::verifier::{Authorities, ServerVerifier, is_name_of};
use crate::x509::CertificateFields;

/// Whether a certificate outside its validity fails an inspection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dates {
    /// The handshake fails, as that of a login does.
    Enforced,
    /// Only issuer and name count. For a connection that carries no secret, and asks which server has responded.
    Ignored,
}

/// Makes an [`Inspection`] for each connection of a check.
#[derive(Debug)]
pub struct Inspector {
    config: ClientConfig,
    verifier: Arc<ServerVerifier>,
    /// The facts of the trusted certificates. A system has hundreds, so they are read at the first inspection.
    authorities: Arc<OnceLock<Vec<CertificateFacts>>>,
}

impl Inspector {
    /// Takes the policy and the client certificate of `config`, and the `authorities` from which
    /// [`client`](crate::trust::client) has made that. `None`: none of them can be used.
    pub fn new(
        config: &ClientConfig,
        authorities: Option<Vec<CertificateDer<'static>>>,
    ) -> Option<Arc<Inspector>> {
        let authorities = match authorities {
            Some(certificates) => Some(Authorities::new(certificates)?),
            None => None,
        };
        let algorithms = config.crypto_provider().signature_verification_algorithms;
        let mut config = config.clone();
        // A resumed session shows no certificate, and would pass where a new client fails.
        config.resumption = Resumption::disabled();
        Some(Arc::new(Inspector {
            config,
            verifier: ServerVerifier::new(authorities, algorithms),
            authorities: Arc::default(),
        }))
    }

    /// An inspector by the CAs in the contents of these files, in place of its own. A system has hundreds, so they are
    /// parsed only when a certificate needs them.
    pub fn with_files(&self, files: Vec<Vec<u8>>) -> Arc<Inspector> {
        Arc::new(Inspector {
            config: self.config.clone(),
            verifier: self.verifier.with_files(files),
            authorities: Arc::default(),
        })
    }

    /// An inspector with the same CAs that also accepts these keys.
    pub fn with_pins(&self, pins: Vec<KeyPin>) -> Arc<Inspector> {
        Arc::new(Inspector {
            config: self.config.clone(),
            verifier: self.verifier.with_pins(pins),
            authorities: Arc::clone(&self.authorities),
        })
    }

    /// The configuration for logins that accepts the same servers. It resumes only the sessions that it has verified.
    pub fn login_config(&self) -> Arc<ClientConfig> {
        let mut config = self.config.clone();
        config.resumption = Resumption::default();
        let verifier = self.verifier.clone();
        config.dangerous().set_certificate_verifier(verifier);
        Arc::new(config)
    }

    fn authorities(&self) -> &[CertificateFacts] {
        self.authorities.get_or_init(|| {
            let trusted = self.verifier.trusted().unwrap_or_default();
            trusted.iter().filter_map(CertificateFacts::of).collect()
        })
    }

    /// The expiry of the certificate that servers are shown if they ask for one.
    pub fn client_certificate(&self) -> Option<Expiry> {
        let key = self.config.client_auth_cert_resolver.resolve(&[], &[])?;
        Some(ChainExpiry::of(&key.cert, &[])?.chain)
    }

    /// Prepares one handshake.
    pub fn begin(self: &Arc<Self>, dates: Dates) -> Arc<Inspection> {
        Arc::new(Inspection {
            inspector: Arc::clone(self),
            dates,
            shown: OnceLock::new(),
            certificate: OnceLock::new(),
        })
    }
}

/// Who a server says it is. Its texts are safe for a terminal.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerIdentity {
    /// The fingerprint of its key.
    pub pin: KeyPin,
    /// The CA that has issued its certificate. `None`: the certificate is self-signed.
    pub issuer: Option<String>,
    /// The host names that its certificate is valid for.
    pub names: Vec<String>,
    /// The addresses that its certificate is valid for.
    pub addresses: Vec<IpAddr>,
}

impl ServerIdentity {
    /// Whether the certificate has this host name or address, also by a wildcard.
    pub fn is_valid_for(&self, name: &str) -> bool {
        match ServerName::try_from(name) {
            Ok(ServerName::IpAddress(address)) => self.addresses.contains(&address.into()),
            Ok(name) => self.names.iter().any(|own| is_name_of(own, &name)),
            Err(_) => false,
        }
    }
}

/// The verification of one handshake, which remembers what the server has shown.
#[derive(Debug)]
pub struct Inspection {
    inspector: Arc<Inspector>,
    dates: Dates,
    shown: OnceLock<ChainExpiry>,
    certificate: OnceLock<CertificateDer<'static>>,
}

impl Inspection {
    /// The configuration by which the handshake must be made.
    pub fn config(self: &Arc<Self>) -> Arc<ClientConfig> {
        let mut config = self.inspector.config.clone();
        config.dangerous().set_certificate_verifier(self.clone());
        Arc::new(config)
    }

    /// The server's chain. `None`: the handshake has not come that far, or the certificate cannot be parsed.
    pub fn shown(&self) -> Option<&ChainExpiry> {
        self.shown.get()
    }

    /// The key, issuer and names of the server's certificate, also of a rejected one. `None`: as [`Inspection::shown`].
    pub fn identity(&self) -> Option<ServerIdentity> {
        let certificate = self.certificate.get()?;
        let facts = CertificateFacts::of(certificate)?;
        let fields = CertificateFields::parse(certificate).ok()?;
        let listed = fields.server_names().unwrap_or_default();
        let issuer = || format!("{:.255}", escape_controls(&facts.issuer));
        Some(ServerIdentity {
            pin: KeyPin::of(certificate)?,
            issuer: (!facts.is_self_issued()).then(issuer),
            names: fields.host_names().map(str::to_owned).collect(),
            addresses: listed.iter().filter_map(|name| name.parse().ok()).collect(),
        })
    }

    /// Whether the server has shown a key that is pinned.
    pub fn is_pinned(&self) -> bool {
        let shown = self.certificate.get();
        shown.is_some_and(|certificate| self.inspector.verifier.is_pinned(certificate))
    }

    /// Whether such a handshake fails once the chain has expired.
    pub fn rejects_expired(&self) -> bool {
        let verifies = self.inspector.verifier.trusted().is_some();
        self.dates == Dates::Enforced && verifies && !self.is_pinned()
    }
}

impl ServerCertVerifier for Inspection {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let verifier = &self.inspector.verifier;
        self.certificate
            .get_or_init(|| certificate.clone().into_owned());
        let chain = [std::slice::from_ref(certificate), intermediates].concat();
        if let Some(expiry) = ChainExpiry::of(&chain, self.inspector.authorities()) {
            self.shown.get_or_init(|| expiry);
        }
        let verify_at =
            |time| verifier.verify_server_cert(certificate, intermediates, name, ocsp, time);
        let mut result = verify_at(now);
        if self.dates == Dates::Ignored {
            // One more try for the certificate's own dates, and one for those of an intermediate.
            for _ in 0..2 {
                if let Some(time) = result.as_ref().err().and_then(nearest_valid_time) {
                    result = verify_at(time);
                }
            }
        }
        result
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inspector
            .verifier
            .verify_tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.inspector
            .verifier
            .verify_tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.inspector.verifier.supported_verify_schemes()
    }
}

/// A time at which a certificate that has failed for its dates is valid.
fn nearest_valid_time(error: &Error) -> Option<UnixTime> {
    match error {
        Error::InvalidCertificate(CertificateError::ExpiredContext { not_after, .. }) => {
            Some(*not_after)
        }
        Error::InvalidCertificate(CertificateError::NotValidYetContext { not_before, .. }) => {
            Some(*not_before)
        }
        _ => None,
    }
}

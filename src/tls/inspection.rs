//! TLS for checks: it verifies a server as logins do, and keeps the expiry of the chain, also of a rejected one.

use std::sync::{Arc, OnceLock};

use rustls::client::Resumption;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};

use crate::chain::CertificateFacts;
use crate::expiry::{ChainExpiry, Expiry};
use crate::verifier::{Authorities, ServerVerifier};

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
    /// The trusted certificates. `None`: any server is accepted.
    authorities: Option<Vec<CertificateFacts>>,
}

impl Inspector {
    /// Takes the policy and the client certificate of `config`, and the `authorities` from which
    /// [`client`](crate::trust::client) has made that. `None`: none of them can be used.
    pub fn new(
        config: &ClientConfig,
        authorities: Option<Vec<CertificateDer<'static>>>,
    ) -> Option<Arc<Inspector>> {
        let facts = authorities
            .as_ref()
            .map(|all| all.iter().filter_map(CertificateFacts::of).collect());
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
            authorities: facts,
        }))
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
        })
    }
}

/// The verification of one handshake, which remembers what the server has shown.
#[derive(Debug)]
pub struct Inspection {
    inspector: Arc<Inspector>,
    dates: Dates,
    shown: OnceLock<ChainExpiry>,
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

    /// Whether such a handshake fails once the chain has expired.
    pub fn rejects_expired(&self) -> bool {
        self.dates == Dates::Enforced && self.inspector.authorities.is_some()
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
        let Inspector {
            verifier,
            authorities,
            ..
        } = &*self.inspector;
        let chain = [std::slice::from_ref(certificate), intermediates].concat();
        if let Some(expiry) = ChainExpiry::of(&chain, authorities.as_deref().unwrap_or_default()) {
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

//! Verifies the certificates of mail clients as `openssl verify -crl_check_all -purpose sslclient` does.
//!
//! rustls's verifier cannot do that. It takes a CA's dates and limits on trust, matches CRLs by name alone, and rejects
//! name constraints on mail addresses and subjects. Decoding is x509-cert's here, and signatures are AWS-LC's.
//! `tests/interop/tls/client_chains.rs` compares the verdicts with OpenSSL's. A mistake in this module is a security hole.
//!
//! | module | what it does |
//! |---|---|
//! | `certificate` | one certificate, and the rules that need no other |
//! | `fields` | the fields that must be well-formed |
//! | `names` | compares distinguished names, and applies name constraints |
//! | `path` | finds the chain from a client's certificate to a trust anchor, and checks it |
//! | `revocation` | CRLs: whose they are, and which one counts |
//! | `serials` | the serial numbers that a CRL revokes |
//! | `signature` | whether a key has signed a certificate or a CRL |

mod certificate;
mod fields;
mod names;
mod path;
mod revocation;
mod serials;
mod signature;

use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::crypto::verify_tls13_signature_with_raw_key;
use rustls::pki_types::{CertificateDer, SubjectPublicKeyInfoDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, SignatureScheme,
};
use x509_cert::der::Encode as _;

use self::certificate::Certificate;
pub(crate) use self::fields::DecodedFields;
use self::names::CanonicalName;
pub use self::revocation::Crl;
use self::revocation::Revocations;
use self::signature::ALGORITHMS;
use crate::certificate_date;
use crate::verifier::verify_tls12_signature_with_raw_key;
use crate::x509::CertificateFields;

/// With more CAs clients are not told their names: these must fit into one message of the handshake.
const MAX_HINTS: usize = 64;

/// A rule that one certificate of a chain breaks. The message goes on from the certificate's name, and has the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
enum Defect {
    #[error("is not valid before {}; check the clocks", certificate_date(*.0))]
    NotYetValid(u64),
    #[error("expired at {}; renew it", certificate_date(*.0))]
    Expired(u64),
    #[error("is revoked; issue a new one")]
    Revoked,
    #[error("has a critical extension that Homing does not know; issue it without that")]
    UnknownExtension,
    #[error(
        "is not for TLS clients; issue it with clientAuth, and a key usage that allows signatures"
    )]
    WrongPurpose,
    #[error("may not sign certificates; issue it with CA:TRUE and keyCertSign")]
    NotCa,
    #[error("may not sign CRLs; issue it with cRLSign")]
    NotCrlSigner,
    #[error("has more CAs below it than its pathlen allows; use a shorter chain")]
    PathTooLong,
    #[error(
        "has name constraints that exclude a name in the chain; use a CA that may sign that name"
    )]
    ExcludedName,
    #[error("has too many names for the name constraints of its chain; issue it with fewer")]
    TooManyNames,
    #[error("has a CA whose certificate in ssl_server_ca_file is malformed; replace that")]
    MalformedIssuer,
    #[error("has no CRL; add it to ssl_server_crl_file, or set ssl_server_require_crl = false")]
    NoCrl,
    #[error("has a CRL that does not verify; check that this CA has signed it, with SHA-256")]
    ForeignCrl,
    #[error("has a CRL that is not valid before {}; check the clocks", certificate_date(*.0))]
    CrlNotYetValid(u64),
    #[error(
        "has a signature that does not verify; check that ssl_server_ca_file has its CA, not another of the same \
         name, and that the CA signs with SHA-256"
    )]
    BadSignature,
}

/// A broken rule for which rustls has no error, or none that says which certificate breaks it.
#[derive(Debug, thiserror::Error)]
#[error("the certificate of \"{subject}\" {defect}")]
pub(crate) struct ChainDefect {
    /// Escaped, so that it cannot end a line of the log.
    subject: String,
    defect: Defect,
}

impl Defect {
    /// The error of a chain in which `certificate` has this defect.
    fn of(self, certificate: &Certificate) -> CertificateError {
        let defect = ChainDefect {
            subject: certificate.subject_text(),
            defect: self,
        };
        CertificateError::Other(OtherError(Arc::new(defect)))
    }
}

/// The CAs and CRLs that the operator has named.
#[derive(Debug)]
pub struct ClientTrust {
    /// The CAs, in the order of the file.
    cas: Vec<Certificate>,
    /// The subjects of the certificates that cannot be parsed. The CAs below them must not become trust anchors.
    malformed: Vec<CanonicalName>,
    revocations: Revocations,
    hints: Vec<DistinguishedName>,
}

impl ClientTrust {
    /// `requires_crl`: a chain is rejected if one of its CAs has no CRL. `None`: no certificate can be parsed.
    pub fn new(
        certificates: &[CertificateDer<'_>],
        crls: Vec<Crl>,
        requires_crl: bool,
    ) -> Option<ClientTrust> {
        let mut cas = Vec::new();
        let mut malformed = Vec::new();
        for der in certificates {
            match Certificate::parse(der) {
                Ok(ca) => cas.push(ca),
                Err(_) => malformed.extend(CertificateFields::subject_of(der)),
            }
        }
        let subjects = cas.iter().filter_map(|ca| ca.fields.subject.to_der().ok());
        let hints = match cas.len() {
            0 => return None,
            1..=MAX_HINTS => subjects.map(DistinguishedName::from).collect(),
            _ => Vec::new(),
        };
        Some(ClientTrust {
            revocations: Revocations::new(crls, &cas, requires_crl),
            cas,
            malformed: malformed.iter().map(CanonicalName::of).collect(),
            hints,
        })
    }

    /// The CRLs that no better one replaces at this time, each with its index among those of [`ClientTrust::new`].
    pub fn crls_in_use(&self, now: u64) -> impl Iterator<Item = (usize, &Crl)> {
        self.revocations.in_use(now)
    }

    /// The verifier of client certificates for a listener. `is_mandatory`: the handshake fails without a certificate.
    pub fn verifier(self: &Arc<Self>, is_mandatory: bool) -> Arc<dyn ClientCertVerifier> {
        Arc::new(Verifier {
            trust: Arc::clone(self),
            is_mandatory,
        })
    }
}

#[derive(Debug)]
struct Verifier {
    trust: Arc<ClientTrust>,
    is_mandatory: bool,
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.trust.hints
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let own = Certificate::parse(own).map_err(|_| CertificateError::BadEncoding)?;
        let sent = intermediates.iter().take(path::MAX_SENT);
        let sent = Vec::from_iter(sent.filter_map(|der| Certificate::parse(der).ok()));
        let trust = &self.trust;
        let chain = path::find(&own, &sent, &trust.cas, &trust.malformed, now.as_secs())?;
        path::check(&chain, now.as_secs())?;
        trust.revocations.check(&chain, now.as_secs())?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature_with_raw_key(message, &public_key(certificate)?, signed, &ALGORITHMS)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature_with_raw_key(message, &public_key(certificate)?, signed, &ALGORITHMS)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        ALGORITHMS.supported_schemes()
    }
}

/// Reads a certificate's public key by the parser that verifies chains, so that the key is the one which a CA has
/// signed.
fn public_key(der: &[u8]) -> Result<SubjectPublicKeyInfoDer<'static>, CertificateError> {
    let key = DecodedFields::parse(der).and_then(|fields| fields.key.to_der());
    key.map(Into::into)
        .map_err(|_| CertificateError::BadEncoding)
}

fn unix_time(seconds: u64) -> UnixTime {
    UnixTime::since_unix_epoch(std::time::Duration::from_secs(seconds))
}

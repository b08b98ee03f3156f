//! Makes a server's certificate chain from its files: finds the certificate of the key, and puts its issuers in order.

use std::fmt::Display;

use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;
use x509_cert::certificate::{CertificateInner, Raw};
use x509_cert::der::oid::AssociatedOid;
use x509_cert::der::{Decode, Encode};
use x509_cert::ext::pkix::{
    AuthorityInfoAccessSyntax, AuthorityKeyIdentifier, SubjectKeyIdentifier,
};

use crate::key_exchange::all_groups;
use crate::pem::{self, FormatError};

/// Why a certificate file and a key file cannot be used together.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChainError {
    /// The certificate file has the wrong format.
    #[error(transparent)]
    Certificate(FormatError),
    /// No certificate in the chain can be parsed.
    #[error("it is not a valid X.509 certificate")]
    Malformed,
    /// The key file has the wrong format.
    #[error(transparent)]
    Key(FormatError),
    /// The key cannot sign handshakes.
    #[error(
        "this type or size of key is not supported: use RSA of 2048 to 8192 bits, ECDSA P-256, P-384 or P-521, or Ed25519"
    )]
    Unsupported,
    /// The key belongs to no certificate of this file.
    #[error("it is not the key of {0}")]
    OtherKey(String),
}

impl ChainError {
    /// Whether the message is about the key file, and not about the certificate file.
    pub fn is_of_key(&self) -> bool {
        !matches!(self, ChainError::Certificate(_) | ChainError::Malformed)
    }
}

/// What Homing needs to know of a certificate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CertificateFacts {
    /// The certificate's distinguished name, as RFC 4514 writes it.
    pub subject: String,
    /// The distinguished name of the certificate's issuer.
    pub issuer: String,
    /// Start of its validity, in seconds since 1970.
    pub not_before: u64,
    /// End of its validity.
    pub not_after: u64,
    /// The certificate says where its issuer is published, as those of public CAs do.
    pub names_issuer_url: bool,
    pub(crate) public_key: Vec<u8>,
    pub(crate) key_id: Option<Vec<u8>>,
    pub(crate) issuer_key_id: Option<Vec<u8>>,
}

impl CertificateFacts {
    /// Reads the facts of a certificate. `None`: it cannot be parsed.
    pub fn of(der: &CertificateDer<'_>) -> Option<CertificateFacts> {
        let certificate = CertificateInner::<Raw>::from_der(der).ok()?;
        let fields = certificate.tbs_certificate();
        let mut extensions = fields.extensions().into_iter().flatten();
        let own = fields
            .get_extension::<SubjectKeyIdentifier>()
            .ok()
            .flatten();
        let issuer = fields
            .get_extension::<AuthorityKeyIdentifier>()
            .ok()
            .flatten();
        Some(CertificateFacts {
            key_id: own.map(|(_, it)| it.0.as_bytes().to_vec()),
            issuer_key_id: issuer.and_then(|(_, it)| Some(it.key_identifier?.as_bytes().to_vec())),
            subject: fields.subject().to_string(),
            issuer: fields.issuer().to_string(),
            not_before: fields.validity().not_before.to_unix_duration().as_secs(),
            not_after: fields.validity().not_after.to_unix_duration().as_secs(),
            names_issuer_url: extensions.any(|it| it.extn_id == AuthorityInfoAccessSyntax::OID),
            public_key: fields.subject_public_key_info().to_der().ok()?,
        })
    }

    /// Whether the certificate is a root, or a server's own certificate.
    pub fn is_self_issued(&self) -> bool {
        self.is_issued_by(self)
    }

    /// A CA that gets a new key may keep its name.
    pub(crate) fn is_issued_by(&self, other: &CertificateFacts) -> bool {
        let ids = self.issuer_key_id.as_ref().zip(other.key_id.as_ref());
        self.issuer == other.subject && ids.is_none_or(|(wanted, id)| wanted == id)
    }
}

/// A key with the certificates that are sent with it.
#[derive(Debug)]
pub struct Chain {
    /// The key's certificate, its issuers, and then all other certificates of the file.
    pub key: CertifiedKey,
    /// The key's certificate and its issuers. Empty: only rustls can parse the certificate.
    pub path: Vec<CertificateFacts>,
}

impl Chain {
    /// Takes the contents of both files, which may be one. `cert_file` is for messages.
    ///
    /// # Errors
    /// A file has the wrong format, or they do not belong together.
    pub fn of(cert_file: impl Display, cert: &[u8], key: &[u8]) -> Result<Chain, ChainError> {
        let all = pem::certificates(cert).map_err(ChainError::Certificate)?;
        let mut error = ChainError::Unsupported;
        for key in pem::private_keys(key).map_err(ChainError::Key)?.iter() {
            let Ok(key) = all_groups().key_provider.load_private_key(key.clone_key()) else {
                continue;
            };
            let public_key = key.public_key().ok_or(ChainError::Unsupported)?.to_vec();
            let (chain, path) = in_order(all.clone(), &public_key);
            let key = CertifiedKey::new(chain, key);
            if !path.is_empty() || key.keys_match().is_ok() {
                return Ok(Chain { key, path });
            }
            error = match all.iter().find_map(CertificateFacts::of) {
                Some(_) => ChainError::OtherKey(cert_file.to_string()),
                None => ChainError::Malformed,
            };
        }
        Err(error)
    }
}

/// Begins with the certificate of `public_key`. Of several that fit a place, the one that expires last takes it.
fn in_order(
    all: Vec<CertificateDer<'static>>,
    public_key: &[u8],
) -> (Vec<CertificateDer<'static>>, Vec<CertificateFacts>) {
    let parsed = |der| (CertificateFacts::of(&der), der);
    let mut rest: Vec<_> = all.into_iter().map(parsed).collect();
    let (mut chain, mut path) = (Vec::new(), Vec::<CertificateFacts>::new());
    for _ in 0..rest.len() {
        let fits = |it: &CertificateFacts| match path.last() {
            None => it.public_key == public_key,
            Some(last) => !last.is_self_issued() && last.is_issued_by(it),
        };
        let candidates = rest.iter().enumerate().rev();
        let candidates = candidates.filter_map(|(at, it)| Some((at, it.0.as_ref()?)));
        let candidates = candidates.filter(|(_, it)| fits(it));
        let Some((at, _)) = candidates.max_by_key(|(_, it)| it.not_after) else {
            break;
        };
        let (facts, der) = rest.remove(at);
        // Copies, and earlier certificates of the same key.
        rest.retain(|it| it.1 != der && it.0.as_ref().is_none_or(|it| it.public_key != public_key));
        chain.push(der);
        path.extend(facts);
    }
    chain.extend(rest.into_iter().map(|it| it.1));
    (chain, path)
}

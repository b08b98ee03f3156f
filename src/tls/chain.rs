//! Makes a server's certificate chain from its files: finds the certificate of the key, and puts its issuers in order.

use std::fmt::Display;

use rustls::pki_types::CertificateDer;
use rustls::sign::CertifiedKey;
use x509_cert::der::Encode as _;
use x509_cert::der::oid::db::rfc5280;

use crate::key_exchange::all_groups;
use crate::pem::{self, FormatError};
use crate::x509::{CertificateFields, name_text};

/// 9999-12-31, in seconds since 1970: certificates without an end have this one.
pub const NEVER: u64 = 253_402_300_799;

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
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct CertificateFacts {
    /// The certificate's distinguished name, as RFC 4514 writes it.
    pub subject: String,
    /// The distinguished name of the certificate's issuer.
    pub issuer: String,
    /// Start of its validity, in seconds since 1970.
    pub not_before: u64,
    /// End of its validity.
    pub not_after: u64,
    /// The dates are malformed, so the two above are 0 and [`NEVER`]. Operators must be warned.
    pub has_unreadable_dates: bool,
    /// The certificate says where its issuer is published, as those of public CAs do.
    pub names_issuer_url: bool,
    pub(crate) public_key: Vec<u8>,
    pub(crate) key_id: Option<Vec<u8>>,
    pub(crate) issuer_key_id: Option<Vec<u8>>,
}

impl CertificateFacts {
    /// Reads the facts of a certificate. `None`: it cannot be parsed.
    pub fn of(der: &CertificateDer<'_>) -> Option<CertificateFacts> {
        let fields = CertificateFields::parse(der).ok()?;
        CertificateFacts::of_fields(&fields, name_text(&fields.issuer))
    }

    /// `issuer` is the text of the issuer's name, which a reader of many certificates makes only once.
    pub(crate) fn of_fields(
        fields: &CertificateFields<'_>,
        issuer: String,
    ) -> Option<CertificateFacts> {
        let dates = fields.dates().ok();
        let [not_before, not_after] = dates.unwrap_or([0, NEVER]);
        Some(CertificateFacts {
            key_id: fields.extensions.key_id().unwrap_or_default(),
            issuer_key_id: fields.extensions.issuer_key_id().unwrap_or_default(),
            subject: name_text(&fields.subject),
            issuer,
            not_before,
            not_after,
            has_unreadable_dates: dates.is_none(),
            names_issuer_url: fields.extensions.has(rfc5280::ID_PE_AUTHORITY_INFO_ACCESS),
            public_key: fields.key.to_der().ok()?,
        })
    }

    /// Whether the certificate is a root, or a server's own certificate.
    pub fn is_self_issued(&self) -> bool {
        self.is_issued_by(self)
    }

    /// The end of the validity, if it can be read.
    pub(crate) fn known_end(&self) -> Option<u64> {
        (!self.has_unreadable_dates).then_some(self.not_after)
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
        let Some((at, _)) = candidates.max_by_key(|(_, it)| it.known_end()) else {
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

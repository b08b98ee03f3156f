//! What Homing needs to know of a certificate revocation list.

use x509_cert::certificate::Raw;
use x509_cert::crl::CertificateList;
use x509_cert::der::Decode as _;
use x509_cert::der::oid::db::rfc5280::ID_CE_ISSUING_DISTRIBUTION_POINT;

/// Whose it is, and how long it is valid.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CrlFacts {
    /// The distinguished name of its CA, as RFC 4514 writes it.
    pub issuer: String,
    /// Its `nextUpdate`, in seconds since 1970.
    pub expires: u64,
    /// Its issuing distribution point, if it covers only some certificates of its CA.
    part: Option<Vec<u8>>,
}

impl CrlFacts {
    /// `None`: it cannot be parsed, or has no `nextUpdate`.
    pub fn of(der: &[u8]) -> Option<CrlFacts> {
        let fields = CertificateList::<Raw>::from_der(der).ok()?.tbs_cert_list;
        let mut extensions = fields.crl_extensions.iter().flatten();
        let part = extensions.find(|it| it.extn_id == ID_CE_ISSUING_DISTRIBUTION_POINT);
        Some(CrlFacts {
            issuer: fields.issuer.to_string(),
            expires: fields.next_update?.to_unix_duration().as_secs(),
            part: part.map(|it| it.extn_value.as_bytes().to_vec()),
        })
    }

    /// Whether a verifier never looks at `later`: it takes the first CRL that covers a certificate.
    pub fn hides(&self, later: &CrlFacts) -> bool {
        self.issuer == later.issuer && (self.part.is_none() || self.part == later.part)
    }
}

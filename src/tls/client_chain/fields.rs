//! The fields that must all be well-formed in a client's certificate, and in those of its CAs.

use x509_cert::der;
use x509_cert::name::Name;
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};

use crate::x509::{CertificateFields, decode};

/// The signed part of a certificate, without its extensions.
#[derive(Debug)]
pub(crate) struct DecodedFields {
    pub serial: Vec<u8>,
    pub issuer: Name,
    pub subject: Name,
    pub(super) is_version_1: bool,
    pub(super) algorithm: AlgorithmIdentifierOwned,
    /// The start of its validity, in seconds since 1970.
    pub(super) not_before: u64,
    /// The end of its validity, in seconds since 1970.
    pub(super) not_after: u64,
    pub(super) key: SubjectPublicKeyInfoOwned,
}

impl DecodedFields {
    pub fn parse(certificate: &[u8]) -> der::Result<DecodedFields> {
        DecodedFields::of(&CertificateFields::parse(certificate)?)
    }

    pub(super) fn of(fields: &CertificateFields<'_>) -> der::Result<DecodedFields> {
        let [not_before, not_after] = fields.dates()?;
        Ok(DecodedFields {
            serial: fields.serial.to_vec(),
            issuer: decode(&fields.issuer)?,
            subject: decode(&fields.subject)?,
            is_version_1: fields.is_version_1,
            algorithm: decode(&fields.algorithm)?,
            not_before,
            not_after,
            key: decode(&fields.key)?,
        })
    }
}

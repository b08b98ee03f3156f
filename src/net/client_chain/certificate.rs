//! One certificate of a client's chain, and the rules that need no other certificate.

use x509_cert::certificate::{CertificateInner, Raw, TbsCertificateInner, Version};
use x509_cert::der::asn1::{BitStringRef, OctetString};
use x509_cert::der::oid::db::rfc5280;
use x509_cert::der::oid::{AssociatedOid, ObjectIdentifier};
use x509_cert::der::{self, Decode as _, DecodeOwned};
use x509_cert::ext::pkix::crl::dp::DistributionPoint;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{
    AuthorityKeyIdentifier, BasicConstraints, CrlDistributionPoints, ExtendedKeyUsage, KeyUsage,
    NameConstraints, SubjectAltName, SubjectKeyIdentifier,
};
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use super::Defect;
use super::names::CanonicalName;
use super::signature::Signed;
use crate::client_identity::distinguished;

/// Netscape's certificate type, which old versions of easy-rsa set, and its bit for TLS clients.
const NETSCAPE_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1");
const NETSCAPE_CLIENT: u8 = 0x80;

/// The extensions that may be critical. No policy is demanded, so those about policies change nothing, as in OpenSSL.
const KNOWN_EXTENSIONS: [ObjectIdentifier; 11] = [
    rfc5280::ID_CE_BASIC_CONSTRAINTS,
    rfc5280::ID_CE_CERTIFICATE_POLICIES,
    rfc5280::ID_CE_CRL_DISTRIBUTION_POINTS,
    rfc5280::ID_CE_EXT_KEY_USAGE,
    rfc5280::ID_CE_INHIBIT_ANY_POLICY,
    rfc5280::ID_CE_KEY_USAGE,
    rfc5280::ID_CE_NAME_CONSTRAINTS,
    rfc5280::ID_CE_POLICY_CONSTRAINTS,
    rfc5280::ID_CE_POLICY_MAPPINGS,
    rfc5280::ID_CE_SUBJECT_ALT_NAME,
    NETSCAPE_TYPE,
];

/// A certificate whose extensions are well-formed, as far as they count here.
#[derive(Debug)]
pub(super) struct Certificate {
    parsed: CertificateInner<Raw>,
    pub signed: Signed,
    pub subject: CanonicalName,
    pub issuer: CanonicalName,
    pub key_id: Option<OctetString>,
    issuer_key_id: Option<OctetString>,
    basic_constraints: Option<BasicConstraints>,
    key_usage: Option<KeyUsage>,
    purposes: Option<ExtendedKeyUsage>,
    pub alternative_names: Vec<GeneralName>,
    pub name_constraints: Option<NameConstraints>,
    pub distribution_points: Vec<DistributionPoint>,
}

/// An extension that is there twice is an error.
fn extension<T>(fields: &TbsCertificateInner<Raw>) -> der::Result<Option<T>>
where
    T: DecodeOwned<Error = der::Error> + AssociatedOid,
{
    Ok(fields.get_extension::<T>()?.map(|found| found.1))
}

impl Certificate {
    pub fn parse(bytes: &[u8]) -> der::Result<Certificate> {
        let parsed = CertificateInner::<Raw>::from_der(bytes)?;
        let fields = parsed.tbs_certificate();
        let issuer_key = extension::<AuthorityKeyIdentifier>(fields)?;
        let names = extension::<SubjectAltName>(fields)?;
        let points = extension::<CrlDistributionPoints>(fields)?;
        Ok(Certificate {
            signed: Signed::parse(bytes, fields.signature())?,
            subject: CanonicalName::of(fields.subject()),
            issuer: CanonicalName::of(fields.issuer()),
            key_id: extension::<SubjectKeyIdentifier>(fields)?.map(|id| id.0),
            issuer_key_id: issuer_key.and_then(|key| key.key_identifier),
            basic_constraints: extension(fields)?,
            key_usage: extension(fields)?,
            purposes: extension(fields)?,
            alternative_names: names.unwrap_or_default().0,
            name_constraints: extension(fields)?,
            distribution_points: points.unwrap_or_default().0,
            parsed,
        })
    }

    pub fn fields(&self) -> &TbsCertificateInner<Raw> {
        self.parsed.tbs_certificate()
    }

    pub fn key(&self) -> &SubjectPublicKeyInfoOwned {
        self.fields().subject_public_key_info()
    }

    /// For the log.
    pub fn subject_text(&self) -> String {
        distinguished(self.fields().subject())
    }

    /// The start of its validity, in seconds since 1970.
    pub fn not_before(&self) -> u64 {
        self.fields()
            .validity()
            .not_before
            .to_unix_duration()
            .as_secs()
    }

    /// The end of its validity, in seconds since 1970.
    pub fn not_after(&self) -> u64 {
        self.fields()
            .validity()
            .not_after
            .to_unix_duration()
            .as_secs()
    }

    /// Whether a CA has signed it for itself, possibly for a new key.
    pub fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether it says that its own key has signed it. The signature is not checked.
    pub fn is_root(&self) -> bool {
        self.is_self_issued() && !self.names_other_key_than(self)
    }

    /// Whether the key identifiers show that `ca` has not signed it.
    pub fn names_other_key_than(&self, ca: &Certificate) -> bool {
        matches!((&self.issuer_key_id, &ca.key_id), (Some(wanted), Some(id)) if wanted != id)
    }

    /// Whether it says `CA:TRUE`.
    pub fn is_ca(&self) -> bool {
        self.basic_constraints
            .as_ref()
            .is_some_and(|basic| basic.ca)
    }

    /// How many CAs may stand between it and a client's certificate. `None`: any number.
    pub fn path_length(&self) -> Option<usize> {
        self.basic_constraints
            .as_ref()?
            .path_len_constraint
            .map(usize::from)
    }

    pub fn may_sign_crls(&self) -> bool {
        self.key_usage.is_none_or(|usage| usage.crl_sign())
    }

    pub fn check_dates(&self, now: u64) -> Result<(), Defect> {
        if now < self.not_before() {
            return Err(Defect::NotYetValid(self.not_before()));
        }
        if now > self.not_after() {
            return Err(Defect::Expired(self.not_after()));
        }
        Ok(())
    }

    /// Whether a client may log in with it.
    pub fn check_as_client(&self) -> Result<(), Defect> {
        self.check_extensions()?;
        let allows_signatures =
            |usage: KeyUsage| usage.digital_signature() || usage.key_agreement();
        let extensions = self.fields().extensions().into_iter().flatten();
        let mut types = extensions.filter(|extension| extension.extn_id == NETSCAPE_TYPE);
        let is_for_clients = types.all(|extension| {
            let bits = BitStringRef::from_der(extension.extn_value.as_bytes());
            bits.is_ok_and(
                |bits| matches!(bits.raw_bytes(), [first, ..] if first & NETSCAPE_CLIENT != 0),
            )
        });
        match self.key_usage.is_none_or(allows_signatures) && is_for_clients {
            true => Ok(()),
            false => Err(Defect::WrongPurpose),
        }
    }

    /// Whether it may sign the certificates of clients. Only a trust anchor may do without basic constraints.
    pub fn check_as_ca(&self, is_anchor: bool) -> Result<(), Defect> {
        self.check_extensions()?;
        let is_old_root = self.fields().version() == Version::V1 && self.is_root();
        let is_ca = match &self.basic_constraints {
            Some(basic) => basic.ca,
            None => is_anchor && (is_old_root || self.key_usage.is_some()),
        };
        match is_ca && self.key_usage.is_none_or(|usage| usage.key_cert_sign()) {
            true => Ok(()),
            false => Err(Defect::NotCa),
        }
    }

    /// The rules for each certificate of a chain.
    fn check_extensions(&self) -> Result<(), Defect> {
        let mut extensions = self.fields().extensions().into_iter().flatten();
        if extensions
            .any(|extension| extension.critical && !KNOWN_EXTENSIONS.contains(&extension.extn_id))
        {
            return Err(Defect::UnknownExtension);
        }
        match &self.purposes {
            Some(purposes) if !purposes.0.contains(&rfc5280::ID_KP_CLIENT_AUTH) => {
                Err(Defect::WrongPurpose)
            }
            _ => Ok(()),
        }
    }
}

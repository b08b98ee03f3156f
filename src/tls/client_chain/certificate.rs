//! One certificate of a client's chain, and the rules that need no other certificate.

use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc5280;
use x509_cert::der::{self, AnyRef, ErrorKind, Tag, Tagged as _};
use x509_cert::ext::pkix::NameConstraints;
use x509_cert::ext::pkix::crl::dp::DistributionPoint;
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::spki::SubjectPublicKeyInfoOwned;

use super::Defect;
use super::fields::DecodedFields;
use super::names::CanonicalName;
use super::signature::Signed;
use crate::client_identity::distinguished;
use crate::x509::{CertificateFields, decode};

/// Netscape's certificate type, which old versions of easy-rsa set, and its bits for TLS clients and their CAs.
const NETSCAPE_TYPE: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.113730.1.1");
const NETSCAPE_CLIENT: u8 = 0x80;
const NETSCAPE_CA: u8 = 0x04;

/// Bits of the key usage.
const DIGITAL_SIGNATURE: u8 = 0x80;
const KEY_AGREEMENT: u8 = 0x08;
const KEY_CERT_SIGN: u8 = 0x04;
const CRL_SIGN: u8 = 0x02;

/// Most characters of a subject in the log. Any client can choose one of 16 KB.
const MAX_SUBJECT_TEXT: usize = 256;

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
    pub fields: DecodedFields,
    pub signed: Signed,
    pub subject: CanonicalName,
    pub issuer: CanonicalName,
    pub key_id: Option<Vec<u8>>,
    issuer_key_id: Option<Vec<u8>>,
    basic_constraints: Option<BasicConstraints>,
    key_usage: Option<u8>,
    netscape_type: Option<u8>,
    has_unknown_critical_extension: bool,
    /// The certificate has no extended key usage, or one with clientAuth.
    allows_client_auth: bool,
    /// `None` stands for one that cannot be decoded, such as a mail address that is not ASCII.
    pub alternative_names: Vec<Option<GeneralName>>,
    pub name_constraints: Option<NameConstraints>,
    /// The CRL distribution points that can be decoded.
    pub distribution_points: Vec<DistributionPoint>,
}

#[derive(Debug)]
struct BasicConstraints {
    is_ca: bool,
    path_length: Option<u64>,
}

impl BasicConstraints {
    fn parse(parts: &[AnyRef<'_>]) -> der::Result<BasicConstraints> {
        let (is_ca, rest) = match parts {
            [flag, rest @ ..] if flag.tag() == Tag::Boolean => (flag.decode_as()?, rest),
            _ => (false, parts),
        };
        let path_length = match rest {
            [] => None,
            [length] => Some(length.decode_as()?),
            _ => return Err(ErrorKind::Failed.into()),
        };
        Ok(BasicConstraints { is_ca, path_length })
    }
}

impl Certificate {
    pub fn parse(bytes: &[u8]) -> der::Result<Certificate> {
        let encoded = CertificateFields::parse(bytes)?;
        let fields = DecodedFields::of(&encoded)?;
        let extensions = &encoded.extensions;
        let basic = extensions.elements(rfc5280::ID_CE_BASIC_CONSTRAINTS)?;
        let purposes = extensions.elements(rfc5280::ID_CE_EXT_KEY_USAGE)?;
        let names = extensions.elements(rfc5280::ID_CE_SUBJECT_ALT_NAME)?;
        let names = names.iter().flatten().map(|name| decode(name).ok());
        let points = extensions.elements(rfc5280::ID_CE_CRL_DISTRIBUTION_POINTS)?;
        let points = points
            .iter()
            .flatten()
            .filter_map(|point| decode(point).ok());
        let client_auth = AnyRef::from(&rfc5280::ID_KP_CLIENT_AUTH);
        Ok(Certificate {
            signed: Signed::parse(bytes, &fields.algorithm)?,
            subject: CanonicalName::of(&fields.subject),
            issuer: CanonicalName::of(&fields.issuer),
            key_id: extensions.key_id()?,
            issuer_key_id: extensions.issuer_key_id()?,
            basic_constraints: basic.as_deref().map(BasicConstraints::parse).transpose()?,
            key_usage: extensions.flags(rfc5280::ID_CE_KEY_USAGE)?,
            netscape_type: extensions.flags(NETSCAPE_TYPE)?,
            has_unknown_critical_extension: extensions.has_critical_outside(&KNOWN_EXTENSIONS),
            allows_client_auth: purposes.is_none_or(|purposes| purposes.contains(&client_auth)),
            alternative_names: names.collect(),
            name_constraints: extensions.get(rfc5280::ID_CE_NAME_CONSTRAINTS)?,
            distribution_points: points.collect(),
            fields,
        })
    }

    pub fn key(&self) -> &SubjectPublicKeyInfoOwned {
        &self.fields.key
    }

    /// The subject, cut short for the log.
    pub fn subject_text(&self) -> String {
        let text = distinguished(&self.fields.subject);
        text.chars().take(MAX_SUBJECT_TEXT).collect()
    }

    /// Whether a CA has signed it for itself, possibly for a new key.
    pub fn is_self_issued(&self) -> bool {
        self.subject == self.issuer
    }

    /// Whether the certificate says that its own key has signed it. The signature is not checked.
    pub fn is_root(&self) -> bool {
        self.is_self_issued() && !self.names_other_key_than(self)
    }

    /// Whether the key identifiers show that `ca` has not signed it.
    pub fn names_other_key_than(&self, ca: &Certificate) -> bool {
        matches!((&self.issuer_key_id, &ca.key_id), (Some(wanted), Some(id)) if wanted != id)
    }

    /// Whether the certificate says `CA:TRUE`.
    pub fn is_ca(&self) -> bool {
        self.basic_constraints
            .as_ref()
            .is_some_and(|basic| basic.is_ca)
    }

    /// How many CAs may stand between it and a client's certificate. `None`: any number.
    pub fn path_length(&self) -> Option<u64> {
        self.basic_constraints.as_ref()?.path_length
    }

    pub fn may_sign_crls(&self) -> bool {
        allows_any(self.key_usage, CRL_SIGN)
    }

    pub fn check_dates(&self, now: u64) -> Result<(), Defect> {
        if now < self.fields.not_before {
            return Err(Defect::NotYetValid(self.fields.not_before));
        }
        if now > self.fields.not_after {
            return Err(Defect::Expired(self.fields.not_after));
        }
        Ok(())
    }

    /// Whether a client may log in with it.
    pub fn check_as_client(&self) -> Result<(), Defect> {
        self.check_extensions()?;
        let may_sign = allows_any(self.key_usage, DIGITAL_SIGNATURE | KEY_AGREEMENT);
        match may_sign && allows_any(self.netscape_type, NETSCAPE_CLIENT) {
            true => Ok(()),
            false => Err(Defect::WrongPurpose),
        }
    }

    /// Whether this certificate may sign the certificates of clients. Only a trust anchor may do without basic
    /// constraints.
    pub fn check_as_ca(&self, is_anchor: bool) -> Result<(), Defect> {
        self.check_extensions()?;
        let is_old_root = self.fields.is_version_1 && self.is_root();
        let is_netscape_ca = self
            .netscape_type
            .is_some_and(|bits| bits & NETSCAPE_CA != 0);
        let is_ca = match &self.basic_constraints {
            Some(basic) => basic.is_ca,
            None => is_anchor && (is_old_root || self.key_usage.is_some() || is_netscape_ca),
        };
        match is_ca && allows_any(self.key_usage, KEY_CERT_SIGN) {
            true => Ok(()),
            false => Err(Defect::NotCa),
        }
    }

    /// The rules for each certificate of a chain.
    fn check_extensions(&self) -> Result<(), Defect> {
        if self.has_unknown_critical_extension {
            return Err(Defect::UnknownExtension);
        }
        match self.allows_client_auth {
            true => Ok(()),
            false => Err(Defect::WrongPurpose),
        }
    }
}

/// Whether an extension with these `flags` allows one of the `wanted` uses. A missing extension allows all.
fn allows_any(flags: Option<u8>, wanted: u8) -> bool {
    flags.is_none_or(|flags| flags & wanted != 0)
}

//! Splits certificates and CRLs into their fields, and decodes only those that count.
//!
//! x509-cert rejects a whole certificate for details that OpenSSL accepts. Examples are an OID made of a UUID, a date
//! before 1970, and a `pathlen` above 255.

use x509_cert::der::asn1::{BitStringRef, OctetStringRef};
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc5280;
use x509_cert::der::{
    self, AnyRef, Decode as _, DecodeOwned, Encode as _, ErrorKind, Tag, TagNumber, Tagged as _,
};
use x509_cert::name::Name;
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};
use x509_cert::time::Time;

/// The signed part of a certificate.
#[derive(Debug)]
pub(crate) struct CertificateFields {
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
    pub(super) extensions: Extensions,
}

impl CertificateFields {
    pub fn parse(certificate: &[u8]) -> der::Result<CertificateFields> {
        let all = signed_fields(certificate)?;
        let fields = without_version(&all);
        let [serial, algorithm, issuer, validity, subject, key, rest @ ..] = fields else {
            return Err(ErrorKind::Failed.into());
        };
        let [not_before, not_after] = validity.decode_as::<Vec<AnyRef<'_>>>()?[..] else {
            return Err(ErrorKind::Failed.into());
        };
        serial.tag().assert_eq(Tag::Integer)?;
        Ok(CertificateFields {
            serial: serial.value().to_vec(),
            issuer: decode(issuer)?,
            subject: decode(subject)?,
            is_version_1: fields.len() == all.len(),
            algorithm: decode(algorithm)?,
            not_before: seconds(&not_before)?,
            not_after: seconds(&not_after)?,
            key: decode(key)?,
            extensions: Extensions::among(rest, 3)?,
        })
    }

    /// The subject of a certificate whose other fields may be malformed.
    pub(super) fn subject_of(certificate: &[u8]) -> Option<Name> {
        let fields = signed_fields(certificate).ok()?;
        decode(without_version(&fields).get(4)?).ok()
    }
}

/// The signed part of a CRL of version 2, without its entries.
pub(super) struct CrlFields {
    pub algorithm: AlgorithmIdentifierOwned,
    pub issuer: Name,
    /// When the CRL was issued, in seconds since 1970.
    pub this_update: u64,
    /// When the next CRL is due, in seconds since 1970.
    pub next_update: u64,
    pub extensions: Extensions,
}

impl CrlFields {
    pub fn parse(crl: &[u8]) -> der::Result<CrlFields> {
        let fields = signed_fields(crl)?;
        let [
            _version,
            algorithm,
            issuer,
            this_update,
            next_update,
            rest @ ..,
        ] = &fields[..]
        else {
            return Err(ErrorKind::Failed.into());
        };
        Ok(CrlFields {
            algorithm: decode(algorithm)?,
            issuer: decode(issuer)?,
            this_update: seconds(this_update)?,
            next_update: seconds(next_update)?,
            extensions: Extensions::among(rest, 0)?,
        })
    }
}

#[derive(Debug)]
struct Extension {
    /// The content of its OID.
    id: Vec<u8>,
    is_critical: bool,
    value: Vec<u8>,
}

impl Extension {
    fn parse(element: &AnyRef<'_>) -> der::Result<Extension> {
        let (id, is_critical, value) = match element.decode_as::<Vec<AnyRef<'_>>>()?[..] {
            [id, value] => (id, false, value),
            [id, flag, value] => (id, flag.decode_as()?, value),
            _ => return Err(ErrorKind::Failed.into()),
        };
        id.tag().assert_eq(Tag::ObjectIdentifier)?;
        value.tag().assert_eq(Tag::OctetString)?;
        Ok(Extension {
            id: id.value().to_vec(),
            is_critical,
            value: value.value().to_vec(),
        })
    }
}

/// The extensions of a certificate or a CRL. To ask for one that is malformed, or there twice, is an error.
#[derive(Debug, Default)]
pub(super) struct Extensions(Vec<Extension>);

impl Extensions {
    /// The extensions in the last of `fields`, if that has the tag `[number]`.
    fn among(fields: &[AnyRef<'_>], number: u32) -> der::Result<Extensions> {
        let mut lists = fields.iter().filter(|field| has_tag(field, number));
        let Some(list) = lists.next() else {
            return Ok(Extensions::default());
        };
        if fields.last() != Some(list) || lists.next().is_some() {
            return Err(ErrorKind::Failed.into());
        }
        let list = Vec::<AnyRef<'_>>::from_der(list.value())?;
        let parsed: der::Result<Vec<Extension>> = list.iter().map(Extension::parse).collect();
        parsed.map(Extensions)
    }

    /// Whether a critical one is not among `known`.
    pub fn has_critical_outside(&self, known: &[ObjectIdentifier]) -> bool {
        let mut critical = self.0.iter().filter(|extension| extension.is_critical);
        critical.any(|extension| known.iter().all(|id| id.as_bytes() != extension.id))
    }

    /// The decoded value of one.
    pub fn get<'a, T>(&'a self, id: ObjectIdentifier) -> der::Result<Option<T>>
    where
        T: der::Decode<'a, Error = der::Error>,
    {
        let mut found = self.0.iter().filter(|own| own.id == id.as_bytes());
        let first = found.next();
        if found.next().is_some() {
            return Err(ErrorKind::Failed.into());
        }
        first.map(|own| T::from_der(&own.value)).transpose()
    }

    /// The elements of one that is a sequence.
    pub fn elements(&self, id: ObjectIdentifier) -> der::Result<Option<Vec<AnyRef<'_>>>> {
        self.get(id)
    }

    /// The first eight bits of one that is a bit string. Bit 0 is `0x80`.
    pub fn flags(&self, id: ObjectIdentifier) -> der::Result<Option<u8>> {
        let first_byte = |string: BitStringRef<'_>| {
            let bits = string.bits().take(8).enumerate();
            bits.map(|bit| u8::from(bit.1) << (7 - bit.0)).sum()
        };
        Ok(self.get(id)?.map(first_byte))
    }

    /// The subject key identifier.
    pub fn key_id(&self) -> der::Result<Option<Vec<u8>>> {
        let id = self.get::<&OctetStringRef>(rfc5280::ID_CE_SUBJECT_KEY_IDENTIFIER)?;
        Ok(id.map(|id| id.as_bytes().to_vec()))
    }

    /// The key identifier in the authority key identifier.
    pub fn issuer_key_id(&self) -> der::Result<Option<Vec<u8>>> {
        let parts = self.elements(rfc5280::ID_CE_AUTHORITY_KEY_IDENTIFIER)?;
        let id = parts.iter().flatten().find(|part| has_tag(part, 0));
        Ok(id.map(|id| id.value().to_vec()))
    }
}

/// One element as a type of x509-cert.
pub(super) fn decode<T: DecodeOwned<Error = der::Error>>(element: &AnyRef<'_>) -> der::Result<T> {
    T::from_der(&element.to_der()?)
}

/// The fields of the signed part of a certificate or a CRL.
fn signed_fields(bytes: &[u8]) -> der::Result<Vec<AnyRef<'_>>> {
    let parts = Vec::<AnyRef<'_>>::from_der(bytes)?;
    parts.first().ok_or(ErrorKind::Failed)?.decode_as()
}

fn without_version<'a, 'b>(fields: &'a [AnyRef<'b>]) -> &'a [AnyRef<'b>] {
    match fields {
        [version, rest @ ..] if has_tag(version, 0) => rest,
        _ => fields,
    }
}

/// Whether the element has the context-specific tag `[number]`.
fn has_tag(element: &AnyRef<'_>, number: u32) -> bool {
    element.tag().is_context_specific() && element.tag().number() == TagNumber(number)
}

/// A time in seconds since 1970. An earlier one is 0.
fn seconds(time: &AnyRef<'_>) -> der::Result<u64> {
    let is_before_1970 = match time.tag() {
        Tag::UtcTime => matches!(time.value(), [b'5' | b'6', ..]),
        Tag::GeneralizedTime => time.value() < b"1970".as_slice(),
        _ => false,
    };
    match is_before_1970 {
        true => Ok(0),
        false => Ok(decode::<Time>(time)?.to_unix_duration().as_secs()),
    }
}

//! The one reader of certificates and CRLs. It splits them into their fields, and decodes a field only on request.
//!
//! x509-cert rejects a whole certificate for details that OpenSSL accepts. Examples are an OID made of a UUID, a date
//! before 1970, and a `pathlen` above 255. Client certificates are verified by these fields, so a mistake here is a
//! security hole.

use std::net::IpAddr;

use rustls::pki_types::DnsName;
use x509_cert::der::asn1::{BitStringRef, OctetStringRef};
use x509_cert::der::oid::ObjectIdentifier;
use x509_cert::der::oid::db::rfc5280;
use x509_cert::der::{
    self, AnyRef, Decode as _, DecodeOwned, Encode as _, ErrorKind, Reader as _, SliceReader, Tag,
    TagNumber, Tagged as _,
};
use x509_cert::name::Name;
use x509_cert::spki::AlgorithmIdentifierOwned;
use x509_cert::time::Time;

/// The tag numbers of a host name and of an address in subjectAltName.
const DNS_NAME: u32 = 2;
const IP_ADDRESS: u32 = 7;

/// The signed part of a certificate.
#[derive(Debug)]
pub(crate) struct CertificateFields<'a> {
    pub is_version_1: bool,
    pub serial: &'a [u8],
    pub algorithm: AnyRef<'a>,
    pub issuer: AnyRef<'a>,
    validity: AnyRef<'a>,
    pub subject: AnyRef<'a>,
    pub key: AnyRef<'a>,
    pub extensions: Extensions<'a>,
}

impl<'a> CertificateFields<'a> {
    pub fn parse(certificate: &'a [u8]) -> der::Result<Self> {
        let all = signed_fields(certificate)?;
        let fields = without_version(&all);
        let [
            serial,
            algorithm,
            issuer,
            validity,
            subject,
            key,
            ref rest @ ..,
        ] = *fields
        else {
            return Err(ErrorKind::Failed.into());
        };
        serial.tag().assert_eq(Tag::Integer)?;
        Ok(CertificateFields {
            is_version_1: fields.len() == all.len(),
            serial: serial.value(),
            algorithm,
            issuer,
            validity,
            subject,
            key,
            extensions: Extensions::among(rest, 3)?,
        })
    }

    /// The subject of a certificate whose other fields may be malformed.
    pub fn subject_of(certificate: &[u8]) -> Option<Name> {
        let fields = signed_fields(certificate).ok()?;
        decode(without_version(&fields).get(4)?).ok()
    }

    /// The start and the end of the validity, in seconds since 1970.
    pub fn dates(&self) -> der::Result<[u64; 2]> {
        match self.validity.decode_as::<Vec<AnyRef<'_>>>()?[..] {
            [start, end] => Ok([seconds(&start)?, seconds(&end)?]),
            _ => Err(ErrorKind::Failed.into()),
        }
    }

    /// The well-formed host names and wildcards of subjectAltName, which clients can ask for by SNI.
    pub fn host_names(&self) -> impl Iterator<Item = &'a str> {
        let listed = self.alternative_names().unwrap_or_default().into_iter();
        listed.filter_map(host_name).filter(|name| {
            // No client accepts a wildcard for a top-level domain.
            let domain = name
                .strip_prefix("*.")
                .filter(|domain| domain.contains('.'));
            DnsName::try_from(domain.unwrap_or(name)).is_ok()
        })
    }

    /// Host names and addresses by OpenSSL's rule: the common name counts if subjectAltName has no host name.
    pub fn server_names(&self) -> der::Result<Vec<String>> {
        let listed = self.alternative_names()?;
        let text = |&name| match host_name(name) {
            Some(host) => Some(host.to_owned()),
            None => Some(address(name)?.to_string()),
        };
        let mut names = Vec::from_iter(listed.iter().filter_map(text));
        if !listed.iter().any(|name| has_tag(name, DNS_NAME)) {
            let common = decode::<Name>(&self.subject)?.common_name()?;
            names.extend(common.map(|name| name.value().into_owned()));
        }
        Ok(names)
    }

    fn alternative_names(&self) -> der::Result<Vec<AnyRef<'a>>> {
        let listed = self.extensions.elements(rfc5280::ID_CE_SUBJECT_ALT_NAME)?;
        Ok(listed.unwrap_or_default())
    }
}

fn host_name(name: AnyRef<'_>) -> Option<&str> {
    str::from_utf8(name.value())
        .ok()
        .filter(|_| has_tag(&name, DNS_NAME))
}

fn address(name: AnyRef<'_>) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(name.value()).map(IpAddr::from);
    let v6 = <[u8; 16]>::try_from(name.value()).map(IpAddr::from);
    v4.or(v6).ok().filter(|_| has_tag(&name, IP_ADDRESS))
}

/// A distinguished name as RFC 4514 writes it. One that cannot be decoded is escaped, and so still equals only itself.
pub(crate) fn name_text(name: &AnyRef<'_>) -> String {
    // `Name` searches all known OIDs, which a lone host name does not need.
    if let Some(host) = lone_host_name(name) {
        return ["CN=", host].concat();
    }
    match decode::<Name>(name) {
        Ok(name) => name.to_string(),
        Err(_) => format!("#{}", name.value().escape_ascii()),
    }
}

fn lone_host_name<'a>(name: &AnyRef<'a>) -> Option<&'a str> {
    /// The OID 2.5.4.3 in DER.
    const COMMON_NAME: &[u8] = b"\x06\x03\x55\x04\x03";
    let set = value_of(name.value(), Tag::Set)?;
    let value = value_of(set, Tag::Sequence)?.strip_prefix(COMMON_NAME)?;
    let host =
        value_of(value, Tag::Utf8String).or_else(|| value_of(value, Tag::PrintableString))?;
    let is_plain = host
        .iter()
        .all(|byte| byte.is_ascii_alphanumeric() || b".-".contains(byte));
    str::from_utf8(host).ok().filter(|_| is_plain)
}

fn value_of(der: &[u8], tag: Tag) -> Option<&[u8]> {
    let any = AnyRef::from_der(der).ok()?;
    (any.tag() == tag).then(|| any.value())
}

/// The signed part of a CRL of version 2, without its entries.
pub(crate) struct CrlFields<'a> {
    pub algorithm: AlgorithmIdentifierOwned,
    pub issuer: Name,
    /// When the CRL was issued, in seconds since 1970.
    pub this_update: u64,
    /// When the next CRL is due, in seconds since 1970.
    pub next_update: u64,
    pub extensions: Extensions<'a>,
}

impl<'a> CrlFields<'a> {
    pub fn parse(crl: &'a [u8]) -> der::Result<Self> {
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
struct Extension<'a> {
    /// The content of its OID.
    id: &'a [u8],
    is_critical: bool,
    value: &'a [u8],
}

impl<'a> Extension<'a> {
    fn parse(element: &AnyRef<'a>) -> der::Result<Self> {
        element.tag().assert_eq(Tag::Sequence)?;
        let mut parts = SliceReader::new(element.value())?;
        let id = AnyRef::decode(&mut parts)?;
        let second = AnyRef::decode(&mut parts)?;
        let (is_critical, value) = if parts.is_finished() {
            (false, second)
        } else {
            (second.decode_as()?, AnyRef::decode(&mut parts)?)
        };
        parts.finish()?;
        id.tag().assert_eq(Tag::ObjectIdentifier)?;
        value.tag().assert_eq(Tag::OctetString)?;
        Ok(Extension {
            id: id.value(),
            is_critical,
            value: value.value(),
        })
    }
}

/// The extensions of a certificate or a CRL. To ask for one that is malformed, or there twice, is an error.
#[derive(Debug, Default)]
pub(crate) struct Extensions<'a>(Vec<Extension<'a>>);

impl<'a> Extensions<'a> {
    /// The extensions in the last of `fields`, if that has the tag `[number]`.
    fn among(fields: &[AnyRef<'a>], number: u32) -> der::Result<Self> {
        let mut lists = fields.iter().filter(|field| has_tag(field, number));
        let Some(list) = lists.next() else {
            return Ok(Extensions::default());
        };
        if fields.last() != Some(list) || lists.next().is_some() {
            return Err(ErrorKind::Failed.into());
        }
        let list = Vec::<AnyRef<'_>>::from_der(list.value())?;
        let parsed: der::Result<Vec<_>> = list.iter().map(Extension::parse).collect();
        parsed.map(Extensions)
    }

    /// Whether one is there, however malformed.
    pub fn has(&self, id: ObjectIdentifier) -> bool {
        self.0.iter().any(|extension| extension.id == id.as_bytes())
    }

    /// Whether a critical one is not among `known`.
    pub fn has_critical_outside(&self, known: &[ObjectIdentifier]) -> bool {
        let mut critical = self.0.iter().filter(|extension| extension.is_critical);
        critical.any(|extension| known.iter().all(|id| id.as_bytes() != extension.id))
    }

    /// The decoded value of one.
    pub fn get<T>(&self, id: ObjectIdentifier) -> der::Result<Option<T>>
    where
        T: der::Decode<'a, Error = der::Error>,
    {
        let mut found = self.0.iter().filter(|own| own.id == id.as_bytes());
        let first = found.next();
        if found.next().is_some() {
            return Err(ErrorKind::Failed.into());
        }
        first.map(|own| T::from_der(own.value)).transpose()
    }

    /// The elements of one that is a sequence.
    pub fn elements(&self, id: ObjectIdentifier) -> der::Result<Option<Vec<AnyRef<'a>>>> {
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
pub(crate) fn decode<T: DecodeOwned<Error = der::Error>>(element: &AnyRef<'_>) -> der::Result<T> {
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

#[test]
fn a_name_has_the_same_text_by_the_short_way() {
    for (text, is_short) in [
        ("CN=mail.example-1.org", true),
        ("CN=a,O=b", false),
        ("O=b,CN=a", false),
        (r"CN=a\,b", false),
        ("O=b", false),
    ] {
        let name: Name = text.parse().unwrap();
        let der = name.to_der().unwrap();
        let der = AnyRef::from_der(&der).unwrap();
        assert_eq!(lone_host_name(&der).is_some(), is_short, "{text}");
        assert_eq!(name_text(&der), name.to_string());
    }
}

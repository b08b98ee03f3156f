//! Reads who a client is from its verified certificate, in the forms that nginx and Dovecot pass on.

use std::fmt::Write as _;

use aws_lc_rs::digest::{SHA1_FOR_LEGACY_USE_ONLY, digest};
use homing_wire::tls::ClientIdentity;
use x509_cert::attr::AttributeTypeAndValue;
use x509_cert::der::{Tag, Tagged as _};
use x509_cert::name::{Name, RelativeDistinguishedName};

use crate::client_chain::DecodedFields;

/// Fields of a name: the OID, and OpenSSL's short and long name.
const FIELDS: [(&str, &str, &str); 15] = [
    ("2.5.4.3", "CN", "commonName"),
    ("2.5.4.4", "SN", "surname"),
    ("2.5.4.5", "serialNumber", "serialNumber"),
    ("2.5.4.6", "C", "countryName"),
    ("2.5.4.7", "L", "localityName"),
    ("2.5.4.8", "ST", "stateOrProvinceName"),
    ("2.5.4.9", "street", "streetAddress"),
    ("2.5.4.10", "O", "organizationName"),
    ("2.5.4.11", "OU", "organizationalUnitName"),
    ("2.5.4.12", "title", "title"),
    ("2.5.4.42", "GN", "givenName"),
    ("2.5.4.45", "x500UniqueIdentifier", "x500UniqueIdentifier"),
    ("1.2.840.113549.1.9.1", "emailAddress", "emailAddress"),
    ("0.9.2342.19200300.100.1.1", "UID", "userId"),
    ("0.9.2342.19200300.100.1.25", "DC", "domainComponent"),
];

/// `user_field`: OpenSSL's long name of the subject's field with the user. `None`: the certificate cannot be parsed.
pub fn client_identity(der: &[u8], user_field: &str) -> Option<ClientIdentity> {
    let fields = DecodedFields::parse(der).ok()?;
    let is_user =
        |it: &&AttributeTypeAndValue| names(it).is_some_and(|(_, long)| long == user_field);
    let user = fields.subject.iter().find(is_user).and_then(text);
    let serial = match fields.serial.as_slice() {
        [0, rest @ ..] if !rest.is_empty() => rest,
        whole => whole,
    };
    Some(ClientIdentity {
        subject: distinguished(&fields.subject),
        issuer: distinguished(&fields.issuer),
        serial: hex(serial).to_uppercase(),
        fingerprint: hex(digest(&SHA1_FOR_LEGACY_USE_ONLY, der).as_ref()),
        user: user.filter(|it| !it.is_empty() && !it.contains(char::is_control)),
    })
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        let _ = write!(text, "{byte:02x}");
        text
    })
}

fn names(field: &AttributeTypeAndValue) -> Option<(&'static str, &'static str)> {
    let oid = field.oid.to_string();
    FIELDS.iter().find(|it| it.0 == oid).map(|it| (it.1, it.2))
}

/// The text of a name's field. `None`: it is not valid in its encoding.
pub(crate) fn text(field: &AttributeTypeAndValue) -> Option<String> {
    let bytes = field.value.value();
    match field.value.tag() {
        Tag::BmpString => {
            let units = bytes
                .as_chunks::<2>()
                .0
                .iter()
                .map(|it| u16::from_be_bytes([it[0], it[1]]));
            char::decode_utf16(units).map(Result::ok).collect()
        }
        Tag::TeletexString => Some(bytes.iter().map(|&it| char::from(it)).collect()),
        _ => String::from_utf8(bytes.to_vec()).ok(),
    }
}

/// A distinguished name as `openssl x509 -nameopt RFC2253` prints it: the last field comes first.
pub(crate) fn distinguished(name: &Name) -> String {
    let field = |it: &AttributeTypeAndValue| {
        let name = names(it).map_or_else(|| it.oid.to_string(), |(short, _)| short.to_owned());
        let value = text(it).map_or_else(|| it.value.value().to_vec(), String::into_bytes);
        format!("{name}={}", escaped(&value))
    };
    let part = |it: &RelativeDistinguishedName| Vec::from_iter(it.iter().map(field)).join("+");
    let mut parts = Vec::from_iter(name.iter_rdn().map(part));
    parts.reverse();
    parts.join(",")
}

/// No value can pose as another field, or end a line.
fn escaped(value: &[u8]) -> String {
    let mut out = String::new();
    for (at, &byte) in value.iter().enumerate() {
        let is_edge = at == 0 && b"# ".contains(&byte) || at + 1 == value.len() && byte == b' ';
        let _ = match byte {
            ..b' ' | 0x7f.. => write!(out, "\\{byte:02X}"),
            _ if is_edge || b",+\"\\<>;".contains(&byte) => write!(out, "\\{}", char::from(byte)),
            _ => write!(out, "{}", char::from(byte)),
        };
    }
    out
}

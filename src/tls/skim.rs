//! Reads the names and dates of a certificate without loading its key, which takes milliseconds for RSA.
//!
//! Only files as ACME clients write them are understood. [`Chain::of`] judges all others, and names their faults.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use memchr::memmem::find;
use rustls::pki_types::{CertificateDer, alg_id};
use rustls::{SignatureAlgorithm, SignatureScheme};
use x509_cert::der::AnyRef;

use crate::chain::{CertificateFacts, Chain};
use crate::pem::{content, values};
use crate::x509::{CertificateFields, name_text};

/// Most intermediates that are remembered. A public CA has a dozen.
const MAX_INTERMEDIATES: usize = 256;

/// The type of a key, as far as it decides which clients understand its signatures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyKind {
    /// RSA of any supported size.
    Rsa,
    /// ECDSA on the curve P-256.
    P256,
    /// ECDSA on the curve P-384.
    P384,
    /// ECDSA on the curve P-521.
    P521,
    /// EdDSA on Curve25519.
    Ed25519,
}

impl KeyKind {
    /// The signatures that such a key can make.
    pub fn schemes(self) -> &'static [SignatureScheme] {
        match self {
            KeyKind::Rsa => &[
                SignatureScheme::RSA_PSS_SHA256,
                SignatureScheme::RSA_PSS_SHA384,
                SignatureScheme::RSA_PSS_SHA512,
                SignatureScheme::RSA_PKCS1_SHA256,
                SignatureScheme::RSA_PKCS1_SHA384,
                SignatureScheme::RSA_PKCS1_SHA512,
            ],
            KeyKind::P256 => &[SignatureScheme::ECDSA_NISTP256_SHA256],
            KeyKind::P384 => &[SignatureScheme::ECDSA_NISTP384_SHA384],
            KeyKind::P521 => &[SignatureScheme::ECDSA_NISTP521_SHA512],
            KeyKind::Ed25519 => &[SignatureScheme::ED25519],
        }
    }

    /// What a cipher suite of TLS 1.2 must be made for.
    pub fn algorithm(self) -> SignatureAlgorithm {
        match self {
            KeyKind::Rsa => SignatureAlgorithm::RSA,
            KeyKind::P256 | KeyKind::P384 | KeyKind::P521 => SignatureAlgorithm::ECDSA,
            KeyKind::Ed25519 => SignatureAlgorithm::ED25519,
        }
    }
}

/// All that is needed to choose a certificate for a client, and to warn of it.
#[derive(Debug, PartialEq, Eq)]
pub struct Outline {
    /// The type of the certificate's key.
    pub kind: KeyKind,
    /// The host names in lower case, with a blank between them.
    pub names: String,
    /// As [`Chain::path`].
    pub path: Vec<Arc<CertificateFacts>>,
}

impl From<&Chain> for Outline {
    fn from(chain: &Chain) -> Outline {
        let mut curves = [
            KeyKind::P256,
            KeyKind::P384,
            KeyKind::P521,
            KeyKind::Ed25519,
        ]
        .into_iter();
        let curve = curves.find(|kind| chain.key.key.choose_scheme(kind.schemes()).is_some());
        Outline {
            kind: curve.unwrap_or(KeyKind::Rsa),
            names: chain
                .key
                .cert
                .first()
                .and_then(|der| CertificateFields::parse(der).ok())
                .map(|fields| host_names(&fields))
                .unwrap_or_default(),
            path: chain.path.iter().cloned().map(Arc::new).collect(),
        }
    }
}

/// Outlines many certificates, and parses each of their intermediates once.
#[derive(Debug, Default)]
pub struct Skimmer {
    /// By the text of their PEM block.
    intermediates: BTreeMap<Vec<u8>, Arc<CertificateFacts>>,
    issuers: IssuerNames,
}

impl Skimmer {
    /// Takes the contents of both files. `None`: they are unusual, or the key does not contain the certificate's
    /// public key. Damage elsewhere in the key shows only when it is loaded.
    pub fn outline(&mut self, cert: &[u8], key: &[u8]) -> Option<Outline> {
        let mut certificates = blocks(cert, b"CERTIFICATE")?.into_iter();
        let der = decode(certificates.next()?)?;
        let fields = CertificateFields::parse(&der).ok()?;
        let leaf = CertificateFacts::of_fields(&fields, self.issuers.text(&fields.issuer))?;
        let kind = key_kind(&leaf.public_key)?;
        if !contains_public_key(blocks(key, b"PRIVATE KEY")?.first()?, &leaf.public_key) {
            return None;
        }
        let mut path = Vec::with_capacity(1 + certificates.len());
        path.push(Arc::new(leaf));
        for body in certificates {
            let issuer = self.intermediate(body)?;
            let last = path.last()?;
            if last.is_self_issued() || !last.is_issued_by(&issuer) {
                return None;
            }
            path.push(issuer);
        }
        Some(Outline {
            kind,
            names: host_names(&fields),
            path,
        })
    }

    fn intermediate(&mut self, body: &[u8]) -> Option<Arc<CertificateFacts>> {
        if let Some(known) = self.intermediates.get(body) {
            return Some(Arc::clone(known));
        }
        if self.intermediates.len() >= MAX_INTERMEDIATES {
            self.intermediates.clear();
        }
        let facts = Arc::new(CertificateFacts::of(&decode(body)?)?);
        self.intermediates.insert(body.into(), Arc::clone(&facts));
        Some(facts)
    }
}

/// The [`name_text`] of issuers, by their DER.
#[derive(Debug, Default)]
struct IssuerNames(BTreeMap<Vec<u8>, String>);

impl IssuerNames {
    fn text(&mut self, name: &AnyRef<'_>) -> String {
        if let Some(known) = self.0.get(name.value()) {
            return known.clone();
        }
        if self.0.len() >= MAX_INTERMEDIATES {
            self.0.clear();
        }
        let text = name_text(name);
        self.0.insert(name.value().to_vec(), text.clone());
        text
    }
}

fn host_names(fields: &CertificateFields<'_>) -> String {
    let mut names = Vec::from_iter(fields.host_names()).join(" ");
    names.make_ascii_lowercase();
    names
}

/// The bodies of the PEM blocks whose label ends with `wanted`. `None`: the file has anything but complete blocks.
fn blocks<'f>(file: &'f [u8], wanted: &[u8]) -> Option<Vec<&'f [u8]>> {
    let until_dashes = |text: &'f [u8]| {
        let (before, rest) = text.split_at(memchr::memchr(b'-', text)?);
        Some((before, rest.strip_prefix(b"-----")?))
    };
    let mut text = file.trim_ascii_start();
    let mut bodies = Vec::new();
    while !text.is_empty() {
        let (label, rest) = until_dashes(text.strip_prefix(b"-----BEGIN ")?)?;
        let (body, rest) = until_dashes(rest)?;
        text = until_dashes(rest.strip_prefix(b"END ")?)?
            .1
            .trim_ascii_start();
        if label.ends_with(wanted) {
            bodies.push(body);
        }
    }
    Some(bodies)
}

/// Only for certificates: the time depends on the content.
fn decode(body: &[u8]) -> Option<CertificateDer<'static>> {
    let mut joined = Vec::with_capacity(body.len());
    let mut start = 0;
    for end in memchr::memchr2_iter(b'\r', b'\n', body).chain([body.len()]) {
        joined.extend_from_slice(&body[start..end]);
        start = end + 1;
    }
    BASE64_STANDARD
        .decode(joined)
        .ok()
        .map(CertificateDer::from)
}

fn key_kind(public_key: &[u8]) -> Option<KeyKind> {
    /// The lengths of the encoded public key for 2048 to 8192 bits.
    const RSA_LENGTHS: std::ops::RangeInclusive<usize> = 294..=1062;
    let algorithm = content(values(content(public_key)).next()?);
    let known = [
        (alg_id::RSA_ENCRYPTION, KeyKind::Rsa),
        (alg_id::ECDSA_P256, KeyKind::P256),
        (alg_id::ECDSA_P384, KeyKind::P384),
        (alg_id::ECDSA_P521, KeyKind::P521),
    ];
    let (_, kind) = known.into_iter().find(|(id, _)| **id == *algorithm)?;
    (kind != KeyKind::Rsa || RSA_LENGTHS.contains(&public_key.len())).then_some(kind)
}

/// Whether the base64 `body` of a private key has 18 bytes of this modulus or point. The secret is never decoded.
fn contains_public_key(body: &[u8], public_key: &[u8]) -> bool {
    // The three alignments of base64, each at two places: a line break splits at most one. RSA's exponent is behind.
    const OFFSETS: [usize; 6] = [0, 1, 2, 18, 19, 20];
    public_key.last_chunk::<48>().is_some_and(|tail| {
        OFFSETS.into_iter().any(|offset| {
            let piece = BASE64_STANDARD.encode(&tail[offset..][..18]);
            find(body, piece.as_bytes()).is_some()
        })
    })
}

#[cfg(test)]
mod tests {
    use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};

    use super::*;
    use crate::pem;

    #[test]
    fn an_outline_equals_that_of_the_loaded_chain() {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, "CA");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let ca = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let other_key = pem::of_key(KeyPair::generate().unwrap().serialized_der());
        let mut skimmer = Skimmer::default();
        for algorithm in [
            &rcgen::PKCS_ECDSA_P256_SHA256,
            &rcgen::PKCS_ECDSA_P384_SHA384,
            &rcgen::PKCS_RSA_SHA256,
        ] {
            let key = KeyPair::generate_for(algorithm).unwrap();
            let mut params =
                CertificateParams::new(["A.example".into(), "*.b.example".into()]).unwrap();
            params.use_authority_key_identifier_extension = true;
            let leaf = params.signed_by(&key, &ca).unwrap();
            let key = pem::of_key(key.serialized_der());
            let file = pem::of_certificate(leaf.der()) + &pem::of_certificate(ca.der()) + &key;
            let file = file.as_bytes();
            let loaded = Outline::from(&Chain::of("", file, file).unwrap());
            assert_eq!(skimmer.outline(file, file), Some(loaded));
            assert_eq!(skimmer.outline(file, other_key.as_bytes()), None);
            assert_eq!(skimmer.outline(file, &file[..file.len() - 30]), None);
        }
    }
}

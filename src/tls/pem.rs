//! Finds certificates, private keys and CRLs in a file, as people have it: PEM or DER, in any order, joined by `cat`.
//! Writes them as PEM.
//!
//! No error quotes the file, since it may hold a key.

use base64::prelude::{BASE64_STANDARD, Engine};
use homing_wire::text;
use homing_wire::wiping::Secret;
use memchr::memchr;
use memchr::memmem::find;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use x509_cert::der::{Reader, SliceReader};
use zeroize::Zeroizing;

const BEGIN: &[u8] = b"-----BEGIN ";
const DASHES: &[u8] = b"-----";
/// Bytes in a line of PEM, which has 64 characters (RFC 7468).
const LINE: usize = 48;
/// Tags of DER.
const INTEGER: u8 = 0x02;
const OBJECT_ID: u8 = 0x06;
const SEQUENCE: u8 = 0x30;

/// Why a file gives no certificate or no key. The messages call the file FILE.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// The file holds no certificate: something else, or nothing.
    #[error("it has no certificate in PEM or DER format")]
    NoCertificate,
    /// The file holds no key: something else, or nothing.
    #[error("it has no private key in PEM or DER format")]
    NoKey,
    /// A block has no END line, or invalid base64.
    #[error("a PEM block is truncated or damaged: copy the file again")]
    Damaged,
    /// The file's encoding is broken.
    #[error(transparent)]
    Encoding(#[from] text::BrokenUtf16),
    /// The key is encrypted.
    #[error("the key has a passphrase: remove it with `openssl pkey -in FILE -out new.key`")]
    Passphrase,
    /// The file is in PKCS #12.
    #[error(
        "it is a PFX (PKCS #12) file: convert it with `openssl pkcs12 -in FILE -nodes -out new.pem`; an old one needs -legacy"
    )]
    Pfx,
    /// PKCS #7, in this encoding.
    #[error(
        "it is a PKCS #7 file: convert it with `openssl pkcs7 -inform {0} -in FILE -print_certs -out new.pem`"
    )]
    Pkcs7(&'static str),
    /// The file is a certificate signing request.
    #[error("it is a certificate request (CSR): use the certificate that the CA has issued")]
    Request,
}

/// One part of a file.
enum Item<'a> {
    /// Still in base64, since it may be large.
    Crl(&'a [u8]),
    Certificate(Secret),
    Key(Secret),
    Unusable(FormatError),
}

/// The certificates of a file, in its order.
///
/// # Errors
/// There is none, or a block is damaged.
pub fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, FormatError> {
    let (mut found, mut error) = (Vec::new(), FormatError::NoCertificate);
    for item in items(file, &text_of(file)?)? {
        match item {
            Item::Certificate(der) => found.push(CertificateDer::from(der.to_vec())),
            Item::Crl(_) | Item::Key(_) | Item::Unusable(FormatError::Passphrase) => {}
            Item::Unusable(why) => error = why,
        }
    }
    if found.is_empty() {
        return Err(error);
    }
    Ok(found)
}

/// The private keys of a file, in its order.
///
/// # Errors
/// There is none without a passphrase, or a block is damaged.
pub fn private_keys(file: &[u8]) -> Result<Vec<Zeroizing<PrivateKeyDer<'static>>>, FormatError> {
    let (mut found, mut error) = (Vec::new(), FormatError::NoKey);
    for item in items(file, &text_of(file)?)? {
        match item {
            Item::Key(der) => {
                let key = PrivateKeyDer::try_from(&der[..]);
                found.extend(key.map(|it| Zeroizing::new(it.clone_key())));
            }
            Item::Unusable(why @ (FormatError::Passphrase | FormatError::Pfx)) => error = why,
            Item::Certificate(_) | Item::Crl(_) | Item::Unusable(_) => {}
        }
    }
    if found.is_empty() {
        return Err(error);
    }
    Ok(found)
}

/// The CRLs among the PEM blocks of a file, in DER. Beside the file it allocates less than twice its size.
///
/// # Errors
/// A block is damaged.
pub fn crls(file: Secret) -> Result<Vec<Vec<u8>>, FormatError> {
    let text = text::utf8_secret(file)?;
    let mut found = Vec::new();
    for item in pem_items(&text)? {
        if let Item::Crl(body) = item {
            let mut base64 = body.to_vec();
            base64.retain(u8::is_ascii_graphic);
            found.push(
                BASE64_STANDARD
                    .decode(base64)
                    .map_err(|_| FormatError::Damaged)?,
            );
        }
    }
    Ok(found)
}

/// A certificate as PEM.
pub fn of_certificate(der: &[u8]) -> String {
    block("CERTIFICATE", der)
}

/// A private key of PKCS #8 as PEM.
pub fn of_key(der: &[u8]) -> Zeroizing<String> {
    Zeroizing::new(block("PRIVATE KEY", der))
}

/// One block of PEM. The text is allocated once, so no part of a key stays in freed memory.
pub fn block(label: &str, der: &[u8]) -> String {
    let [begin, end] = ["BEGIN", "END"].map(|word| format!("-----{word} {label}-----\n"));
    let body = der.len().div_ceil(LINE) * (LINE / 3 * 4 + 1);
    let mut text = String::with_capacity(begin.len() + body + end.len());
    text += &begin;
    for line in der.chunks(LINE) {
        BASE64_STANDARD.encode_string(line, &mut text);
        text.push('\n');
    }
    text + &end
}

fn text_of(file: &[u8]) -> Result<Secret, FormatError> {
    Ok(text::utf8_secret(Secret::new(file.to_vec()))?)
}

/// `text` is the [`text_of`] the file.
fn items<'a>(file: &[u8], text: &'a [u8]) -> Result<Vec<Item<'a>>, FormatError> {
    match find(text, BEGIN) {
        Some(_) => pem_items(text),
        None => Ok(der_items(file)),
    }
}

/// Blocks are found by their markers, wherever the lines end. A marker behind other text is in a comment.
fn pem_items(mut text: &[u8]) -> Result<Vec<Item<'_>>, FormatError> {
    let mut items = Vec::new();
    loop {
        // `cat` may have put DER between the blocks. No text has these two bytes.
        if let start @ [SEQUENCE, 0x81 | 0x82, ..] = text.trim_ascii_start()
            && let Some(value) = values(start).next()
        {
            items.extend(der_items(value));
            text = &start[value.len()..];
            continue;
        }
        let Some(at) = find(text, BEGIN) else {
            return Ok(items);
        };
        let mut line = text[..at].iter().rev().take_while(|&&byte| byte != b'\n');
        text = &text[at + BEGIN.len()..];
        if line.any(u8::is_ascii_graphic) {
            text = &text[memchr(b'\n', text).unwrap_or(text.len())..];
            continue;
        }
        let (label, rest) = until_dashes(text)?;
        let (body, rest) = until_dashes(rest)?;
        // Its Proc-Type and DEK-Info headers have single dashes only.
        let is_encrypted = find(body, b"ENCRYPTED").is_some();
        (_, text) = until_dashes(rest.strip_prefix(b"END ").ok_or(FormatError::Damaged)?)?;
        items.push(match label {
            b"CERTIFICATE" | b"X509 CERTIFICATE" | b"TRUSTED CERTIFICATE" => {
                // OpenSSL's trust settings follow a trusted certificate.
                let der = decode(body)?;
                let first = values(&der).next().ok_or(FormatError::Damaged)?;
                Item::Certificate(Secret::new(first.to_vec()))
            }
            b"ENCRYPTED PRIVATE KEY" => Item::Unusable(FormatError::Passphrase),
            b"PRIVATE KEY" | b"RSA PRIVATE KEY" | b"EC PRIVATE KEY" => match is_encrypted {
                true => Item::Unusable(FormatError::Passphrase),
                false => Item::Key(decode(body)?),
            },
            b"X509 CRL" => Item::Crl(body),
            b"PKCS7" => Item::Unusable(FormatError::Pkcs7("pem")),
            _ if label.ends_with(b"CERTIFICATE REQUEST") => Item::Unusable(FormatError::Request),
            _ => continue,
        });
    }
}

fn until_dashes(text: &[u8]) -> Result<(&[u8], &[u8]), FormatError> {
    let at = find(text, DASHES).ok_or(FormatError::Damaged)?;
    Ok((&text[..at], &text[at + DASHES.len()..]))
}

/// Decodes by rustls, whose base64 for keys takes constant time. Web pages add blanks outside ASCII.
fn decode(body: &[u8]) -> Result<Secret, FormatError> {
    let (head, tail) = (
        b"-----BEGIN PRIVATE KEY-----\n",
        b"\n-----END PRIVATE KEY-----\n",
    );
    let mut block = Secret::new(Vec::with_capacity(head.len() + body.len() + tail.len()));
    block.extend_from_slice(head);
    block.extend(body.iter().filter(|byte| byte.is_ascii_graphic()));
    block.extend_from_slice(tail);
    let der = PrivateKeyDer::from_pem_slice(&block).map_err(|_| FormatError::Damaged)?;
    Ok(Secret::new(Zeroizing::new(der).secret_der().to_vec()))
}

/// DER has no labels, so the first fields tell what a value is.
fn der_items(file: &[u8]) -> Vec<Item<'static>> {
    // These two may have BER's open lengths.
    match content(file) {
        [INTEGER, 1, 3, ..] => return vec![Item::Unusable(FormatError::Pfx)],
        [OBJECT_ID, ..] => return vec![Item::Unusable(FormatError::Pkcs7("der"))],
        _ => {}
    }
    let item = |value: &[u8]| match (content(value), content(content(value))) {
        ([INTEGER, ..], _) => Some(Item::Key(Secret::new(value.to_vec()))),
        (_, [OBJECT_ID, ..]) => Some(Item::Unusable(FormatError::Passphrase)),
        (_, [_, ..]) => Some(Item::Certificate(Secret::new(value.to_vec()))),
        _ => None,
    };
    values(file).filter_map(item).collect()
}

/// The complete DER values at the start, each with its header.
pub(crate) fn values(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut reader = SliceReader::new(bytes).ok();
    std::iter::from_fn(move || reader.as_mut()?.tlv_bytes().ok())
}

/// What follows the header of a SEQUENCE. Empty for any other value.
pub(crate) fn content(value: &[u8]) -> &[u8] {
    match value {
        [SEQUENCE, ..0x80, rest @ ..] => rest,
        [SEQUENCE, long, rest @ ..] => rest.get(usize::from(long & 0x7f)..).unwrap_or_default(),
        _ => &[],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_has_lines_of_64_characters_and_is_never_moved() {
        let line = "/".repeat(64);
        assert_eq!(
            of_certificate(&[0xff; 49]),
            format!("-----BEGIN CERTIFICATE-----\n{line}\n/w==\n-----END CERTIFICATE-----\n")
        );
        for length in 1..=200 {
            let der = vec![7; length];
            let text = of_key(&der);
            let read = PrivateKeyDer::from_pem_slice(text.as_bytes()).unwrap();
            assert_eq!(read.secret_der(), der);
            // A String that grows doubles its capacity.
            assert!(text.capacity() - text.len() <= 60, "{length}");
        }
    }
}

//! Finds certificates, private keys and CRLs in a file, as people have it: PEM or DER, in any order, joined by `cat`.
//! Writes them as PEM.
//!
//! No error quotes the file, since it may hold a key.

use base64::prelude::{BASE64_STANDARD, Engine};
use homing_wire::text;
use homing_wire::wiping::Secret;
use memchr::memchr2;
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
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
/// What shows a block in UTF-16, of either byte order.
const BEGIN_UTF16: &[u8] = b"-\0B\0E\0G\0I\0N\0 ";
/// The first fields of a CRL in DER, which show one that is not parsed.
const CRL_FIELDS: &[u8] = &[INTEGER, 1, 1, SEQUENCE];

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
    /// The file, or a part that `cat` has joined to it, is in UTF-16.
    #[error("it has a PEM block in UTF-16: save all its parts in ASCII or UTF-8")]
    Utf16,
    /// `cat` has appended a CRL that cannot be parsed with the rest of the file.
    #[error(
        "an appended CRL is truncated or in another encoding: save all parts as PEM in ASCII, and join them again"
    )]
    UnreadableCrl,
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
    Crl(CrlItem<'a>),
    Certificate(Secret),
    Key(Secret),
    Unusable(FormatError),
}

/// A CRL as the file has it, since it may be large.
enum CrlItem<'a> {
    Base64(&'a [u8]),
    Der(&'a [u8]),
    Unreadable,
}

/// The certificates of a file, in its order.
///
/// # Errors
/// There is none, or a block is damaged.
pub fn certificates(file: &[u8]) -> Result<Vec<CertificateDer<'static>>, FormatError> {
    let (mut found, mut error) = (Vec::new(), FormatError::NoCertificate);
    for item in items(file)? {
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
    for item in items(file)? {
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

/// The CRLs in and between the PEM blocks of a file, in DER. Beside the file it allocates less than twice its size.
///
/// # Errors
/// A block is damaged, or a CRL would be left out, so that its revocations would not apply.
pub fn crls(file: &[u8]) -> Result<Vec<Vec<u8>>, FormatError> {
    let mut found = Vec::new();
    for item in pem_items(text_of(file)?)? {
        let Item::Crl(crl) = item else { continue };
        found.push(match crl {
            CrlItem::Base64(body) => {
                let mut base64 = body.to_vec();
                base64.retain(u8::is_ascii_graphic);
                let der = BASE64_STANDARD.decode(base64);
                der.map_err(|_| FormatError::Damaged)?
            }
            CrlItem::Der(der) => der.to_vec(),
            CrlItem::Unreadable => return Err(FormatError::UnreadableCrl),
        });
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

/// A block in UTF-16 would pass for text between the blocks, and be left out.
fn text_of(file: &[u8]) -> Result<&[u8], FormatError> {
    match find(file, BEGIN_UTF16) {
        Some(_) => Err(FormatError::Utf16),
        None => Ok(text::without_mark(file)),
    }
}

fn items(file: &[u8]) -> Result<Vec<Item<'_>>, FormatError> {
    let text = text_of(file)?;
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
        if let start @ [SEQUENCE, 0x81..=0x84, ..] = text.trim_ascii_start()
            && let Some(value) = values(start).next()
        {
            match is_crl(value) {
                true => items.push(Item::Crl(CrlItem::Der(value))),
                false => items.extend(der_items(value)),
            }
            text = &start[value.len()..];
            continue;
        }
        let begin = find(text, BEGIN);
        let skipped = &text[..begin.unwrap_or(text.len())];
        if find(skipped, CRL_FIELDS).is_some() {
            items.push(Item::Crl(CrlItem::Unreadable));
        }
        let Some(at) = begin else {
            return Ok(items);
        };
        let mut line = text[..at]
            .iter()
            .rev()
            .take_while(|byte| !b"\r\n".contains(byte));
        text = &text[at + BEGIN.len()..];
        if line.any(u8::is_ascii_graphic) {
            text = &text[memchr2(b'\r', b'\n', text).unwrap_or(text.len())..];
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
            b"X509 CRL" => Item::Crl(CrlItem::Base64(body)),
            b"PKCS7" => Item::Unusable(FormatError::Pkcs7("pem")),
            _ if label.ends_with(b"CERTIFICATE REQUEST") => Item::Unusable(FormatError::Request),
            _ => continue,
        });
    }
}

/// Only in a CRL is a time a field of the signed part. A certificate has its two in a SEQUENCE.
fn is_crl(value: &[u8]) -> bool {
    values(content(content(value))).any(|field| matches!(field, [UTC_TIME | GENERALIZED_TIME, ..]))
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
    fn an_appended_crl_is_loaded_or_reported() {
        let head = [SEQUENCE, 0x81, 129, SEQUENCE, 127];
        let der = [&head, CRL_FIELDS, &[0, UTC_TIME, 120], &[b'1'; 120]].concat();
        let ascii = block("X509 CRL", &der).into_bytes();
        let mut utf16 = vec![0xff, 0xfe];
        utf16.extend(ascii.iter().flat_map(|&byte| [byte, 0]));
        let joined = |parts: &[&[u8]]| crls(&parts.concat());
        assert_eq!(joined(&[&ascii, &der, &ascii]), Ok(vec![der.clone(); 3]));
        let returns =
            format!("\u{feff}# a\n{0}# b\n{0}", block("X509 CRL", &der)).replace('\n', "\r");
        assert_eq!(joined(&[returns.as_bytes()]), Ok(vec![der.clone(); 2]));
        assert_eq!(joined(&[&ascii, b"# X509 CRL\n\0"]), Ok(vec![der.clone()]));
        let error = Err(FormatError::UnreadableCrl);
        assert_eq!(joined(&[&ascii, &der[..100]]), error);
        assert_eq!(joined(&[&ascii, b"# newer\n", &der]), error);
        let error = Err(FormatError::Utf16);
        assert_eq!(joined(&[&utf16]), error);
        assert_eq!(joined(&[&ascii, &utf16]), error);
        assert_eq!(joined(&[&utf16, &ascii, &ascii]), error);
        assert_eq!(joined(&[&utf16, &der]), error);
    }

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

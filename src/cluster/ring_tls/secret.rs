//! `director_ring_secret_file`: each secret stands for a CA, by which a proxy signs a certificate for itself.
//!
//! So a ring with a secret has the same TLS as one with certificate files, and the secret is never sent.

use std::path::Path;

use aws_lc_rs::hkdf::{HKDF_SHA256, Salt};
use aws_lc_rs::signature::Ed25519KeyPair;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
};
use rustls::RootCertStore;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::sign::CertifiedKey;

use super::subject::Subject;
use homing_mail::Secret;
use homing_tls::key_exchange::all_groups;
use homing_tls::trust::{self, TrustFileError};
use homing_wire::secret_file;

/// Anyone who can connect gets a signature against which to try guesses. 32 hexadecimal digits have 128 bits.
const MIN_LENGTH: usize = 32;
/// A random secret of that length has more different characters, and a filler has fewer.
const MIN_VARIETY: usize = 6;
/// A rotation needs two. Each one costs a signature check in a handshake.
const MAX_SECRETS: usize = 4;
/// Proxies agree on the CA only if these two never change.
const SALT: &[u8] = b"homing ring secret 1";
const AUTHORITY_NAME: &str = "Homing ring secret";
const REMEDY: &str = "`openssl rand -hex 32` makes one";

/// Why the file cannot be used. No message has a part of a secret.
#[derive(Debug, thiserror::Error)]
pub(super) enum SecretError {
    #[error(transparent)]
    File(#[from] TrustFileError),
    #[error("it has no secret, and a line that begins with # is a comment: {REMEDY}")]
    Empty,
    #[error("a secret has fewer than {MIN_LENGTH} characters: {REMEDY}")]
    Short,
    #[error("a secret is not random: {REMEDY}")]
    Monotonous,
    #[error("it has more than {MAX_SECRETS} secrets, one on each line: remove the old ones")]
    TooMany,
    #[error("no key can be derived from it")]
    Derivation,
    #[error("no certificate can be made from it: {0}")]
    Signing(#[from] rcgen::Error),
    #[error("its certificate cannot be used: {0}")]
    Tls(#[from] rustls::Error),
}

/// Returns a certificate for `own` by the file's first secret, and the CAs of all its secrets.
pub(super) fn derive(
    file: &Path,
    own: &Subject,
) -> Result<(CertifiedKey, RootCertStore), SecretError> {
    let text = trust::read_secret(file)?;
    let keys = secrets(&text)?.into_iter().map(authority_key);
    let keys = keys.collect::<Result<Vec<_>, _>>()?;
    let authority = authority_params();
    let mut roots = RootCertStore::empty();
    for key in &keys {
        roots.add(authority.self_signed(key)?.into())?;
    }
    let issuer = Issuer::from_params(&authority, keys.first().ok_or(SecretError::Empty)?);
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?;
    // It is valid from 1975 to 4096, so no clock matters.
    let certificate = CertificateParams::new([own.to_string()])?.signed_by(&key, &issuer)?;
    let key = PrivatePkcs8KeyDer::from(key.serialize_der()).into();
    let certified = CertifiedKey::from_der(vec![certificate.into()], key, &all_groups())?;
    Ok((certified, roots))
}

/// The secrets in the text of a file, the signing one first.
fn secrets(text: &[u8]) -> Result<Vec<&[u8]>, SecretError> {
    let lines = secret_file::entries_or_only_line(text);
    let secrets = Vec::from_iter(lines.map(|line| line.trimmed()));
    if secrets.len() > MAX_SECRETS {
        return Err(SecretError::TooMany);
    }
    for secret in &secrets {
        if secret.len() < MIN_LENGTH {
            return Err(SecretError::Short);
        }
        if (0..=u8::MAX).filter(|byte| secret.contains(byte)).count() < MIN_VARIETY {
            return Err(SecretError::Monotonous);
        }
    }
    Ok(secrets)
}

fn authority_key(secret: &[u8]) -> Result<KeyPair, SecretError> {
    let mut seed = Secret::new(vec![0; 32]);
    let extracted = Salt::new(HKDF_SHA256, SALT).extract(secret);
    let expanded = extracted.expand(&[], HKDF_SHA256);
    let filled = expanded.and_then(|output| output.fill(&mut seed));
    let key = filled.and_then(|()| Ed25519KeyPair::from_seed_unchecked(&seed)?.to_pkcs8v1());
    let key = key.map_err(|_| SecretError::Derivation)?;
    Ok(KeyPair::try_from(key.as_ref())?)
}

fn authority_params() -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::CommonName, AUTHORITY_NAME);
    params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    params
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "3f9a1c07d2b84e65a0c19b7e5d24f683";
    const HEADER: &str = "# This file is managed by Puppet. DO NOT EDIT.";

    #[test]
    fn a_comment_is_no_secret() {
        for text in [
            format!("# Ansible managed\n{SECRET}\n"),
            format!("{SECRET}\r\n{HEADER}\r\n"),
            format!("{HEADER}\n{SECRET}\n"),
            format!("#\n{HEADER}\n\n{SECRET}"),
            format!("{}{SECRET}\n", format!("{HEADER}\n").repeat(4)),
        ] {
            let found = secrets(text.as_bytes()).unwrap();
            assert_eq!(found, [SECRET.as_bytes()], "{text}");
        }
    }

    #[test]
    fn the_only_line_may_begin_with_a_hash_sign() {
        let secret = format!("#{SECRET}");
        assert_eq!(secrets(secret.as_bytes()).unwrap(), [secret.as_bytes()]);
    }

    #[test]
    fn comments_alone_are_no_secret() {
        let text = format!("{HEADER}\n{HEADER}\n");
        assert!(secrets(text.as_bytes()).unwrap().is_empty());
    }
}

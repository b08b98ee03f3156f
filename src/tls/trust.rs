//! Which servers TLS is begun with, as their client, and the files that say so.

use std::fs::File;
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;

use homing_wire::wiping::Secret;
use rustls::ClientConfig;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::CertificateDer;

use crate::pem::{self, FormatError};
use crate::verifier::{Authorities, ServerVerifier};
use homing_wire::text;

/// Longest file in PEM. A bundle of every public CA has some 200 KB.
pub const MAX_PEM: usize = 1 << 20;

/// Longest file of secrets. It has room for the most tokens, each with a comment.
const MAX_SECRET_FILE: usize = 1 << 20;

/// Why a file with a secret or with certificates cannot be used. The messages leave out its name.
#[derive(Debug, thiserror::Error)]
pub enum TrustFileError {
    /// The file cannot be opened or read.
    #[error("cannot be read: {0}")]
    Io(#[from] io::Error),
    /// The file has more than this many bytes.
    #[error("longer than {0} bytes")]
    TooLong(usize),
    /// The file's encoding is broken.
    #[error(transparent)]
    Encoding(#[from] text::BrokenUtf16),
    /// The file holds no certificate that can be read.
    #[error(transparent)]
    Format(#[from] FormatError),
}

/// Reads a file of secrets, whatever editor has saved it. [`homing_wire::secret_file`] finds them in the text, which
/// wipes itself.
///
/// # Errors
/// The file cannot be read, is too long, or is no text.
pub fn read_secret(file: &Path) -> Result<Secret, TrustFileError> {
    Ok(text::utf8_secret(read_bytes(file, MAX_SECRET_FILE)?)?)
}

/// Reads a file of at most `limit` bytes as it is. What was read is wiped.
///
/// # Errors
/// The file cannot be read, or is too long.
pub fn read_bytes(file: &Path, limit: usize) -> Result<Secret, TrustFileError> {
    read_opened(File::open(file)?, limit)
}

/// As [`read_bytes`], for a file that is open.
///
/// # Errors
/// The file cannot be read, or has more than `limit` bytes.
pub fn read_opened(file: File, limit: usize) -> Result<Secret, TrustFileError> {
    let about = file.metadata()?;
    let size = match about.is_file() {
        true => about.len().min(limit as u64) as usize,
        // A FIFO does not say it.
        false => limit,
    };
    // With room for all of it at once: a vector that grows leaves copies of a key behind.
    let mut bytes = Secret::new(Vec::with_capacity(size + 1024));
    file.take(limit as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > limit {
        return Err(TrustFileError::TooLong(limit));
    }
    Ok(bytes)
}

/// The certificates of a file in PEM or DER.
///
/// # Errors
/// As [`read_secret`], or there is none.
pub fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, TrustFileError> {
    Ok(pem::certificates(&read_bytes(file, MAX_PEM)?)?)
}

/// The client configuration for TLS with servers whose certificates come from these CAs, or are self-signed and among
/// them. Without CAs any certificate will do. `None`: none of them can be used.
pub fn client(
    provider: Arc<CryptoProvider>,
    authorities: Option<Vec<CertificateDer<'static>>>,
) -> Option<ClientConfig> {
    let (authorities, provider) = match authorities {
        Some(certificates) => (Some(Authorities::new(certificates)?), provider),
        None => (None, Arc::new(crate::odd_keys::allow(&provider))),
    };
    let verifier = ServerVerifier::new(authorities, provider.signature_verification_algorithms);
    let mut config = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("the provider has the default versions of TLS")
        .dangerous()
        .with_custom_certificate_verifier(verifier)
        .with_no_client_auth();
    (config.enable_secret_extraction, config.key_log) = (true, crate::records::key_log());
    Some(config)
}

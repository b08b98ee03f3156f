//! Which servers TLS is begun with, as their client, and the files that say so.

use std::fs::{File, Metadata};
use std::io::{self, Read as _};
use std::path::Path;
use std::sync::Arc;

use homing_wire::wiping::{Secret, make_room};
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
    /// A file of secrets would be misread.
    #[error(transparent)]
    Encoding(#[from] text::EncodingFault),
    /// The file holds no certificate that can be read.
    #[error(transparent)]
    Format(#[from] FormatError),
}

/// Reads a file of secrets as [plain text](text::plain). [`homing_wire::secret_file`] finds them in the text, which wipes
/// itself.
///
/// # Errors
/// The file cannot be read, is too long, or is no text.
pub fn read_secret(file: &Path) -> Result<Secret, TrustFileError> {
    let bytes = read_bytes(file, MAX_SECRET_FILE)?;
    Ok(Secret::new(text::plain(&bytes)?.to_vec()))
}

/// Reads a file of at most `limit` bytes as it is. What was read is wiped.
///
/// # Errors
/// The file cannot be read, or is too long.
pub fn read_bytes(file: &Path, limit: usize) -> Result<Secret, TrustFileError> {
    let file = File::open(file)?;
    read_opened(&file, &file.metadata()?, limit)
}

/// As [`read_bytes`], for an open file whose metadata are `about`.
///
/// # Errors
/// The file cannot be read, or has more than `limit` bytes.
pub fn read_opened(
    mut file: &File,
    about: &Metadata,
    limit: usize,
) -> Result<Secret, TrustFileError> {
    let mut bytes = Secret::default();
    if about.is_file() {
        if about.len() > limit as u64 {
            return Err(TrustFileError::TooLong(limit));
        }
        // The spare byte shows the end of the file without a second read.
        bytes.resize(about.len() as usize + 1, 0);
        let length = match file.read(&mut bytes) {
            Err(error) if error.kind() == io::ErrorKind::Interrupted => None,
            result => Some(result?),
        };
        bytes.truncate(length.unwrap_or(0));
        if length == Some(about.len() as usize) {
            return Ok(bytes);
        }
    }
    // A FIFO, or a file that is being written. A vector that grows by itself would leave copies of a key behind.
    let rest = limit + 1 - bytes.len();
    make_room(&mut bytes, rest);
    file.take(rest as u64).read_to_end(&mut bytes)?;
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
/// them. Without a list any certificate will do, and with an empty one none. `None`: none of them can be used.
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

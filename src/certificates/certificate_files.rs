//! Files of certificates and their keys: which there are, and what is in them. Root reads them at a start, and the
//! keeper from then on, since the user who runs often may not.

use std::fmt::Display;
use std::fs::{File, Metadata};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use homing_mail::Secret;
use serde::{Deserialize, Serialize};

use crate::certificate_pattern::{Found, Pattern, is_absent};
use homing_settings::Certificate;
use homing_tls::chain::{Chain, ChainError};
use homing_tls::pem::FormatError;
use homing_tls::skim::{Outline, Skimmer};
use homing_tls::trust::{self, TrustFileError};
use homing_wire::wiping::wipe_all;

/// Most certificates that a pattern may find. The new process of an upgrade must load them within a minute.
pub(crate) const MAX_FOUND: usize = 250_000;
/// Up to this number of certificates, all keys are loaded, all files polled, and the log names each.
pub(crate) const FEW: usize = 256;

/// What is wrong with a pattern as a whole.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum PatternFault {
    #[error("there is no such file")]
    NoMatch,
    #[error(
        "it matches more than {MAX_FOUND} certificates: remove unused ones, or divide the domains among tiers"
    )]
    TooMany,
}

impl PatternFault {
    pub fn of(matches: usize) -> Option<PatternFault> {
        match matches {
            0 => Some(PatternFault::NoMatch),
            1..=MAX_FOUND => None,
            _ => Some(PatternFault::TooMany),
        }
    }
}

/// What is in the files of a pair.
#[derive(Clone)]
pub struct Content {
    /// The files that the content came from, without `*`.
    pub pair: Certificate,
    /// A pattern has found it: others count without it.
    pub found: bool,
    /// Both files, or which one cannot be read, and why.
    pub files: Result<(Vec<u8>, Vec<u8>), Unreadable>,
}

/// Why a file of a pair cannot be read.
#[derive(Clone, Debug, Hash, Serialize, Deserialize)]
pub struct Unreadable {
    /// The file's name, a colon, and the cause.
    sentence: String,
    /// The keeper's released message has no such field, so the receiver takes it from the file's name.
    #[serde(skip)]
    is_of_key: bool,
}

impl Unreadable {
    /// Restores what a message of the keeper lacks.
    pub(crate) fn received_for(mut self, pair: &Certificate) -> Unreadable {
        self.is_of_key = self
            .sentence
            .starts_with(&format!("{}: ", pair.key.display()));
        self
    }
}

impl Content {
    pub(crate) fn read(pair: Certificate, found: bool) -> Content {
        Content::read_with_metadata(pair, found).0
    }

    /// Also returns the metadata of the certificate's file and of the key's, from before they were read.
    pub(crate) fn read_with_metadata(
        pair: Certificate,
        found: bool,
    ) -> (Content, [Option<Metadata>; 2]) {
        let mut metadata = [None, None];
        let files = read_pair(&pair, found, &mut metadata);
        (Content { pair, found, files }, metadata)
    }

    /// Stands for a pattern that cannot be used, which ends a start as an unreadable file does.
    pub(crate) fn of_fault(pattern: &Certificate, fault: PatternFault) -> Content {
        Content {
            pair: pattern.clone(),
            found: false,
            files: Err(Unreadable {
                sentence: format!("{}: {fault}", pattern.cert.display()),
                is_of_key: false,
            }),
        }
    }

    /// The certificate's names and dates. The key is loaded only if the files are unusual.
    ///
    /// # Errors
    /// As [`Content::chain`], except for damage inside the key.
    pub fn skim(&self, skimmer: &mut Skimmer) -> Result<Outline, CertificateFileError> {
        match self
            .files
            .as_ref()
            .ok()
            .and_then(|(cert, key)| skimmer.outline(cert, key))
        {
            Some(outline) => Ok(outline),
            None => Ok(Outline::from(&self.chain()?)),
        }
    }

    /// The key with its certificates.
    ///
    /// # Errors
    /// A file cannot be read or has the wrong format, or the two do not belong together.
    pub fn chain(&self) -> Result<Chain, CertificateFileError> {
        let Certificate { cert, key } = &self.pair;
        let error = |is_of_key: bool, sentence: String| CertificateFileError {
            is_of_key: is_of_key && key != cert,
            found: self.found,
            sentence,
        };
        let files = self
            .files
            .as_ref()
            .map_err(|file| error(file.is_of_key, file.sentence.clone()))?;
        Chain::of(cert.display(), &files.0, &files.1).map_err(|why| {
            let sentence = match why {
                ChainError::Key(FormatError::NoKey) if key == cert => {
                    format!("{}: {why}: set ssl_server_key_file", key.display())
                }
                _ if why.is_of_key() => format!("{}: {why}", key.display()),
                _ => format!("{}: {why}", cert.display()),
            };
            error(why.is_of_key(), sentence)
        })
    }
}

/// Why a pair of files cannot be used. The message names the file.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{sentence}")]
pub struct CertificateFileError {
    sentence: String,
    is_of_key: bool,
    /// A pattern has found it: others count without it.
    pub found: bool,
}

impl CertificateFileError {
    /// For the certificate in `file`, whose key was to be loaded at its first use.
    pub(crate) fn of_stored_key(file: &Path, why: impl Display) -> CertificateFileError {
        CertificateFileError {
            sentence: format!("{}: {why}", file.display()),
            is_of_key: true,
            found: true,
        }
    }

    /// The setting that names the file.
    pub fn setting(&self) -> &'static str {
        match self.is_of_key {
            true => "ssl_server_key_file",
            false => "ssl_server_cert_file",
        }
    }
}

/// Nothing of the key.
impl std::fmt::Debug for Content {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Content({:?})", self.pair)
    }
}

impl Drop for Content {
    fn drop(&mut self) {
        // The certificate's file may hold the key too.
        if let Ok((cert, key)) = &mut self.files {
            wipe_all(cert);
            wipe_all(key);
        }
    }
}

/// Reads one after the other all that a pair of the settings leads to, in the order of the names.
pub fn read(pair: &Certificate) -> impl Iterator<Item = Content> + use<> {
    let mut all = expand(pair);
    let fault = PatternFault::of(all.len()).map(|fault| Content::of_fault(pair, fault));
    if fault.is_some() {
        all.clear();
    }
    let found = Pattern::new(pair).is_some();
    all.into_iter()
        .map(move |pair| Content::read(pair, found))
        .chain(fault)
}

/// Whether the patterns among `pairs` match so few files that loading all keys takes no time to speak of.
pub fn are_few(pairs: &[Certificate]) -> bool {
    let found = pairs
        .iter()
        .filter_map(Pattern::new)
        .flat_map(|pattern| pattern.walk());
    found
        .filter(|found| matches!(found, Found::Pair(_)))
        .nth(FEW)
        .is_none()
}

fn read_pair(
    pair: &Certificate,
    found: bool,
    metadata: &mut [Option<Metadata>; 2],
) -> Result<(Vec<u8>, Vec<u8>), Unreadable> {
    // A FIFO in one customer's folder must not hold up the others.
    let flags = if found {
        libc::O_NONBLOCK | libc::O_NOCTTY
    } else {
        0
    };
    let read = |file: &Path, metadata: &mut Option<Metadata>| {
        let opened = File::options().read(true).custom_flags(flags).open(file);
        let bytes = opened.map_err(TrustFileError::from).and_then(|opened| {
            let about = metadata.insert(opened.metadata()?);
            trust::read_opened(&opened, about, trust::MAX_PEM)
        });
        bytes.map_err(|error| Unreadable {
            sentence: match error {
                TrustFileError::Io(error) => format!("{}: {error}", file.display()),
                _ => format!("{}: {error}", file.display()),
            },
            is_of_key: file == pair.key,
        })
    };
    let cert = read(&pair.cert, &mut metadata[0])?;
    let key = read(&pair.key, &mut metadata[1])?;
    Ok((fitted(cert), fitted(key)))
}

/// Copies the bytes only if they have much spare room, as those of a FIFO do. [`Content`] wipes the result.
fn fitted(mut bytes: Secret) -> Vec<u8> {
    match bytes.capacity() > 2 * bytes.len() {
        true => bytes.to_vec(),
        false => std::mem::take(&mut bytes),
    }
}

/// The pairs that a pattern stands for, with one beyond the limit; a pair without a pattern is itself.
fn expand(pair: &Certificate) -> Vec<Certificate> {
    let Some(pattern) = Pattern::new(pair) else {
        return vec![pair.clone()];
    };
    let pairs = pattern.walk().filter_map(|found| match found {
        Found::Pair(pair) if !is_absent(&pair.cert) => Some(pair),
        _ => None,
    });
    let mut pairs = Vec::from_iter(pairs.take(MAX_FOUND + 1));
    pairs.sort();
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(pairs: &[Certificate]) -> Vec<Content> {
        pairs.iter().flat_map(super::read).collect()
    }

    #[test]
    fn a_pattern_finds_each_certificate_with_its_key() {
        let dir = tempfile::tempdir().unwrap();
        let at = |name: &str| dir.path().join(name);
        for name in ["a.example", "b.example"] {
            std::fs::create_dir(at(name)).unwrap();
            std::fs::write(at(name).join("fullchain.pem"), name).unwrap();
            std::fs::write(at(name).join("privkey.pem"), format!("key of {name}")).unwrap();
        }
        std::fs::write(at("README"), "certbot's").unwrap();
        let pair = Certificate {
            cert: at("*/fullchain.pem"),
            key: at("*/privkey.pem"),
        };
        let contents = read(std::slice::from_ref(&pair));
        assert_eq!(contents.len(), 2);
        let second = contents[1].files.clone().unwrap();
        assert_eq!(
            second,
            (b"b.example".to_vec(), b"key of b.example".to_vec())
        );
        std::fs::remove_file(at("b.example").join("privkey.pem")).unwrap();
        let contents = read(&[pair]);
        assert!(contents[0].files.is_ok());
        let fault = contents[1].files.clone().unwrap_err().sentence;
        assert!(
            fault.contains("b.example/privkey.pem: No such file"),
            "{fault}"
        );
    }

    #[test]
    fn what_is_not_there_is_named() {
        let pair = |cert: &str| Certificate {
            cert: cert.into(),
            key: "/nowhere/*.key".into(),
        };
        for cert in ["/nowhere/*.crt", "/nowhere/a.crt"] {
            let contents = read(&[pair(cert)]);
            let fault = contents[0].files.clone().unwrap_err().sentence;
            assert!(fault.starts_with(cert), "{fault}");
        }
    }
}

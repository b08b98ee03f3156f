//! Files of certificates and their keys: which there are, what is in them, and whether they have changed. Root reads them
//! at a start, and the keeper from then on, since the user who runs often may not.

use std::path::Path;

use homing_mail::Secret;
use serde::{Deserialize, Serialize};
use zeroize::Zeroize;

pub use homing_os::files::Mark;
use homing_os::files::mark;
use homing_settings::Certificate;
use homing_tls::chain::{Chain, ChainError};
use homing_tls::pem::FormatError;
use homing_tls::trust::{self, TrustFileError};

use crate::tls::certificate_pattern::{Found, Pattern, is_absent};

/// Most certificates that a pattern may find.
const MAX_FOUND: usize = 10_000;

/// What is in the files of a pair.
#[derive(Clone, Serialize, Deserialize)]
pub struct Content {
    /// The files that the content came from, without `*`.
    pub pair: Certificate,
    /// A pattern has found it: others count without it.
    pub found: bool,
    /// Both files, or which one cannot be read, and why.
    pub files: Result<(Vec<u8>, Vec<u8>), Unreadable>,
}

/// Why a file of a pair cannot be read.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Unreadable {
    /// The file's name, a colon, and the cause.
    sentence: String,
    /// The keeper's released message has no such field, so [`decode`] takes it from the file's name.
    #[serde(skip)]
    is_of_key: bool,
}

impl Content {
    /// Whether the content belongs to this pair of the configuration, which may be a pattern.
    pub(crate) fn is_of(&self, pair: &Certificate) -> bool {
        let pattern = Pattern::new(pair).filter(|_| self.found);
        let matches = |pattern: Pattern| pattern.pair_of(&self.pair.cert).is_some();
        pattern.is_some_and(matches) || self.pair == *pair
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
            cert.zeroize();
            key.zeroize();
        }
    }
}

/// Everything that the pairs lead to.
pub fn read(pairs: &[Certificate]) -> Vec<Content> {
    let mut contents = Vec::new();
    for pair in pairs {
        let all = expand(pair);
        if all.is_empty() {
            let sentence = format!("{}: there is no such file", pair.cert.display());
            contents.push(Content {
                pair: pair.clone(),
                found: false,
                files: Err(Unreadable {
                    sentence,
                    is_of_key: false,
                }),
            });
        }
        let found = Pattern::new(pair).is_some();
        contents.extend(all.into_iter().map(|pair| Content {
            files: read_pair(&pair),
            found,
            pair,
        }));
    }
    contents
}

/// Pairs of the settings that `contents` say nothing of, not even why they cannot be read.
pub fn missing<'p>(pairs: &'p [Certificate], contents: &[Content]) -> Vec<&'p Certificate> {
    let is_missing = |pair: &&Certificate| !contents.iter().any(|it| it.is_of(pair));
    pairs.iter().filter(is_missing).collect()
}

/// Encodes the files' contents for another process.
pub fn encode(contents: &[Content]) -> Secret {
    homing_wire::upgrade::encode(&contents)
}

/// What [`encode`] has made. `None`: it is something else.
pub fn decode(bytes: &[u8]) -> Option<Vec<Content>> {
    let mut contents: Vec<Content> = postcard::from_bytes(bytes).ok()?;
    for Content { pair, files, .. } in &mut contents {
        if let Err(file) = files {
            file.is_of_key = file
                .sentence
                .starts_with(&format!("{}: ", pair.key.display()));
        }
    }
    Some(contents)
}

/// Changes when anything that [`read`] would read has changed.
pub fn marks(pairs: &[Certificate]) -> Vec<Mark> {
    let all = pairs.iter().flat_map(expand);
    let files = all.flat_map(|pair| [pair.cert, pair.key]);
    files.map(mark).collect()
}

fn read_pair(pair: &Certificate) -> Result<(Vec<u8>, Vec<u8>), Unreadable> {
    let read = |file: &Path| {
        trust::read_bytes(file, trust::MAX_PEM).map_err(|error| Unreadable {
            sentence: match error {
                TrustFileError::Io(error) => format!("{}: {error}", file.display()),
                _ => format!("{}: {error}", file.display()),
            },
            is_of_key: file == pair.key,
        })
    };
    Ok((read(&pair.cert)?.to_vec(), read(&pair.key)?.to_vec()))
}

/// The pairs that a pattern stands for; a pair without one is itself.
fn expand(pair: &Certificate) -> Vec<Certificate> {
    let Some(pattern) = Pattern::new(pair) else {
        return vec![pair.clone()];
    };
    let mut pairs = Vec::from_iter(pattern.walk().filter_map(|found| match found {
        Found::Pair(pair) if !is_absent(&pair.cert) => Some(pair),
        _ => None,
    }));
    pairs.sort();
    pairs.truncate(MAX_FOUND);
    pairs
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let before = marks(std::slice::from_ref(&pair));
        assert_eq!(before.len(), 4);
        let contents = read(std::slice::from_ref(&pair));
        let contents = decode(&encode(&contents)).unwrap();
        assert_eq!(contents.len(), 2);
        let other = Certificate {
            cert: at("*/cert.pem"),
            key: at("*/privkey.pem"),
        };
        let both = [pair.clone(), other];
        assert_eq!(missing(&both, &contents), [&both[1]]);
        assert_eq!(missing(&both, &read(&both)), [&both[1]; 0]);
        let second = contents[1].files.clone().unwrap();
        assert_eq!(
            second,
            (b"b.example".to_vec(), b"key of b.example".to_vec())
        );
        std::fs::remove_file(at("b.example").join("privkey.pem")).unwrap();
        assert_ne!(marks(std::slice::from_ref(&pair)), before);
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

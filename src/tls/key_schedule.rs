//! HKDF for TLS 1.3, with each key prepared once.
//!
//! AWS-LC's own HKDF repeats the extraction and the padding of the key for each output. A handshake has about thirty
//! outputs of twelve keys. So rustls's HKDF runs on AWS-LC's HMAC here, which hashes a third fewer blocks.

use std::sync::{LazyLock, OnceLock};

use aws_lc_rs::hmac;
use homing_wire::wiping::Secret;
use rustls::crypto::aws_lc_rs::ALL_CIPHER_SUITES;
use rustls::crypto::hash::HashAlgorithm;
use rustls::crypto::hmac::{Hmac, Key, Tag};
use rustls::crypto::tls13::{Hkdf, HkdfExpander, HkdfUsingHmac, OkmBlock, OutputLengthError};
use rustls::crypto::{CipherSuiteCommon, CryptoProvider};
use rustls::{SupportedCipherSuite, Tls13CipherSuite};

pub(crate) static HKDF_SHA256: KeySchedule = KeySchedule::new(&AwsLcHmac(&hmac::HMAC_SHA256));
pub(crate) static HKDF_SHA384: KeySchedule = KeySchedule::new(&AwsLcHmac(&hmac::HMAC_SHA384));

/// Gives the provider's suites of TLS 1.3 this HKDF.
pub(crate) fn install(provider: &mut CryptoProvider) {
    static SUITES: LazyLock<Vec<Tls13CipherSuite>> =
        LazyLock::new(|| ALL_CIPHER_SUITES.iter().filter_map(with_our_hkdf).collect());
    for suite in &mut provider.cipher_suites {
        if let Some(ours) = SUITES.iter().find(|it| it.common.suite == suite.suite()) {
            *suite = ours.into();
        }
    }
}

fn with_our_hkdf(suite: &SupportedCipherSuite) -> Option<Tls13CipherSuite> {
    let suite = suite.tls13()?;
    let hkdf_provider = match suite.common.hash_provider.algorithm() {
        HashAlgorithm::SHA256 => &HKDF_SHA256,
        HashAlgorithm::SHA384 => &HKDF_SHA384,
        _ => return None,
    };
    Some(Tls13CipherSuite {
        common: CipherSuiteCommon { ..suite.common },
        hkdf_provider,
        ..*suite
    })
}

/// HKDF with one hash.
pub(crate) struct KeySchedule {
    hkdf: HkdfUsingHmac<'static>,
    /// The first secret of each handshake that resumes nothing. It is a constant (RFC 8446, 7.1).
    early_secret: OnceLock<&'static dyn HkdfExpander>,
}

impl KeySchedule {
    const fn new(hmac: &'static dyn Hmac) -> KeySchedule {
        KeySchedule {
            hkdf: HkdfUsingHmac(hmac),
            early_secret: OnceLock::new(),
        }
    }

    /// The length of the hash, and so of each secret.
    pub fn secret_length(&self) -> usize {
        self.hkdf.0.hash_output_len()
    }
}

impl Hkdf for KeySchedule {
    fn extract_from_zero_ikm(&self, salt: Option<&[u8]>) -> Box<dyn HkdfExpander> {
        if salt.is_some() {
            return self.hkdf.extract_from_zero_ikm(salt);
        }
        let extract = || &*Box::leak(self.hkdf.extract_from_zero_ikm(None));
        Box::new(SharedKey(*self.early_secret.get_or_init(extract)))
    }

    fn extract_from_secret(&self, salt: Option<&[u8]>, secret: &[u8]) -> Box<dyn HkdfExpander> {
        self.hkdf.extract_from_secret(salt, secret)
    }

    fn expander_for_okm(&self, okm: &OkmBlock) -> Box<dyn HkdfExpander> {
        self.hkdf.expander_for_okm(okm)
    }

    fn hmac_sign(&self, key: &OkmBlock, message: &[u8]) -> Tag {
        self.hkdf.hmac_sign(key, message)
    }
}

/// A key that all handshakes use.
struct SharedKey(&'static dyn HkdfExpander);

impl HkdfExpander for SharedKey {
    fn expand_slice(&self, info: &[&[u8]], output: &mut [u8]) -> Result<(), OutputLengthError> {
        self.0.expand_slice(info, output)
    }

    fn expand_block(&self, info: &[&[u8]]) -> OkmBlock {
        self.0.expand_block(info)
    }

    fn hash_len(&self) -> usize {
        self.0.hash_len()
    }
}

/// rustls keeps its own such type private.
struct AwsLcHmac(&'static hmac::Algorithm);

impl Hmac for AwsLcHmac {
    fn with_key(&self, key: &[u8]) -> Box<dyn Key> {
        Box::new(AwsLcKey(hmac::Key::new(*self.0, key)))
    }

    fn hash_output_len(&self) -> usize {
        self.0.tag_len()
    }
}

struct AwsLcKey(hmac::Key);

impl Key for AwsLcKey {
    fn sign_concat(&self, first: &[u8], middle: &[&[u8]], last: &[u8]) -> Tag {
        // An `hmac::Context` would take the parts as they are, but is a kilobyte on the heap.
        let length = first.len() + middle.iter().map(|it| it.len()).sum::<usize>() + last.len();
        let mut message = Secret::new(Vec::with_capacity(length));
        message.extend_from_slice(first);
        for part in middle {
            message.extend_from_slice(part);
        }
        message.extend_from_slice(last);
        Tag::new(hmac::sign(&self.0, &message).as_ref())
    }

    fn tag_len(&self) -> usize {
        self.0.algorithm().tag_len()
    }
}

#[test]
fn each_suite_derives_what_aws_lc_derives() {
    let mut provider = rustls::crypto::aws_lc_rs::default_provider();
    let theirs = provider.cipher_suites.clone();
    install(&mut provider);
    let outputs = |suites: &[SupportedCipherSuite]| {
        let suites = suites.iter().filter_map(SupportedCipherSuite::tls13);
        Vec::from_iter(suites.map(|suite| {
            let hkdf = suite.hkdf_provider;
            let keys = [
                hkdf.extract_from_secret(None, b"secret"),
                hkdf.extract_from_zero_ikm(None),
                hkdf.extract_from_zero_ikm(Some(b"salt")),
            ];
            keys.map(|key| {
                // Longer than a hash, so that each block depends on the one before.
                let mut output = [0; 100];
                key.expand_slice(&[b"in", b"fo"], &mut output).unwrap();
                output
            })
        }))
    };
    assert_eq!(outputs(&theirs).len(), 3);
    assert_eq!(outputs(&provider.cipher_suites), outputs(&theirs));
}

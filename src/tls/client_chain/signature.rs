//! Whether a key has signed a certificate or a CRL.

use std::sync::LazyLock;

use rustls::crypto::WebPkiSupportedAlgorithms;
use x509_cert::der::asn1::BitStringRef;
use x509_cert::der::{self, AnyRef, Decode as _, Encode as _, ErrorKind};
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};

use crate::key_exchange::all_groups;
use crate::verifier::is_usual;

/// The kinds of keys and signatures that can be verified.
pub(super) static ALGORITHMS: LazyLock<WebPkiSupportedAlgorithms> =
    LazyLock::new(|| all_groups().signature_verification_algorithms);

/// The signed bytes of a certificate or a CRL as they came, and their signature.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Signed {
    content: Vec<u8>,
    /// The content of its AlgorithmIdentifier.
    algorithm: Vec<u8>,
    signature: Vec<u8>,
}

impl Signed {
    /// `named`: the algorithm that the signed part names. The one outside it must be the same.
    pub fn parse(bytes: &[u8], named: &AlgorithmIdentifierOwned) -> der::Result<Signed> {
        let [content, algorithm, signature] = Vec::<AnyRef<'_>>::from_der(bytes)?[..] else {
            return Err(ErrorKind::Failed.into());
        };
        if algorithm.to_der()? != named.to_der()? {
            return Err(ErrorKind::Failed.into());
        }
        let signature = signature.decode_as::<BitStringRef<'_>>()?;
        Ok(Signed {
            content: content.to_der()?,
            algorithm: algorithm.value().to_vec(),
            signature: signature.as_bytes().ok_or(ErrorKind::Failed)?.to_vec(),
        })
    }

    /// Whether [`Signed::is_by`] knows the algorithm of the signature, and the curve or size of `key`.
    pub fn is_checkable_with(&self, key: &SubjectPublicKeyInfoOwned) -> bool {
        let mut known = ALGORITHMS.all.iter();
        known.any(|algorithm| *algorithm.signature_alg_id() == *self.algorithm)
            && key.to_der().is_ok_and(|key| is_usual(&key.into()))
    }

    /// False also if the algorithm or the key is not among [`ALGORITHMS`].
    pub fn is_by(&self, key: &SubjectPublicKeyInfoOwned) -> bool {
        let kind = key.algorithm.to_der().unwrap_or_default();
        let (Ok(kind), Some(key)) = (AnyRef::from_der(&kind), key.subject_public_key.as_bytes())
        else {
            return false;
        };
        ALGORITHMS
            .all
            .iter()
            .filter(|algorithm| *algorithm.signature_alg_id() == *self.algorithm)
            .filter(|algorithm| *algorithm.public_key_alg_id() == *kind.value())
            .any(|algorithm| {
                algorithm
                    .verify_signature(key, &self.content, &self.signature)
                    .is_ok()
            })
    }
}

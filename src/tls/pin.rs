//! The fingerprint of a server's public key, by which that server can be trusted without a CA.

use std::fmt;
use std::str::FromStr;

use aws_lc_rs::digest::{SHA256, SHA256_OUTPUT_LEN, digest};
use rustls::pki_types::CertificateDer;

use crate::verifier::public_key;

const PREFIX: &str = "sha256:";

/// SHA-256 of a SubjectPublicKeyInfo, as in RFC 7469. A certificate that is renewed with its key keeps it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct KeyPin([u8; SHA256_OUTPUT_LEN]);

/// A text is no [`KeyPin`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a fingerprint is sha256: and 64 hexadecimal digits")]
pub struct InvalidPin;

impl KeyPin {
    /// The pin of the key by which the signature of a handshake is verified. `None`: the certificate is malformed.
    pub fn of(certificate: &CertificateDer<'_>) -> Option<KeyPin> {
        let hash = digest(&SHA256, &public_key(certificate)?);
        hash.as_ref().try_into().ok().map(KeyPin)
    }
}

impl fmt::Display for KeyPin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(PREFIX)?;
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl FromStr for KeyPin {
    type Err = InvalidPin;

    fn from_str(text: &str) -> Result<KeyPin, InvalidPin> {
        let digits = text.strip_prefix(PREFIX).ok_or(InvalidPin)?;
        let (pairs, []) = digits.as_bytes().as_chunks::<2>() else {
            return Err(InvalidPin);
        };
        let digit = |digit: u8| char::from(digit).to_digit(16);
        let byte = |&[high, low]: &[u8; 2]| u8::try_from(digit(high)? * 16 + digit(low)?).ok();
        let bytes: Option<Vec<u8>> = pairs.iter().map(byte).collect();
        let bytes = bytes.and_then(|bytes| bytes.try_into().ok());
        bytes.map(KeyPin).ok_or(InvalidPin)
    }
}

#[test]
fn a_pin_follows_the_key_and_is_read_as_it_is_written() {
    use rcgen::{CertificateParams, KeyPair};
    let pin = |name: &str, key: &KeyPair| {
        let params = CertificateParams::new([name.to_owned()]).unwrap();
        KeyPin::of(params.self_signed(key).unwrap().der()).unwrap()
    };
    let [key, other] = [(); 2].map(|()| KeyPair::generate().unwrap());
    let first = pin("a.example", &key);
    assert_eq!(first, pin("b.example", &key));
    assert_ne!(first, pin("a.example", &other));
    let text = first.to_string();
    assert_eq!(text.parse(), Ok(first));
    let signed = format!("sha256:+{}", &text[8..]);
    for wrong in [&text[7..], &text[..69], &text[..70], &signed, ""] {
        assert_eq!(wrong.parse::<KeyPin>(), Err(InvalidPin), "{wrong}");
    }
}

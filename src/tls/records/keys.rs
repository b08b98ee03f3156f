//! The keys of one direction, and the protection of one record: RFC 8446 (5.2 to 5.4, 7.2, 7.3), RFC 5288 and RFC 7905.

use aws_lc_rs::aead::{self, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use homing_wire::wiping::wipe;
use rustls::crypto::tls13::{Hkdf, HkdfExpander, OkmBlock};
use rustls::{AlertDescription as Alert, Error, InvalidMessage, PeerMisbehaved};

use super::rules::Fault;
use super::{ALERT, DATA, HEADER, MAX_PLAIN};
use crate::key_schedule::{HKDF_SHA256, HKDF_SHA384, KeySchedule};

/// What all records after a handshake have as their version, also in TLS 1.3.
const VERSION: [u8; 2] = [3, 3];
const TAG: usize = 16;
/// The part of the nonce that a record of TLS 1.2 with GCM carries.
const EXPLICIT_NONCE: usize = 8;
/// Records that one AES-GCM key may seal (RFC 8446, 5.5).
const MAX_GCM_RECORDS: u64 = 1 << 24;
/// ChaCha20 has no such limit, but a sequence number must not wrap.
pub(super) const MAX_RECORDS: u64 = 1 << 62;
/// A traffic secret is as long as its hash: SHA-384 at most.
pub(super) const MAX_SECRET: usize = 48;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Cipher {
    Aes128Gcm,
    Aes256Gcm,
    ChaCha20Poly1305,
}

/// What records depend on. The nine cipher suites come to six of these.
#[derive(Clone, Copy)]
pub(super) struct Suite {
    pub is_tls13: bool,
    pub cipher: Cipher,
}

impl Suite {
    fn aead(self) -> &'static aead::Algorithm {
        match self.cipher {
            Cipher::Aes128Gcm => &aead::AES_128_GCM,
            Cipher::Aes256Gcm => &aead::AES_256_GCM,
            Cipher::ChaCha20Poly1305 => &aead::CHACHA20_POLY1305,
        }
    }

    pub fn hkdf(self) -> &'static KeySchedule {
        match self.cipher {
            Cipher::Aes256Gcm => &HKDF_SHA384,
            Cipher::Aes128Gcm | Cipher::ChaCha20Poly1305 => &HKDF_SHA256,
        }
    }

    fn explicit_nonce(self) -> usize {
        match self.is_tls13 || self.cipher == Cipher::ChaCha20Poly1305 {
            true => 0,
            false => EXPLICIT_NONCE,
        }
    }

    /// By how much the body of a record without padding is longer than its content.
    pub fn overhead(self) -> usize {
        self.explicit_nonce() + usize::from(self.is_tls13) + TAG
    }

    /// The length of the record that `bytes` begin with, with its header. `None`: the header is not whole.
    pub fn length(self, bytes: &[u8]) -> Result<Option<usize>, Fault> {
        let Some(&[kind, major, minor, high, low]) = bytes.first_chunk() else {
            return Ok(None);
        };
        let body = usize::from(u16::from_be_bytes([high, low]));
        let first_kind = if self.is_tls13 { DATA } else { ALERT };
        if !(first_kind..=DATA).contains(&kind) || [major, minor] != VERSION {
            let error = InvalidMessage::InvalidContentType;
            Err(Fault::new(Alert::UnexpectedMessage, error))
        } else if body > MAX_PLAIN + self.overhead() {
            Err(Fault::new(
                Alert::RecordOverflow,
                Error::PeerSentOversizedRecord,
            ))
        } else if body < self.overhead() {
            Err(Fault::new(Alert::BadRecordMac, Error::DecryptError))
        } else {
            Ok(Some(HEADER + body))
        }
    }
}

/// The keys of one direction. Shorter secrets and keys are filled up with zeros.
pub(super) struct Keys {
    /// The traffic secret of TLS 1.3, from which the next keys come.
    pub secret: [u8; MAX_SECRET],
    pub key: [u8; 32],
    pub iv: [u8; NONCE_LEN],
    /// The number of the next record.
    pub sequence: u64,
}

impl Drop for Keys {
    fn drop(&mut self) {
        wipe(&mut self.secret);
        wipe(&mut self.key);
        wipe(&mut self.iv);
    }
}

impl Keys {
    pub const EMPTY: Keys = Keys {
        secret: [0; MAX_SECRET],
        key: [0; 32],
        iv: [0; NONCE_LEN],
        sequence: 0,
    };

    fn prk(&self, suite: Suite) -> Box<dyn HkdfExpander> {
        let secret = &self.secret[..suite.hkdf().secret_length()];
        suite.hkdf().expander_for_okm(&OkmBlock::new(secret))
    }

    /// Derives key and IV from the secret.
    pub fn derive(&mut self, suite: Suite) {
        let prk = self.prk(suite);
        expand_label(&*prk, b"key", &mut self.key[..suite.aead().key_len()]);
        expand_label(&*prk, b"iv", &mut self.iv);
    }

    /// Replaces all by the next generation, as a KeyUpdate does.
    pub fn update(&mut self, suite: Suite) {
        let prk = self.prk(suite);
        expand_label(&*prk, b"traffic upd", &mut self.secret[..prk.hash_len()]);
        self.derive(suite);
        self.sequence = 0;
    }

    /// Makes the key ready for the records of one wake-up. To keep it so would cost an idle session 1 KB.
    pub fn expand(&mut self, suite: Suite) -> Expanded<'_> {
        let key = self.aead_key(suite);
        let keys = self;
        Expanded { suite, keys, key }
    }

    fn aead_key(&self, suite: Suite) -> LessSafeKey {
        let key = UnboundKey::new(suite.aead(), &self.key[..suite.aead().key_len()]);
        LessSafeKey::new(key.expect("the key has the length of its cipher"))
    }

    /// Takes the next sequence number. Returns it, and its nonce.
    fn count(&mut self) -> ([u8; 8], [u8; NONCE_LEN]) {
        let (number, mut nonce) = (self.sequence.to_be_bytes(), self.iv);
        self.sequence += 1;
        for (byte, of_number) in nonce[NONCE_LEN - 8..].iter_mut().zip(number) {
            *byte ^= of_number;
        }
        (number, nonce)
    }
}

/// HKDF-Expand-Label without a context.
fn expand_label(prk: &dyn HkdfExpander, label: &[u8], out: &mut [u8]) {
    const PREFIX: &[u8] = b"tls13 ";
    let lengths = [0, out.len() as u8, (PREFIX.len() + label.len()) as u8];
    let info = [&lengths[..], PREFIX, label, &[0]];
    let filled = prk.expand_slice(&info, out);
    filled.expect("HKDF gives 255 times the length of its hash");
}

/// What TLS 1.2 authenticates beside the content.
fn tls12_aad(number: [u8; 8], kind: u8, length: usize) -> [u8; 13] {
    let (mut aad, [high, low]) = ([0; 13], (length as u16).to_be_bytes());
    aad[..8].copy_from_slice(&number);
    aad[8..].copy_from_slice(&[kind, VERSION[0], VERSION[1], high, low]);
    aad
}

/// [`Keys`] in use. It borrows them, so key and sequence number can only change together.
pub(super) struct Expanded<'a> {
    suite: Suite,
    keys: &'a mut Keys,
    key: LessSafeKey,
}

impl Expanded<'_> {
    /// See [`Keys::update`].
    pub fn update(&mut self) {
        self.keys.update(self.suite);
        self.key = self.keys.aead_key(self.suite);
    }

    /// Whether the key may seal only one more record.
    pub fn is_at_last_record(&self) -> bool {
        let most = match self.suite.cipher {
            Cipher::Aes128Gcm | Cipher::Aes256Gcm => MAX_GCM_RECORDS,
            Cipher::ChaCha20Poly1305 => MAX_RECORDS,
        };
        #[cfg(debug_assertions)]
        let most = match self.suite.is_tls13 {
            true => most.min(*super::test_builds::RECORDS_PER_KEY),
            false => most,
        };
        self.keys.sequence >= most - 1
    }

    /// Appends one record with at most [`MAX_PLAIN`] bytes of content.
    pub fn seal(&mut self, kind: u8, content: &[u8], out: &mut Vec<u8>) {
        let (suite, (number, nonce)) = (self.suite, self.keys.count());
        #[cfg(debug_assertions)]
        super::test_builds::note(&self.keys.key, &nonce);
        let body = content.len() + suite.overhead();
        let [high, low] = (body as u16).to_be_bytes();
        let outer = if suite.is_tls13 { DATA } else { kind };
        let header = [outer, VERSION[0], VERSION[1], high, low];
        out.reserve(HEADER + body);
        out.extend_from_slice(&header);
        out.extend_from_slice(&nonce[NONCE_LEN - suite.explicit_nonce()..]);
        let (aad, inner_kind): (&[u8], &[u8]) = match suite.is_tls13 {
            true => (&header, &[kind]),
            false => (&tls12_aad(number, kind, content.len()), &[]),
        };
        let nonce = Nonce::assume_unique_for_key(nonce);
        self.key
            .seal_out_of_place_append(nonce, Aad::from(aad), content, inner_kind, out)
            .expect("a record is short enough, and its room is reserved");
    }

    /// Opens the record `window[start..]`, which has passed [`Suite::length`]. Returns its type, and its content at the
    /// start of `window`. The rest of `window` may keep a copy of the content.
    pub fn open<'w>(
        &mut self,
        window: &'w mut [u8],
        start: usize,
    ) -> Result<(u8, &'w [u8]), Fault> {
        let (suite, (number, mut nonce)) = (self.suite, self.keys.count());
        let mut header = [0; HEADER];
        header.copy_from_slice(&window[start..start + HEADER]);
        let text = start + HEADER + suite.explicit_nonce();
        nonce[NONCE_LEN - suite.explicit_nonce()..].copy_from_slice(&window[start + HEADER..text]);
        let aad: &[u8] = match suite.is_tls13 {
            true => &header,
            false => &tls12_aad(number, header[0], window.len() - text - TAG),
        };
        let nonce = Nonce::assume_unique_for_key(nonce);
        let Ok(inner) = self.key.open_within(nonce, Aad::from(aad), window, text..) else {
            return Err(Fault::new(Alert::BadRecordMac, Error::DecryptError));
        };
        if !suite.is_tls13 {
            return Ok((header[0], inner));
        }
        // The type is the last byte that is not padding.
        match inner.iter().rposition(|&byte| byte != 0) {
            Some(end) => Ok((inner[end], &inner[..end])),
            None => Err(Fault::unexpected(PeerMisbehaved::IllegalTlsInnerPlaintext)),
        }
    }
}

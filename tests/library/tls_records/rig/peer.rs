//! One direction of a peer that has the keys, so that any content gets past the tag. It shares no code with Homing.

use aws_lc_rs::aead::{self, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hmac;
use rustls::ConnectionTrafficSecrets as Extracted;

/// The type of a record with an alert.
pub const ALERT: u8 = 21;
/// The type of a record with handshake messages.
pub const HANDSHAKE: u8 = 22;
/// The type of a record with plain text.
pub const DATA: u8 = 23;

/// A handshake message.
pub fn message(kind: u8, body: &[u8]) -> Vec<u8> {
    [&[kind], &(body.len() as u32).to_be_bytes()[1..], body].concat()
}

/// 1 asks the other side for a KeyUpdate too.
pub fn key_update(request: u8) -> Vec<u8> {
    message(24, &[request])
}

/// A NewSessionTicket of TLS 1.3, with a ticket of this length.
pub fn ticket(length: u16) -> Vec<u8> {
    let ticket = vec![5; length.into()];
    let start = [0, 0, 1, 0, 1, 2, 3, 4, 0];
    message(
        4,
        &[&start[..], &length.to_be_bytes(), &ticket, &[0, 0]].concat(),
    )
}

/// Key, IV and sequence number.
#[derive(Clone)]
pub struct Keys {
    algorithm: &'static aead::Algorithm,
    /// `None`: TLS 1.2.
    secret: Option<Vec<u8>>,
    key: Vec<u8>,
    iv: Vec<u8>,
    /// The sequence number of the next record.
    pub sequence: u64,
}

impl Keys {
    pub(super) fn new((sequence, extracted): (u64, Extracted), secret: Option<Vec<u8>>) -> Keys {
        let (algorithm, key, iv) = match extracted {
            Extracted::Aes128Gcm { key, iv } => (&aead::AES_128_GCM, key, iv),
            Extracted::Aes256Gcm { key, iv } => (&aead::AES_256_GCM, key, iv),
            Extracted::Chacha20Poly1305 { key, iv } => (&aead::CHACHA20_POLY1305, key, iv),
            _ => panic!("an unknown cipher"),
        };
        Keys {
            algorithm,
            secret,
            key: key.as_ref().to_vec(),
            iv: iv.as_ref().to_vec(),
            sequence,
        }
    }

    /// Whether the cipher is AES-GCM.
    pub fn is_gcm(&self) -> bool {
        *self.algorithm != aead::CHACHA20_POLY1305
    }

    /// Goes on to the next keys of TLS 1.3.
    pub fn update(&mut self) {
        let Some(old) = &self.secret else {
            return;
        };
        let hash = [hmac::HMAC_SHA256, hmac::HMAC_SHA384][usize::from(old.len() == 48)];
        // One block of HKDF is enough for each.
        let expand = |secret: &[u8], label: &str, length: usize| {
            let info = [
                &[0, length as u8, label.len() as u8],
                label.as_bytes(),
                &[0, 1],
            ]
            .concat();
            hmac::sign(&hmac::Key::new(hash, secret), &info).as_ref()[..length].to_vec()
        };
        let secret = expand(old, "tls13 traffic upd", old.len());
        self.key = expand(&secret, "tls13 key", self.key.len());
        self.iv = expand(&secret, "tls13 iv", 12);
        (self.secret, self.sequence) = (Some(secret), 0);
    }

    /// How many bytes of the nonce a record carries.
    fn explicit(&self) -> usize {
        8 * usize::from(self.secret.is_none() && self.is_gcm())
    }

    /// Counts a record with this header, and gives what the cipher needs for it.
    fn next(&mut self, header: &[u8], explicit: &[u8]) -> (LessSafeKey, Nonce, Aad<Vec<u8>>) {
        let number = [&[0; 4][..], &self.sequence.to_be_bytes()].concat();
        self.sequence += 1;
        let mut nonce: Vec<u8> = self.iv.iter().zip(&number).map(|(a, b)| a ^ b).collect();
        nonce[12 - explicit.len()..].copy_from_slice(explicit);
        let length = u16::from_be_bytes([header[3], header[4]]) - 16 - explicit.len() as u16;
        let aad = match self.secret {
            Some(_) => header.to_vec(),
            None => [&number[4..], &header[..3], &length.to_be_bytes()].concat(),
        };
        let key = LessSafeKey::new(UnboundKey::new(self.algorithm, &self.key).unwrap());
        let nonce = Nonce::try_assume_unique_for_key(&nonce).unwrap();
        (key, nonce, Aad::from(aad))
    }

    /// Seals one record.
    pub fn seal(&mut self, kind: u8, content: &[u8]) -> Vec<u8> {
        self.seal_padded(kind, content, 0)
    }

    /// One record, with this many zeros in TLS 1.3.
    pub fn seal_padded(&mut self, kind: u8, content: &[u8], padding: usize) -> Vec<u8> {
        match self.secret {
            Some(_) => self.seal_raw([DATA, 3, 3], [content, &[kind], &vec![0; padding]].concat()),
            None => self.seal_raw([kind, 3, 3], content.to_vec()),
        }
    }

    /// An authentic record with any type and version in its header.
    pub fn seal_raw(&mut self, start: [u8; 3], mut text: Vec<u8>) -> Vec<u8> {
        // The sender is free to choose it.
        let explicit = &(!self.sequence).to_le_bytes()[..self.explicit()];
        let length = (explicit.len() + text.len() + 16) as u16;
        let header = [&start[..], &length.to_be_bytes()].concat();
        let (key, nonce, aad) = self.next(&header, explicit);
        key.seal_in_place_append_tag(nonce, aad, &mut text).unwrap();
        [&header, explicit, &text].concat()
    }

    /// Type and content of each of these records, which must be authentic. It follows KeyUpdates.
    pub fn open(&mut self, mut bytes: &[u8]) -> Vec<(u8, Vec<u8>)> {
        let mut records = Vec::new();
        while let Some((header, rest)) = bytes.split_first_chunk::<5>() {
            let body;
            (body, bytes) = rest.split_at(u16::from_be_bytes([header[3], header[4]]).into());
            let (explicit, text) = body.split_at(self.explicit());
            let ((key, nonce, aad), mut text) = (self.next(header, explicit), text.to_vec());
            let mut content = key
                .open_in_place(nonce, aad, &mut text)
                .expect("its tag")
                .to_vec();
            let kind = self.secret.as_ref().and_then(|_| content.pop());
            if kind == Some(HANDSHAKE) && content[0] == 24 {
                self.update();
            }
            records.push((kind.unwrap_or(header[0]), content));
        }
        assert!(bytes.is_empty());
        records
    }
}

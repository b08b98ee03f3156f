//! Takes a connection over from rustls, at a moment when rustls holds nothing that would be lost.

use std::cell::RefCell;
use std::io::Write as _;
use std::sync::Arc;

use homing_wire::wiping::Secret;
use rustls::{Connection, ConnectionTrafficSecrets, Error, KeyLog, ProtocolVersion};
use subtle::ConstantTimeEq as _;

use super::keys::{Cipher, Keys, Suite};
use super::rules::Rules;
use super::{HEADER, Receiving, Records, Sending};
use crate::Tls;

/// The first traffic secrets of TLS 1.3: the client's, and the server's.
const LABELS: [&str; 2] = ["CLIENT_TRAFFIC_SECRET_0", "SERVER_TRAFFIC_SECRET_0"];
/// A backend may update keys before its first plain text. rustls allows 32 updates there.
const MAX_UPDATES: usize = 32;

thread_local! {
    /// The secrets of the connection that this thread has inside rustls just now, if it is to switch.
    static SECRETS: RefCell<Option<[Secret; 2]>> = const { RefCell::new(None) };
}

/// Catches the traffic secrets, which rustls does not give with the keys. It writes no log.
#[derive(Debug)]
struct SecretCatcher;

impl KeyLog for SecretCatcher {
    fn log(&self, label: &str, _: &[u8], secret: &[u8]) {
        SECRETS.with_borrow_mut(|secrets| {
            if let (Some(secrets), Some(at)) = (secrets, LABELS.iter().position(|it| *it == label))
            {
                secrets[at] = Secret::new(secret.to_vec());
            }
        });
    }
}

/// The `key_log` of a configuration whose connections may switch. It also needs `enable_secret_extraction`.
pub(crate) fn key_log() -> Arc<dyn KeyLog> {
    Arc::new(SecretCatcher)
}

/// Feeds rustls until the switch, and never beyond the end of a record.
#[derive(Default)]
pub(crate) struct Switch {
    secrets: [Secret; 2],
    /// The header of the record under way, how many of its bytes have come, and how many of the body have not.
    header: [u8; HEADER],
    of_header: usize,
    body_left: usize,
}

impl Switch {
    /// Gives bytes to rustls, and appends their plain text. `Some`: the moment has come, and rustls has seen this many.
    ///
    /// A server switches right behind the client's Finished. A client waits for the first plain text, since the
    /// server's tickets come before that.
    pub fn feed(
        &mut self,
        tls: &mut Tls,
        bytes: &[u8],
        plain: &mut Vec<u8>,
    ) -> Result<Option<usize>, Error> {
        let (mut fed, had) = (0, plain.len());
        while fed < bytes.len() {
            let piece = &bytes[fed..][..self.within_record(&bytes[fed..])];
            fed += piece.len();
            SECRETS.set(Some(std::mem::take(&mut self.secrets)));
            let read = tls.read(piece, plain);
            self.secrets = SECRETS.take().unwrap_or_default();
            read?;
            let is_due = matches!(*tls.0, Connection::Server(_)) || plain.len() > had;
            if is_due && tls.is_ready() {
                return Ok(Some(fed));
            }
        }
        Ok(None)
    }

    /// How many of these bytes belong to the record under way. They count as seen.
    fn within_record(&mut self, bytes: &[u8]) -> usize {
        let of_header = (HEADER - self.of_header).min(bytes.len());
        self.header[self.of_header..][..of_header].copy_from_slice(&bytes[..of_header]);
        self.of_header += of_header;
        if self.of_header < HEADER {
            return of_header;
        }
        if of_header > 0 {
            self.body_left = u16::from_be_bytes([self.header[3], self.header[4]]).into();
        }
        let of_body = self.body_left.min(bytes.len() - of_header);
        self.body_left -= of_body;
        if self.body_left == 0 {
            self.of_header = 0;
        }
        of_header + of_body
    }

    /// Ends rustls's part, when [`Switch::feed`] says so. What rustls has still to send is appended to `out`.
    pub fn finish(self, mut tls: Tls, out: &mut Vec<u8>) -> Result<Records, Error> {
        // rustls keeps its answer to a KeyUpdate for the next write, though it has changed its key.
        let _ = tls.0.writer().write(&[]);
        tls.take(out);
        let is_tls13 = tls.0.protocol_version() == Some(ProtocolVersion::TLSv1_3);
        let is_client = matches!(*tls.0, Connection::Client(_));
        let extracted = tls.0.dangerous_extract_secrets()?;
        let [client, server] = &self.secrets;
        let [ours, theirs] = if is_client {
            [client, server]
        } else {
            [server, client]
        };
        let (suite, mut ours) = keys(is_tls13, extracted.tx, ours)?;
        let (_, mut theirs) = keys(is_tls13, extracted.rx, theirs)?;
        // A server switches before any update can come. There it only catches a mix-up, so only in debug builds.
        if is_tls13 && (is_client || cfg!(debug_assertions)) {
            catch_up(&mut ours, suite)?;
            catch_up(&mut theirs, suite)?;
        }
        Ok(Records {
            suite,
            ours,
            theirs,
            sending: Sending::Open,
            receiving: Receiving::Open,
            rules: Rules {
                is_client,
                ..Rules::default()
            },
            partial: None,
        })
    }
}

fn mismatch() -> Error {
    Error::General("the keys of the handshake cannot be taken over".into())
}

/// One direction, with the first traffic secret in TLS 1.3.
fn keys(
    is_tls13: bool,
    (sequence, extracted): (u64, ConnectionTrafficSecrets),
    secret: &[u8],
) -> Result<(Suite, Keys), Error> {
    let (cipher, key, iv) = match &extracted {
        ConnectionTrafficSecrets::Aes128Gcm { key, iv } => (Cipher::Aes128Gcm, key, iv),
        ConnectionTrafficSecrets::Aes256Gcm { key, iv } => (Cipher::Aes256Gcm, key, iv),
        ConnectionTrafficSecrets::Chacha20Poly1305 { key, iv } => {
            (Cipher::ChaCha20Poly1305, key, iv)
        }
        _ => return Err(mismatch()),
    };
    let (suite, key, iv) = (Suite { is_tls13, cipher }, key.as_ref(), iv.as_ref());
    let mut keys = Keys::EMPTY;
    if is_tls13 {
        if secret.len() != suite.hkdf().secret_length() {
            return Err(mismatch());
        }
        keys.secret[..secret.len()].copy_from_slice(secret);
    }
    keys.key[..key.len()].copy_from_slice(key);
    keys.iv.copy_from_slice(iv);
    keys.sequence = sequence;
    Ok((suite, keys))
}

/// Updates the secret until it leads to the key and IV that rustls uses.
fn catch_up(keys: &mut Keys, suite: Suite) -> Result<(), Error> {
    let mut derived = Keys::EMPTY;
    derived.secret = keys.secret;
    derived.derive(suite);
    let mut updates = 0..MAX_UPDATES;
    while !bool::from(derived.key[..].ct_eq(&keys.key) & derived.iv[..].ct_eq(&keys.iv)) {
        updates.next().ok_or_else(mismatch)?;
        derived.update(suite);
    }
    keys.secret = derived.secret;
    Ok(())
}

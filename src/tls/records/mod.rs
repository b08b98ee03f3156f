//! The TLS record layer of a mail session after its handshake. Its state is a plain value that another process can take.
//!
//! Framing and counting are done here. Ciphers and key derivation are AWS-LC's, and the handshake is rustls's.
//! `docs/protocol/tls-records.md` has the rules. A mistake in this module is a security hole.
//!
//! | module | what it does |
//! |---|---|
//! | `keys` | the keys of one direction: seals and opens one record, derives the next keys |
//! | `rules` | what the content of a record means, and how much of it a peer may send |
//! | `switch` | takes a connection over from rustls |
//! | `format` | the state as bytes |
//! | `test_builds` | the nonce ledger, and a lower limit for keys |

mod format;
mod keys;
mod rules;
mod switch;
#[cfg(debug_assertions)]
pub(crate) mod test_builds;

use std::ops::{Deref, DerefMut};

use homing_wire::time::Mono;
use homing_wire::wiping::{Secret, append};
use rustls::{AlertDescription, Error};

pub use self::format::ImportError;
pub(crate) use self::format::field;
use self::keys::{Keys, Suite};
use self::rules::{Content, Fault, Rules};
pub(crate) use self::switch::{Switch, key_log};

/// Type, version and length of a record.
const HEADER: usize = 5;
/// Most plain text in one record (RFC 8446, 5.1).
const MAX_PLAIN: usize = 1 << 14;

const ALERT: u8 = 21;
const HANDSHAKE: u8 = 22;
const DATA: u8 = 23;
/// The levels of an alert.
const WARNING: u8 = 1;
const FATAL: u8 = 2;
/// The type of a handshake message.
const KEY_UPDATE: u8 = 24;
const CLOSE_NOTIFY: [u8; 2] = [WARNING, 0];

/// The plain text of received bytes.
pub enum Plain<'a> {
    /// The plain bytes are at the start of the buffer in which they came.
    InPlace(&'a mut [u8]),
    /// Plain text in a buffer of its own.
    Owned(Secret),
}

impl Plain<'_> {
    /// The text in a buffer of its own.
    pub fn into_owned(self) -> Secret {
        match self {
            Plain::InPlace(text) => Secret::new(text.to_vec()),
            Plain::Owned(text) => text,
        }
    }

    fn truncate(&mut self, length: usize) {
        match self {
            Plain::InPlace(text) => *text = &mut std::mem::take(text)[..length],
            Plain::Owned(text) => text.truncate(length),
        }
    }
}

impl Deref for Plain<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        match self {
            Plain::InPlace(text) => text,
            Plain::Owned(text) => text,
        }
    }
}

impl DerefMut for Plain<'_> {
    fn deref_mut(&mut self) -> &mut [u8] {
        match self {
            Plain::InPlace(text) => text,
            Plain::Owned(text) => text,
        }
    }
}

/// What received bytes have brought.
pub(crate) struct Opened<'a> {
    /// The text of the authentic records before any fault.
    pub plain: Plain<'a>,
    /// The peer has sent a fatal alert or broken a rule, now or earlier. That is final for both directions.
    pub fault: Option<Error>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Sending {
    Open,
    /// The peer has asked for a KeyUpdate. One goes before the next record, however often it has asked.
    OwesUpdate,
    /// Behind close_notify or a fault nothing is sealed.
    Closed,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Receiving {
    Open,
    /// What comes behind close_notify is ignored.
    Closed,
    Failed,
}

/// The start of a record whose end has not come.
struct Partial {
    bytes: Secret,
    /// Since when the rest is awaited. `None`: nobody has asked yet.
    since: Option<Mono>,
}

/// Both directions of one connection. It must never be `Clone`: two copies would seal with the same nonce.
pub(crate) struct Records {
    suite: Suite,
    ours: Keys,
    theirs: Keys,
    sending: Sending,
    receiving: Receiving,
    rules: Rules,
    partial: Option<Box<Partial>>,
}

impl Records {
    /// Whether the peer has sent close_notify, or the keys of TLS 1.2 are used up.
    pub fn has_finished(&self) -> bool {
        self.receiving == Receiving::Closed
    }

    pub fn has_failed(&self) -> bool {
        self.receiving == Receiving::Failed
    }

    /// Bytes of memory that a partial record holds.
    pub fn buffered(&self) -> usize {
        self.partial.as_ref().map_or(0, |it| it.bytes.capacity())
    }

    /// See [`crate::Stream::partial_age`].
    pub fn partial_age(&mut self, now: Mono, is_read: bool) -> u64 {
        let Some(partial) = &mut self.partial else {
            return 0;
        };
        let since = partial.since.filter(|_| is_read).unwrap_or(now);
        partial.since = Some(since);
        now.since(since)
    }

    /// Decrypts received bytes, and overwrites them. An alert for the peer is appended to `out`.
    pub fn open<'a>(&mut self, bytes: &'a mut [u8], out: &mut Vec<u8>) -> Opened<'a> {
        let nothing = |fault| Opened {
            plain: Plain::InPlace(&mut []),
            fault,
        };
        match self.receiving {
            Receiving::Open => {}
            Receiving::Closed => return nothing(None),
            Receiving::Failed => return nothing(Some(Error::DecryptError)),
        }
        let mut buffer = match self.partial.take() {
            None => Plain::InPlace(bytes),
            Some(mut partial) => {
                let have = partial.bytes.len() + bytes.len();
                if matches!(self.suite.length(&partial.bytes), Ok(Some(whole)) if have < whole) {
                    append(&mut partial.bytes, bytes);
                    self.partial = Some(partial);
                    return nothing(None);
                }
                Plain::Owned(Secret::new([&partial.bytes[..], bytes].concat()))
            }
        };
        let mut length = 0;
        let mut fault = None;
        if let Err(Fault(alert, error)) = self.open_records(&mut buffer, &mut length, out) {
            if let Some(alert) = alert {
                self.seal_as(ALERT, &[FATAL, alert.into()], out);
            }
            self.sending = Sending::Closed;
            self.receiving = Receiving::Failed;
            fault = Some(error);
        }
        buffer.truncate(length);
        Opened {
            plain: buffer,
            fault,
        }
    }

    /// Leaves the plain text of all whole records at the start of `bytes`, and keeps the rest. `plain` counts that text,
    /// also up to a fault.
    fn open_records(
        &mut self,
        bytes: &mut [u8],
        plain: &mut usize,
        out: &mut Vec<u8>,
    ) -> Result<(), Fault> {
        let mut next = 0;
        let mut opener = self.theirs.expand(self.suite);
        let mut asks_to_renegotiate = false;
        while let Some(length) = self.suite.length(&bytes[next..])?
            && let Some(window) = bytes.get_mut(*plain..next + length)
        {
            let (kind, content) = opener.open(window, next - *plain)?;
            next += length;
            match self.rules.judge(self.suite.is_tls13, kind, content)? {
                Content::Data => *plain += content.len(),
                Content::Nothing => {}
                Content::Renegotiation => asks_to_renegotiate = true,
                Content::KeyUpdate { is_requested } => {
                    opener.update();
                    if is_requested && self.sending == Sending::Open {
                        self.sending = Sending::OwesUpdate;
                    }
                }
                Content::CloseNotify => (self.receiving, next) = (Receiving::Closed, bytes.len()),
            }
        }
        if asks_to_renegotiate {
            let refusal = [WARNING, AlertDescription::NoRenegotiation.into()];
            self.seal_as(ALERT, &refusal, out);
        }
        if next < bytes.len() {
            let bytes = Secret::new(bytes[next..].to_vec());
            self.partial = Some(Box::new(Partial { bytes, since: None }));
        }
        Ok(())
    }

    /// Appends the records for this plain text to `out`.
    pub fn seal(&mut self, plain: &[u8], out: &mut Vec<u8>) {
        self.seal_as(DATA, plain, out);
    }

    /// Appends close_notify, once.
    pub fn close(&mut self, out: &mut Vec<u8>) {
        self.seal_as(ALERT, &CLOSE_NOTIFY, out);
        self.sending = Sending::Closed;
    }

    /// The only place that seals.
    fn seal_as(&mut self, kind: u8, content: &[u8], out: &mut Vec<u8>) {
        if self.sending == Sending::Closed || content.is_empty() {
            return;
        }
        let records = content.len().div_ceil(MAX_PLAIN);
        // `out` has only sealed bytes, so it may move.
        out.reserve_exact(content.len() + records * (HEADER + self.suite.overhead()));
        let mut sealer = self.ours.expand(self.suite);
        if std::mem::replace(&mut self.sending, Sending::Open) == Sending::OwesUpdate {
            sealer.seal(HANDSHAKE, &[KEY_UPDATE, 0, 0, 1, 0], out);
            sealer.update();
        }
        for fragment in content.chunks(MAX_PLAIN) {
            if sealer.is_at_last_record() {
                if !self.suite.is_tls13 {
                    sealer.seal(ALERT, &CLOSE_NOTIFY, out);
                    (self.sending, self.receiving) = (Sending::Closed, Receiving::Closed);
                    return;
                }
                // The peer is asked to change its key too.
                sealer.seal(HANDSHAKE, &[KEY_UPDATE, 0, 0, 1, 1], out);
                sealer.update();
            }
            sealer.seal(kind, fragment, out);
        }
    }
}

#[test]
fn an_idle_session_is_a_small_value() {
    assert!(size_of::<Records>() <= 232, "{}", size_of::<Records>());
}

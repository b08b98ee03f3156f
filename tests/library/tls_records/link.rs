//! One session in the record layer, and its peer.

use homing::tls::{TlsError, TlsSession};
use homing::wire::wiping::Secret;

use crate::library::tls_records::rig::{
    ALERT, DATA, HANDSHAKE, Keys, Setup, all_setups, key_update, moved,
};

/// Alerts, by their numbers.
pub const UNEXPECTED_MESSAGE: u8 = 10;
pub const BAD_RECORD_MAC: u8 = 20;
pub const RECORD_OVERFLOW: u8 = 22;
pub const ILLEGAL_PARAMETER: u8 = 47;
pub const DECODE_ERROR: u8 = 50;

pub struct TlsPair {
    pub setup: &'static Setup,
    pub ours: TlsSession,
    /// The keys with which the peer seals.
    pub sends: Keys,
    pub hears: Keys,
    /// What Homing has sent, and the peer has not opened.
    pub out: Vec<u8>,
}

/// A link for each suite and role that `is_wanted` takes.
pub fn links(is_wanted: impl Fn(&Setup) -> bool) -> impl Iterator<Item = TlsPair> {
    all_setups()
        .iter()
        .filter(move |it| is_wanted(it))
        .map(TlsPair::new)
}

pub fn any(_: &Setup) -> bool {
    true
}

pub fn tls13(setup: &Setup) -> bool {
    setup.is_tls13()
}

pub fn tls12(setup: &Setup) -> bool {
    !setup.is_tls13()
}

impl TlsPair {
    /// A pair before the first byte.
    pub fn fresh(setup: &'static Setup) -> TlsPair {
        let mut ours = setup.session(None);
        ours.use_own_records();
        TlsPair {
            setup,
            ours,
            sends: setup.sends.clone(),
            hears: setup.hears.clone(),
            out: Vec::new(),
        }
    }

    /// Right behind the handshake.
    pub fn shaken(setup: &'static Setup) -> TlsPair {
        let mut link = TlsPair::fresh(setup);
        assert_eq!(link.open(&setup.handshake).unwrap(), b"");
        link.out.clear();
        link
    }

    /// A pair after the switch to Homing's own record layer.
    pub fn new(setup: &'static Setup) -> TlsPair {
        let mut link = TlsPair::shaken(setup);
        link.takes(DATA, b"first");
        assert!(link.ours.is_movable());
        link
    }

    pub fn open(&mut self, bytes: &[u8]) -> Result<Vec<u8>, TlsError> {
        let mut bytes = bytes.to_vec();
        Ok(self.ours.open(&mut bytes, &mut self.out)?.to_vec())
    }

    /// The peer sends a record that is right.
    #[track_caller]
    pub fn takes(&mut self, kind: u8, content: &[u8]) {
        let record = self.sends.seal(kind, content);
        let plain = self.open(&record).unwrap();
        assert!(plain == if kind == DATA { content } else { b"" });
    }

    /// The peer sends a KeyUpdate that is right.
    #[track_caller]
    pub fn takes_update(&mut self, request: u8) {
        self.takes(HANDSHAKE, &key_update(request));
        self.sends.update();
    }

    /// The peer sends a record that is a fault, and gets this alert.
    #[track_caller]
    pub fn refuses(mut self, kind: u8, content: &[u8], alert: u8) {
        let record = self.sends.seal(kind, content);
        self.refuses_bytes(&record, alert);
    }

    #[track_caller]
    pub fn refuses_bytes(mut self, bytes: &[u8], alert: u8) {
        assert!(self.open(bytes).is_err());
        assert_eq!(self.heard().pop(), Some((ALERT, vec![2, alert])));
    }

    pub fn seal(&mut self, plain: &[u8]) {
        self.ours.seal(plain, &mut self.out);
    }

    /// The records that Homing has sent since the last call.
    pub fn heard(&mut self) -> Vec<(u8, Vec<u8>)> {
        self.hears.open(&std::mem::take(&mut self.out))
    }

    pub fn moved(mut self) -> TlsPair {
        self.ours = moved(self.ours);
        self
    }

    /// As if Homing had sealed this many records with its key.
    pub fn at_sequence(mut self, sequence: u64) -> TlsPair {
        let mut state = Secret::default();
        self.ours.export(&mut state).unwrap();
        state[108..116].copy_from_slice(&sequence.to_be_bytes());
        self.ours = TlsSession::import(&state).unwrap();
        self.hears.sequence = sequence;
        self
    }
}

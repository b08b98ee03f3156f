//! The record layer and rustls have the same keys, and hear the same records. They must give the same plain text, the same
//! verdict and the same bytes, wherever the records are cut and the state is exported.
//!
//! Tickets and hellos are well-formed, since only rustls parses them.

use homing::tls::TlsSession;
use homing::wire::wiping::Secret;

use super::{ALERT, DATA, HANDSHAKE, Keys, all_setups, key_update, message, ticket};

/// Steps of one input, and bytes of its handshake messages. rustls has room for 64 KB of those, with their records.
const MAX_STEPS: usize = 100;
const MAX_MESSAGES: usize = 20_000;

/// The session after an export and an import.
pub fn moved(session: TlsSession) -> TlsSession {
    let mut bytes = Secret::default();
    session.export(&mut bytes).expect("it is movable");
    TlsSession::import(&bytes).expect("it was exported")
}

/// What one of the two has done since the last comparison.
#[derive(Default, PartialEq)]
struct Outcome {
    plain: Vec<u8>,
    sent: Vec<u8>,
    has_failed: bool,
    has_finished: bool,
}

impl Outcome {
    fn open(&mut self, session: &mut TlsSession, piece: &[u8]) {
        match session.open(&mut piece.to_vec(), &mut self.sent) {
            Ok(plain) => {
                // rustls is not asked about an empty piece.
                assert!(!self.has_failed || piece.is_empty(), "a fault is final");
                self.plain.extend_from_slice(&plain);
            }
            Err(_) => self.has_failed = true,
        }
        self.has_failed |= session.fault().is_some();
        self.has_finished = session.has_finished();
    }
}

struct Twins<'a> {
    script: std::slice::Iter<'a, u8>,
    /// Homing's session. Only `None` while it is moved.
    ours: Option<TlsSession>,
    rustls: TlsSession,
    peer: Keys,
    /// Records that neither has heard yet.
    wire: Vec<u8>,
    /// Bytes of handshake messages that are in no record yet, and whether each ends a KeyUpdate.
    messages: Vec<(u8, bool)>,
    message_bytes: usize,
}

impl Twins<'_> {
    fn byte(&mut self) -> u8 {
        self.script.next().copied().unwrap_or(0)
    }

    /// One of `usual`, or at times any small number.
    fn pick(&mut self, usual: &[usize]) -> usize {
        match usize::from(self.byte()) {
            224.. => self.byte().into(),
            at => usual[at % usual.len()],
        }
    }

    fn text(&mut self) -> Vec<u8> {
        let length = self.pick(&[1, 2, 3, 20, 20, 300, 300, 5000, 16_383, 16_384, 0, 16_385]);
        let pattern = [self.byte(), self.byte(), 0].repeat(length / 3 + 1);
        pattern[..length].to_vec()
    }

    fn send(&mut self, kind: u8, content: &[u8]) {
        let padding = self.pick(&[0, 0, 0, 1, 500]);
        self.wire
            .extend(self.peer.seal_padded(kind, content, padding));
    }

    fn queue_message(&mut self) {
        let hello = [
            &[3, 3][..],
            &[1; 32],
            &[0, 0, 2, 0xc0, 0x2b, 1, 0, 0, 4, 0, 23, 0, 0],
        ];
        let message = match self.byte() % 10 {
            0..4 => key_update(self.pick(&[0, 1]) as u8),
            4 | 5 => ticket(1 + self.pick(&[0, 200, 17_000]) as u16),
            6 => message(0, &[]),
            7 => message(1, &hello.concat()),
            8 => message(
                self.pick(&[24, 13, 20]).max(5) as u8,
                &vec![0; self.pick(&[0, 2])],
            ),
            _ => vec![4, 1, 0, 0],
        };
        self.message_bytes += message.len();
        if self.message_bytes <= MAX_MESSAGES {
            let ends_update = |at| message[0] == 24 && at + 1 == message.len();
            let bytes = message.iter().enumerate();
            self.messages
                .extend(bytes.map(|(at, &byte)| (byte, ends_update(at))));
        }
    }

    fn send_messages(&mut self) {
        let count = self.pick(&[15_000, 15_000, 15_000, 5, 4, 2, 1]);
        let part = self.messages.drain(..count.min(self.messages.len()));
        let (content, ends): (Vec<u8>, Vec<bool>) = part.unzip();
        match content.is_empty() {
            // Without padding: rustls keeps such records until the next, for which its buffer must have room.
            true => self.wire.extend(self.peer.seal(HANDSHAKE, &[])),
            false => self.send(HANDSHAKE, &content),
        }
        if ends.contains(&true) {
            self.peer.update();
        }
    }

    /// Both hear all records, in the same pieces. False: both have failed.
    fn deliver(&mut self) -> bool {
        let (mut ours, mut rustls) = (Outcome::default(), Outcome::default());
        let wire = std::mem::take(&mut self.wire);
        let mut rest = &wire[..];
        while !rest.is_empty() {
            let length = self.pick(&[40_000, 40_000, 1, 4, 5, 23, 700, 9000]);
            let piece;
            (piece, rest) = rest.split_at(length.min(rest.len()));
            ours.open(self.ours.as_mut().unwrap(), piece);
            rustls.open(&mut self.rustls, piece);
            if self.byte() % 2 == 1 && self.ours.as_ref().is_some_and(TlsSession::is_movable) {
                self.ours = self.ours.take().map(moved);
            }
        }
        assert_eq!(ours.has_failed, rustls.has_failed, "the verdict");
        match ours.has_failed {
            // The record layer may see the fault a piece earlier, in the header. Alerts may differ.
            true => assert!(ours.plain == rustls.plain, "the text before the fault"),
            false => assert!(ours == rustls),
        }
        !ours.has_failed
    }

    fn both_send(&mut self, send: impl Fn(&mut TlsSession, &mut Vec<u8>)) {
        let (mut ours, mut rustls) = (Vec::new(), Vec::new());
        send(self.ours.as_mut().unwrap(), &mut ours);
        send(&mut self.rustls, &mut rustls);
        assert!(ours == rustls, "the bytes that are sent");
    }

    /// Changes a bit behind the header of a record. False: both have failed.
    fn tamper(&mut self) -> bool {
        let text = self.text();
        let mut record = self.peer.seal(DATA, &text);
        let at = 5 + usize::from(self.byte()) * 67 % (record.len() - 5);
        record[at] ^= 1 << (self.byte() % 8);
        self.wire.extend(record);
        self.deliver()
    }

    /// Runs one step of the script. False: both have failed.
    fn step(&mut self) -> bool {
        match self.byte() % 24 {
            0..6 => {
                let text = self.text();
                self.send(DATA, &text);
            }
            6 => (0..self.pick(&[1, 16, 32, 33])).for_each(|_| self.send(DATA, &[])),
            7 => {
                let alert = [
                    self.pick(&[1, 1, 1, 2]) as u8,
                    self.pick(&[90, 90, 100, 0]) as u8,
                    0,
                ];
                let length = self.pick(&[2]).min(3);
                (0..self.pick(&[1, 4, 5])).for_each(|_| self.send(ALERT, &alert[..length]));
            }
            8 => self.queue_message(),
            9 => self.send_messages(),
            10 | 11 => {
                self.queue_message();
                self.send_messages();
            }
            12 => {
                for _ in 0..self.pick(&[1, 1, 16, 32, 33]).min(40) {
                    let request = self.byte() % 2;
                    self.wire
                        .extend(self.peer.seal(HANDSHAKE, &key_update(request)));
                    self.peer.update();
                }
            }
            13 => {
                let kind = self.pick(&[0, 20, 24, 23, 23, 23]) as u8;
                self.send(if kind == HANDSHAKE { DATA } else { kind }, &[0]);
            }
            14 => return self.tamper(),
            15..19 => return self.deliver(),
            _ => {
                let text = self.text().repeat(self.pick(&[1, 1, 3]).min(3));
                // rustls answers a KeyUpdate also on an empty write.
                self.both_send(|session, out| session.seal(&[&text[..], b"."].concat(), out));
            }
        }
        true
    }
}

/// Input: suite and role, then a script of what the peer sends, how that is cut, and what Homing sends. Returns whether
/// the session has survived.
pub fn beside_rustls(data: &[u8]) -> bool {
    let [first, script @ ..] = data else {
        return true;
    };
    let setup = &all_setups()[usize::from(*first) % all_setups().len()];
    let mut ours = setup.session(None);
    ours.use_own_records();
    let mut twins = Twins {
        script: script.iter(),
        ours: Some(ours),
        rustls: setup.session(None),
        peer: setup.sends.clone(),
        wire: setup.handshake.clone(),
        messages: Vec::new(),
        message_bytes: 0,
    };
    twins.wire.extend(twins.peer.seal(DATA, b"first"));
    assert!(twins.deliver() && twins.ours.as_ref().unwrap().is_movable());
    for _ in 0..MAX_STEPS {
        if twins.script.len() > 0 && !twins.step() {
            return false;
        }
    }
    let has_survived = twins.deliver();
    if has_survived {
        twins.both_send(TlsSession::close);
    }
    has_survived
}

//! What the content of an authentic record means, and how much of it a peer may send. The limits are those of rustls.

use rustls::{
    AlertDescription as Alert, ContentType, Error, HandshakeType, InvalidMessage, PeerMisbehaved,
};

use super::{ALERT, DATA, FATAL, HANDSHAKE, KEY_UPDATE, WARNING};

/// Empty records in a row. Some libraries send one before each record with data.
const MAX_EMPTY_RECORDS: u8 = 32;
/// KeyUpdates without data between them. Each costs three key derivations.
const MAX_KEY_UPDATES: u8 = 32;
/// Warning alerts in a session. No honest peer sends more than one or two.
const MAX_WARNINGS: u8 = 4;
/// Most requests to renegotiate. The first is refused politely.
const MAX_RENEGOTIATIONS: u8 = 1;

/// Types of handshake messages.
const HELLO_REQUEST: u8 = 0;
const CLIENT_HELLO: u8 = 1;
const NEW_SESSION_TICKET: u8 = 4;
/// Type and length of a handshake message.
pub(super) const MESSAGE_HEADER: u8 = 4;

/// A broken rule: the fatal alert for the peer, and the error for the log.
pub(super) struct Fault(pub Option<Alert>, pub Error);

impl Fault {
    pub fn new(alert: Alert, error: impl Into<Error>) -> Fault {
        Fault(Some(alert), error.into())
    }

    pub fn unexpected(error: impl Into<Error>) -> Fault {
        Fault::new(Alert::UnexpectedMessage, error)
    }
}

/// What a record asks of the connection.
pub(super) enum Content {
    Data,
    Nothing,
    CloseNotify,
    KeyUpdate { is_requested: bool },
    Renegotiation,
}

/// What the peer has sent so far, as far as later records depend on it.
#[derive(Default)]
pub(super) struct Rules {
    /// Homing is the client: the peer is a backend.
    pub is_client: bool,
    pub empty_records: u8,
    pub key_updates: u8,
    pub warnings: u8,
    pub renegotiations: u8,
    /// The header of a handshake message that is under way, and how many of its bytes have come. Bodies are not kept.
    pub header: [u8; MESSAGE_HEADER as usize],
    pub of_header: u8,
    /// Bytes of its body that are still to come.
    pub body_left: u16,
}

/// Counts one more, unless that would exceed `most`.
fn count(counter: &mut u8, most: u8, excess: PeerMisbehaved) -> Result<(), Fault> {
    if *counter >= most {
        return Err(Fault::unexpected(excess));
    }
    *counter += 1;
    Ok(())
}

impl Rules {
    /// Takes the next record.
    pub fn judge(&mut self, is_tls13: bool, kind: u8, content: &[u8]) -> Result<Content, Fault> {
        if self.of_header > 0 && kind != HANDSHAKE {
            let error = PeerMisbehaved::MessageInterleavedWithHandshakeMessage;
            return Err(Fault::unexpected(error));
        }
        if content.is_empty() {
            let excess = PeerMisbehaved::TooManyEmptyFragments;
            count(&mut self.empty_records, MAX_EMPTY_RECORDS, excess)?;
        } else {
            self.empty_records = 0;
        }
        match kind {
            DATA => {
                self.key_updates = 0;
                Ok(Content::Data)
            }
            ALERT => self.alert(is_tls13, content),
            HANDSHAKE => self.messages(is_tls13, content),
            _ => Err(Fault::unexpected(Error::InappropriateMessage {
                expect_types: vec![ContentType::ApplicationData],
                got_type: kind.into(),
            })),
        }
    }

    fn alert(&mut self, is_tls13: bool, content: &[u8]) -> Result<Content, Fault> {
        let &[level, alert] = content else {
            let error = InvalidMessage::TrailingData("alert");
            return Err(Fault::new(Alert::DecodeError, error));
        };
        let alert = Alert::from(alert);
        match (level, alert) {
            (WARNING | FATAL, Alert::CloseNotify) => Ok(Content::CloseNotify),
            (WARNING, _) if !is_tls13 || alert == Alert::UserCanceled => {
                let excess = PeerMisbehaved::TooManyWarningAlertsReceived;
                count(&mut self.warnings, MAX_WARNINGS, excess).map(|()| Content::Nothing)
            }
            (FATAL, _) => Err(Fault(None, Error::AlertReceived(alert))),
            _ => Err(Fault::new(Alert::DecodeError, Error::AlertReceived(alert))),
        }
    }

    /// A record may have several handshake messages, and parts of them.
    fn messages(&mut self, is_tls13: bool, mut content: &[u8]) -> Result<Content, Fault> {
        let mut meaning = Content::Nothing;
        while let [first, rest @ ..] = content {
            if matches!(meaning, Content::KeyUpdate { .. }) {
                return Err(Fault::unexpected(
                    PeerMisbehaved::KeyEpochWithPendingFragment,
                ));
            }
            if self.of_header < MESSAGE_HEADER {
                self.header[usize::from(self.of_header)] = *first;
                self.of_header += 1;
                content = rest;
                if self.of_header < MESSAGE_HEADER {
                    continue;
                }
                let [_, 0, high, low] = self.header else {
                    let error = InvalidMessage::HandshakePayloadTooLarge;
                    return Err(Fault::new(Alert::DecodeError, error));
                };
                self.body_left = u16::from_be_bytes([high, low]);
            } else {
                let skipped = content.len().min(self.body_left.into());
                self.body_left -= skipped as u16;
                content = &content[skipped..];
            }
            if self.body_left == 0 {
                self.of_header = 0;
                meaning = self.message(is_tls13, *first)?;
            }
        }
        Ok(meaning)
    }

    /// A message is whole. `body`: its body, if that has one byte.
    fn message(&mut self, is_tls13: bool, body: u8) -> Result<Content, Fault> {
        match (is_tls13, self.is_client, self.header) {
            (true, _, [KEY_UPDATE, 0, 0, 1]) if body <= 1 => {
                let excess = PeerMisbehaved::TooManyKeyUpdateRequests;
                count(&mut self.key_updates, MAX_KEY_UPDATES, excess)?;
                let is_requested = body == 1;
                Ok(Content::KeyUpdate { is_requested })
            }
            (true, _, [KEY_UPDATE, ..]) => {
                let error = InvalidMessage::InvalidKeyUpdate;
                Err(Fault::new(Alert::IllegalParameter, error))
            }
            // Only rustls could use it.
            (true, true, [NEW_SESSION_TICKET, ..]) => Ok(Content::Nothing),
            (false, true, [HELLO_REQUEST, 0, 0, 0]) | (false, false, [CLIENT_HELLO, ..]) => {
                let excess = PeerMisbehaved::TooManyRenegotiationRequests;
                count(&mut self.renegotiations, MAX_RENEGOTIATIONS, excess)?;
                Ok(Content::Renegotiation)
            }
            (_, _, [kind, ..]) => Err(Fault::unexpected(Error::InappropriateHandshakeMessage {
                expect_types: vec![HandshakeType::KeyUpdate],
                got_type: kind.into(),
            })),
        }
    }
}

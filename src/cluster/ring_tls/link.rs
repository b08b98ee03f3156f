//! From the first line of a connection to TLS (docs/protocol/ring-extensions.md, TLS).
//!
//! A dialler that has read an offer of TLS says STARTTLS in place of its VERSION; the acceptor
//! answers with the same line, and both begin TLS right behind it.

use std::net::IpAddr;
use std::sync::Arc;

use super::fault::LinkFault;
use super::{Certificates, Opened, Subject, client, server};
use homing_tls::Tls;
use homing_wire::ring::START_TLS;

/// Most bytes that an acceptor may have written before it answers: its VERSION and ME, and whatever
/// Homing will say as well.
const ANSWER_WITHIN: usize = 64 * 1024;

/// How the bytes of a connection must be read and written.
#[derive(Debug)]
pub enum RingTransport {
    /// Bytes pass unencrypted.
    Plain,
    /// We have offered TLS; the first line decides.
    Offered {
        /// The certificates in force when the connection was accepted.
        certificates: Arc<Certificates>,
        /// Where the connection comes from.
        peer: IpAddr,
        /// What may become [`START_TLS`].
        held: Vec<u8>,
    },
    /// We want TLS; what comes before the answer is not looked at.
    Asked {
        /// The certificates in force when TLS was requested.
        certificates: Arc<Certificates>,
        /// Whom we dialled.
        peer: Subject,
        /// This many bytes of the line that is being read are those of the answer.
        matching: Option<usize>,
        /// Bytes read.
        read: usize,
    },
    /// Bytes pass through TLS; nothing is plain any more.
    Tls(Tls, Arc<Certificates>),
}

impl RingTransport {
    /// The transport of a connection that was accepted from `peer`.
    pub fn accepted(certificates: Option<&Arc<Certificates>>, peer: IpAddr) -> RingTransport {
        match certificates {
            None => RingTransport::Plain,
            Some(certificates) => RingTransport::Offered {
                certificates: Arc::clone(certificates),
                peer,
                held: Vec::new(),
            },
        }
    }

    /// A connection that we made goes over to TLS. `out` must be written.
    pub fn ask(
        certificates: Arc<Certificates>,
        peer: impl Into<Subject>,
        out: &mut Vec<u8>,
    ) -> RingTransport {
        out.extend_from_slice(START_TLS);
        RingTransport::Asked {
            certificates,
            peer: peer.into(),
            matching: Some(0),
            read: 0,
        }
    }

    /// What is read is for the machine as it is.
    pub fn is_plain(&self) -> bool {
        matches!(self, RingTransport::Plain)
    }

    /// The next bytes decide about TLS, so those of the machine must be written first.
    pub fn is_offered(&self) -> bool {
        matches!(self, RingTransport::Offered { .. })
    }

    /// The other side has shown a valid certificate. A client knows so before
    /// the server has seen its own.
    pub fn is_secure(&self) -> bool {
        matches!(self, RingTransport::Tls(tls, _) if tls.is_ready())
    }

    /// Whether the other side has proved this address or name.
    pub fn proves(&self, subject: &Subject) -> bool {
        let RingTransport::Tls(tls, _) = self else {
            return false;
        };
        tls.peer_certificate()
            .is_some_and(|certificate| subject.is_named_by(certificate))
    }

    /// Takes what was read. After an error there is still something to write: what the other side
    /// should know of it.
    ///
    /// # Errors
    /// The connection must be closed.
    pub fn received(&mut self, bytes: &[u8], opened: &mut Opened) -> Result<(), LinkFault> {
        match self {
            RingTransport::Plain => opened.plain.extend_from_slice(bytes),
            RingTransport::Tls(tls, certificates) => return open(tls, certificates, bytes, opened),
            RingTransport::Offered {
                certificates,
                peer,
                held,
            } => {
                held.extend_from_slice(bytes);
                if let Some(rest) = held.strip_prefix(START_TLS) {
                    opened.out.extend_from_slice(START_TLS);
                    let mut tls = server(certificates, *peer)?;
                    let received = open(&mut tls, certificates, rest, opened);
                    *self = RingTransport::Tls(tls, Arc::clone(certificates));
                    return received;
                }
                if !START_TLS.starts_with(held) {
                    opened.plain.append(held);
                    *self = RingTransport::Plain;
                }
            }
            RingTransport::Asked {
                certificates,
                peer,
                matching,
                read,
            } => {
                let Some(end) = answer_end(bytes, matching) else {
                    *read += bytes.len();
                    if *read > ANSWER_WITHIN {
                        return Err("it offered TLS but did not start the handshake"
                            .to_owned()
                            .into());
                    }
                    return Ok(());
                };
                let mut tls = client(certificates, peer)?;
                let received = open(&mut tls, certificates, &bytes[end..], opened);
                *self = RingTransport::Tls(tls, Arc::clone(certificates));
                return received;
            }
        }
        Ok(())
    }

    /// Turns what the machine says into bytes for the socket.
    pub fn seal(&mut self, bytes: &mut Vec<u8>) {
        match self {
            RingTransport::Plain | RingTransport::Offered { .. } => {}
            RingTransport::Tls(tls, _) if tls.is_ready() => {
                tls.seal(&std::mem::take(bytes));
                tls.take(bytes);
            }
            // The machine says nothing while it waits for TLS, but that it closes; and that may
            // neither be plain nor be inside yet.
            RingTransport::Asked { .. } | RingTransport::Tls(..) => bytes.clear(),
        }
    }

    /// As [`RingTransport::seal`], for the last bytes.
    pub fn seal_last(&mut self, bytes: &mut Vec<u8>) {
        self.seal(bytes);
        if let RingTransport::Tls(tls, _) = self {
            tls.close();
            tls.take(bytes);
        }
    }
}

fn open(
    tls: &mut Tls,
    certificates: &Certificates,
    bytes: &[u8],
    opened: &mut Opened,
) -> Result<(), LinkFault> {
    let read = tls.read(bytes, &mut opened.plain);
    tls.take(&mut opened.out);
    read.map_err(|error| LinkFault::of(&error, certificates.special_cause(&error)))
}

/// Where the answer ends, if it is in `bytes`. `matching` goes from one read to the next.
fn answer_end(bytes: &[u8], matching: &mut Option<usize>) -> Option<usize> {
    for (at, &byte) in bytes.iter().enumerate() {
        *matching = match *matching {
            Some(count) if START_TLS[count] == byte => Some(count + 1),
            _ if byte == b'\n' => Some(0),
            _ => None,
        };
        if *matching == Some(START_TLS.len()) {
            return Some(at + 1);
        }
    }
    None
}

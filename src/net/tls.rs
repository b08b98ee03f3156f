//! TLS on one connection: bytes in, bytes out, no socket.

use std::io::{Read as _, Write as _};

use homing_wire::tls::Suite;
use rustls::{CipherSuite, Connection, Error, ProtocolVersion};

use homing_wire::wiping::make_room;

/// Why TLS has failed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("TLS has failed: {why}")]
pub struct TlsFault {
    why: String,
    /// The certificate of the other side is not right.
    pub is_distrust: bool,
}

impl From<TlsFault> for String {
    fn from(fault: TlsFault) -> String {
        fault.to_string()
    }
}

/// See the module.
#[derive(Debug)]
pub struct Tls(Box<Connection>);

impl Tls {
    /// Begins with the next bytes.
    pub fn new(connection: impl Into<Connection>) -> Tls {
        let mut connection = Box::new(connection.into());
        // What waits is bounded by its sender.
        connection.set_buffer_limit(None);
        Tls(connection)
    }

    /// The server that a client has asked for.
    pub fn server_name(&self) -> Option<String> {
        match &*self.0 {
            Connection::Server(server) => server.server_name().map(str::to_owned),
            Connection::Client(_) => None,
        }
    }

    /// What both sides have agreed on. `None`: nothing yet.
    pub fn suite(&self) -> Option<Suite> {
        let protocol = match self.0.protocol_version()? {
            ProtocolVersion::TLSv1_3 => "TLSv1.3",
            ProtocolVersion::TLSv1_2 => "TLSv1.2",
            _ => return None,
        };
        let cipher = self.0.negotiated_cipher_suite()?.suite();
        let cipher = openssl_name(cipher)?;
        Some(Suite { protocol, cipher })
    }

    /// Both sides have agreed on keys.
    pub fn is_ready(&self) -> bool {
        !self.0.is_handshaking()
    }

    /// The other side has said that nothing more comes (`close_notify`).
    pub fn has_finished(&self) -> bool {
        // All plain text is taken at once, so rustls has no other reason to want no more.
        self.is_ready() && !self.0.wants_read()
    }

    /// Takes what came, and appends what it means.
    ///
    /// # Errors
    /// Why TLS has failed. What [`Tls::take`] gives then tells the other side.
    pub fn open(&mut self, bytes: &[u8], plain: &mut Vec<u8>) -> Result<(), TlsFault> {
        self.read(bytes, plain).map_err(|error| TlsFault {
            why: error.to_string(),
            is_distrust: matches!(error, Error::InvalidCertificate(_)),
        })
    }

    /// As [`Tls::open`], for a caller with words of its own.
    ///
    /// # Errors
    /// As rustls has it.
    pub fn read(&mut self, mut bytes: &[u8], plain: &mut Vec<u8>) -> Result<(), Error> {
        while !bytes.is_empty() {
            let read = self.0.read_tls(&mut bytes);
            if read.map_err(|error| Error::General(error.to_string()))? == 0 {
                break;
            }
            let state = self.0.process_new_packets()?;
            let start = plain.len();
            make_room(plain, state.plaintext_bytes_to_read());
            plain.resize(start + state.plaintext_bytes_to_read(), 0);
            // As much as it has said.
            let _ = self.0.reader().read_exact(&mut plain[start..]);
        }
        Ok(())
    }

    /// Has these bytes sent with the next [`Tls::take`].
    pub fn seal(&mut self, plain: &[u8]) {
        // Without a limit all is taken.
        let _ = self.0.writer().write_all(plain);
    }

    /// Says that nothing more comes.
    pub fn close(&mut self) {
        self.0.send_close_notify();
    }

    /// Appends what to send.
    pub fn take(&mut self, out: &mut Vec<u8>) {
        // Writing into a vector does not fail.
        while self.0.wants_write() && self.0.write_tls(out).is_ok() {}
    }
}

/// What OpenSSL calls a cipher suite, for those that rustls has.
fn openssl_name(cipher: CipherSuite) -> Option<&'static str> {
    use CipherSuite as C;
    Some(match cipher {
        C::TLS13_AES_256_GCM_SHA384 => "TLS_AES_256_GCM_SHA384",
        C::TLS13_AES_128_GCM_SHA256 => "TLS_AES_128_GCM_SHA256",
        C::TLS13_CHACHA20_POLY1305_SHA256 => "TLS_CHACHA20_POLY1305_SHA256",
        C::TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384 => "ECDHE-ECDSA-AES256-GCM-SHA384",
        C::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256 => "ECDHE-ECDSA-AES128-GCM-SHA256",
        C::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256 => "ECDHE-ECDSA-CHACHA20-POLY1305",
        C::TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384 => "ECDHE-RSA-AES256-GCM-SHA384",
        C::TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256 => "ECDHE-RSA-AES128-GCM-SHA256",
        C::TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256 => "ECDHE-RSA-CHACHA20-POLY1305",
        _ => return None,
    })
}

#[test]
fn every_suite_has_openssls_name() {
    for suite in rustls::crypto::ring::ALL_CIPHER_SUITES {
        assert!(openssl_name(suite.suite()).is_some(), "{suite:?}");
    }
}

//! TLS on one connection: bytes in, bytes out, no socket.

use std::io::{BufRead as _, Write as _};
use std::net::IpAddr;
use std::sync::Arc;

use homing_wire::tls::Suite;
use rustls::pki_types::ServerName;
use rustls::{
    AlertDescription, CipherSuite, ClientConfig, ClientConnection, Connection, Error,
    InvalidMessage, ProtocolVersion,
};

use crate::TlsPeer;
use homing_wire::wiping::append;

/// Why TLS has failed. The message is for the log. Decisions and metrics use [`TlsError::kind`].
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
pub enum TlsError {
    /// The expected server name is neither a host name nor an address.
    #[error("'{0}' is not a valid name for a certificate")]
    InvalidName(Box<str>),
    /// The library cannot make a connection from its configuration.
    #[error("TLS cannot begin: {}", TlsPeer::Established.explain(.0))]
    Setup(Box<Error>),
    /// The handshake or a record has failed.
    #[error("TLS has failed: {}", TlsPeer::Established.explain(.0))]
    Protocol(Box<Error>),
}

/// The class of a [`TlsError`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsErrorKind {
    /// Both sides have no version, cipher suite or group in common.
    Incompatible,
    /// The peer's certificate does not pass verification.
    UntrustedPeer,
    /// The peer has rejected our certificate with an alert.
    CertificateRejected,
    /// The peer's bytes are no TLS messages.
    NotTls,
    /// Any other failure of TLS.
    Other,
}

impl TlsError {
    /// The message, with the remedy that fits this peer.
    pub fn explain(&self, peer: TlsPeer) -> String {
        match self {
            TlsError::Protocol(error) => format!("TLS has failed: {}", peer.explain(error)),
            other => other.to_string(),
        }
    }

    /// Why the peer's certificate is rejected. `None`: TLS has failed for another cause.
    pub fn certificate_error(&self) -> Option<&rustls::CertificateError> {
        match self {
            TlsError::Protocol(error) if let Error::InvalidCertificate(why) = &**error => Some(why),
            _ => None,
        }
    }

    /// Classifies the error by its type, never by its message.
    pub fn kind(&self) -> TlsErrorKind {
        use AlertDescription as Alert;
        let TlsError::Protocol(error) = self else {
            return TlsErrorKind::Other;
        };
        match **error {
            Error::PeerIncompatible(_)
            | Error::AlertReceived(Alert::ProtocolVersion)
            | Error::InvalidMessage(InvalidMessage::UnknownProtocolVersion) => {
                TlsErrorKind::Incompatible
            }
            Error::InvalidCertificate(_) => TlsErrorKind::UntrustedPeer,
            Error::AlertReceived(
                Alert::BadCertificate
                | Alert::BadCertificateHashValue
                | Alert::BadCertificateStatusResponse
                | Alert::CertificateExpired
                | Alert::CertificateRequired
                | Alert::CertificateRevoked
                | Alert::CertificateUnknown
                | Alert::CertificateUnobtainable
                | Alert::NoCertificate
                | Alert::UnknownCA
                | Alert::UnsupportedCertificate,
            ) => TlsErrorKind::CertificateRejected,
            Error::InvalidMessage(_) => TlsErrorKind::NotTls,
            _ => TlsErrorKind::Other,
        }
    }
}

impl From<TlsError> for String {
    fn from(error: TlsError) -> String {
        error.to_string()
    }
}

/// The TLS state of one connection, as its client or its server.
#[derive(Debug)]
pub struct Tls(pub(crate) Box<Connection>);

impl Tls {
    /// Begins with the next bytes.
    pub fn new(connection: impl Into<Connection>) -> Tls {
        let mut connection = Box::new(connection.into());
        // What waits is bounded by its sender.
        connection.set_buffer_limit(None);
        Tls(connection)
    }

    /// The client side of a TLS connection. The server's certificate must have `name`, or the address `ip` if there is
    /// no name.
    ///
    /// # Errors
    /// No certificate can have that name.
    pub fn client(
        config: Arc<ClientConfig>,
        ip: IpAddr,
        name: Option<&str>,
    ) -> Result<Tls, TlsError> {
        let name = match name {
            Some(name) => ServerName::try_from(name.to_owned())
                .map_err(|_| TlsError::InvalidName(name.into()))?,
            None => ServerName::IpAddress(ip.into()),
        };
        let connection = ClientConnection::new(config, name);
        connection
            .map(Tls::new)
            .map_err(|error| TlsError::Setup(error.into()))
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

    /// The peer's own certificate, in DER. `None`: it has shown none, or the handshake is not done.
    pub fn peer_certificate(&self) -> Option<&[u8]> {
        let chain = self.0.peer_certificates().filter(|_| self.is_ready())?;
        chain.first().map(|it| &it[..])
    }

    /// The handshake has resumed an earlier session.
    pub fn is_resumed(&self) -> bool {
        self.0.handshake_kind() == Some(rustls::HandshakeKind::Resumed)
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
    /// Why TLS has failed. `plain` has the text before the fault. What [`Tls::take`] gives then tells the other side.
    pub fn open(&mut self, bytes: &[u8], plain: &mut Vec<u8>) -> Result<(), TlsError> {
        self.read(bytes, plain)
            .map_err(|error| TlsError::Protocol(error.into()))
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
            let processed = self.0.process_new_packets();
            let mut reader = self.0.reader();
            while let Ok(text @ [_, ..]) = reader.fill_buf() {
                append(plain, text);
                let length = text.len();
                reader.consume(length);
            }
            processed?;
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
    for suite in rustls::crypto::aws_lc_rs::ALL_CIPHER_SUITES {
        assert!(openssl_name(suite.suite()).is_some(), "{suite:?}");
    }
}

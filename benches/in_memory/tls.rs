//! The clients' side of TLS. Handshakes and records are real; a client forgets its keys after the login.

use std::io::{Read, Write};
use std::sync::Arc;

use homing::tls::trust;
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::{ClientConfig, ClientConnection, HandshakeKind, ProtocolVersion};

/// `resumed`: TLS 1.2 with a ticket, which needs no key exchange and no signature. `full`: TLS 1.3 without one.
pub fn config(handshake: &str) -> Arc<ClientConfig> {
    let (suite, resumption) = match handshake {
        "resumed" => (
            aws_lc_rs::cipher_suite::TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,
            Resumption::default(),
        ),
        "full" => (
            aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256,
            Resumption::disabled(),
        ),
        other => panic!("TLS is resumed or full, not {other}"),
    };
    let provider = CryptoProvider {
        cipher_suites: vec![suite],
        kx_groups: vec![aws_lc_rs::kx_group::X25519],
        ..aws_lc_rs::default_provider()
    };
    let mut config = trust::client(Arc::new(provider), None).expect("no CA is needed");
    config.resumption = resumption;
    Arc::new(config)
}

pub struct TlsClient(Box<ClientConnection>);

impl TlsClient {
    pub fn new(config: &Arc<ClientConfig>) -> TlsClient {
        let name = "mail.example".try_into().expect("a name");
        let connection = ClientConnection::new(Arc::clone(config), name);
        TlsClient(Box::new(connection.expect("a ClientHello")))
    }

    /// Whether it has made a full handshake of TLS 1.2, which only the first clients may.
    pub fn has_missed_resumption(&self) -> bool {
        self.0.protocol_version() == Some(ProtocolVersion::TLSv1_2)
            && self.0.handshake_kind() != Some(HandshakeKind::Resumed)
    }

    /// The plain text of what the proxy has sent.
    pub fn open(&mut self, mut records: &[u8]) -> Vec<u8> {
        let mut plain = Vec::new();
        while !records.is_empty() {
            self.0.read_tls(&mut records).expect("room for a record");
            let state = self.0.process_new_packets().expect("valid TLS");
            let old = plain.len();
            plain.resize(old + state.plaintext_bytes_to_read(), 0);
            let read = self.0.reader().read_exact(&mut plain[old..]);
            read.expect("the plain text");
        }
        plain
    }

    /// The records of the handshake that are due, and those of this text.
    pub fn seal(&mut self, plain: &[u8]) -> Vec<u8> {
        self.0.writer().write_all(plain).expect("room for a line");
        let mut records = Vec::new();
        while self.0.wants_write() {
            self.0.write_tls(&mut records).expect("room in a vector");
        }
        records
    }
}

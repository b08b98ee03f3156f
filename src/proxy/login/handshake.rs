//! A login's TLS handshake with the client or the backend. Its bytes are kept until the thread has time for them.

use std::mem::take;
use std::sync::Arc;

use homing_mail::Secret;
use homing_mail::hello::{HelloProgress, HelloScanner, MAX_HELLO_BYTES};
use homing_settings::{CertificateDemand, Config, TlsRecords};
use homing_tls::{Stream, TlsError, TlsErrorKind, TlsPeer};
use homing_wire::tls::ClientCertificate;
use homing_wire::wiping::append;

use homing_certificates::keys::KeyRequest;

/// Why TLS with a client has not come about. The message is for the log.
#[derive(Debug, thiserror::Error)]
pub(super) enum HandshakeFailure {
    #[error("{}", .0.explain(TlsPeer::Client))]
    Tls(#[from] TlsError),
    /// The handshake would take more memory than any client needs.
    #[error("the TLS handshake has a message of more than 16 KB")]
    TooLong,
    #[error("plaintext commands pipelined after STARTTLS")]
    ClearText,
    #[error("too many TLS handshakes wait for their keys")]
    KeyQueueFull,
    /// The client has sent no alert.
    #[error("the client has closed the connection during the TLS handshake")]
    Closed,
}

impl HandshakeFailure {
    /// The label `reason` of `homing_mail_tls_failures_total`.
    pub fn reason(&self) -> &'static str {
        match self {
            HandshakeFailure::Tls(error) => match error.kind() {
                TlsErrorKind::Incompatible => "version",
                TlsErrorKind::CertificateRejected => "certificate",
                TlsErrorKind::NotTls => "no_tls",
                TlsErrorKind::UntrustedPeer | TlsErrorKind::Other => "other",
            },
            HandshakeFailure::TooLong
            | HandshakeFailure::ClearText
            | HandshakeFailure::KeyQueueFull => "other",
            HandshakeFailure::Closed => "closed",
        }
    }
}

/// A handshake that is under way.
#[derive(Default)]
pub(super) struct Handshake {
    /// What has come, and the library has not seen.
    kept: Secret,
    /// The connection has a place in its thread's queue, and reads nothing until then.
    is_queued: bool,
    /// Scans the input until the ClientHello is whole. The library has no connection before that.
    hello: Option<HelloScanner>,
    /// Bytes that came behind the ClientHello.
    later: usize,
    /// The key that the ClientHello waits for, or has waited for.
    key: Option<Arc<KeyRequest>>,
}

impl Handshake {
    /// A handshake with a client, which speaks first.
    pub fn of_client() -> Handshake {
        Handshake {
            hello: Some(HelloScanner::default()),
            ..Handshake::default()
        }
    }

    /// A handshake with a client whose whole `hello` is answered when `key` is loaded. Nothing is read until then.
    pub fn parked(hello: &[u8], key: Arc<KeyRequest>) -> Handshake {
        Handshake {
            kept: Secret::new(hello.to_vec()),
            is_queued: true,
            key: Some(key),
            ..Handshake::of_client()
        }
    }

    /// The key that the ClientHello is parked for.
    pub fn awaited_key(&self) -> Option<&KeyRequest> {
        self.key.as_deref().filter(|_| self.awaits_hello())
    }

    /// Nothing can be sent yet.
    pub fn awaits_hello(&self) -> bool {
        self.hello.is_some()
    }

    /// Whether the handshake's bytes wait for the CPU.
    pub fn is_queued(&self) -> bool {
        self.is_queued
    }

    /// The bytes that wait.
    pub fn kept(&self) -> &[u8] {
        &self.kept
    }

    /// Keeps bytes that have come. With [`HelloProgress::Whole`] they wait for the CPU; that is so for all bytes behind
    /// the ClientHello too.
    pub fn keep(&mut self, bytes: &[u8]) -> HelloProgress {
        append(&mut self.kept, bytes);
        let progress = match &mut self.hello {
            Some(hello) => hello.scan(&self.kept),
            None => HelloProgress::Whole,
        };
        self.is_queued |= matches!(progress, HelloProgress::Whole);
        progress
    }

    /// The thread has time: returns the bytes for the library.
    pub fn take_kept(&mut self) -> Secret {
        self.is_queued = false;
        if self.hello.take().is_none() {
            self.later += self.kept.len();
        }
        take(&mut self.kept)
    }

    /// Whether more has come behind the ClientHello than any client needs.
    pub fn is_too_long(&self) -> bool {
        self.later > MAX_HELLO_BYTES
    }
}

/// What is known of a client's certificate while it has shown none.
pub(super) fn before_handshake(demand: CertificateDemand) -> ClientCertificate {
    match demand {
        CertificateDemand::No => ClientCertificate::NotAsked,
        CertificateDemand::Optional => ClientCertificate::Absent,
        CertificateDemand::Required => ClientCertificate::Owed,
    }
}

/// Applies `tls_records` to a side of a session whose TLS has just begun.
pub(super) fn choose_records(end: &mut Stream, config: &Config) {
    if config.tls_records == TlsRecords::Homing {
        end.use_own_records();
    }
}

#[test]
fn each_failure_has_the_reason_that_metrics_document() {
    use rustls::{
        AlertDescription as Alert, Error, InvalidMessage, PeerIncompatible, PeerMisbehaved,
    };
    for (error, expected) in [
        (PeerIncompatible::Tls12NotOffered.into(), "version"),
        (Error::AlertReceived(Alert::ProtocolVersion), "version"),
        (Error::AlertReceived(Alert::UnknownCA), "certificate"),
        (
            Error::AlertReceived(Alert::CertificateUnknown),
            "certificate",
        ),
        (Error::AlertReceived(Alert::BadCertificate), "certificate"),
        (InvalidMessage::InvalidContentType.into(), "no_tls"),
        (Error::AlertReceived(Alert::InternalError), "other"),
        (PeerMisbehaved::TooMuchEarlyDataReceived.into(), "other"),
        (Error::General("incompatible Certificate".into()), "other"),
    ] {
        let failure = HandshakeFailure::from(TlsError::Protocol(Box::new(error)));
        assert_eq!(failure.reason(), expected, "{failure}");
    }
    assert_eq!(HandshakeFailure::Closed.reason(), "closed");
}

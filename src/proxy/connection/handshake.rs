//! TLS handshakes with the client and the backend. Their bytes are kept until the thread has time for them.

use std::mem::take;

use homing_mail::Secret;
use homing_mail::hello::{HelloProgress, HelloScanner, MAX_HELLO_BYTES, newest_version};
use homing_mail::log::elements;
use homing_net::tcp::has_closed;
use homing_net::{Stream, Tls, TlsError, TlsErrorKind, TlsPeer, client_identity};
use homing_settings::{CertificateDemand, Config, TlsRecords};
use homing_wire::tls::ClientCertificate;
use homing_wire::wiping::append;
use rustls::ServerConnection;

use super::{Conn, SessionContext, Side, Stage, since};

/// Why TLS with a client has not come about. The message is for the log.
#[derive(Debug, thiserror::Error)]
pub(super) enum HandshakeFailure {
    #[error("{}", .0.explain(TlsPeer::Client))]
    Tls(#[from] TlsError),
    /// It would take more memory than any client needs.
    #[error("the TLS handshake has a message of more than 16 KB")]
    TooLong,
    #[error("plaintext commands pipelined after STARTTLS")]
    ClearText,
    /// The client has sent no alert.
    #[error("the client has closed the connection during the TLS handshake")]
    Closed,
}

impl HandshakeFailure {
    /// The label `reason` of `homing_mail_tls_failures_total`.
    fn reason(&self) -> &'static str {
        match self {
            HandshakeFailure::Tls(error) => match error.kind() {
                TlsErrorKind::Incompatible => "version",
                TlsErrorKind::CertificateRejected => "certificate",
                TlsErrorKind::NotTls => "no_tls",
                TlsErrorKind::UntrustedPeer | TlsErrorKind::Other => "other",
            },
            HandshakeFailure::TooLong | HandshakeFailure::ClearText => "other",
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
    pub is_queued: bool,
    /// Until the ClientHello is whole. The library has no connection before that.
    hello: Option<HelloScanner>,
    /// Bytes that came behind the ClientHello.
    later: usize,
}

impl Handshake {
    /// With a client, which speaks first.
    pub fn of_client() -> Handshake {
        Handshake {
            hello: Some(HelloScanner::default()),
            ..Handshake::default()
        }
    }

    /// Nothing can be sent yet.
    pub fn awaits_hello(&self) -> bool {
        self.hello.is_some()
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

impl Conn {
    /// Keeps what came, if it belongs to a handshake. Returns whether it does.
    pub(super) fn keep_handshake(&mut self, side: Side, context: &mut SessionContext<'_>) -> bool {
        let key = self.key();
        let Stage::Login(login) = &mut self.stage else {
            return false;
        };
        let Some(handshake) = &mut login.handshakes[side as usize] else {
            return false;
        };
        append(&mut handshake.kept, context.io.received());
        let progress = handshake.hello.as_mut().map(|it| it.scan(&handshake.kept));
        if progress.is_some() {
            login.offered = newest_version(&handshake.kept);
        }
        match progress {
            Some(HelloProgress::Partial) => {}
            Some(HelloProgress::TooLong) => {
                self.refuse_handshake(&HandshakeFailure::TooLong, context)
            }
            Some(HelloProgress::Whole) | None => {
                handshake.is_queued = true;
                context.handshakes.push(key, progress.is_some());
            }
        }
        true
    }

    /// Its turn in the queue has come: does the work for the bytes that were kept.
    pub fn shake_hands(&mut self, context: &mut SessionContext<'_>) {
        for side in [Side::Client, Side::Backend] {
            let Stage::Login(login) = &mut self.stage else {
                return;
            };
            let handshake = login.handshakes[side as usize].as_mut();
            let Some(handshake) = handshake.filter(|it| it.is_queued) else {
                continue;
            };
            handshake.is_queued = false;
            let kept = take(&mut handshake.kept);
            if handshake.hello.take().is_some() {
                self.answer_hello(&kept, context);
            } else if side == Side::Client {
                handshake.later += kept.len();
                self.continue_handshake(&kept, context);
            } else {
                self.backend_says(Some(&kept), context);
            }
            self.after_bytes(side, context);
        }
    }

    fn answer_hello(&mut self, hello: &[u8], context: &mut SessionContext<'_>) {
        let is_tls = newest_version(hello).is_some();
        // In a storm many clients have given up by now, and a signature takes milliseconds.
        if is_tls && has_closed(context.io.fd(self.client.sock)) {
            self.has_finished = true;
            self.client_lost(context);
            return self.end_before_tls(context);
        }
        let config = crate::tls::for_hello(&self.service.server, hello);
        match ServerConnection::new(config) {
            Ok(tls) => {
                self.client.begin_tls(Tls::new(tls), context.io);
                choose_records(&mut self.client, &self.service.config);
                self.continue_handshake(hello, context);
            }
            Err(error) => self.refuse_handshake(&TlsError::Setup(error.into()).into(), context),
        }
    }

    fn continue_handshake(&mut self, bytes: &[u8], context: &mut SessionContext<'_>) {
        // These are known since the ClientHello, and are gone once the record layer has taken over.
        let (name, suite) = (self.client.server_name(), self.client.suite());
        let is_resumed = self.client.is_resumed();
        let user_field = self.service.config.ssl_server_cert_username_field;
        let mut identity = None;
        let opened = self.client.open_handshake(bytes, context.io, |tls| {
            identity = tls
                .peer_certificate()
                .and_then(|it| client_identity(it, user_field.name()));
        });
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        let handshake = &mut login.handshakes[Side::Client as usize];
        if self.client.is_ready() {
            *handshake = None;
            let counts = context.link.counts();
            counts.secured(self.service.policy.protocol, is_resumed);
            if let Some(identity) = identity {
                login.session.client_certified(identity);
            }
            login
                .session
                .client_secured(name, suite, since(context.now));
        } else if handshake
            .as_ref()
            .is_some_and(|it| it.later > MAX_HELLO_BYTES)
        {
            return self.refuse_handshake(&HandshakeFailure::TooLong, context);
        }
        self.client_says(opened, context);
    }

    fn refuse_handshake(&mut self, why: &HandshakeFailure, context: &mut SessionContext<'_>) {
        self.handshake_failed(why, context);
        self.end_before_tls(context);
    }

    /// Closes without a word: the greeting that waits must not go out in clear text.
    pub(super) fn end_before_tls(&mut self, context: &mut SessionContext<'_>) {
        if let Stage::Login(login) = &mut self.stage {
            login.session.client_lost(since(context.now));
            login.report(&self.service, context);
        }
        self.stage = Stage::Over;
    }

    /// Logs and counts that TLS with the client has not come about.
    pub(super) fn handshake_failed(
        &mut self,
        why: &HandshakeFailure,
        context: &SessionContext<'_>,
    ) {
        let Stage::Login(login) = &mut self.stage else {
            return;
        };
        login.handshakes[Side::Client as usize] = None;
        let protocol = self.service.policy.protocol;
        let counts = context.link.counts();
        counts.handshake(protocol, login.offered, why.reason());
        let name = protocol.process_name();
        let offered = login.offered.unwrap_or("no TLS");
        let who = elements(login.session.credentials(), login.session.origin());
        tracing::info!(
            "{name}: Login aborted: {why}, the client offers {offered} (tls_handshake_not_finished): {who}"
        );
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

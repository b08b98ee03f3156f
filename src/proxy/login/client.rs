//! What a client sends before its login, and the TLS handshakes of a login.

use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;

use homing_mail::Secret;
use homing_mail::hello::{HelloProgress, newest_version};
use homing_mail::log::elements;
use homing_os::tcp::has_closed;
use homing_tls::{Tls, TlsError, TlsErrorKind, client_identity};
use rustls::ServerConnection;

use super::handshake::{Handshake, HandshakeFailure, choose_records};
use super::state::{Login, LoginEnd};
use crate::sockets::buffers::Side;
use crate::thread::context::SessionContext;
use crate::token::Token;
use homing_certificates::for_hello;
use homing_certificates::keys::{KeyRequest, StoredKey, take_missing};

impl Login {
    /// Keeps the bytes that have come for the handshake with `side`, and queues the connection for the CPU.
    pub fn keep_handshake(
        &mut self,
        side: Side,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<LoginEnd> {
        let Some(handshake) = &mut self.handshakes[side as usize] else {
            return Continue(());
        };
        let bytes = context.io.received();
        if side == Side::Client {
            self.received += bytes.len();
        }
        let progress = handshake.keep(bytes);
        let is_hello = handshake.awaits_hello();
        if is_hello {
            self.offered_tls = newest_version(handshake.kept());
        }
        match progress {
            HelloProgress::Partial => {}
            HelloProgress::TooLong => {
                return self.refuse_handshake(&HandshakeFailure::TooLong, context);
            }
            HelloProgress::Whole => context.handshakes.push(self.client.key(), is_hello),
        }
        Continue(())
    }

    /// Does the work for the bytes that were kept of the handshake with `side`.
    pub fn shake_hands(
        &mut self,
        side: Side,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<LoginEnd> {
        let Some(handshake) = &mut self.handshakes[side as usize] else {
            return Continue(());
        };
        let is_hello = handshake.awaits_hello();
        let kept = handshake.take_kept();
        match side {
            Side::Client if is_hello => self.answer_hello(&kept, context)?,
            Side::Client => self.continue_handshake(&kept, context)?,
            Side::Backend => self.read_backend(Some(&kept), context),
        }
        self.drive(context)
    }

    /// The client's TLS has failed behind the plain text that the dialogue has got.
    pub fn client_tls_failed(
        &mut self,
        fault: TlsError,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<LoginEnd> {
        self.read_client(Err(fault), context)?;
        self.drive(context)
    }

    /// Takes what TLS has made of the client's bytes.
    pub(super) fn read_client(
        &mut self,
        opened: Result<Secret, TlsError>,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<LoginEnd> {
        match opened {
            Ok(plain) if plain.is_empty() => Continue(()),
            Ok(plain) if self.session.is_challenged() && !self.has_password_turn(context) => {
                self.password.hold_answer(plain);
                Continue(())
            }
            Ok(plain) => self.feed_session(&plain, context),
            Err(fault) => {
                self.report_handshake_failure(&fault.into(), context);
                self.client_lost(context)
            }
        }
    }

    /// Gives the dialogue plain text of the client.
    pub(super) fn feed_session(
        &mut self,
        plain: &[u8],
        context: &SessionContext<'_>,
    ) -> ControlFlow<LoginEnd> {
        let before = self.client_ip();
        if let Some(trace) = &mut self.trace {
            trace.client_sent(plain, context.now);
        }
        self.session.from_client(plain, context.time());
        let client = self.client_ip();
        // A proxy has named its client, who is turned away as if nobody stood between.
        match client != before && context.link.rejects_banned(client) {
            true => Break(LoginEnd::Drop),
            false => Continue(()),
        }
    }

    /// The client has gone. The dialogue may go on, so that a wrong password is still counted.
    pub(super) fn client_lost(
        &mut self,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<LoginEnd> {
        let handshake = self.handshakes[Side::Client as usize].take();
        self.session.client_lost(context.time());
        // Some clients close without an alert if they dislike the certificate.
        if handshake.is_some() && self.offered_tls.is_some() {
            self.report_handshake_failure(&HandshakeFailure::Closed, context);
        }
        match handshake.as_deref().is_some_and(Handshake::awaits_hello) {
            true => self.end_before_tls(context),
            false => Continue(()),
        }
    }

    fn answer_hello(
        &mut self,
        hello: &[u8],
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<LoginEnd> {
        // In a storm many clients have given up by now, and a signature takes milliseconds.
        if newest_version(hello).is_some() && has_closed(context.io.fd(self.client.stream.sock)) {
            self.client_lost(context)?;
            return self.end_before_tls(context);
        }
        let client = &mut self.client;
        match ServerConnection::new(for_hello(&client.service.server, hello)) {
            Ok(tls) => {
                client.stream.begin_tls(Tls::new(tls), context.io);
                choose_records(&mut client.stream, &client.service.config);
                match client.stream.open_hello(hello, context.io, take_missing) {
                    Continue(opened) => self.read_client(opened, context),
                    Break(key) => self.await_key(key, hello, context),
                }
            }
            Err(error) => self.refuse_handshake(&TlsError::Setup(error.into()).into(), context),
        }
    }

    fn await_key(
        &mut self,
        key: Arc<StoredKey>,
        hello: &[u8],
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<LoginEnd> {
        let wake = context.link.waker(Token::Client(self.client.key()));
        let Some(request) = key.request(self.client_ip(), wake) else {
            return self.refuse_handshake(&HandshakeFailure::KeyQueueFull, context);
        };
        self.handshakes[Side::Client as usize] = Some(Box::new(Handshake::parked(hello, request)));
        Continue(())
    }

    /// The key that the client's handshake is parked for.
    pub(super) fn awaited_key(&self) -> Option<&KeyRequest> {
        self.handshakes[Side::Client as usize]
            .as_ref()?
            .awaited_key()
    }

    /// Goes on after another thread has done something for this login.
    pub fn wake(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<LoginEnd> {
        if self.awaited_key().is_some_and(KeyRequest::is_done) {
            context.handshakes.push(self.client.key(), false);
        }
        self.drive(context)
    }

    fn continue_handshake(
        &mut self,
        bytes: &[u8],
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<LoginEnd> {
        let stream = &mut self.client.stream;
        let service = &self.client.service;
        // These are known since the ClientHello, and are gone once the record layer has taken over.
        let server_name = stream.server_name();
        let suite = stream.suite();
        let is_resumed = stream.is_resumed();
        let user_field = service.config.ssl_server_cert_username_field.name();
        let mut identity = None;
        let opened = stream.open_handshake(bytes, context.io, |tls| {
            identity = tls
                .peer_certificate()
                .and_then(|certificate| client_identity(certificate, user_field));
        });
        let handshake = &mut self.handshakes[Side::Client as usize];
        if stream.is_ready() {
            *handshake = None;
            context
                .link
                .counts()
                .secured(service.policy.protocol, is_resumed);
            if let Some(identity) = identity {
                self.session.client_certified(identity);
            }
            self.session
                .client_secured(server_name, suite, context.time());
        } else if handshake.as_deref().is_some_and(Handshake::is_too_long) {
            return self.refuse_handshake(&HandshakeFailure::TooLong, context);
        }
        self.read_client(opened, context)
    }

    fn refuse_handshake(
        &mut self,
        why: &HandshakeFailure,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<LoginEnd> {
        self.report_handshake_failure(why, context);
        self.end_before_tls(context)
    }

    /// Closes without a word: the greeting that waits must not go out in clear text.
    fn end_before_tls(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<LoginEnd> {
        self.session.client_lost(context.time());
        self.report_events(context);
        Break(LoginEnd::Drop)
    }

    /// Ends the handshake with the client, and logs and counts why TLS has not come about.
    pub(super) fn report_handshake_failure(
        &mut self,
        why: &HandshakeFailure,
        context: &SessionContext<'_>,
    ) {
        self.handshakes[Side::Client as usize] = None;
        let protocol = self.client.service.policy.protocol;
        context
            .link
            .counts()
            .handshake(protocol, self.offered_tls, why.reason());
        if let HandshakeFailure::Tls(error) = why
            && error.kind() == TlsErrorKind::CertificateRejected
        {
            self.record_rejected_certificate(context);
        }
        let name = protocol.process_name();
        let offered = self.offered_tls.unwrap_or("no TLS");
        let who = elements(self.session.credentials(), self.session.origin());
        tracing::info!(
            "{name}: Login aborted: {why}, the client offers {offered} (tls_handshake_not_finished): {who}"
        );
    }
}

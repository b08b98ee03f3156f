//! Why and how a session ends: one side closes it, or the proxy does.

use std::fmt::Display;
use std::io;
use std::ops::ControlFlow::{self, Break, Continue};
use std::sync::Arc;
use std::time::Duration;

use homing_core::Mono;
use homing_core::evidence::{Doubt, LastWords};
use homing_mail::Secret;
use homing_mail::log::named;
use homing_mail::scanner::{Activity, Outstanding, Violation};
use homing_os::clock::nanos;
use homing_os::tcp;
use homing_tls::Stream;

use super::session::{BackendClose, ClientFlow, Relay, RelayEnd};
use crate::backend::resets::{ResetReason, reset};
use crate::backend::unreachable::is_silence;
use crate::sockets::buffers::Side;
use crate::sockets::lingering::{LINGER_TIMEOUT, close_at_once, untaken};
use crate::thread::client_end::ClientEnd;
use crate::thread::closing::{EndedConnection, backend_end, last_words};
use crate::thread::context::SessionContext;

const BY_CLIENT: &str = "Disconnected by client";
const CLIENT_TIMEOUT: &str = "Disconnected by proxy: Connection to the client timed out";
const BACKEND_TIMEOUT: &str = "Disconnected by proxy: Connection to the backend timed out";
/// Scripts match these words, whatever the cause.
const KICKED: &str = "Disconnected by proxy: Kicked by admin";

/// For a side that has ended: whether its TLS lacks close_notify, so that somebody may have cut it.
fn is_cut(end: &Stream) -> bool {
    end.has_tls() && !end.has_finished()
}

impl Relay {
    /// One side has closed its sending side, or its connection has failed with `error`.
    pub fn ended(
        &mut self,
        side: Side,
        error: Option<&io::Error>,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        if side == Side::Client {
            self.client.note_end(error, context.io);
            return self.pass_half_close(context);
        }
        let how = match self.client.has_finished() {
            _ if error.is_some_and(is_silence) => {
                context.link.proxy.counts.time_out(Side::Backend);
                BACKEND_TIMEOUT
            }
            true => BY_CLIENT,
            false => "Disconnected by server",
        };
        self.log_end(how, None, context.now);
        self.wake_client(context);
        // After a failure of TLS the connection is still open.
        let is_open = error.is_some() && !tcp::has_closed(context.io.fd(self.backend.sock));
        if let Some(doubt) = backend_end(error).doubt(self.last_words(context.now))
            && !is_open
        {
            context.give_up(self.entered.live(), doubt);
        }
        Break(RelayEnd {
            backend: if is_open {
                BackendClose::InOrder
            } else {
                BackendClose::AtOnce
            },
            is_truncated: !self.client.has_finished() && is_cut(&self.backend),
        })
    }

    fn last_words(&self, now: Mono) -> LastWords {
        let silence = now.duration_since(self.entered.live().active());
        last_words(&self.scanner, self.backend.has_tls(), silence)
    }

    /// If the client has finished, its backend still gets all commands, and may answer them. Once the backend has
    /// acknowledged all, the session ends if the client is gone, or if no byte moves for long. Until then it stays a
    /// session, so that a move can abort it. [`Relay::tick`] ends it if the backend is dead.
    ///
    /// With TLS a backend sees the half-close only after it has answered, since Dovecot would end the session abruptly.
    ///
    /// Held commands whose time has come go first.
    pub(super) fn pass_half_close(
        &mut self,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        self.release_commands_if_due(context)?;
        if !self.client.has_finished() {
            return Continue(());
        }
        let is_delivered = || untaken(&self.backend, context.io) == 0;
        let outstanding = match self.backend.has_tls() {
            true => self.scanner.outstanding(),
            false => Outstanding::Nothing,
        };
        if self.client_flow == ClientFlow::Unused
            || outstanding == Outstanding::Idle
            || self.client.is_gone(context.io) && is_delivered()
        {
            return self.end_for_client(context);
        }
        if self.client_flow == ClientFlow::Open && outstanding != Outstanding::Response {
            self.client_flow = ClientFlow::Finishing;
            if !is_cut(&self.client.stream) {
                self.backend.finish(context.io);
            }
        } else if !is_delivered() {
            // The time for the backend's answer begins when it has all commands.
            self.entered
                .touch(context.now, self.backend.sent, self.client.stream.sent);
        } else if context.now.since(self.entered.live().active()) >= nanos(LINGER_TIMEOUT) {
            return self.end_for_client(context);
        }
        Continue(())
    }

    /// The client has closed, or has vanished.
    fn end_for_client(&self, context: &SessionContext<'_>) -> ControlFlow<RelayEnd> {
        if !self.client.has_timed_out() {
            return self.end(BY_CLIENT, context);
        }
        context.link.proxy.counts.time_out(Side::Client);
        self.end(CLIENT_TIMEOUT, context)
    }

    /// An operator or the ring ends it.
    pub fn kick(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<RelayEnd> {
        let cause = context
            .placement
            .kick_cause(self.user, self.entered.live(), context.now);
        self.log_end(
            KICKED,
            cause.as_ref().map(|cause| cause as &dyn Display),
            context.now,
        );
        self.wake_client(context);
        Break(RelayEnd::IN_ORDER)
    }

    /// Ends the session for `homing leave`.
    pub fn kick_for_leave(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<RelayEnd> {
        self.log_end(KICKED, Some(&"this proxy leaves its tier"), context.now);
        self.wake_client(context);
        Break(RelayEnd::IN_ORDER)
    }

    /// The lease has lapsed: nothing more may reach a backend.
    pub fn fence(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<RelayEnd> {
        self.abort(
            "Disconnected by proxy: Fenced, no majority grants the lease",
            ResetReason::Lease,
            context,
        )
    }

    /// Ends the session, because the process ends.
    pub fn end_of_service(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<RelayEnd> {
        self.end_and_wake("Disconnected by proxy: Process shutting down", context)
    }

    /// The backend has answered no packet for too long.
    pub(super) fn end_for_silent_backend(
        &mut self,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        context.link.proxy.counts.time_out(Side::Backend);
        context.give_up(self.entered.live(), Doubt::Reset);
        self.abort(BACKEND_TIMEOUT, ResetReason::Timeout, context)
    }

    /// A side has broken the framing. The client learns why, unless that would land within a response.
    pub(super) fn end_for_violation(
        &mut self,
        violation: Violation,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        if let Some(response) = self.scanner.last_response(violation) {
            self.client
                .stream
                .send(Secret::new(response.into()), context.io);
        }
        self.end(&format!("Disconnected by proxy: {violation}"), context)
    }

    /// Ends a session whose user may be logged in at another backend already. No further command reaches this one.
    pub(super) fn end_superseded(
        &mut self,
        how: &str,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        self.log_end(how, None, context.now);
        self.wake_client(context);
        Break(RelayEnd::by(BackendClose::Superseded))
    }

    /// Ends a session in order whose client should come back.
    pub(super) fn end_and_wake(
        &mut self,
        how: &str,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        self.log_end(how, None, context.now);
        self.wake_client(context);
        Break(RelayEnd::IN_ORDER)
    }

    /// Ends a session in order, without a wake-up line.
    fn end(&self, how: &str, context: &SessionContext<'_>) -> ControlFlow<RelayEnd> {
        self.log_end(how, None, context.now);
        Break(RelayEnd::IN_ORDER)
    }

    /// Ends a session by resetting the backend's side, where an orderly close is forbidden or hopeless.
    fn abort(
        &mut self,
        how: &str,
        reason: ResetReason,
        context: &mut SessionContext<'_>,
    ) -> ControlFlow<RelayEnd> {
        self.log_end(how, None, context.now);
        reset(context.io.fd(self.backend.sock), reason);
        self.wake_client(context);
        Break(RelayEnd::by(BackendClose::AtOnce))
    }

    /// Sends the wake-up line where it has a place. The session must end next.
    fn wake_client(&mut self, context: &mut SessionContext<'_>) {
        let live = self.entered.live();
        // A client that does not read holds the backend back, which is no silence.
        let silence = match untaken(&self.client.stream, context.io) {
            0 => Duration::from_nanos(context.now.since(live.active())),
            _ => Duration::ZERO,
        };
        if !live.is_unwanted()
            && !self.client.has_finished()
            && let Some(line) = self.scanner.wake_up_line(silence)
        {
            self.client
                .stream
                .send(Secret::new(line.to_vec()), context.io);
        }
    }

    /// Logs the end of the session. The cause stands behind the numbers, since scripts match the line up to there.
    pub(super) fn log_end(&self, how: &str, cause: Option<&dyn Display>, now: Mono) {
        let cause = cause.map_or_else(String::new, |cause| format!(" (cause: {cause})"));
        let protocol = self.client.service.policy.protocol;
        let idle = now.since(self.entered.live().active()) / Mono::SECOND;
        let sent = self.backend.sent;
        let out = self.client.stream.sent;
        let event = format_args!("{how} ({idle}s idle, in={sent}, out={out}){cause}");
        tracing::info!(message = named(protocol, self.log_line(event)));
        if let Some(trace) = &self.trace {
            trace.note(&format!("{how}{cause}"), now);
        }
    }

    /// Closes the backend's side as `end` says. Returns the client, who still gets what was sent to it.
    pub fn close(mut self, end: RelayEnd, context: &mut SessionContext<'_>) -> ClientEnd {
        if !end.is_truncated {
            self.client.stream.finish(context.io);
        }
        self.close_backend(end.backend, context)
    }

    /// Closes the backend's side, and leaves the client's socket alone.
    pub(super) fn close_backend(
        mut self,
        how: BackendClose,
        context: &mut SessionContext<'_>,
    ) -> ClientEnd {
        self.count_bytes(context);
        if self.scanner.began_with_421() {
            self.record_421(context);
        }
        if how == BackendClose::AtOnce {
            close_at_once(&self.backend, context.io);
            return self.client;
        }
        let is_open = matches!(self.client_flow, ClientFlow::Unused | ClientFlow::Open);
        let is_client_cut = self.client.has_finished() && is_cut(&self.client.stream);
        // Held commands are dropped. A graceful command need not wait for this session.
        drop(Secret::new(self.scanner.release()));
        if !self.entered.live().is_idling() {
            self.entered.set_activity(Activity::Quiet);
        }
        context.close_backend(EndedConnection {
            last_words: Some(self.last_words(context.now)),
            stream: self.backend,
            backend: self.entered.live().about.address(),
            connected: self.entered.live().since,
            sessions: vec![Arc::new(self.entered)],
            scanner: is_open.then_some(self.scanner),
            sends_close_notify: is_open && !is_client_cut,
            is_superseded: how == BackendClose::Superseded,
        });
        self.client
    }
}

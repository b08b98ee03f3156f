//! Why a connection ends: one side closes it, or the proxy does.

use std::fmt::Display;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use homing_core::Mono;
use homing_mail::Secret;
use homing_mail::log::BackendFailureKind;
use homing_mail::scanner::{Activity, Outstanding};
use homing_net::{Stream, tcp};

use super::closing::{Closing, LINGER_TIMEOUT, untaken};
use super::{Conn, FENCED, GONE, SessionContext, Side, Stage, checked, since};
use crate::backend::closing::{EndedConnection, ResetReason, reset};
use crate::backend::unreachable::is_silence;

const BY_CLIENT: &str = "Disconnected by client";
/// Scripts match these words, whatever the cause.
const KICKED: &str = "Disconnected by proxy: Kicked by admin";
pub(super) const MOVED_IN_STALL: &str = "Disconnected by proxy: User was moved while this proxy was stalled; \
                                         check this host for pauses, swapping and overload";

/// What goes from the client of a session to its backend.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ClientFlow {
    /// Nothing since the login, so the backend owes no answer.
    Unused,
    Open,
    /// The client has closed its sending side. The backend sees that behind the bytes that wait.
    Finishing,
    /// The backend answers the last commands, and then closes.
    Closed,
}

/// For a side that has ended: whether its TLS lacks close_notify, so that somebody may have cut it.
fn is_cut(end: &Stream) -> bool {
    end.has_tls() && !end.has_finished()
}

impl Conn {
    /// One side has finished, or is gone.
    pub fn ended(
        &mut self,
        side: Side,
        error: Option<io::Error>,
        context: &mut SessionContext<'_>,
    ) {
        self.has_finished |= side == Side::Client;
        let may_read = error.is_none() && !context.io.is_write_closed(self.client.sock);
        self.is_gone |= side == Side::Client && !may_read;
        self.is_truncated |=
            !self.has_finished && self.is_relay() && self.backend.as_deref().is_some_and(is_cut);
        match (&mut self.stage, side) {
            (Stage::Login(login), Side::Client)
                if may_read && login.handshakes[side as usize].is_none() =>
            {
                login.session.client_finished(since(context.now));
            }
            (Stage::Login(_), Side::Client) => self.client_lost(context),
            (Stage::Login(login), Side::Backend) => {
                if let Some(backend) = login
                    .session
                    .backend()
                    .filter(|_| error.as_ref().is_some_and(is_silence))
                {
                    context.link.registry.unreachable.suspect(backend);
                }
                let why = match error {
                    Some(error) => format!("connection failed: {error}"),
                    None => GONE.to_owned(),
                };
                self.backend_lost(why, BackendFailureKind::Connection, context);
            }
            (Stage::Relay(_), Side::Client) => self.pass_half_close(context),
            (Stage::Relay(_), Side::Backend) => self.backend_ended(error.is_some(), context),
            (Stage::Closing(_), Side::Client) if !may_read => self.stage = Stage::Over,
            (Stage::Closing(_) | Stage::Over, _) => {}
        }
        self.drive(context);
    }

    /// The backend of a session has closed, or its connection has failed. After a failure of TLS it is still open.
    fn backend_ended(&mut self, has_failed: bool, context: &mut SessionContext<'_>) {
        let how = match self.has_finished {
            true => BY_CLIENT,
            false => "Disconnected by server",
        };
        self.log_end(how, None::<&str>, context.now);
        self.wake_client(context);
        let is_open =
            |backend: &Stream| has_failed && !tcp::has_closed(context.io.fd(backend.sock));
        if !self.backend.as_deref().is_some_and(is_open) {
            self.hang_up(context.io);
        }
        self.finish(context);
    }

    /// If the client of a session has finished, its backend still gets all commands, and may answer them. Once the
    /// backend has acknowledged all, the session ends if the client is gone, or if no byte moves for long. Until then it
    /// stays a session, so that a move can abort it. [`Conn::watch_delivery`] ends it if the backend is dead.
    ///
    /// With TLS a backend sees the half-close only after it has answered, since Dovecot would end the session abruptly.
    ///
    /// Held commands whose time has come go first.
    pub(super) fn pass_half_close(&mut self, context: &mut SessionContext<'_>) {
        self.release_if_due(context);
        let (true, Stage::Relay(relay), Some(backend)) =
            (self.has_finished, &mut self.stage, &mut self.backend)
        else {
            return;
        };
        let is_gone = self.is_gone || context.io.is_write_closed(self.client.sock);
        let is_delivered = || untaken(backend, context.io) == 0;
        let outstanding = match backend.has_tls() {
            true => relay.scanner.outstanding(),
            false => Outstanding::Nothing,
        };
        if relay.client_flow == ClientFlow::Unused
            || outstanding == Outstanding::Idle
            || is_gone && is_delivered()
        {
            self.end(BY_CLIENT, context);
        } else if relay.client_flow == ClientFlow::Open && outstanding != Outstanding::Response {
            relay.client_flow = ClientFlow::Finishing;
            if !is_cut(&self.client) {
                backend.finish(context.io);
            }
        } else if !is_delivered() {
            // The time for the backend's answer begins when it has all commands.
            let sent = self.client.sent;
            relay.entered.touch(context.now, backend.sent, sent);
        } else if context.now.since(relay.entered.live().active()) >= LINGER_TIMEOUT {
            self.end(BY_CLIENT, context);
        }
    }

    /// An operator or the ring ends it.
    pub fn kick(&mut self, context: &mut SessionContext<'_>) {
        let cause = match &self.stage {
            Stage::Relay(relay) => {
                let live = relay.entered.live();
                context.placement.kick_cause(relay.key, live, context.now)
            }
            _ => None,
        };
        self.kick_for(cause, context);
    }

    /// `homing leave` ends it.
    pub fn kick_for_leave(&mut self, context: &mut SessionContext<'_>) {
        self.kick_for(Some("this proxy leaves its tier"), context);
    }

    fn kick_for(&mut self, cause: Option<impl Display>, context: &mut SessionContext<'_>) {
        self.log_end(KICKED, cause, context.now);
        self.wake_client(context);
        self.finish(context);
    }

    /// The same after a stall, when the ring kicks for each move that this proxy has missed. The log says which it was.
    pub fn kick_after_stall(&mut self, context: &mut SessionContext<'_>) {
        if let Stage::Relay(relay) = &self.stage
            && let Some(key) = relay.key
            && context.placement.has_left(key, relay.entered.backend())
        {
            return self.end_superseded(MOVED_IN_STALL, context);
        }
        self.kick(context);
    }

    /// Drops the connection of a login whose user is moving or has moved, so that the old backend gets no more of it. The
    /// login tries again after a pause. True: it was dropped, and [`Conn::drive`] must follow.
    pub fn leave_old_backend(&mut self, context: &mut SessionContext<'_>) -> bool {
        let (Stage::Login(login), Some(_)) = (&self.stage, &self.backend) else {
            return false;
        };
        let session = &login.session;
        // A login that is accepted sends nothing more before its claim is decided. After an upgrade this process's user
        // table is out of date, and the new process decides the claim.
        let has_left = login.claim.is_none()
            && context.knows_homes
            && !checked::is_fixed(session, &self.service)
            && (session.backend())
                .zip(checked::key(session, context.placement))
                .is_some_and(|(backend, key)| context.placement.has_left(key, backend.ip()));
        if has_left {
            let why = "no answer yet, and the user is being moved".to_owned();
            self.backend_lost(why, BackendFailureKind::Placement, context);
        }
        has_left
    }

    /// The lease has lapsed: nothing more may reach a backend.
    pub fn fence(&mut self, context: &mut SessionContext<'_>) {
        match &mut self.stage {
            Stage::Relay(_) => self.abort(
                "Disconnected by proxy: Fenced, no majority grants the lease",
                ResetReason::Lease,
                context,
            ),
            Stage::Login(login) => {
                self.backend
                    .iter()
                    .for_each(|it| tcp::abort(context.io.fd(it.sock)));
                match login.session.is_challenged() {
                    true => login.session.dismiss(since(context.now)),
                    false => login.session.fail(
                        FENCED,
                        BackendFailureKind::Placement,
                        since(context.now),
                    ),
                }
                self.drive(context);
            }
            Stage::Closing(_) | Stage::Over => {}
        }
    }

    /// Ends a relay by resetting the backend's side, where an orderly close is forbidden or hopeless.
    pub(super) fn abort(
        &mut self,
        how: &str,
        reason: ResetReason,
        context: &mut SessionContext<'_>,
    ) {
        self.log_end(how, None::<&str>, context.now);
        if let Some(backend) = &self.backend {
            reset(context.io.fd(backend.sock), reason);
        }
        self.hang_up(context.io);
        self.wake_client(context);
        self.finish(context);
    }

    /// Ends a relay whose user may be logged in at another backend already. No further command reaches this one.
    pub(super) fn end_superseded(&mut self, how: &str, context: &mut SessionContext<'_>) {
        self.log_end(how, None::<&str>, context.now);
        self.wake_client(context);
        self.close_both_sides(true, context);
    }

    /// The process ends.
    pub fn end_of_service(&mut self, context: &mut SessionContext<'_>) {
        match &mut self.stage {
            Stage::Relay(_) => {
                self.end_and_wake("Disconnected by proxy: Process shutting down", context)
            }
            Stage::Login(login) => {
                login.session.dismiss(since(context.now));
                self.drive(context);
            }
            Stage::Closing(_) | Stage::Over => {}
        }
    }

    /// Ends a relay: the client still gets what its backend has sent.
    pub(super) fn end(&mut self, how: &str, context: &mut SessionContext<'_>) {
        self.log_end(how, None::<&str>, context.now);
        self.finish(context);
    }

    /// The same for a client that should come back.
    pub(super) fn end_and_wake(&mut self, how: &str, context: &mut SessionContext<'_>) {
        self.log_end(how, None::<&str>, context.now);
        self.wake_client(context);
        self.finish(context);
    }

    /// Sends the wake-up line where it has a place. The session must end next.
    fn wake_client(&mut self, context: &mut SessionContext<'_>) {
        let Stage::Relay(relay) = &self.stage else {
            return;
        };
        let live = relay.entered.live();
        // A client that does not read holds the backend back, which is no silence.
        let silence = match untaken(&self.client, context.io) {
            0 => Duration::from_nanos(context.now.since(live.active())),
            _ => Duration::ZERO,
        };
        if !live.is_unwanted()
            && !self.has_finished
            && let Some(line) = relay.scanner.wake_up_line(silence)
        {
            self.client.send(Secret::new(line.to_vec()), context.io);
        }
    }

    /// The cause stands behind the numbers, since scripts match the line up to there.
    pub(super) fn log_end(&self, how: &str, cause: Option<impl Display>, now: Mono) {
        if let Stage::Relay(relay) = &self.stage {
            let cause = cause.map_or_else(String::new, |it| format!(" (cause: {it})"));
            let name = self.service.policy.protocol.process_name();
            let idle = now.since(relay.entered.live().active()) / Mono::SECOND;
            let sent = self.backend.as_ref().map_or(0, |backend| backend.sent);
            let out = self.client.sent;
            let event = format_args!("{how} ({idle}s idle, in={sent}, out={out}){cause}");
            tracing::info!("{name}: {}", relay.line(event));
        }
    }

    /// Ends a login or a session. The client still gets what was sent to it.
    pub(super) fn finish(&mut self, context: &mut SessionContext<'_>) {
        self.close_both_sides(false, context);
    }

    fn close_both_sides(&mut self, is_superseded: bool, context: &mut SessionContext<'_>) {
        self.withdraw(context);
        if self.is_login() {
            self.hang_up(context.io);
        }
        if !self.is_truncated {
            self.client.finish(context.io);
        }
        let closing = Box::new(Closing::new(self.is_relay(), context.now));
        self.leave_stage(Stage::Closing(closing), is_superseded, context);
    }

    /// Goes on to the `next` stage. A session's backend is closed in order, and the session stays registered until then.
    pub(super) fn leave_stage(
        &mut self,
        next: Stage,
        is_superseded: bool,
        context: &mut SessionContext<'_>,
    ) {
        let Stage::Relay(relay) = std::mem::replace(&mut self.stage, next) else {
            return;
        };
        let Some(backend) = self.backend.take() else {
            return;
        };
        let is_open = matches!(relay.client_flow, ClientFlow::Unused | ClientFlow::Open);
        let is_client_cut = self.has_finished && is_cut(&self.client);
        let mut scanner = relay.scanner;
        // Held commands are dropped. A graceful command need not wait for this session.
        drop(Secret::new(scanner.release()));
        if !relay.entered.live().is_idling() {
            relay.entered.set_activity(Activity::Quiet);
        }
        context.close_backend(EndedConnection {
            stream: backend.into_stream(),
            backend: relay.entered.live().about.address(),
            sessions: vec![Arc::new(relay.entered)],
            scanner: is_open.then_some(scanner),
            sends_close_notify: is_open && !is_client_cut,
            is_superseded,
        });
    }
}

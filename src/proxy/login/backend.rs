//! A login's connection to its backend.

use std::io;
use std::ops::ControlFlow;

use homing_dial::backend::{
    CONNECT_TIMEOUT, DialError, DialOptions, FENCED, Opening, ProxyHeader, Upstream, UpstreamError,
};
use homing_mail::log::BackendFailureKind;
use homing_mail::session::{BackendManner, Destination};
use homing_os::clock::nanos;
use homing_os::tcp;
use homing_tls::{Stream, TlsErrorKind, TlsPeer};

use super::backend_queue::BackendAdmission;
use super::handshake::choose_records;
use super::route;
use super::state::{Login, LoginEnd};
use crate::backend::link::Caller;
use crate::backend::unreachable::is_silence;
use crate::limits::backend_turns::Contact;
use crate::limits::greetings::Ungreeted;
use crate::sockets::buffers::{Side, Width};
use crate::thread::context::SessionContext;
use crate::token::Token;

/// Whether this error of a connect comes from the backend or the network. Others are this host's, such as a lack of
/// source ports, and a wait for the backend would not end them.
fn shows_absence(error: &io::Error) -> bool {
    use io::ErrorKind::{ConnectionRefused, ConnectionReset};
    is_silence(error) || matches!(error.kind(), ConnectionRefused | ConnectionReset)
}

impl Login {
    /// The backend has accepted the connection.
    pub fn backend_connected(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<LoginEnd> {
        self.queue.note_connected(context.now);
        match self
            .backend
            .as_mut()
            .map(|backend| backend.connected(context.io))
        {
            None => {}
            Some(Ok(Opening::Plain)) => self.session.connected(),
            Some(Ok(Opening::Handshake)) => self.await_backend_tls(Ok(()), context),
            Some(Err(error)) => self.await_backend_tls(Err(error), context),
        }
        self.drive(context)
    }

    /// Connects to a place that is confirmed, or waits in that backend's queue.
    pub(super) fn connect(&mut self, place: Destination, context: &mut SessionContext<'_>) {
        if self.avoids_open_backend(context) {
            return;
        }
        if self.is_given_up(place, context) {
            let why = "connection failed: this proxy cannot reach the backend";
            // A listener's own backends stand in for each other.
            return match self.client.service.pool {
                Some(_) => {
                    self.backend_lost(why.to_owned(), BackendFailureKind::Connection, context)
                }
                None => self
                    .session
                    .fail(why, BackendFailureKind::Connection, context.time()),
            };
        }
        let admission = self.queue.ask(place, self.client.token(), context);
        let is_parked = admission == BackendAdmission::Parked;
        let is_stopped = self.is_stopped(place, is_parked, context);
        self.session.set_backend_stopped(is_stopped);
        if !is_parked {
            self.session.unpark(context.time());
        }
        match admission {
            BackendAdmission::Parked => {
                self.session.park(context.time());
                self.password.step_aside();
            }
            BackendAdmission::AtOnce => self.dial(place, context),
            BackendAdmission::AfterWait => {
                self.session.leave_queue(context.time());
                if self.has_password_turn(context) {
                    self.dial(place, context);
                }
            }
            // Other logins of its address may be for other backends.
            BackendAdmission::Waits { is_first: true } => self.password.step_aside(),
            // It keeps the turn at the password check now, or it would lose each turn while it waits for the other.
            BackendAdmission::Waits { is_first: false } => {}
        }
    }

    /// Whether this proxy has not reached the backend for longer than a restart may take. Another proxy may reach it.
    fn is_given_up(&self, place: Destination, context: &SessionContext<'_>) -> bool {
        let service = &self.client.service;
        let patience = match service.has_spare_backends() {
            true => 0,
            false => nanos(service.policy.backend_wait),
        };
        let since = context.link.proxy.unreachable.since(place.address);
        since.is_some_and(|since| context.now.since(since) >= patience)
    }

    /// Whether the backend has been absent for longer than a restart may take, and no failover is under way.
    ///
    /// A login that is not parked connects first. So the answer matters only if that fails too.
    fn is_stopped(
        &self,
        place: Destination,
        is_parked: bool,
        context: &SessionContext<'_>,
    ) -> bool {
        let Some(absence) = self.queue.absence() else {
            return false;
        };
        let length = if is_parked {
            absence.length()
        } else {
            absence.length_at(context.now)
        };
        let failovers = &context.link.proxy.failovers;
        self.waits_for_restarts()
            && length >= self.client.service.policy.backend_wait
            && !failovers.load().contains(&place.address.id())
    }

    /// Whether `mail_backend_wait` applies. A listener's own backends stand in for each other instead.
    fn waits_for_restarts(&self) -> bool {
        let service = &self.client.service;
        !service.policy.backend_wait.is_zero() && !service.has_spare_backends()
    }

    fn dial(&mut self, place: Destination, context: &mut SessionContext<'_>) {
        let service = &*self.client.service;
        let backend = place.address.id();
        let link = route::own_link(&self.session, service, context.placement, backend)
            .unwrap_or(&service.link);
        let caller = Caller::Client(self.session.origin(), self.session.route());
        let mut plan = link.plan(place.address, caller, || {
            let pooled = service
                .pool
                .as_ref()
                .and_then(|pool| pool.host_name(backend));
            pooled.or_else(|| link.name(context.placement.host_name(backend)))
        });
        if let Some(has_header) = service.backend_haproxy {
            plan.header = caller.header(has_header);
        }
        self.session.set_manner(BackendManner {
            speaks_as_client: plan.header != ProxyHeader::None,
            needs_smtp_auth: link.config().mail_backend_smtp_auth,
        });
        let is_narrow = self.client.buffers.width() == Width::Narrow;
        let options = DialOptions {
            token: Token::Backend(self.client.key()).into(),
            connect_by: context.now.after(nanos(CONNECT_TIMEOUT)),
            prepare: is_narrow.then_some(tcp::start_narrow),
        };
        let dialer = context.placement.dialer(&service.link);
        match dialer.dial(plan, options, context.io) {
            Ok(upstream) => {
                self.backend = Some(upstream);
                self.lacks_socket = false;
            }
            Err(DialError::Fenced) => {
                self.session
                    .fail(FENCED, BackendFailureKind::Placement, context.time())
            }
            Err(DialError::Io(error)) => self.backend_ended(Some(&error), context),
        }
    }

    /// Connects again if the backend's kernel has forgotten the connection.
    ///
    /// After a PROXY header or with TLS, TCP's retransmission restores the connection. A late greeting has other causes
    /// there: Postfix looks up the client's name first.
    pub(super) fn look_for_greeting(&mut self, context: &SessionContext<'_>) {
        let has_tls = self.backend.as_deref().is_some_and(Stream::has_tls);
        let has_spoken = has_tls || self.session.speaks_as_client();
        if has_spoken || !self.session.awaits_greeting() || self.session.is_connecting() {
            return;
        }
        match (self.queue.ungreeted(context.now), self.session.backend()) {
            (Some(Ungreeted::Forgotten), _) => {
                self.queue.note(Contact::Forgotten(context.now));
                self.session.connect_again();
            }
            (Some(Ungreeted::Late), Some(backend)) => {
                context.link.proxy.backend_turns.note_late(backend);
            }
            _ => {}
        }
    }

    /// The backend has agreed to STARTTLS.
    pub(super) fn start_backend_tls(&mut self, context: &mut SessionContext<'_>) {
        if let Some(backend) = &mut self.backend {
            let started = backend.start_tls(context.io);
            self.await_backend_tls(started, context);
        }
    }

    /// The dialogue goes on when the handshake that has `started` is complete.
    fn await_backend_tls(
        &mut self,
        started: Result<(), UpstreamError>,
        context: &mut SessionContext<'_>,
    ) {
        if let Err(error) = started {
            self.backend_lost(error.to_string(), BackendFailureKind::Other, context);
        } else if let Some(backend) = &mut self.backend {
            choose_records(backend, &self.client.service.config);
            self.handshakes[Side::Backend as usize] = Some(Box::default());
        }
    }

    /// Takes what the driver has received from the backend, or the `kept` bytes of a handshake.
    pub(super) fn read_backend(&mut self, kept: Option<&[u8]>, context: &mut SessionContext<'_>) {
        let Some(backend) = &mut self.backend else {
            return;
        };
        let input = backend.receive(kept, context.io);
        let handshake = &mut self.handshakes[Side::Backend as usize];
        if input.is_secured {
            *handshake = None;
            self.session.backend_secured();
        }
        match input.plain {
            Ok(plain) if plain.is_empty() => {}
            Ok(plain) => {
                let client = self.client.token();
                if !self
                    .password
                    .may_read_backend(&mut self.session, client, context)
                {
                    return;
                }
                self.session.from_backend(&plain, context.time());
                if self.session.take_turned_away() {
                    self.note_absence(context);
                } else if !self.session.awaits_greeting() {
                    self.queue.note(Contact::Greeted);
                }
            }
            Err(fault) if fault.kind() == TlsErrorKind::UntrustedPeer => {
                *handshake = None;
                self.session
                    .backend_distrusted(fault.explain(TlsPeer::Backend), context.time());
            }
            Err(fault) => self.backend_lost(
                fault.explain(TlsPeer::Backend),
                BackendFailureKind::Other,
                context,
            ),
        }
    }

    /// The backend has closed the connection, or that has failed with `error`. epoll reports some errors at the connect,
    /// and io_uring later.
    pub(super) fn backend_ended(
        &mut self,
        error: Option<&io::Error>,
        context: &mut SessionContext<'_>,
    ) {
        if let Some((backend, error)) = self.session.backend().zip(error) {
            let unreachable = &context.link.proxy.unreachable;
            unreachable.note_error(backend, error, context.now);
        }
        let is_connected = self.backend.as_ref().is_some_and(Upstream::is_connected);
        let of_connect = error.filter(|_| !is_connected);
        self.lacks_socket = of_connect.is_some_and(homing_os::is_local_fault);
        let why = match error {
            Some(error) => format!("connection failed: {error}"),
            None => "connection closed by the backend".to_owned(),
        };
        match self.session.awaits_greeting() && of_connect.is_none_or(shows_absence) {
            true => self.backend_absent(why, context),
            false => self.backend_lost(why, BackendFailureKind::Connection, context),
        }
    }

    /// Leaves a backend that has not greeted. The dialogue waits for it, as `mail_backend_wait` says.
    fn backend_absent(&mut self, why: String, context: &mut SessionContext<'_>) {
        self.note_absence(context);
        self.hang_up(context.io);
        self.session.backend_absent(why, context.time());
    }

    /// Lets the other logins of the backend wait too. Not where they have another backend to try, or where the backend
    /// has had a PROXY header: it may reject only this client's address.
    fn note_absence(&mut self, context: &SessionContext<'_>) {
        let may_concern_client = !self.session.is_connecting() && self.session.speaks_as_client();
        if self.waits_for_restarts() && !may_concern_client {
            self.queue.note(Contact::Absent(context.now));
        }
        self.password.step_aside();
    }

    /// Leaves the backend. The dialogue tries again after a pause, or gives up.
    pub(super) fn backend_lost(
        &mut self,
        why: String,
        kind: BackendFailureKind,
        context: &mut SessionContext<'_>,
    ) {
        if let Some(service) = self.session.backend() {
            context.placement.connection_failed(service.id());
        }
        self.hang_up(context.io);
        if self.session.is_connecting() {
            self.password.step_aside();
        }
        self.session.backend_failed(why, kind, context.time());
    }
}

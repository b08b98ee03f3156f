//! What operators learn of logins: lines of the log, counts, the list of those that have failed, and which are stalled.

use homing_core::availability::LONG_WAIT;
use homing_core::failures::{Failure, Reason, Trouble};
use homing_core::{DelayReason, Via};
use homing_mail::log::{BackendFailureKind, Cause, Event, Level, TLS_REQUIRED, named};
use homing_wire::trace::{TraceSource, TraceStep};
use homing_wire::traffic::TrafficCounts;

use super::route;
use super::state::Login;
use crate::config::Service;
use crate::placement::Placement;
use crate::thread::context::SessionContext;
use crate::trace::{LoginTrace, TracedConnection};
use crate::traffic::Party;

impl Login {
    /// Logs and counts what has happened in the dialogue since the last call.
    pub(super) fn report_events(&mut self, context: &mut SessionContext<'_>) {
        if !self.session.has_events() {
            return;
        }
        let protocol = self.client.service.policy.protocol;
        for event in self.session.take_events() {
            let link = context.link;
            link.counts().login(link.thread, protocol, &event);
            if !matches!(
                event,
                Event::Again { .. } | Event::TlsRequired { .. } | Event::Aborted { .. }
            ) {
                let waited = self.queue_time.take(context.now);
                link.counts()
                    .queue_timer
                    .record(link.thread, protocol, waited);
            }
            match &event {
                Event::Started { after, .. } => self.record_success(*after, context),
                Event::Again { backend, .. } if event.is_user_limit() => {
                    self.has_backend_error = false;
                    self.record_session_limit(backend.map(|address| address.id()), context);
                }
                Event::Again { trouble, .. } => self.record_retry(*trouble, context),
                _ => {}
            }
            let service = &self.client.service;
            if let Some(pool) = &service.pool {
                pool.note(&event, context.now);
            }
            // Monitoring, port scans and load balancers connect and say nothing.
            if matches!(
                event,
                Event::Aborted {
                    failures: 0,
                    exposures: 0,
                    ..
                }
            ) {
                continue;
            }
            let (who, origin) = (self.session.credentials(), self.session.origin());
            let mut line = match event {
                Event::Refused { .. } | Event::NotHome { is_guess: true, .. }
                    if self.password.is_repetition(&self.session) =>
                {
                    event.line_of_repetition(who, origin)
                }
                _ => event.line(who, origin),
            };
            if service.config.login_log_client && matches!(event, Event::Started { .. }) {
                line = format!("{line}, {}", self.session.client_details());
            }
            let line = named(protocol, line);
            match event.level() {
                Level::Error => tracing::error!(message = line),
                Level::Warning => tracing::warn!(message = line),
                Level::Info => tracing::info!(message = line),
            }
            let failure = self.failure(&event, service, context.placement);
            if link.proxy.traces.is_any_active(context.now) {
                self.trace_result(&event, failure.as_ref(), context);
            }
            if let Some(failure) = failure {
                self.count_failure(&failure, context);
                self.record_failure(&failure, context);
                (self.has_backend_error, self.lacks_socket) = (false, false);
                context.placement.failed(failure, context.now);
            }
        }
    }

    fn count_failure(&self, failure: &Failure, context: &SessionContext<'_>) {
        let party = Party {
            user: None,
            client: self.client_ip(),
            backend: failure.backend,
            protocol: self.client.service.policy.protocol.into(),
        };
        let counts = TrafficCounts {
            failures: 1,
            ..TrafficCounts::default()
        };
        context
            .link
            .proxy
            .traffic
            .count(context.link.thread, &party, counts, context.now);
    }

    /// Adds the result of a login to the traces of its user. The words of a backend or of an auth service stay out,
    /// since they may repeat the password.
    fn trace_result(
        &mut self,
        event: &Event,
        failure: Option<&Failure>,
        context: &SessionContext<'_>,
    ) {
        let credentials = self.session.credentials();
        let mut step = TraceStep::new(TraceSource::Proxy, "");
        let (user, backend) = match (event, failure, credentials) {
            (_, Some(failure), _) => {
                step.text = format!("login failed: {}", failure.reason);
                (failure.user.as_bytes(), failure.backend)
            }
            (Event::Started { backend, after, .. }, _, Some(credentials)) => {
                let security = if self.session.origin().tls {
                    "with"
                } else {
                    "without"
                };
                step.text = format!(
                    "logged in by {}, {security} TLS",
                    credentials.mechanism.name()
                );
                step.took_us = Some(after.as_micros() as u64);
                (credentials.mailbox(), backend.map(|address| address.id()))
            }
            (
                Event::Again {
                    backend, trouble, ..
                },
                _,
                Some(credentials),
            ) => {
                step.text = format!(
                    "login is tried again: {}",
                    Reason::Backend(trouble_of(*trouble))
                );
                (credentials.mailbox(), backend.map(|address| address.id()))
            }
            _ => return,
        };
        let (registry, protocol) = (&context.link.registry, self.client.service.policy.protocol);
        let connection = TracedConnection {
            mailbox: registry.sessions.naming().rules.mailbox(user).into_bytes(),
            session: self.session.origin().session.to_string(),
            protocol: protocol.name(),
            client: self.client_ip(),
            backend,
        };
        let trace = self.trace.get_or_insert_with(|| LoginTrace::new(protocol));
        trace.conclude(connection, step, &context.link.proxy.traces, context.now);
    }

    /// Counts the login for the status while it has waited for its user's place, or for an absent backend, for more
    /// than [`LONG_WAIT`]. A wait for the backend's answer is not counted: a wrong password causes that too.
    pub(super) fn report_wait(&mut self, context: &mut SessionContext<'_>) {
        let is_long = |asked| context.time().saturating_sub(asked) > LONG_WAIT;
        let reason = if self.session.absence_since().is_some_and(is_long) {
            Reason::Backend(Trouble::Connection)
        } else if self.undecided.is_some() && self.session.asked().is_some_and(is_long) {
            let obstacle = self.obstacle(&self.client.service, context.placement);
            obstacle.unwrap_or(Reason::Backend(Trouble::Placement))
        } else {
            self.stalled = None;
            return;
        };
        if self.stalled.as_ref().map(|guard| guard.reason()) != Some(reason) {
            let counts = &context.link.proxy.waiting_logins;
            self.stalled = reason.is_ours().then(|| counts.enter(reason));
        }
    }

    /// Notes whether it is a move, and not the ring, that keeps the login from its backend.
    pub(super) fn note_move(&mut self, context: &mut SessionContext<'_>) {
        self.has_waited_for_move = self.has_waited_for_move
            || self.obstacle(&self.client.service, context.placement)
                == Some(Reason::TimedOut(DelayReason::Killing));
    }

    /// What keeps the login from its backend now; `None`: nothing that is known here.
    fn obstacle(&self, service: &Service, placement: &mut Placement) -> Option<Reason> {
        if self.search.pending_gate(&self.session).is_some() {
            return Some(Reason::TimedOut(DelayReason::Home));
        }
        let is_fixed = route::is_fixed(&self.session, service);
        placement
            .obstacle(self.session.tag(), self.session.mailbox())
            .filter(|reason| !is_fixed || *reason == Reason::Fenced)
            .or(self.user_turn.is_waiting().then_some(Reason::ClientRequest))
    }

    /// The entry for `homing why`. `None`: the login has not failed, or another try follows.
    fn failure(
        &self,
        event: &Event,
        service: &Service,
        placement: &mut Placement,
    ) -> Option<Failure> {
        let session = &self.session;
        let (backend, reason, why) = match event {
            Event::Failed {
                backend,
                trouble,
                why,
                is_provokable,
            } => {
                let known = match trouble {
                    _ if event.is_user_limit() => Some(Reason::UserLimit { is_temporary: true }),
                    BackendFailureKind::Connection if self.lacks_socket => Some(Reason::NoSocket),
                    _ if *is_provokable => Some(Reason::ClientRequest),
                    BackendFailureKind::Placement => self.obstacle(service, placement),
                    // Only the auth service comes before the choice of a backend.
                    BackendFailureKind::Other if backend.is_none() => Some(Reason::Auth),
                    _ => None,
                };
                let reason = known.unwrap_or(Reason::Backend(trouble_of(*trouble)));
                (backend, reason, why.clone())
            }
            Event::GivenUp {
                backend,
                after,
                is_provokable,
            } => {
                let trouble = backend.map_or(Trouble::Placement, |_| Trouble::Connection);
                let reason = match is_provokable {
                    true => Reason::ClientLeft,
                    false => self
                        .obstacle(service, placement)
                        .unwrap_or(Reason::Backend(trouble)),
                };
                let why = format!("the client waited for {} s and left", after.as_secs());
                (backend, reason, why)
            }
            Event::Refused {
                backend,
                cause,
                words,
            } => {
                let reason = if event.is_user_limit() {
                    Reason::UserLimit {
                        is_temporary: false,
                    }
                } else if *cause != Cause::Credentials
                    || event.is_denial_without_code(service.policy.protocol)
                {
                    Reason::Denied
                } else {
                    Reason::Credentials
                };
                (backend, reason, words.clone())
            }
            Event::NotHome { failure, .. } => {
                (&None, Reason::Home(failure.fault), failure.why.clone())
            }
            Event::TlsRequired { .. } => (&None, Reason::ClientNoTls, TLS_REQUIRED.to_owned()),
            _ => return None,
        };
        let user = match event {
            Event::TlsRequired { user } => user.as_slice(),
            _ => session.credentials()?.mailbox(),
        };
        let origin = session.origin();
        Some(Failure {
            user: String::from_utf8_lossy(user).into_owned(),
            typed_name: session
                .typed_name()
                .map(|name| String::from_utf8_lossy(name).into_owned()),
            tag: String::from_utf8_lossy(session.tag()).into_owned(),
            reason,
            why,
            protocol: service.policy.protocol.name().to_owned(),
            client: Some(origin.client.ip().to_canonical()),
            server: Some(origin.local.ip().to_canonical()),
            backend: backend.map(|address| address.id()),
            via: Via::Proxy,
        })
    }
}

fn trouble_of(seen: BackendFailureKind) -> Trouble {
    match seen {
        BackendFailureKind::Certificate => Trouble::Certificate,
        BackendFailureKind::NoTls => Trouble::NoTls,
        BackendFailureKind::Connection => Trouble::Connection,
        BackendFailureKind::Placement => Trouble::Placement,
        BackendFailureKind::Other => Trouble::Other,
    }
}

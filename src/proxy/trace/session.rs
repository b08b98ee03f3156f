//! The trace of one session.

use std::sync::Arc;

use homing_core::Mono;
use homing_mail::scanner::Scanner;
use homing_mail::trace::Tracer;
use homing_os::clock;
use homing_wire::trace::{TraceSource, TraceStep};

use super::traces::{TracedConnection, Traces};
use crate::registry::{LiveSession, Registry, SessionProtocol};
use crate::sockets::buffers::Side;
use crate::timers::since;

/// Belongs to a session whose user is traced.
#[derive(Debug)]
pub(crate) struct SessionTrace {
    traces: Arc<Traces>,
    connection: TracedConnection,
    tracer: Tracer,
}

impl SessionTrace {
    /// The trace of a session. `None`: nobody traces the user of this session.
    pub fn of(
        live: &LiveSession,
        traces: &Arc<Traces>,
        registry: &Registry,
        now: Mono,
    ) -> Option<Box<SessionTrace>> {
        let about = &live.about;
        let SessionProtocol::Login(protocol) = about.protocol else {
            return None;
        };
        if !traces.is_any_active(now) {
            return None;
        }
        let mailbox = registry.sessions.naming().rules.mailbox(&about.user);
        traces.is_traced(&mailbox, now).then(|| {
            Box::new(SessionTrace {
                traces: Arc::clone(traces),
                connection: TracedConnection {
                    mailbox: mailbox.into_bytes(),
                    session: live.position.id.to_string(),
                    protocol: protocol.name(),
                    client: about.client,
                    backend: Some(about.backend),
                },
                tracer: Tracer::of_session(protocol),
            })
        })
    }

    /// Call it before `scanner` sees the bytes that [`SessionTrace::record`] gets next.
    pub fn synchronise(&mut self, scanner: &Scanner) {
        self.tracer.synchronise(scanner);
    }

    /// Describes plain text that a side has sent. Returns whether the user is still traced.
    pub fn record(&mut self, side: Side, bytes: &[u8], now: Mono) -> bool {
        match side {
            Side::Client => self.tracer.client_sent(bytes, since(now)),
            Side::Backend => self.tracer.server_sent(bytes, since(now)),
        }
        let at_us = clock::real_micros();
        let steps = Vec::from_iter(
            self.tracer
                .take_steps()
                .into_iter()
                .map(|step| (at_us, step)),
        );
        self.traces.append(&self.connection, &steps, now)
    }

    /// Adds a line of the proxy's own. `text` must have nothing that a client or a backend has written.
    pub fn note(&self, text: &str, now: Mono) {
        let step = (
            clock::real_micros(),
            TraceStep::new(TraceSource::Proxy, text),
        );
        self.traces.append(&self.connection, &[step], now);
    }
}

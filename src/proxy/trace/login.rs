//! The trace of a connection before its login. Its steps wait until the result of a login names the user.

use std::mem::take;

use homing_core::Mono;
use homing_mail::Protocol;
use homing_mail::trace::Tracer;
use homing_os::clock;
use homing_wire::trace::TraceStep;

use super::traces::{TracedConnection, Traces};
use crate::timers::since;

/// Steps that wait for a name. A client has a handful before it logs in.
const MAX_WAITING: usize = 32;

/// Every connection that begins while any user is traced has one.
#[derive(Debug)]
pub(crate) struct LoginTrace {
    tracer: Tracer,
    waiting: Vec<(u64, TraceStep)>,
    /// Whose login has just ended. The response to it is that user's too.
    concluded: Option<TracedConnection>,
}

impl LoginTrace {
    pub fn new(protocol: Protocol) -> Box<LoginTrace> {
        Box::new(LoginTrace {
            tracer: Tracer::before_login(protocol),
            waiting: Vec::new(),
            concluded: None,
        })
    }

    /// The client's next command may be the login of another user.
    pub fn client_sent(&mut self, bytes: &[u8], now: Mono) {
        self.concluded = None;
        self.tracer.client_sent(bytes, since(now));
        self.keep_steps();
    }

    pub fn proxy_sent(&mut self, bytes: &[u8], traces: &Traces, now: Mono) {
        self.tracer.server_sent(bytes, since(now));
        self.keep_steps();
        if let Some(connection) = &self.concluded {
            traces.append(connection, &take(&mut self.waiting), now);
        }
    }

    /// A login has this `result`. The steps up to here belong to its user.
    pub fn conclude(
        &mut self,
        connection: TracedConnection,
        result: TraceStep,
        traces: &Traces,
        now: Mono,
    ) {
        self.waiting.push((clock::real_micros(), result));
        traces.append(&connection, &take(&mut self.waiting), now);
        self.concluded = Some(connection);
    }

    fn keep_steps(&mut self) {
        let (at_us, room) = (
            clock::real_micros(),
            MAX_WAITING.saturating_sub(self.waiting.len()),
        );
        self.waiting.extend(
            self.tracer
                .take_steps()
                .into_iter()
                .take(room)
                .map(|step| (at_us, step)),
        );
    }
}

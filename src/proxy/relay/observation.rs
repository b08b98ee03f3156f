//! What operators see of a session: its traffic, its trace, and a failure right after its login.

use std::ops::ControlFlow::{self, Continue};
use std::time::Duration;

use homing_core::failures::{Failure, Reason, Trouble};
use homing_core::outcomes::Attempt;
use homing_core::{Mono, Via};
use homing_mail::scanner::Scanner;
use homing_wire::outcomes::{Fault, UserOutcome, sample_hash};
use homing_wire::traffic::TrafficCounts;

use super::session::{Relay, RelayEnd};
use crate::sockets::buffers::Side;
use crate::thread::context::SessionContext;
use crate::trace::SessionTrace;
use crate::traffic::Party;

/// Dovecot gives up on its relay after 30 s. A 421 that comes much later is for a client that has said nothing.
const RELAY_FAILS_WITHIN: Duration = Duration::from_secs(45);

impl Relay {
    /// The bytes sent to the backend and to the client, modulo 2^32. Far fewer pass between two counts.
    pub(super) fn sent(&self) -> [u32; 2] {
        [self.backend.sent as u32, self.client.stream.sent as u32]
    }

    pub(super) fn has_uncounted_bytes(&self) -> bool {
        self.sent() != self.counted
    }

    /// Counts the login that has made this session, and has it traced if its user is.
    pub(super) fn observe_login(&mut self, context: &SessionContext<'_>) {
        let link = context.link;
        let live = self.entered.live();
        self.trace = SessionTrace::of(live, &link.proxy.traces, &link.registry, context.now);
        self.count_traffic(1, context);
    }

    /// Adds the bytes since the last call to the proxy's traffic.
    pub(super) fn count_bytes(&mut self, context: &SessionContext<'_>) {
        if self.has_uncounted_bytes() {
            self.count_traffic(0, context);
        }
    }

    fn count_traffic(&mut self, logins: u64, context: &SessionContext<'_>) {
        let sent = self.sent();
        let counts = TrafficCounts {
            logins,
            bytes_to_backend: sent[0].wrapping_sub(self.counted[0]).into(),
            bytes_to_client: sent[1].wrapping_sub(self.counted[1]).into(),
            ..TrafficCounts::default()
        };
        self.counted = sent;
        let party = Party::of_session(&self.entered.live().about);
        context
            .link
            .proxy
            .traffic
            .count(context.link.thread, &party, counts, context.now);
    }

    /// Counts a session that has got nothing but a 421 as a failed login. Its password was right, so it is no stranger's.
    #[cold]
    pub(super) fn record_421(&self, context: &SessionContext<'_>) {
        let live = self.entered.live();
        if context.now.duration_since(live.since) > RELAY_FAILS_WITHIN {
            return;
        }
        let about = &live.about;
        let policy = &self.client.service.policy;
        let attempt = Attempt {
            user: sample_hash(&policy.names.mailbox(&about.user)),
            backend: Some(about.backend),
            protocol: policy.protocol.name(),
        };
        let outcomes = &context.placement.user_table().outcomes;
        outcomes.record(
            attempt,
            UserOutcome::Failed(Fault::BackendError),
            context.now,
        );
        let failure = Failure {
            user: String::from_utf8_lossy(&about.user).into_owned(),
            typed_name: None,
            tag: String::from_utf8_lossy(about.tag.as_deref().unwrap_or_default()).into_owned(),
            reason: Reason::Backend(Trouble::Other),
            why: "421 right after the login: check the backend's submission relay".to_owned(),
            protocol: attempt.protocol.to_owned(),
            client: Some(about.client),
            server: Some(self.local.to_canonical()),
            backend: attempt.backend,
            via: Via::Proxy,
        };
        context.placement.failed(failure, context.now);
    }

    /// An operator traces a user whose session this may be.
    pub fn join_trace(&mut self, context: &mut SessionContext<'_>) -> ControlFlow<RelayEnd> {
        if self.trace.is_none() {
            self.trace = SessionTrace::of(
                self.entered.live(),
                &context.link.proxy.traces,
                &context.link.registry,
                context.now,
            );
            if let Some(trace) = &self.trace {
                trace.note("session is open", context.now);
            }
        }
        Continue(())
    }
}

/// Traces bytes that `scanner` is about to see. A trace that has ended is dropped.
#[inline]
pub(super) fn trace_bytes(
    trace: &mut Option<Box<SessionTrace>>,
    scanner: &Scanner,
    side: Side,
    bytes: &[u8],
    now: Mono,
) {
    trace.take_if(|trace| {
        trace.synchronise(scanner);
        !trace.record(side, bytes, now)
    });
}

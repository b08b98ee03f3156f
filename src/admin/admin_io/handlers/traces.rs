//! The start of a trace, and its reads.

use super::Handlers;
use homing_api::outcome::{Outcome, RingQuery};
use homing_api::requests::{ApiError, Handle, Handled};
use homing_api::tier::{ReadTrace, StartTrace, TraceQuery, TraceReport, TraceStarted};
use homing_os::{clock, random};
use homing_proxy::trace::{MAX_DURATION, TraceCommand};

/// Bytes of the longest name. Each read carries it in one line of the ring.
const MAX_NAME: usize = 255;

impl Handle<StartTrace> for Handlers<'_> {
    fn handle(&self, request: StartTrace) -> Handled<TraceStarted> {
        if request.user.trim().is_empty() || request.user.len() > MAX_NAME {
            return Err(ApiError::Invalid(format!(
                "the user's name must have 1 to {MAX_NAME} bytes"
            )));
        }
        let config = self.daemon.user_table.config().current();
        let has_ring = config.own_member.is_some();
        if request.arguments && !request.local && has_ring && !config.has_encrypted_ring() {
            return Err(ApiError::Refused(
                "arguments cross only a ring that requires TLS (docs/guides/ring.md). Without that, trace with --local at the \
                 proxy that has the session"
                    .to_owned(),
            ));
        }
        let command = TraceCommand {
            id: random::seed(),
            user: request.user,
            has_arguments: request.arguments,
            is_local: request.local,
            client: self.operator.clone(),
            asker: None,
        };
        self.daemon
            .mail
            .traces
            .follow(&command, &self.daemon.mail.registry)
            .map_err(|error| ApiError::TryAgain(error.to_string()))?;
        Ok(Outcome::Reply(TraceStarted {
            id: format!("{:016x}", command.id),
            seconds: MAX_DURATION.as_secs(),
        }))
    }
}

impl Handle<ReadTrace> for Handlers<'_> {
    /// The trace command comes from this proxy's own record of the start, which is logged. So a read cannot widen it.
    fn handle(&self, request: ReadTrace) -> Handled<TraceReport> {
        let id = u64::from_str_radix(&request.id, 16).ok();
        let command = id.and_then(|id| self.daemon.mail.traces.command(id, clock::mono()));
        let command = command.ok_or_else(|| {
            ApiError::NotFound("the trace has ended: start another one".to_owned())
        })?;
        Ok(Outcome::Query(RingQuery::Trace(TraceQuery {
            id: command.id,
            order: StartTrace {
                user: command.user,
                arguments: command.has_arguments,
                local: command.is_local,
            },
            operator: command.client,
        })))
    }
}

//! What operators see of deliveries and commands: their traffic, the last deliveries, the verdict, and traces.

use std::time::Duration;

use homing_core::outcomes::Attempt;
use homing_mail::routed::{FailureSource, Outcome, RoutedProtocol};
use homing_os::clock;
use homing_wire::identity::{BackendId, BackendService};
use homing_wire::outcomes::{Fault, UserOutcome, sample_hash};
use homing_wire::trace::{TraceSource, TraceStep};
use homing_wire::traffic::{DeliveryRow, TrafficCounts};

use super::client::Client;
use super::context::RoutedContext;
use super::hold::{Hold, HoldState};
use crate::metrics::routed_counts::RESULTS;
use crate::registry::SessionGuard;
use crate::trace::TracedConnection;
use crate::traffic::Party;

impl Client {
    /// Counts the bytes that have passed to and from a backend since the last call, for the user of `session`. A message
    /// for several users of one backend passes once, and counts for the first of them.
    pub fn count_bytes(
        &mut self,
        session: &SessionGuard,
        backend: BackendService,
        env: &RoutedContext<'_>,
    ) -> u64 {
        let mut counts = TrafficCounts::default();
        for link in self
            .links
            .values_mut()
            .filter(|link| link.address() == backend)
        {
            counts += link.take_uncounted();
        }
        if counts.bytes() > 0 {
            let party = Party::of_session(&session.live().about);
            env.link
                .proxy
                .traffic
                .count(env.link.thread, &party, counts, env.now);
        }
        counts.bytes_to_backend
    }

    /// The client has named a user.
    pub fn observe_request(&self, hold: &Hold, env: &RoutedContext<'_>) {
        let name = match self.service.spec.protocol {
            RoutedProtocol::Lmtp => "RCPT",
            RoutedProtocol::Doveadm => "command",
            RoutedProtocol::QuotaStatus => "quota check",
        };
        self.trace(hold, None, env, || TraceStep {
            arguments: hold
                .wanted
                .command
                .as_deref()
                .map(|command| homing_mail::log::shown(command.as_bytes())),
            ..TraceStep::new(TraceSource::Client, name)
        });
    }

    /// The request for a user has ended. `words`: those of the log.
    pub fn observe_result(
        &mut self,
        hold: &Hold,
        backend: Option<BackendId>,
        outcome: Outcome,
        words: &str,
        env: &mut RoutedContext<'_>,
    ) {
        let bytes = hold
            .held()
            .map(|held| self.count_bytes(&held.session, held.target.address, env));
        let result = RESULTS[outcome as usize];
        self.trace(hold, backend, env, || TraceStep {
            bytes,
            took_us: Some(env.now.since(hold.began) / 1000),
            arguments: Some(homing_mail::log::shown(words.as_bytes()))
                .filter(|words| !words.is_empty()),
            ..TraceStep::new(TraceSource::Server, format!("result: {result}"))
        });
        if outcome == Outcome::Cancelled {
            return;
        }
        self.count_result(hold, backend, outcome, env);
        if self.service.spec.protocol == RoutedProtocol::Lmtp {
            env.link.proxy.routed.count_deferral(hold.source);
            self.record_delivery(hold, backend, outcome, env);
            let row = DeliveryRow {
                at: clock::real().0,
                user: String::from_utf8_lossy(&hold.wanted.user).into_owned(),
                client: self.context.origin.client.ip().to_canonical(),
                backend,
                result: result.to_owned(),
                detail: words.to_owned(),
                session: self.context.origin.session.to_string(),
            };
            let registry = &env.link.registry;
            env.link.proxy.traffic.note_delivery(
                env.link.thread,
                registry.sessions.naming().hash(&hold.wanted.user),
                row,
            );
        }
    }

    /// Adds a delivery to the verdict of the tier.
    fn record_delivery(
        &self,
        hold: &Hold,
        backend: Option<BackendId>,
        outcome: Outcome,
        env: &mut RoutedContext<'_>,
    ) {
        let (_, mailbox) = hold.user_and_mailbox(&self.service.names);
        let attempt = Attempt {
            user: sample_hash(&mailbox),
            backend,
            protocol: RoutedProtocol::Lmtp.name(),
        };
        if outcome == Outcome::Ok {
            let outcomes = &env.placement.user_table().outcomes;
            outcomes.record(attempt, UserOutcome::Served, env.now);
        } else if let Some(fault) = self.delivery_fault(hold, outcome, env) {
            let user = env.placement.key(&mailbox).hash;
            let user_table = env.placement.user_table();
            // A user whose backend the passdb has named exists, and never gets an entry.
            if hold.held().is_some_and(|held| held.key.is_none()) {
                user_table
                    .outcomes
                    .record(attempt, UserOutcome::Failed(fault), env.now);
            } else {
                user_table.record_failure(user, attempt, None, fault, env.now);
            }
        }
    }

    /// Why a message was not saved. `None`: the tier is not at fault.
    fn delivery_fault(
        &self,
        hold: &Hold,
        outcome: Outcome,
        env: &mut RoutedContext<'_>,
    ) -> Option<Fault> {
        if outcome == Outcome::Refused {
            return (hold.source == Some(FailureSource::Backend)).then_some(Fault::Deferred);
        }
        let lacks_passdb_answer = self.service.passdb.is_some() && hold.found == Default::default();
        let reason = hold.failure_reason(&self.service.names, env.placement);
        match env.placement.user_table().outcomes.fault_of(reason)? {
            // A kick or a move has ended the delivery.
            Fault::Ring if matches!(hold.state, HoldState::Void(Some(_))) => None,
            Fault::Ring if lacks_passdb_answer => Some(Fault::Auth),
            Fault::BackendUnreachable if hold.source == Some(FailureSource::Tls) => {
                Some(Fault::BackendTls)
            }
            fault => Some(fault),
        }
    }

    fn count_result(
        &self,
        hold: &Hold,
        backend: Option<BackendId>,
        outcome: Outcome,
        env: &RoutedContext<'_>,
    ) {
        let protocol = self.service.spec.protocol;
        let mut counts = TrafficCounts::default();
        let party = match (outcome, hold.held()) {
            (Outcome::Ok, Some(held)) if protocol == RoutedProtocol::Lmtp => {
                counts.deliveries = 1;
                let took = Duration::from_nanos(env.now.since(hold.began));
                env.link
                    .proxy
                    .counts
                    .delivery_timer
                    .record(env.link.thread, took);
                Party::of_session(&held.session.live().about)
            }
            (Outcome::Ok, _) => return,
            _ => {
                counts.failures = 1;
                Party {
                    user: None,
                    client: self.context.origin.client.ip(),
                    backend,
                    protocol: protocol.into(),
                }
            }
        };
        env.link
            .proxy
            .traffic
            .count(env.link.thread, &party, counts, env.now);
    }

    fn trace(
        &self,
        hold: &Hold,
        backend: Option<BackendId>,
        env: &RoutedContext<'_>,
        step: impl FnOnce() -> TraceStep,
    ) {
        let traces = &env.link.proxy.traces;
        if traces.is_any_active(env.now) {
            let connection = TracedConnection {
                mailbox: self.service.names.mailbox(&hold.wanted.user).into_bytes(),
                session: self.context.origin.session.to_string(),
                protocol: self.service.spec.protocol.name(),
                client: self.context.origin.client.ip(),
                backend,
            };
            traces.append(&connection, &[(clock::real_micros(), step())], env.now);
        }
    }
}

//! This proxy's answers to queries that go to the whole ring, its own among them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::json;

use super::jobs::Jobs;
use super::setup::Setup;
use super::{evidence, homes_query, other_names, proxy_report};
use crate::DaemonHandles;
use homing_api::answer_encoding::AnswerEncoding;
use homing_api::outcome::{EvidenceQuery, RingQuery};
use homing_api::requests::{RingSessions, RingWhy};
use homing_api::ring_report::{MAX_SESSIONS, RingReport};
use homing_api::rows;
use homing_api::tier::{ProxyTrace, SettingInForce, TierEvent, TraceQuery};
use homing_cluster::messages::ring::Message;
use homing_proxy::registry::ListPosition;
use homing_proxy::trace::TraceCommand;
use homing_wire::admin::{MailSessionRow, User};
use homing_wire::identity::BackendId;
use homing_wire::name_text::with_released_ids;
use homing_wire::ring::{MemberId, Query};

/// Deliveries to one user that an answer has.
const MAX_DELIVERIES: usize = 20;

/// Sends the answer of this proxy, `me`, to the ring thread. An unknown question gets an empty answer.
pub(super) fn answer(setup: &Setup, jobs: &Jobs, query: &Query, me: MemberId) {
    if let Ok(EvidenceQuery::Evidence { encoding }) = serde_json::from_slice(&query.question) {
        return jobs.report_to_ring(query.id, encoding, evidence::gather);
    }
    let is_own = query.id.asker == me;
    let answer = match serde_json::from_slice::<RingQuery>(&query.question) {
        // Up to 1.0.1 a local query went round the ring too.
        Ok(question) if question.is_local() && !is_own => return,
        Ok(RingQuery::Sessions(request)) => json!(sessions_report(setup, &request, me)).to_string(),
        Ok(RingQuery::Why(request)) => json!(failures_report(setup, &request, me)).to_string(),
        Ok(RingQuery::Homes(request)) => return homes_query::answer(setup, query.id, request),
        Ok(RingQuery::Tier(_)) => {
            return jobs.report_to_ring(query.id, AnswerEncoding::Plain, proxy_report::make);
        }
        Ok(RingQuery::Events(_)) => {
            let (events, _) = setup.daemon.ring_history.lock().events(0);
            json!(TierEvent::of_proxy(events)).to_string()
        }
        Ok(RingQuery::Settings(_)) => {
            // Long lists make megabytes, which would hold up this thread and fill the ring's queues.
            return jobs.report_to_ring(query.id, AnswerEncoding::Zlib, settings);
        }
        Ok(RingQuery::Trace(trace)) => {
            json!(trace_lines(setup, trace, query.id.asker, is_own)).to_string()
        }
        Err(_) => String::new(),
    };
    setup
        .daemon
        .ring
        .send(Message::AnswerQuery(query.id, answer.into_bytes()));
}

fn settings(daemon: &DaemonHandles) -> Vec<SettingInForce> {
    let config = daemon.user_table.config().current();
    let in_force = with_released_ids(|| homing_settings::in_force(&config));
    let row = |setting: homing_settings::InForce| SettingInForce {
        name: setting.name,
        value: setting.value,
        is_default: setting.is_default,
    };
    in_force.into_iter().map(row).collect()
}

/// `is_own`: the lines do not leave this process by the ring.
fn trace_lines(setup: &Setup, query: TraceQuery, asker: MemberId, is_own: bool) -> ProxyTrace {
    let command = TraceCommand {
        id: query.id,
        user: query.order.user,
        has_arguments: query.order.arguments,
        is_local: query.order.local,
        client: query.operator,
        asker: Some(asker),
    };
    let mut batch = match setup
        .daemon
        .mail
        .traces
        .follow(&command, &setup.daemon.mail.registry)
    {
        Ok(batch) => batch,
        Err(error) => return ProxyTrace::new(Vec::new(), 0, Some(error.to_string())),
    };
    let mut problem = None;
    if command.has_arguments
        && !is_own
        && !setup.daemon.user_table.config().load().has_encrypted_ring()
    {
        batch
            .lines
            .iter_mut()
            .for_each(|line| line.step.arguments = None);
        problem =
            Some("it sends no arguments, since it does not require TLS on the ring".to_owned());
    }
    ProxyTrace::new(batch.lines, batch.lost, problem)
}

fn sessions_report(setup: &Setup, request: &RingSessions, me: MemberId) -> RingReport {
    let limit = request.limit.unwrap_or(MAX_SESSIONS).min(MAX_SESSIONS);
    let user = request.user.as_deref().filter(|name| !name.is_empty());
    let sessions = oldest_sessions(setup, user, request.backend, limit);
    let report = RingReport {
        fixed: match limit {
            0 => count_fixed(setup, request.backend),
            _ => Vec::new(),
        },
        ..RingReport::of(me, sessions, limit, Vec::new(), Vec::new())
    };
    with_remarks(report, setup, user)
}

/// Adds what the rows of a report do not show.
fn with_remarks(report: RingReport, setup: &Setup, user: Option<&str>) -> RingReport {
    let mailboxes = user.map(|name| other_names::mailboxes(&setup.daemon, name.as_bytes()));
    let same_hash = user.and_then(|name| {
        let snapshot = setup.daemon.user_table.snapshot();
        other_names::of_same_hash(&setup.daemon, setup.mailbox(name).as_bytes(), &snapshot)
    });
    RingReport {
        serves_dovecot: setup.daemon.user_table.config().load().serves_dovecot(),
        mailboxes: BTreeSet::from_iter(mailboxes.unwrap_or_default()),
        other_names: BTreeSet::from_iter(same_hash.into_iter().flat_map(|same| same.names)),
        ..report
    }
}

/// For one backend or for all: how many sessions are there because the auth service has named it.
fn count_fixed(setup: &Setup, backend: Option<BackendId>) -> Vec<(BackendId, u64)> {
    let sessions = setup.daemon.mail.registry.sessions.at_backend(backend);
    let mut counts = BTreeMap::new();
    for session in sessions.iter().filter(|session| session.is_fixed()) {
        *counts.entry(session.about.backend).or_default() += 1;
    }
    Vec::from_iter(counts)
}

fn failures_report(setup: &Setup, request: &RingWhy, me: MemberId) -> RingReport {
    let user = request.user.as_deref().filter(|name| !name.is_empty());
    let named = user.map(|name| User::Name(name.into()));
    let failures = rows::failures(&setup.failures_of(named.as_ref()));
    let sessions = match user {
        Some(_) => oldest_sessions(setup, user, None, MAX_SESSIONS),
        None => Vec::new(),
    };
    let deliveries = user.map(|name| {
        setup.daemon.mail.traffic.deliveries(
            &setup.daemon.mail.registry.sessions,
            Some(name.as_bytes()),
            MAX_DELIVERIES,
        )
    });
    let deliveries = deliveries.unwrap_or_default();
    let report = RingReport {
        last_login: user.and_then(|name| last_login(setup, name)),
        failures_since: Some(setup.daemon.user_table.failures.lock().complete_since().0),
        ..RingReport::of(me, sessions, MAX_SESSIONS, failures, deliveries)
    };
    with_remarks(report, setup, user)
}

fn last_login(setup: &Setup, name: &str) -> Option<u64> {
    let mailbox = setup.daemon.mail.registry.names()?.mailbox(name.as_bytes());
    Some(setup.daemon.user_table.mailbox_logins.get(&mailbox)?.0)
}

/// Up to `limit + 1` sessions of this proxy. The extra one shows that there are more.
fn oldest_sessions(
    setup: &Setup,
    user: Option<&str>,
    backend: Option<BackendId>,
    limit: usize,
) -> Vec<MailSessionRow> {
    let user = user.map(str::as_bytes);
    let index = &setup.daemon.mail.registry.sessions;
    let page = index.page(user, backend, &ListPosition::default(), limit + 1);
    page.iter().map(|session| session.row()).collect()
}

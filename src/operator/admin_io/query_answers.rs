//! This director's answers to queries that go to the whole ring, its own among them.

use super::homes_query;
use super::setup::Setup;
use homing_api::outcome::RingQuery;
use homing_api::requests::{RingSessions, RingWhy};
use homing_api::ring_report::{MAX_SESSIONS, RingReport};
use homing_api::rows;
use homing_director::messages::ring::Message;
use homing_proxy::registry::ListPosition;
use homing_wire::admin::{MailSessionRow, User};
use homing_wire::identity::BackendId;
use homing_wire::ring::{MemberId, Query};

/// Sends the answer of this director, `me`, to the ring thread. Anything but a [`RingQuery`] gets an empty answer.
pub(super) fn answer(setup: &Setup, query: &Query, me: MemberId) {
    let report = match serde_json::from_slice(&query.question) {
        Ok(RingQuery::Sessions(request)) => Some(sessions_report(setup, &request, me)),
        Ok(RingQuery::Why(request)) => Some(failures_report(setup, &request, me)),
        Ok(RingQuery::Homes(request)) => return homes_query::answer(setup, query.id, request),
        Err(_) => None,
    };
    let json = report.map_or_else(String::new, |report| serde_json::json!(report).to_string());
    let message = Message::AnswerQuery(query.id, json.into_bytes());
    setup.daemon.ring.send(message);
}

fn sessions_report(setup: &Setup, request: &RingSessions, me: MemberId) -> RingReport {
    let limit = request.limit.unwrap_or(MAX_SESSIONS).min(MAX_SESSIONS);
    let user = request.user.as_deref().filter(|name| !name.is_empty());
    let sessions = oldest_sessions(setup, user, request.backend, limit);
    RingReport::of(me, sessions, limit, Vec::new())
}

fn failures_report(setup: &Setup, request: &RingWhy, me: MemberId) -> RingReport {
    let user = request.user.as_deref().filter(|name| !name.is_empty());
    let hash = user.map(|name| setup.context().hash(&User::Name(name.into())));
    let failures = rows::failures(&setup.failures_of(hash));
    let sessions = match user {
        Some(_) => oldest_sessions(setup, user, None, MAX_SESSIONS),
        None => Vec::new(),
    };
    RingReport::of(me, sessions, MAX_SESSIONS, failures)
}

/// Up to `limit + 1` sessions of this proxy. The extra one shows that there are more.
fn oldest_sessions(
    setup: &Setup,
    user: Option<&str>,
    backend: Option<BackendId>,
    limit: usize,
) -> Vec<MailSessionRow> {
    let user = user.map(str::as_bytes);
    let index = &setup.daemon.mail.sessions;
    let page = index.page(user, backend, &ListPosition::default(), limit + 1);
    page.iter().map(|session| session.row()).collect()
}

//! What the handler of a typed request returns: its reply, or what it asks of the ring or of the user map.
//!
//! A handler runs on the admin thread and must not wait. So it describes the work, and that thread replies when the
//! work is done.

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::answer_encoding::AnswerEncoding;
use crate::homes::RingHomes;
use crate::move_rates::MoveRates;
use crate::probe::Probe;
use crate::requests::{ApiError, ApiResult, BanEnded, Completed, RingSessions, RingWhy};
use crate::ring_report::{Answers, proxy_name};
use crate::tier::{
    ListTierEvents, ListTierSettings, ShowTier, TierEvents, TierReport, TierSettings, TraceQuery,
    TraceReport,
};
use homing_core::records::{RecordError, Records};
use homing_core::ring::{Answer, FailbackError, Request, RequestError};
use homing_core::{Wall, bans};
use homing_wire::admin::Network;
use homing_wire::identity::MemberId;

/// The result of a handler that has accepted its request.
#[derive(Debug, PartialEq, Eq)]
pub enum Outcome<Reply> {
    /// The request is carried out, and this is its reply.
    Reply(Reply),
    /// The ring must make this change. The reply is [`Completed`] or [`BanEnded`], once the change is in force at this
    /// proxy.
    /// [`Request::MoveRates`] changes nothing, and its reply is the ring's answer.
    Change(Request),
    /// All proxies must answer this query. The reply is the report of their answers.
    Query(RingQuery),
    /// The user map must be asked for this login name. The reply is a [`UserTag`](crate::user_tag::UserTag).
    UserTagOf(String),
    /// The tier must be judged. The reply is a [`Verdict`](crate::verdict::Verdict), which callers may share.
    Verdict,
    /// Backends must be connected to. The reply is [`ProbedPorts`](crate::probe::ProbedPorts).
    Probe(Probe),
}

impl<Reply: Serialize> Outcome<Reply> {
    /// The same outcome with its reply as JSON, so that all requests share one type.
    pub(crate) fn into_json(self) -> Outcome<Value> {
        match self {
            Outcome::Reply(reply) => Outcome::Reply(json!(reply)),
            Outcome::Change(change) => Outcome::Change(change),
            Outcome::Query(query) => Outcome::Query(query),
            Outcome::UserTagOf(user) => Outcome::UserTagOf(user),
            Outcome::Verdict => Outcome::Verdict,
            Outcome::Probe(probe) => Outcome::Probe(probe),
        }
    }
}

/// The operator's reply, from the ring's answer to the request of [`Outcome::Change`], and from the present `records`.
///
/// # Errors
/// The ring has not made the change.
pub fn change_reply(request: &Request, answer: &Answer, records: &Records, now: Wall) -> ApiResult {
    let error = match answer {
        Answer::Failed(error) => error,
        Answer::MoveRates(rates) => return Ok(json!(MoveRates::from(*rates))),
        Answer::Done | Answer::Unconfirmed(_) => return Ok(done_reply(request, records, now)),
    };
    Err(match request {
        Request::Failover(failover) => failback_error(&failover.tag, error),
        Request::Failback(tag) => failback_error(tag, error),
        _ => record_error(error),
    })
}

fn done_reply(request: &Request, records: &Records, now: Wall) -> Value {
    if let Request::Record(change) = request
        && let Some(network) = bans::lifted_by(change)
    {
        let banned = bans::list(records, now).into_iter();
        return json!(BanEnded::of(
            Network(network),
            banned.map(|(other, _)| Network(other))
        ));
    }
    json!(Completed::Done)
}

fn record_error(error: &RequestError) -> ApiError {
    match error {
        RequestError::Record(cause) if *cause != RecordError::TooManyBans => {
            ApiError::Refused(format!("suspension: {cause}"))
        }
        RequestError::HomeRecord(cause) => ApiError::Refused(format!("home record: {cause}")),
        _ => ApiError::TryAgain(error.to_string()),
    }
}

fn failback_error(tag: &[u8], error: &RequestError) -> ApiError {
    let text = format!("tag {}: {error}", String::from_utf8_lossy(tag));
    match error {
        RequestError::Failback(FailbackError::Unconfirmed | FailbackError::Promoting) => {
            ApiError::TryAgain(text)
        }
        RequestError::Failback(_) | RequestError::Record(_) => ApiError::Refused(text),
        _ => ApiError::TryAgain(text),
    }
}

/// The one query that a proxy sends for itself. The answer is a [`ProxyEvidence`](crate::verdict::ProxyEvidence).
#[derive(Debug, Serialize, Deserialize)]
pub enum EvidenceQuery {
    /// Asks for a proxy's part in the verdict.
    Evidence {
        /// The form in which the asker wants the answers.
        #[serde(default)]
        encoding: AnswerEncoding,
    },
}

/// A request that every proxy of the ring answers. Proxies accept no other requests from each other.
///
/// A query goes over the ring as JSON. A proxy that does not know a query sends an empty answer.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RingQuery {
    /// Asks for sessions of mail clients.
    #[serde(rename = "RingSessions")]
    Sessions(RingSessions),
    /// Asks for the last failed logins.
    #[serde(rename = "RingWhy")]
    Why(RingWhy),
    /// Asks for the homes of some users.
    #[serde(rename = "RingHomes")]
    Homes(RingHomes),
    /// Asks for the state and the traffic of each proxy.
    Tier(ShowTier),
    /// Asks for the latest events.
    Events(ListTierEvents),
    /// Asks for the configuration in force.
    Settings(ListTierSettings),
    /// Begins or renews a trace, and asks for its lines.
    Trace(TraceQuery),
}

impl RingQuery {
    /// Whether only the proxy that asks is to answer.
    pub fn is_local(&self) -> bool {
        match self {
            RingQuery::Sessions(_) | RingQuery::Homes(_) => false,
            RingQuery::Why(request) => request.local,
            RingQuery::Tier(request) => request.local,
            RingQuery::Events(request) => request.local,
            RingQuery::Settings(request) => request.local,
            RingQuery::Trace(query) => query.order.local,
        }
    }

    /// The operator's reply. `asker`: this proxy.
    pub fn reply(&self, answers: Answers, asker: MemberId) -> Value {
        match self {
            RingQuery::Sessions(_) | RingQuery::Why(_) => json!(answers.into_report()),
            RingQuery::Homes(_) => json!(answers.into_homes()),
            RingQuery::Tier(request) => {
                let (reports, unanswered) = answers.of_proxies();
                json!(TierReport::join(
                    request,
                    proxy_name(asker),
                    reports,
                    unanswered
                ))
            }
            RingQuery::Events(_) => {
                let (events, unanswered) = answers.of_proxies();
                json!(TierEvents::join(events, unanswered))
            }
            RingQuery::Settings(_) => {
                let (settings, unanswered) = answers.of_proxies();
                json!(TierSettings::join(&settings, unanswered))
            }
            RingQuery::Trace(_) => {
                let (traces, unanswered) = answers.of_proxies();
                json!(TraceReport::join(traces, unanswered))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::requests::{ApiRequest, Join};
    use homing_core::records::{RecordChange, RecordKind};

    /// Released proxies send and expect an `ApiRequest`.
    #[test]
    fn a_query_has_the_json_of_its_request_and_no_other_request_is_a_query() {
        let homes = RingHomes {
            users: vec!["ann".to_owned()],
            tag: None,
            reread: true,
        };
        let requests: [ApiRequest; 3] = [
            RingSessions::default().into(),
            RingWhy {
                user: None,
                local: false,
            }
            .into(),
            homes.into(),
        ];
        for request in requests {
            let query: RingQuery = serde_json::from_value(json!(request)).expect("a query");
            assert_eq!(json!(query), json!(request));
        }
        let change = json!(ApiRequest::from(Join {}));
        assert!(serde_json::from_value::<RingQuery>(change).is_err());
    }

    #[test]
    fn a_full_list_of_bans_is_a_temporary_failure() {
        let ban = Request::Record(RecordChange {
            kind: RecordKind::Ban,
            key: b"192.0.2.0/24".to_vec(),
            text: Some(String::new()),
        });
        let full = Answer::Failed(RequestError::Record(RecordError::TooManyBans));
        assert!(matches!(
            change_reply(&ban, &full, &Records::default(), Wall(0)),
            Err(ApiError::TryAgain(_))
        ));
    }

    #[test]
    fn an_unconfirmed_failback_is_a_temporary_failure_that_names_its_tag() {
        let failback = Request::Failback("east".into());
        let unconfirmed = Answer::Failed(RequestError::Failback(FailbackError::Unconfirmed));
        let reply = change_reply(&failback, &unconfirmed, &Records::default(), Wall(0));
        assert!(matches!(reply, Err(ApiError::TryAgain(text)) if text.starts_with("tag east: ")));
    }
}

//! Typed requests that go to all proxies of the ring: sends them, and collects the answers.

use std::collections::VecDeque;
use std::time::Duration;

use super::{AdminIo, query_answers};
use homing_api::Response;
use homing_api::http::tokens::Role;
use homing_api::outcome::RingQuery;
use homing_api::requests::ApiError;
use homing_api::ring_report::{ANSWER_TIMEOUT, Answers};
use homing_cluster::messages::ring::Message;
use homing_core::Mono;
use homing_core::ring::{QueryEvent, Ticket};
use homing_os::{clock, random};
use homing_wire::ring::{MemberId, Segment};

/// How long a proxy is waited for that the ring does not hear anyway. A live view would stall for it at each query.
const UNREACHABLE_TIMEOUT: u64 = Mono::SECOND / 2;
/// Most queries under way, as many as HTTP can have. Each holds the answers of all proxies.
const MAX_QUERIES: usize = 32;
/// Most queries under way for `read` tokens. The rest of `MAX_QUERIES` is kept for operators.
const MAX_READ_QUERIES: usize = 24;
/// The ring follows 256 queries of one proxy in this time.
const RATE_WINDOW: u64 = 5 * Mono::SECOND;
/// Most queries to all proxies that `read` tokens may send within `RATE_WINDOW`.
const MAX_READ_RATE: usize = 192;

/// When `read` tokens have lately asked all proxies, the oldest first.
#[derive(Default)]
pub(super) struct ReadRate(VecDeque<Mono>);

impl ReadRate {
    /// Whether one more query may be sent, which is then counted.
    fn allow(&mut self, now: Mono) -> bool {
        let old = self
            .0
            .partition_point(|sent| now.since(*sent) >= RATE_WINDOW);
        self.0.drain(..old);
        let has_room = self.0.len() < MAX_READ_RATE;
        self.0.extend(has_room.then_some(now));
        has_room
    }
}

/// What the answers to a query are for.
pub(super) enum Purpose {
    /// The reply to one operator's request.
    Request {
        ticket: Ticket,
        query: RingQuery,
        role: Role,
    },
    /// The verdict of the tier. One such query is under way at most, so it needs no admission.
    Verdict,
}

/// A query of ours that is under way.
pub(super) struct PendingQuery {
    purpose: Purpose,
    sent: Mono,
    /// `None` until the ring thread has sent the query.
    answers: Option<Answers>,
    /// This proxy's id. `None` until the ring thread has sent the query.
    asker: Option<MemberId>,
}

fn too_many() -> ApiError {
    ApiError::TryAgain("the ring is busy with other queries: try again".to_owned())
}

impl AdminIo {
    /// Sends a query to all proxies, unless it is local. The response follows when all have answered, or at the deadline.
    pub(super) fn ask_ring(&mut self, id: u32, query: RingQuery) {
        let question = serde_json::json!(query).to_string().into_bytes();
        if Segment::room_for(&question) < question.len() {
            let error = ApiError::Invalid("the user name is too long for the ring".to_owned());
            return self.respond(id, Response::Api(Err(error)));
        }
        let role = self.calls.get(&id).map_or(Role::Admin, |call| call.role);
        let is_local = query.is_local();
        if !self.admit_query(role, is_local) {
            return self.respond(id, Response::Api(Err(too_many())));
        }
        let ticket = self.ticket(id);
        self.send_query(
            Purpose::Request {
                ticket,
                query,
                role,
            },
            question,
        );
    }

    /// Sends a question, and awaits its answers.
    pub(super) fn send_query(&mut self, purpose: Purpose, question: Vec<u8>) {
        let is_local = matches!(&purpose, Purpose::Request { query, .. } if query.is_local());
        let pending = PendingQuery {
            purpose,
            sent: clock::mono(),
            answers: None,
            asker: None,
        };
        let number = random::seed();
        self.queries.insert(number, pending);
        self.setup.daemon.ring.send(match is_local {
            true => Message::AskSelf(number, question),
            false => Message::Ask(number, question),
        });
    }

    fn admit_query(&mut self, role: Role, is_local: bool) -> bool {
        let of_readers = self.queries.values().filter(|pending| {
            matches!(
                pending.purpose,
                Purpose::Request {
                    role: Role::Read,
                    ..
                }
            )
        });
        match role {
            _ if self.queries.len() >= MAX_QUERIES => false,
            Role::Admin => true,
            Role::Read if of_readers.count() >= MAX_READ_QUERIES => false,
            Role::Read => is_local || self.read_rate.allow(clock::mono()),
        }
    }

    /// Handles what the ring thread reports about a query, be it ours or another proxy's.
    pub(super) fn query_event(&mut self, event: QueryEvent) {
        match event {
            QueryEvent::Asked(query, me) => {
                if let Some(pending) = self
                    .queries
                    .get_mut(&query.id.number)
                    .filter(|_| query.id.asker == me)
                {
                    pending.asker = Some(me);
                }
                query_answers::answer(&self.setup, &self.jobs, &query, me);
            }
            QueryEvent::Dropped(number) => self.finish_query(number),
            QueryEvent::Sent(number, proxies) => {
                if let Some(pending) = self.queries.get_mut(&number) {
                    pending.answers = Some(match &pending.purpose {
                        Purpose::Request { query, .. } => Answers::expect_to(query, &proxies),
                        Purpose::Verdict => Answers::expect(&proxies),
                    });
                }
            }
            QueryEvent::Part(part) => {
                let pending = self.queries.get_mut(&part.id.number);
                if let Some(answers) = pending.and_then(|query| query.answers.as_mut()) {
                    answers.add(&part);
                    if answers.are_complete() {
                        self.finish_query(part.id.number);
                    }
                }
            }
        }
    }

    fn finish_query(&mut self, number: u64) {
        let Some(pending) = self.queries.remove(&number) else {
            return;
        };
        let Purpose::Request { ticket, query, .. } = pending.purpose else {
            return self.finish_verdict(pending.answers);
        };
        let answered = pending.answers.zip(pending.asker).ok_or_else(too_many);
        let result = answered.map(|(answers, asker)| query.reply(answers, asker));
        self.complete(ticket, Response::Api(result));
    }

    /// A suspension and a migration rely on the answers about homes, so those always get the whole time.
    fn deadline(&self, pending: &PendingQuery) -> Mono {
        let history = self.setup.daemon.ring_history.lock();
        let is_hopeless = |answers: &Answers| {
            answers
                .awaited()
                .all(|proxy| history.unreachable().contains_key(&proxy))
        };
        let is_brief = !matches!(
            pending.purpose,
            Purpose::Request {
                query: RingQuery::Homes(_),
                ..
            }
        ) && pending.answers.as_ref().is_some_and(is_hopeless);
        pending.sent.after(if is_brief {
            UNREACHABLE_TIMEOUT
        } else {
            ANSWER_TIMEOUT
        })
    }

    /// The time until the next deadline of a query.
    pub(super) fn next_query_timeout(&self) -> Option<Duration> {
        let next = self
            .queries
            .values()
            .map(|query| self.deadline(query))
            .min()?;
        Some(Duration::from_nanos(next.since(clock::mono())))
    }

    /// Responds to each query whose deadline has passed, with the answers that have come.
    pub(super) fn finish_late_queries(&mut self) {
        let late = self
            .queries
            .iter()
            .filter(|(_, query)| self.deadline(query) <= self.now);
        for number in late.map(|(number, _)| *number).collect::<Vec<_>>() {
            self.finish_query(number);
        }
    }
}

#[test]
fn read_tokens_get_their_share_of_each_window() {
    let mut rate = ReadRate::default();
    let mut allowed = |at| (0..300).filter(|_| rate.allow(Mono(at))).count();
    assert_eq!(
        [0, RATE_WINDOW - 1, RATE_WINDOW].map(&mut allowed),
        [192, 0, 192]
    );
}

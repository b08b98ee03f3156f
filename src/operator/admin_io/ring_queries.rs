//! Typed requests that go to all directors of the ring, and this director's answers to those of others.

use std::time::Duration;

use super::handlers::Handlers;
use super::{AdminIo, homes_query};
use homing_api::Response;
use homing_api::requests::{ApiError, ApiRequest};
use homing_api::ring_report::Answers;
use homing_core::Mono;
use homing_core::ring::{QueryEvent, Ticket};
use homing_director::messages::ring::Message;
use homing_net::{clock, random};
use homing_wire::ring::{MemberId, Query, Segment};

/// How long answers are waited for. A director that runs answers within milliseconds for each hop.
const ANSWER_TIMEOUT: u64 = 3 * Mono::SECOND;
/// Most queries under way, as many as HTTP can have. Each holds the answers of all directors.
const MAX_QUERIES: usize = 32;

/// A query of ours that is under way.
pub(super) struct PendingQuery {
    ticket: Ticket,
    deadline: Mono,
    /// `None` until the ring thread has sent the query.
    answers: Option<Answers>,
    /// Its reply has another type.
    is_about_homes: bool,
}

fn too_many() -> ApiError {
    ApiError::TryAgain("the ring is busy with other queries: try again".to_owned())
}

impl AdminIo {
    /// The response follows when all directors have answered, or at the deadline.
    pub(super) fn ask_ring(&mut self, id: u32, mut request: ApiRequest) {
        // A witness has no rules for names.
        if let ApiRequest::RingHomes(homes) = &mut request {
            for user in &mut homes.users {
                *user = self.setup.mailbox(user);
            }
        }
        let question = serde_json::json!(request).to_string().into_bytes();
        if Segment::room_for(&question) < question.len() {
            let error = ApiError::Invalid("the user name is too long for the ring".to_owned());
            return self.respond(id, Response::Api(Err(error)));
        }
        if self.queries.len() >= MAX_QUERIES {
            return self.respond(id, Response::Api(Err(too_many())));
        }
        let pending = PendingQuery {
            ticket: self.ticket(id),
            deadline: clock::mono().after(ANSWER_TIMEOUT),
            answers: None,
            is_about_homes: matches!(request, ApiRequest::RingHomes(_)),
        };
        let number = random::seed();
        self.queries.insert(number, pending);
        self.setup.daemon.ring.send(Message::Ask(number, question));
    }

    pub(super) fn query_event(&mut self, event: QueryEvent) {
        match event {
            QueryEvent::Asked(query, me) => self.answer_query(&query, me),
            QueryEvent::Dropped(number) => self.finish_query(number),
            QueryEvent::Sent(number, directors) => {
                if let Some(pending) = self.queries.get_mut(&number) {
                    pending.answers = Some(Answers::expect(&directors));
                }
            }
            QueryEvent::Part(part) => {
                let pending = self.queries.get_mut(&part.id.number);
                if let Some(answers) = pending.and_then(|it| it.answers.as_mut()) {
                    answers.add(&part);
                    if answers.are_complete() {
                        self.finish_query(part.id.number);
                    }
                }
            }
        }
    }

    /// Another director gets no other request carried out. It learns that from an empty answer.
    fn answer_query(&self, query: &Query, me: MemberId) {
        let request = serde_json::from_slice(&query.question).ok();
        if let Some(ApiRequest::RingHomes(request)) = request {
            return homes_query::answer(&self.setup, query.id, request);
        }
        let handlers = Handlers {
            setup: &self.setup,
            asked_as: Some(me),
        };
        let report = request.filter(ApiRequest::is_for_ring);
        let report = report.and_then(|it| it.dispatch(&handlers).ok());
        let answer = report.map_or_else(Vec::new, |it| it.to_string().into_bytes());
        let message = Message::AnswerQuery(query.id, answer);
        self.setup.daemon.ring.send(message);
    }

    fn finish_query(&mut self, number: u64) {
        if let Some(pending) = self.queries.remove(&number) {
            let report = pending.answers.ok_or_else(too_many);
            let result = report.map(|it| match pending.is_about_homes {
                true => serde_json::json!(it.into_homes()),
                false => serde_json::json!(it.into_report()),
            });
            self.complete(pending.ticket, Response::Api(result));
        }
    }

    /// The time until the next deadline.
    pub(super) fn next_query_timeout(&self) -> Option<Duration> {
        let next = self.queries.values().map(|it| it.deadline).min()?;
        Some(Duration::from_nanos(next.since(clock::mono())))
    }

    pub(super) fn finish_late_queries(&mut self) {
        let late = self.queries.iter().filter(|it| it.1.deadline <= self.now);
        for number in late.map(|it| *it.0).collect::<Vec<_>>() {
            self.finish_query(number);
        }
    }
}

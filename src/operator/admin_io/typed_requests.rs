//! Typed requests: calls the handler, and carries out the [`Outcome`] that it returns.

use serde_json::json;

use super::AdminIo;
use super::handlers::Handlers;
use super::user_tags::AwaitsTag;
use homing_api::outcome::{Outcome, RingChange};
use homing_api::requests::{ApiRequest, ApiResult};
use homing_api::{Response, released};
use homing_core::ring::Answer;
use homing_director::messages::ring::Message;

/// The form in which a caller expects the result of a typed request.
#[derive(Clone, Copy)]
pub(super) enum ReplyForm {
    /// For `HOMING-REQUEST` and HTTP.
    Json,
    /// For a request's own admin line, such as `HOMING-BAN`. No query and no lookup in the user map has such a line.
    ReleasedLine,
}

impl ReplyForm {
    /// The response that carries this result.
    pub(super) fn response(self, result: ApiResult) -> Response {
        match self {
            ReplyForm::Json => Response::Api(result),
            ReplyForm::ReleasedLine => released::response(&result),
        }
    }
}

/// A change that waits for the answer of the ring thread.
pub(super) struct PendingChange {
    change: RingChange,
    form: ReplyForm,
}

impl PendingChange {
    /// The caller's response, from the answer of the ring thread.
    pub(super) fn response(&self, answer: &Answer) -> Response {
        let reply = self.change.reply(answer);
        self.form.response(reply.map(|completed| json!(completed)))
    }
}

impl AdminIo {
    /// Begins a typed request of the caller `id`. The log shows a change as `words`, also if its handler rejects it.
    pub(super) fn begin_typed(
        &mut self,
        id: u32,
        request: ApiRequest,
        words: &str,
        form: ReplyForm,
    ) {
        if request.is_change() {
            self.log_change(id, words);
        }
        let handlers = Handlers::new(&self.setup, self.operator(id));
        match request.dispatch(&handlers) {
            Ok(Outcome::Reply(reply)) => self.respond(id, form.response(Ok(reply))),
            Ok(Outcome::Change(change)) => self.send_change(id, PendingChange { change, form }),
            Ok(Outcome::Query(query)) => self.ask_ring(id, &query),
            Ok(Outcome::UserTagOf(user)) => self.find_tag(id, user.as_bytes(), AwaitsTag::Request),
            Err(error) => self.respond(id, form.response(Err(error))),
        }
    }

    fn send_change(&mut self, id: u32, pending: PendingChange) {
        let ticket = self.ticket(id);
        let message = Message::Request(ticket, pending.change.request());
        self.changes.insert(ticket, pending);
        self.setup.daemon.ring.send(message);
    }
}

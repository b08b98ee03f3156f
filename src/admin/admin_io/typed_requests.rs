//! Typed requests: calls the handler, and carries out the [`Outcome`] that it returns.

use super::AdminIo;
use super::handlers::Handlers;
use super::user_tags::AwaitsTag;
use homing_api::outcome::Outcome;
use homing_api::requests::{ApiRequest, ApiResult};
use homing_api::{Response, released};
use homing_cluster::messages::ring::Message;
use homing_wire::audit::LoggedCommand;

/// The form in which a caller expects the result of a typed request.
#[derive(Clone, Copy)]
pub(super) enum ReplyForm {
    /// The reply form for `HOMING-REQUEST` and HTTP.
    Json,
    /// The reply form for a request's own admin line, such as `HOMING-BAN`. No query and no lookup in the user map has
    /// such a line.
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

impl AdminIo {
    /// Begins a typed request of the caller `id`. The log shows a change as `logged`, also if its handler rejects it.
    pub(super) fn begin_typed(
        &mut self,
        id: u32,
        request: ApiRequest,
        logged: &LoggedCommand,
        form: ReplyForm,
    ) {
        if request.is_change() {
            self.log_change(id, logged);
        }
        let handlers = Handlers {
            setup: &self.setup,
            daemon: &self.setup.daemon,
            operator: self.operator(id),
        };
        match request.dispatch(&handlers) {
            Ok(Outcome::Reply(reply)) => self.respond(id, form.response(Ok(reply))),
            Ok(Outcome::Change(change)) => {
                let ticket = self.ticket(id);
                self.changes.insert(ticket, (change.clone(), form));
                let message = Message::Request(ticket, change);
                self.setup.daemon.ring.send(message);
            }
            Ok(Outcome::Query(query)) => self.ask_ring(id, query),
            Ok(Outcome::UserTagOf(user)) => self.find_tag(id, user.as_bytes(), AwaitsTag::Request),
            Ok(Outcome::Verdict) => self.show_verdict(id),
            Err(error) => self.respond(id, form.response(Err(error))),
        }
    }
}

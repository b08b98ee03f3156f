//! The response to a typed request, in the form that its caller expects.

use serde_json::json;

use homing_api::outcome::RingChange;
use homing_api::requests::ApiResult;
use homing_api::{Response, released};
use homing_core::ring::Answer;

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

/// A change that waits for the answer of the ring thread.
pub(super) struct PendingChange {
    pub change: RingChange,
    pub form: ReplyForm,
}

impl PendingChange {
    /// The caller's response, from the answer of the ring thread.
    pub(super) fn response(&self, answer: &Answer) -> Response {
        let reply = self.change.reply(answer);
        self.form.response(reply.map(|completed| json!(completed)))
    }
}

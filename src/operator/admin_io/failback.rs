//! `failback`: a typed request whose reply comes from the ring thread.

use super::AdminIo;
use super::handlers::Handlers;
use homing_api::Response;
use homing_api::requests::{ApiError, Completed, Failback, Handle};
use homing_core::ring::{Answer, FailbackError, Request, RequestError};
use homing_director::messages::ring::Message;

/// It only checks the tag. [`AdminIo::ask_for_failback`] does the rest.
impl Handle<Failback> for Handlers<'_> {
    fn handle(&self, Failback { tag }: Failback) -> Result<Completed, ApiError> {
        let snapshot = self.setup.daemon.user_table.snapshot();
        match snapshot.lacks_tag(tag.as_bytes()) {
            false => Ok(Completed::Done),
            true => Err(ApiError::NotFound(format!(
                "no backend has the tag '{tag}': `homing status` shows the tags"
            ))),
        }
    }
}

impl AdminIo {
    /// The response follows when the tag has switched.
    pub(super) fn ask_for_failback(&mut self, id: u32, tag: String) {
        let (ticket, request) = (self.ticket(id), Request::Failback(tag.clone().into()));
        self.failbacks.insert(ticket, tag);
        self.setup
            .daemon
            .ring
            .send(Message::Request(ticket, request));
    }
}

/// The ring's answer to the failback of a tag.
pub(super) fn response(tag: &str, answer: &Answer) -> Response {
    let Answer::Failed(error) = answer else {
        return Response::Api(Ok(serde_json::json!(Completed::Done)));
    };
    let text = format!("tag {tag}: {error}");
    Response::Api(Err(match error {
        RequestError::Failback(FailbackError::Unconfirmed) => ApiError::TryAgain(text),
        RequestError::Failback(_) | RequestError::Record(_) => ApiError::Refused(text),
        _ => ApiError::TryAgain(text),
    }))
}

//! Typed requests: calls the handler, and carries out the [`Outcome`] that it returns.

use super::AdminIo;
use super::handlers::Handlers;
use super::typed_replies::{PendingChange, ReplyForm};
use super::user_tags::AwaitsTag;
use homing_api::outcome::Outcome;
use homing_api::requests::ApiRequest;
use homing_cluster::messages::ring::Message;
use homing_wire::audit::LoggedCommand;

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
        let handlers = Handlers::new(&self.setup, self.operator(id));
        match request.dispatch(&handlers) {
            Ok(Outcome::Reply(reply)) => self.respond(id, form.response(Ok(reply))),
            Ok(Outcome::Change(change)) => self.send_change(id, PendingChange { change, form }),
            Ok(Outcome::Query(query)) => self.ask_ring(id, query),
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

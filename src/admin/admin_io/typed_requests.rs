//! Typed requests: calls the handler, and carries out the [`Outcome`] that it returns.

use super::AdminIo;
use super::handlers::Handlers;
use super::user_tags::AwaitsTag;
use homing_api::Response;
use homing_api::outcome::Outcome;
use homing_api::requests::ApiRequest;
use homing_cluster::messages::ring::Message;
use homing_wire::audit::LoggedCommand;

impl AdminIo {
    /// Begins a typed request of the caller `id`. The log shows a change as `logged`, also if its handler rejects it.
    pub(super) fn begin_typed(&mut self, id: u32, request: ApiRequest, logged: &LoggedCommand) {
        if request.is_change() {
            self.log_change(id, logged);
        }
        let handlers = Handlers {
            setup: &self.setup,
            daemon: &self.setup.daemon,
            operator: self.operator(id),
        };
        match request.dispatch(&handlers) {
            Ok(Outcome::Reply(reply)) => self.respond(id, Response::Api(Ok(reply))),
            Ok(Outcome::Change(change)) => {
                let ticket = self.ticket(id);
                self.changes.insert(ticket, change.clone());
                let message = Message::Request(ticket, change);
                self.setup.daemon.ring.send(message);
            }
            Ok(Outcome::Query(query)) => self.ask_ring(id, query),
            Ok(Outcome::UserTagOf(user)) => self.find_tag(id, user.as_bytes(), AwaitsTag::Request),
            Ok(Outcome::Verdict) => self.show_verdict(id),
            Ok(Outcome::Probe(probe)) => {
                let ticket = self.ticket(id);
                self.jobs.probe(ticket, probe);
            }
            Err(error) => self.respond(id, Response::Api(Err(error))),
        }
    }
}

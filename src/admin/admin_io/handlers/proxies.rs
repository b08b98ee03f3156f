//! An operator names a proxy that is about to be added.

use super::Handlers;
use homing_api::outcome::Outcome;
use homing_api::requests::{ApiError, Completed, Handle, Handled, NameDirector};
use homing_cluster::messages::ring::Message;
use homing_os::known_names;

impl Handle<NameDirector> for Handlers<'_> {
    fn handle(&self, request: NameDirector) -> Handled<Completed> {
        let name = request.name.parse();
        let name = name.map_err(|cause| ApiError::Invalid(format!("name: {cause}")))?;
        known_names::learn(&name);
        self.daemon.ring.send(Message::MemberName(name));
        Ok(Outcome::Reply(Completed::Done))
    }
}

//! An operator says that the old processes of a backend are gone.

use super::Handlers;
use homing_api::outcome::Outcome;
use homing_api::requests::{ApiError, Completed, Handle, Handled, OverruleFence};
use homing_cluster::messages::health::Message;
use homing_core::ring::Request;

impl Handle<OverruleFence> for Handlers<'_> {
    fn handle(&self, request: OverruleFence) -> Handled<Completed> {
        let address = request.address;
        let daemon = self.daemon;
        let snapshot = daemon.user_table.snapshot();
        let mut backends = snapshot.backends.iter().flatten();
        if !backends.any(|backend| backend.id == address) {
            return Err(ApiError::NotFound(format!(
                "{address}: doesn't exist: `homing status` shows the backends"
            )));
        }
        // A half refuses the change.
        if snapshot.half.is_none() {
            daemon.health.send(Message::OverruleFence(address));
        }
        Ok(Outcome::Change(Request::Overrule(address)))
    }
}

//! An operator overrules the fence command for a failed backend.

use super::Handlers;
use homing_api::outcome::Outcome;
use homing_api::requests::{ApiError, Completed, Handle, Handled, OverruleFence};
use homing_cluster::messages::health::Message;
use homing_core::health::Decision;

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
        let checks = daemon.health.rows();
        let check = checks.iter().find(|row| row.backend == address);
        if !check.is_some_and(|row| matches!(row.decision, Decision::Unfenced(_))) {
            return Err(ApiError::Refused(format!(
                "{address}: it does not wait for the fence command: `homing backend health` shows its state"
            )));
        }
        daemon.health.send(Message::OverruleFence(address));
        Ok(Outcome::Reply(Completed::Done))
    }
}

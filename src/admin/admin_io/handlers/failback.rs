//! A tag goes to its standby, or returns to its primaries.

use super::Handlers;
use homing_api::outcome::Outcome;
use homing_api::requests::{ApiError, Completed, Failback, Failover, Handle, Handled};
use homing_core::ring::{FailoverRequest, Request};

impl Handle<Failback> for Handlers<'_> {
    fn handle(&self, request: Failback) -> Handled<Completed> {
        self.check_tag(&request.tag)?;
        Ok(Outcome::Change(Request::Failback(request.tag.into())))
    }
}

impl Handle<Failover> for Handlers<'_> {
    fn handle(&self, request: Failover) -> Handled<Completed> {
        self.check_tag(&request.tag)?;
        Ok(Outcome::Change(Request::Failover(FailoverRequest {
            tag: request.tag.into_bytes(),
            force: request.force,
        })))
    }
}

impl Handlers<'_> {
    pub(super) fn check_tag(&self, tag: &str) -> Result<(), ApiError> {
        match self.daemon.user_table.snapshot().lacks_tag(tag.as_bytes()) {
            true => Err(ApiError::NotFound(format!(
                "no backend has the tag '{tag}': `homing status` shows the tags"
            ))),
            false => Ok(()),
        }
    }
}

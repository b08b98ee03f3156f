//! A tag that has failed over returns to its primaries.

use super::Handlers;
use homing_api::outcome::{Outcome, RingChange};
use homing_api::requests::{ApiError, Completed, Failback, Handle, Handled};

impl Handle<Failback> for Handlers<'_> {
    fn handle(&self, request: Failback) -> Handled<Completed> {
        let tag = request.tag;
        let snapshot = self.setup.daemon.user_table.snapshot();
        if snapshot.lacks_tag(tag.as_bytes()) {
            return Err(ApiError::NotFound(format!(
                "no backend has the tag '{tag}': `homing status` shows the tags"
            )));
        }
        Ok(Outcome::Change(RingChange::Failback { tag }))
    }
}

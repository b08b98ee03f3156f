//! Requests about `user_map`.

use super::Handlers;
use homing_api::outcome::Outcome;
use homing_api::requests::{Handle, Handled, ReloadUserMap, ShowUserMap, UserMapStatus};
use homing_api::user_tag::{FindTag, UserTag};

impl Handle<ShowUserMap> for Handlers<'_> {
    fn handle(&self, _: ShowUserMap) -> Handled<UserMapStatus> {
        Ok(Outcome::Reply(self.daemon.user_map.status()))
    }
}

impl Handle<ReloadUserMap> for Handlers<'_> {
    fn handle(&self, request: ReloadUserMap) -> Handled<UserMapStatus> {
        let confirmed = request.confirm.as_deref().map(ReloadUserMap::digest);
        self.daemon.user_map.reload(confirmed.transpose()?);
        self.handle(ShowUserMap {})
    }
}

impl Handle<FindTag> for Handlers<'_> {
    fn handle(&self, request: FindTag) -> Handled<UserTag> {
        Ok(Outcome::UserTagOf(request.user))
    }
}

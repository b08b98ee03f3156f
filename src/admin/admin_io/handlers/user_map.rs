//! Requests about `user_map`, and about the tag and the hash of a user.

use super::Handlers;
use homing_api::outcome::Outcome;
use homing_api::requests::{
    Handle, Handled, HashUser, HashedUser, ReloadUserMap, ShowUserMap, UserMapStatus,
};
use homing_api::user_tag::{FindTag, UserTag};
use homing_wire::admin::User;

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

impl Handle<HashUser> for Handlers<'_> {
    fn handle(&self, request: HashUser) -> Handled<HashedUser> {
        let hash = self
            .setup
            .context()
            .hash(&User::Name(request.user.as_bytes().into()));
        Ok(Outcome::Reply(HashedUser { hash: hash.0 }))
    }
}

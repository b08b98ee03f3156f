//! The handler of each typed request. Handlers run on the admin thread, one at a time.

use super::Setup;
use homing_api::requests::{
    AddBan, ApiError, Bans, Completed, EndBan, Handle, Join, Leave, ListBans,
};
use homing_wire::admin::{Presence, Reply};

/// What a handler can reach.
pub(super) struct Handlers<'a> {
    pub(super) setup: &'a Setup,
    /// Who has sent the request, in the words of the log.
    pub(super) operator: &'a str,
}

impl Handle<ListBans> for Handlers<'_> {
    fn handle(&self, request: ListBans) -> Result<Bans, ApiError> {
        let all = self.setup.daemon.mail.banned.rows().into_iter();
        let mut rest = all.filter(|ban| Some(ban.network) > request.cursor);
        let limit = request.limit.unwrap_or(usize::MAX);
        let items: Vec<_> = rest.by_ref().take(limit).collect();
        let next = rest.next().and(items.last()).map(|ban| ban.network);
        Ok(Bans { items, next })
    }
}

impl Handle<AddBan> for Handlers<'_> {
    fn handle(&self, ban: AddBan) -> Result<Completed, ApiError> {
        let (banned, network) = (&self.setup.daemon.mail.banned, ban.network.0);
        match banned.add(network, ban.seconds, &ban.why, self.operator) {
            Reply::Ok => Ok(Completed::Done),
            _ => Err(ApiError::Refused(format!(
                "{network} has addresses of haproxy_trusted_networks, login_trusted_networks or \
                 mail_unlimited_networks, which are never banned"
            ))),
        }
    }
}

impl Handle<EndBan> for Handlers<'_> {
    fn handle(&self, ban: EndBan) -> Result<Completed, ApiError> {
        let network = ban.network.0;
        match self.setup.daemon.mail.banned.end(network) {
            Reply::Ok => Ok(Completed::Done),
            _ => Err(ApiError::NotFound(format!("{network} is not banned"))),
        }
    }
}

impl Handle<Leave> for Handlers<'_> {
    fn handle(&self, leave: Leave) -> Result<Completed, ApiError> {
        self.change_listeners(Presence::Leave(leave.gentle))
    }
}

impl Handle<Join> for Handlers<'_> {
    fn handle(&self, _: Join) -> Result<Completed, ApiError> {
        self.change_listeners(Presence::Join)
    }
}

impl Handlers<'_> {
    fn change_listeners(&self, presence: Presence) -> Result<Completed, ApiError> {
        let (none, failed) = (
            "this Homing has no mail listener",
            "not all listeners could be changed; see the log",
        );
        match self.setup.daemon.mail.presence.change(presence) {
            Reply::Ok => Ok(Completed::Done),
            Reply::NotFound => Err(ApiError::NotFound(none.to_owned())),
            _ => Err(ApiError::TryAgain(failed.to_owned())),
        }
    }
}

//! The handler of each typed request. Handlers run on the admin thread, one at a time.

use std::net::IpAddr;

use super::Setup;
use homing_api::requests::{
    AddBan, ApiError, Bans, Completed, EndBan, Handle, Join, Leave, ListBans, ReloadUserMap,
    RingSessions, RingWhy, ShowUserMap, UserMapStatus,
};
use homing_api::ring_report::{MAX_SESSIONS, RingReport};
use homing_api::rows;
use homing_api::sandbox::{Sandbox, SandboxLayer, ShowSandbox};
use homing_core::ring::Input;
use homing_director::messages::ring;
use homing_net::sandbox;
use homing_proxy::registry::ListPosition;
use homing_wire::admin::{MailSessionRow, Presence, Reply, User};
use homing_wire::ring::DirectorId;

/// What a handler can reach.
pub(super) struct Handlers<'a> {
    pub(super) setup: &'a Setup,
    /// Who has sent the request, in the words of the log.
    pub(super) operator: &'a str,
    /// This director's name, if the request has come through the ring.
    pub(super) asked_as: Option<DirectorId>,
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

impl Handle<ShowSandbox> for Handlers<'_> {
    fn handle(&self, _: ShowSandbox) -> Result<Sandbox, ApiError> {
        let layers = sandbox::layers().map(|(layer, failure)| SandboxLayer {
            layer: layer.name().to_owned(),
            in_force: failure.is_none(),
            why: failure.map(ToString::to_string),
        });
        let layers = layers.collect();
        Ok(Sandbox { layers })
    }
}

impl Handle<ShowUserMap> for Handlers<'_> {
    fn handle(&self, _: ShowUserMap) -> Result<UserMapStatus, ApiError> {
        Ok(self.setup.daemon.user_map.status())
    }
}

impl Handle<ReloadUserMap> for Handlers<'_> {
    fn handle(&self, request: ReloadUserMap) -> Result<UserMapStatus, ApiError> {
        let confirmed = request.confirm.as_deref().map(ReloadUserMap::digest);
        self.setup.daemon.user_map.reload(confirmed.transpose()?);
        self.handle(ShowUserMap {})
    }
}

impl Handle<RingSessions> for Handlers<'_> {
    fn handle(&self, request: RingSessions) -> Result<RingReport, ApiError> {
        let limit = request.limit.unwrap_or(MAX_SESSIONS).min(MAX_SESSIONS);
        let user = request.user.as_deref().filter(|it| !it.is_empty());
        let sessions = self.sessions(user, request.backend, limit);
        Ok(RingReport::of(self.me()?, sessions, limit, Vec::new()))
    }
}

impl Handle<RingWhy> for Handlers<'_> {
    fn handle(&self, request: RingWhy) -> Result<RingReport, ApiError> {
        let user = request.user.as_deref().filter(|it| !it.is_empty());
        let hash = user.map(|it| self.setup.context().hash(&User::Name(it.into())));
        let failures = rows::failures(&self.setup.failures_of(hash));
        let sessions = user.map_or_else(Vec::new, |_| self.sessions(user, None, MAX_SESSIONS));
        Ok(RingReport::of(self.me()?, sessions, MAX_SESSIONS, failures))
    }
}

impl Handlers<'_> {
    fn me(&self) -> Result<DirectorId, ApiError> {
        let error = || ApiError::Invalid("this request is only for the ring".to_owned());
        self.asked_as.ok_or_else(error)
    }

    /// The oldest sessions. One more than `limit` shows that there are more.
    fn sessions(
        &self,
        user: Option<&str>,
        backend: Option<IpAddr>,
        limit: usize,
    ) -> Vec<MailSessionRow> {
        let (index, whose) = (
            &self.setup.daemon.mail.sessions,
            (user.map(str::as_bytes), backend),
        );
        let page = index.page(whose, &ListPosition::default(), limit + 1);
        page.iter().map(|it| it.row()).collect()
    }

    fn change_listeners(&self, presence: Presence) -> Result<Completed, ApiError> {
        let (none, failed) = (
            "this Homing has no mail listener",
            "not all listeners could be changed; see the log",
        );
        let daemon = &self.setup.daemon;
        let reply = daemon.mail.presence.change(presence);
        if let Some(is_open) = daemon.mail.presence.is_open() {
            let input = Input::HasLeft(!is_open);
            daemon.ring.send(ring::Message::Input(input));
        }
        match reply {
            Reply::Ok => Ok(Completed::Done),
            Reply::NotFound => Err(ApiError::NotFound(none.to_owned())),
            _ => Err(ApiError::TryAgain(failed.to_owned())),
        }
    }
}

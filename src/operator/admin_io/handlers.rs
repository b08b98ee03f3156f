//! The handler of each typed request. Handlers run on the admin thread, one at a time.

use std::net::IpAddr;

use super::Setup;
use homing_api::requests::{
    ApiError, Completed, Handle, Join, Leave, ReloadUserMap, RingSessions, RingWhy, ShowUserMap,
    UserMapStatus,
};
use homing_api::ring_report::{MAX_SESSIONS, RingReport};
use homing_api::rows;
use homing_api::sandbox::{Sandbox, SandboxLayer, ShowSandbox};
use homing_core::ring::Input;
use homing_director::messages::ring;
use homing_net::sandbox;
use homing_proxy::registry::ListPosition;
use homing_wire::admin::{MailSessionRow, Presence, Reply, User};
use homing_wire::ring::MemberId;

/// What a handler can reach.
pub(super) struct Handlers<'a> {
    pub(super) setup: &'a Setup,
    /// This director's name, if the request has come through the ring.
    pub(super) asked_as: Option<MemberId>,
}

/// The first `limit` rows, and the cursor for the rest if there is any.
pub(super) fn page<T, K>(
    mut rows: impl Iterator<Item = T>,
    limit: Option<usize>,
    cursor: impl Fn(&T) -> K,
) -> (Vec<T>, Option<K>) {
    let items: Vec<T> = rows.by_ref().take(limit.unwrap_or(usize::MAX)).collect();
    let next = rows.next().and(items.last()).map(cursor);
    (items, next)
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
    fn me(&self) -> Result<MemberId, ApiError> {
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

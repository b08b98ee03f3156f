//! Ends the processes that users have left behind at a backend, through its doveadm port (docs/guides/doveadm.md).
//!
//! A process can survive a reset connection, and keeps its mailbox open beside the user's new backend. One thread works
//! at all backends at once, in rounds. A round is one connection: `who`, then a `kick` for each listed user who must go.
//! Names come only from that list, since the backend may know a user by another name than the client has typed.
//!
//! | module | what it does |
//! |---|---|
//! | `access` | the port, password and TLS of a backend |
//! | `check` | the periodic login at each port |
//! | `departing` | users whose move waits for a `who` without them |
//! | `listed_users` | a `who`, by user hash |
//! | `listings` | users at a backend whom the user table lacks |
//! | `places` | whether a user lives at a backend |
//! | `queue` | the work at one backend: whom to kick, and how long to wait |
//! | `report` | the log and the metrics |
//! | `returns` | backends that come back into service |
//! | `round` | one connection |
//! | `sweep` | the search for all users of a backend who live elsewhere |
//! | `worker` | the thread's loop |

mod access;
mod check;
mod departing;
mod listed_users;
mod listings;
mod places;
mod queue;
mod report;
mod returns;
mod round;
mod sweep;
mod worker;

use std::sync::{Arc, OnceLock};
use std::task::Poll;

use arc_swap::{ArcSwap, ArcSwapOption};
use homing_core::ring::{GivenUpConnection, UserListing};
use homing_core::snapshot::Snapshot;
use homing_core::{Mono, UserHash};
use homing_os::clock;
use homing_os::mailbox::Mailbox;
use homing_wire::identity::BackendId;
use homing_wire::ring::Closure;

use crate::backend::link::BackendLink;
use crate::backend::probed::Probed;
use crate::registry::{LiveSession, Registry};
pub use access::{DoveadmAccess, DoveadmDial};
use departing::DepartingUsers;
use listings::Listings;
pub use returns::ReturnCheck;
use returns::ReturnGuard;
pub use returns::tag_of;

/// What the thread is asked to do.
enum KickRequest {
    /// Kick the user of this session, and keep the session until the user's processes are gone.
    Leaving(Arc<LiveSession>),
    /// Look for the [`DepartingUsers`] of this backend, and kick them as requested.
    Departing(BackendId),
    /// Put this backend's users into the [`Listings`].
    List(BackendId),
    /// Kick all users of this backend who live elsewhere, and keep the guard until their processes are gone.
    Return(BackendId, Option<ReturnGuard>),
}

/// The way to the thread, which starts when a doveadm port is first configured.
#[derive(Default)]
pub struct BackendKicks {
    /// The access to backends by doveadm. `None`: no backend has a doveadm port, or another process has taken over.
    access: ArcSwapOption<DoveadmAccess>,
    requests: OnceLock<Arc<Mailbox<KickRequest>>>,
    failing_ports: ArcSwap<Vec<Probed>>,
    departing: Arc<DepartingUsers>,
    listings: Arc<Listings>,
}

impl BackendKicks {
    /// The access to backends by doveadm. `None`: no backend has a doveadm port, or another process has taken over.
    pub fn access(&self) -> Option<Arc<DoveadmAccess>> {
        self.access.load_full()
    }

    /// Where requests for a backend of this tag go. `None`: its doveadm port or password is not configured.
    fn requests_for(&self, tag: &[u8]) -> Option<&Mailbox<KickRequest>> {
        let access = self.access.load();
        let is_reached = access.as_ref()?.reaches(tag);
        self.requests.get().map(Arc::as_ref).filter(|_| is_reached)
    }

    /// Kicks the user of a session at its backend. Call it after a reset of the backend's connection, if the user is
    /// leaving that backend. It does not block.
    ///
    /// A move is confirmed when its sessions are dropped. So `session` is kept until the user's processes are gone, for
    /// some seconds at most. It is dropped at once without a doveadm port, and if the ring has not placed the user.
    pub(crate) fn kick(&self, session: Arc<LiveSession>, snapshot: &Snapshot) {
        // The processes are at the backend's former address, which may be another server's by now.
        if snapshot.locators.is_changing(session.about.backend) {
            return;
        }
        let tag = session.about.tag.as_deref();
        if let Some(requests) = tag.and_then(|tag| self.requests_for(tag)) {
            requests.send(KickRequest::Leaving(session));
        }
    }

    /// Whether the doveadm port of a backend is configured.
    pub fn has_port_at(&self, backend: BackendId, snapshot: &Snapshot) -> bool {
        self.access.load().is_some()
            && tag_of(backend, snapshot).is_some_and(|tag| self.requests_for(tag).is_some())
    }

    /// Whether the doveadm port of a backend is configured, and has not failed its last check.
    pub fn can_kick_at(&self, backend: BackendId, snapshot: &Snapshot) -> bool {
        let fails = |port: &Probed| port.address.id() == backend;
        self.has_port_at(backend, snapshot) && !self.failing_ports.load().iter().any(fails)
    }

    /// See [`homing_core::ring::BackendConnections::look_at`].
    pub fn look_at(&self, user: UserHash, backend: BackendId) -> Poll<Option<UserListing>> {
        self.pass_on(self.departing.look(user, backend, clock::mono()), backend)
    }

    /// See [`homing_core::ring::BackendConnections::backend_is_off`].
    pub fn backend_is_off(&self, backend: BackendId) {
        if let Some(requests) = self.requests.get() {
            self.departing.backend_is_off(backend);
            // Failed rounds are repeated, so the backend's return is noticed.
            requests.send(KickRequest::Departing(backend));
        }
    }

    /// See [`homing_core::ring::BackendConnections::kick_at`].
    pub fn kick_departing(&self, user: UserHash, backend: BackendId) -> Option<UserListing> {
        self.pass_on(self.departing.kick(user, backend, clock::mono()), backend)
    }

    /// See [`homing_core::ring::BackendConnections::watch_at`].
    pub fn watch_at(&self, user: UserHash, backend: BackendId) -> Closure {
        self.pass_on(self.departing.watch(user, backend, clock::mono()), backend)
    }

    /// Wakes the thread if a request for a departing user is new. Returns what is known of the user.
    fn pass_on<T>(&self, (is_new, known): (bool, T), backend: BackendId) -> T {
        if let Some(requests) = self.requests.get().filter(|_| is_new) {
            requests.send(KickRequest::Departing(backend));
        }
        known
    }

    /// The connections of departing users whose processes were not seen to end, since the last call.
    pub fn take_given_up(&self) -> Vec<GivenUpConnection> {
        self.departing.take_given_up()
    }

    /// See [`homing_core::ring::BackendConnections::take_listed_users`].
    pub fn take_listed_users(&self, backend: BackendId, since: Mono) -> Option<Vec<UserHash>> {
        let users = self.listings.take(backend, since);
        if let Some(requests) = self.requests.get().filter(|_| users.is_none()) {
            requests.send(KickRequest::List(backend));
        }
        users
    }

    /// Applies changed CAs or pins, unless a reload has replaced `old` meanwhile.
    pub(crate) fn replace_link(&self, old: &Arc<BackendLink>, new: &Arc<BackendLink>) {
        self.access.rcu(|access| {
            let replaced = access.as_ref().and_then(|it| it.with_link(old, new));
            replaced.map(Arc::new).or_else(|| access.clone())
        });
    }

    /// Applies the settings of a start or a reload. Only control calls it, since it may start the thread.
    pub(crate) fn configure(
        self: &Arc<Self>,
        access: Option<DoveadmAccess>,
        registry: &Arc<Registry>,
    ) {
        if access.is_some()
            && self.requests.get().is_none()
            && let Some(user_table) = registry.user_table()
        {
            match worker::start(self, registry, user_table) {
                Ok(requests) => drop(self.requests.set(requests)),
                Err(error) => tracing::error!("users cannot be kicked at backends: {error}"),
            }
            if let Err(error) = check::start(self, user_table) {
                tracing::error!("the doveadm ports of backends are not checked: {error}");
            }
        }
        self.access.store(access.map(Arc::new));
    }
}

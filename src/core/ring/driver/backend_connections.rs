//! The seam between the ring and the connections that its process has to backends.

use std::task::Poll;

use homing_wire::identity::BackendId;
use homing_wire::ring::Closure;

use super::LocalTask;
use crate::evidence::{Doubt, UserProcesses};
use crate::{Mono, UserHash};

/// Whom a process serves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Clientele {
    /// Nobody: the process is a witness.
    Nobody,
    /// Only clients that connect to it.
    Direct,
    /// Also Dovecot's login processes, whose connections it does not see.
    Dovecot,
}

/// The connections of one user to one backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpenConnections {
    /// There is none.
    None,
    /// Some are in use, or are being closed.
    Some,
    /// The backend has not closed this one in time.
    Overdue(LocalTask),
}

/// A connection whose close this process cannot see any more.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GivenUpConnection {
    /// The backend.
    pub backend: BackendId,
    /// The user's hash and name. `None`: any user of the backend may have had one.
    pub user: Option<(UserHash, Vec<u8>)>,
    /// Why it was given up.
    pub doubt: Doubt,
}

/// What a backend's `who` has shown of one user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserListing {
    /// When the `who` was sent.
    pub asked: Mono,
    /// `None`: it lacks the user.
    pub processes: Option<UserProcesses>,
}

/// The connections of this process to backends, as the ring sees them. No method waits.
pub trait BackendConnections {
    /// Whom this process serves.
    fn clientele(&self) -> Clientele;

    /// The logins, sessions and tasks of a user at a backend, and what is left of ended ones. A connection that is
    /// missing here was closed, or is in the next [`BackendConnections::take_given_up`].
    fn open_connections(&self, user: UserHash, backend: BackendId) -> OpenConnections;

    /// Whether any user has [`BackendConnections::open_connections`] at a backend.
    fn has_connections_at(&self, backend: BackendId) -> bool;

    /// The connections that were given up since the last call. `with_overdue`: also those that are still open, since this
    /// process is about to end.
    fn take_given_up(&mut self, with_overdue: bool) -> Vec<GivenUpConnection>;

    /// An operator says that a backend is switched off, so its present connections have no process.
    fn backend_is_off(&mut self, backend: BackendId);

    /// Whether the doveadm port of a backend is configured.
    fn has_doveadm_at(&self, backend: BackendId) -> bool;

    /// Whether the doveadm port of a backend is configured, and is not known to fail.
    fn can_kick_at(&self, backend: BackendId) -> bool;

    /// The answer to a new `who`, which disturbs nobody. `None`: it has failed.
    fn look_at(&mut self, user: UserHash, backend: BackendId) -> Poll<Option<UserListing>>;

    /// Has a backend end the processes of a user, if that is possible within a second. Returns the last `who` since the
    /// calls began.
    fn kick_at(&mut self, user: UserHash, backend: BackendId) -> Option<UserListing>;

    /// What a backend's `who` shows of a user whose sessions at Dovecot's login processes were ended. If the calls go on
    /// for longer than a backend may take for a close, the user's connection is given up.
    ///
    /// | result | `who` |
    /// |---|---|
    /// | [`Closure::Open`] | lists the user, or is under way |
    /// | [`Closure::Watched`] | has lacked the user, or has timed out. The first timeout gives all connections there up |
    /// | [`Closure::Free`] | has failed otherwise, and may work at another proxy |
    fn watch_at(&mut self, user: UserHash, backend: BackendId) -> Closure;

    /// The users in a backend's `who` that was sent at `since` or later. Those who have their entry there may be missing.
    /// `None`: there is no such answer yet, and the backend is asked.
    fn take_listed_users(&mut self, backend: BackendId, since: Mono) -> Option<Vec<UserHash>>;
}

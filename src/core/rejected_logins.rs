//! The latest logins that each backend has rejected. They show a passdb that has lost its users, or a hung mount whose
//! stuck processes have filled each user's session limit.
//!
//! The phone of a closed account is rejected too, all night. So each login has the time since which its user has failed.
//! If another user has logged in at the backend after that time, the fault is the account's.

use std::collections::BTreeMap;
use std::net::IpAddr;

use homing_wire::identity::BackendId;
use homing_wire::outcomes::{RejectedLogin, SILENT_WINDOW, WINDOW};

use crate::Mono;
use crate::outcomes::MAX_BACKENDS;

/// This many rejected users, each at another address, are more than a few devices with an old password.
pub const FEWEST_REJECTED: usize = 5;

/// This many failing users confirm a check's failure. One or two may have mistyped their passwords.
pub const FEWEST_FAILING: usize = 3;

/// A failed login.
#[derive(Clone, Copy, Debug)]
pub struct FailedLogin {
    /// The hash by which the user is sampled.
    pub user: u32,
    /// The client's IPv4 address, or its IPv6 /64.
    pub network: IpAddr,
    /// When the login has failed.
    pub at: Mono,
    /// The first rejection after the user's last login, or `at` if there was none.
    pub first: Mono,
    /// The user had too many sessions.
    pub is_at_limit: bool,
}

impl FailedLogin {
    /// A user's first failure, for another reason than a session limit.
    pub fn new(user: u32, network: IpAddr, at: Mono) -> FailedLogin {
        FailedLogin {
            user,
            network,
            at,
            first: at,
            is_at_limit: false,
        }
    }

    /// Whether the user has only begun to fail after the backend's `last_login`, so that the backend may be at fault.
    pub fn began_after(&self, last_login: Option<Mono>) -> bool {
        Some(self.first) >= last_login
    }

    /// The login at this backend, as the verdict gets it.
    pub(crate) fn reported(&self, backend: BackendId, now: Mono) -> RejectedLogin {
        RejectedLogin {
            backend,
            user: self.user,
            network: self.network,
            age: self.age(now),
            rejected_for_ms: now.duration_since(self.first).as_millis() as u64,
            is_at_limit: self.is_at_limit,
        }
    }

    fn age(&self, now: Mono) -> u64 {
        now.duration_since(self.at).as_secs()
    }
}

/// The latest failures at one backend, the newest first.
#[derive(Debug, Default)]
struct Latest {
    /// Up to [`FEWEST_REJECTED`] rejections. No two of them share a user or a network, so an office or a device that
    /// retries displaces nobody else.
    rejections: Vec<FailedLogin>,
    /// Up to [`FEWEST_FAILING`] rejections and faults of distinct users. All may come from one webmail server.
    failures: Vec<FailedLogin>,
}

/// A few failed logins for each backend.
#[derive(Debug, Default)]
pub struct RejectedLogins(BTreeMap<BackendId, Latest>);

impl RejectedLogins {
    /// Notes that `backend` has rejected a login. At a session limit it has accepted the password, so
    /// [`RejectedLogins::failing`] does not return that login.
    pub fn record(&mut self, backend: BackendId, login: FailedLogin) {
        if !login.is_at_limit {
            self.record_fault(backend, login);
        }
        if let Some(Latest { rejections, .. }) = self.latest(backend) {
            rejections.retain(|other| other.user != login.user && other.network != login.network);
            rejections.truncate(FEWEST_REJECTED - 1);
            rejections.insert(0, login);
        }
    }

    /// Notes that a login has failed by a fault of `backend`. Only [`RejectedLogins::failing`] returns it.
    pub fn record_fault(&mut self, backend: BackendId, login: FailedLogin) {
        if let Some(Latest { failures, .. }) = self.latest(backend) {
            failures.retain(|other| other.user != login.user);
            failures.truncate(FEWEST_FAILING - 1);
            failures.insert(0, login);
        }
    }

    /// `None`: there is no room for another backend.
    fn latest(&mut self, backend: BackendId) -> Option<&mut Latest> {
        let has_room = self.0.len() < MAX_BACKENDS || self.0.contains_key(&backend);
        has_room.then(|| self.0.entry(backend).or_default())
    }

    /// Forgets all logins at a backend.
    pub fn forget(&mut self, backend: BackendId) {
        self.0.remove(&backend);
    }

    /// Up to [`FEWEST_FAILING`] logins within [`WINDOW`], of distinct users who began to fail after `last_login`.
    pub fn failing(
        &self,
        backend: BackendId,
        last_login: Option<Mono>,
        now: Mono,
    ) -> Vec<FailedLogin> {
        let failures = self
            .0
            .get(&backend)
            .into_iter()
            .flat_map(|latest| &latest.failures);
        failures
            .filter(|login| login.age(now) < WINDOW && login.began_after(last_login))
            .copied()
            .collect()
    }

    /// Returns the rejections within [`SILENT_WINDOW`], and forgets older logins.
    pub fn recent(&mut self, now: Mono) -> Vec<RejectedLogin> {
        let is_recent = |login: &FailedLogin| login.age(now) < SILENT_WINDOW;
        let mut logins = Vec::new();
        self.0.retain(|&backend, latest| {
            latest.rejections.retain(is_recent);
            logins.extend(latest.rejections.iter().map(|it| it.reported(backend, now)));
            !latest.rejections.is_empty() || latest.failures.iter().any(is_recent)
        });
        logins
    }
}

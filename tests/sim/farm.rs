//! The backends as they really are: their services, the network to them, and their power switches.

use std::collections::{BTreeMap, BTreeSet};

use homing_core::health::Plan;
use homing_wire::identity::BackendId;

use crate::ordinary_days::OrdinaryEvent;
use crate::sickness::Sickness;
use crate::world::World;

/// The name of the check that logs in and opens INBOX.
pub const LOGIN_CHECK: &str = "login";

/// What is wrong with a backend itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// All ports refuse connections.
    Stopped,
    /// The kernel accepts connections, and no process responds.
    Frozen,
    /// The port of this protocol refuses connections.
    ServiceStopped(&'static str),
    /// IMAP greets no new client. With sessions the backend is full, and without any its login service is dead.
    NoGreeting,
    /// IMAP greets, and has no process for a new session.
    SessionLimit,
}

/// What is wrong with a backend's mount. Logins succeed all the same, and no command of a session does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mount {
    Lost,
    Hung,
}

/// What becomes of a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Response {
    Greeting,
    Refused,
    /// The connection is accepted, and no greeting comes.
    Silence,
    /// No packet comes back.
    Unreachable,
    /// The backend greets, and rejects the password.
    Rejection,
    /// The backend greets, and closes the connection at the login.
    Closed,
    /// The backend accepts the login, and does not open INBOX.
    NoInbox(Mount),
}

/// By default every backend works for every proxy.
#[derive(Debug, Default)]
pub struct Farm {
    pub defects: BTreeMap<BackendId, Defect>,
    /// The paths from a proxy to a backend on which packets vanish, with the sessions that probes have ended there.
    pub cut: BTreeMap<(usize, BackendId), usize>,
    /// The backends whose fence command fails.
    pub unfenceable: BTreeSet<BackendId>,
    /// The backends for which the fence command has succeeded, or was overruled, since they last came up.
    pub fenced: BTreeSet<BackendId>,
    /// The proxies that have had a reason to vote against a backend since the tier was last at rest.
    pub accusers: BTreeMap<BackendId, BTreeSet<usize>>,
    pub mounts: BTreeMap<BackendId, Mount>,
    /// The backends that reject all users, and the account of the check.
    pub empty_passdbs: BTreeSet<BackendId>,
    /// The backends that reject the account of the check, and no user.
    pub expired_accounts: BTreeSet<BackendId>,
    /// Why no fence command may run now.
    pub harmless_event: Option<OrdinaryEvent>,
    /// The backend that may be fenced all the same, since it has really failed.
    pub broken: Option<BackendId>,
    /// The backends whose drain an operator has ordered at some time.
    pub drains: BTreeSet<BackendId>,
    /// The backends that have not worked since they have failed together with another.
    pub failed_together: BTreeSet<BackendId>,
    /// No judge follows why backends fail, so health may take any down.
    pub accepts_any_verdict: bool,
    /// The proxy that gets no clients.
    pub witness: Option<usize>,
    /// The proxy that half works, from its start to the end.
    pub sick: Option<(usize, Sickness)>,
}

impl Farm {
    pub fn sickness(&self, n: usize) -> Option<Sickness> {
        let (sick, sickness) = self.sick?;
        (sick == n).then_some(sickness)
    }

    /// Whether the packets of a proxy vanish on their way to a backend.
    pub fn is_cut(&self, n: usize, backend: BackendId) -> bool {
        self.cut.contains_key(&(n, backend)) || self.sickness(n) == Some(Sickness::NoRoute)
    }

    pub fn response(&self, n: usize, backend: BackendId, protocol: &str) -> Response {
        match self.defects.get(&backend) {
            _ if self.is_cut(n, backend) => Response::Unreachable,
            Some(Defect::Stopped) => Response::Refused,
            Some(Defect::ServiceStopped(stopped)) if *stopped == protocol => Response::Refused,
            Some(Defect::Frozen) => Response::Silence,
            Some(Defect::NoGreeting) if protocol == "imap" => Response::Silence,
            _ => Response::Greeting,
        }
    }

    /// What becomes of a user's login. All simulated sessions are IMAP.
    pub fn login(&self, n: usize, backend: BackendId) -> Response {
        match self.response(n, backend, "imap") {
            Response::Greeting if self.empty_passdbs.contains(&backend) => Response::Rejection,
            Response::Greeting if self.defects.get(&backend) == Some(&Defect::SessionLimit) => {
                Response::Closed
            }
            response => response,
        }
    }

    pub fn accepts_login(&self, n: usize, backend: BackendId) -> bool {
        self.login(n, backend) == Response::Greeting
    }

    /// What becomes of a probe. `Greeting`: it passes.
    pub fn probe(&self, n: usize, backend: BackendId, check: &Plan) -> Response {
        if check.name != LOGIN_CHECK {
            return self.response(n, backend, check.protocol);
        }
        match (self.login(n, backend), self.mounts.get(&backend)) {
            (Response::Greeting | Response::Closed, _)
                if self.expired_accounts.contains(&backend) =>
            {
                Response::Rejection
            }
            (Response::Greeting, Some(mount)) => Response::NoInbox(*mount),
            (response, _) => response,
        }
    }

    /// Whether the sessions at a backend get responses to their commands.
    pub fn completes_commands(&self, backend: BackendId) -> bool {
        self.defects.get(&backend) != Some(&Defect::Frozen) && !self.mounts.contains_key(&backend)
    }

    pub fn repair(&mut self, backend: BackendId) {
        self.defects.remove(&backend);
        self.cut.retain(|(_, other), _| *other != backend);
    }
}

impl World {
    /// The numbers of a proxy's sessions at a backend.
    pub fn sessions_at(&self, n: usize, backend: BackendId) -> impl Iterator<Item = u64> {
        let sessions = self.sessions.iter();
        sessions
            .filter(move |(_, session)| session.at.node == n && session.backend == backend)
            .map(|(id, _)| *id)
    }

    /// The backend's processes die.
    pub fn end_sessions_at(&mut self, backend: BackendId) {
        self.sessions
            .retain(|_, session| session.backend != backend);
        self.end_processes_at(backend, true);
    }

    /// The proxies that have a process.
    pub fn running_proxies(&self) -> impl Iterator<Item = usize> {
        (0..self.options.proxies).filter(|&n| self.nodes[n].process.is_some())
    }

    pub fn majority(&self) -> usize {
        self.options.proxies / 2 + 1
    }
}

//! The backends as they really are: their services, the network to them, and their power switches.

use std::collections::{BTreeMap, BTreeSet};

use homing_wire::health::UserLogins;
use homing_wire::identity::BackendId;

use crate::ordinary_days::OrdinaryEvent;
use crate::sickness::Sickness;
use crate::world::World;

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
    /// The passdb rejects all users, and the account of the IMAP check.
    PassdbEmpty,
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
    /// The backends that reject the account of the IMAP check, and no user.
    pub expired_accounts: BTreeSet<BackendId>,
    /// Why no fence command may run now.
    pub harmless_event: Option<OrdinaryEvent>,
    /// The backend that an operator has drained, and that has no session left.
    pub drained: Option<BackendId>,
    /// The backends that have not worked since they have failed together with another.
    pub failed_together: BTreeSet<BackendId>,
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
            Some(Defect::PassdbEmpty) if protocol == "imap" => Response::Rejection,
            _ => Response::Greeting,
        }
    }

    /// All simulated sessions are IMAP.
    pub fn accepts_login(&self, n: usize, backend: BackendId) -> bool {
        self.response(n, backend, "imap") == Response::Greeting
    }

    /// What a proxy sees of logins. At a sound backend that is the worst case: nobody comes but one user with a typo.
    pub fn user_logins(&self, n: usize, backend: BackendId) -> UserLogins {
        let failing = match self.response(n, backend, "imap") {
            _ if self.witness == Some(n) => 0,
            Response::Greeting => 1,
            _ => 3,
        };
        UserLogins {
            has_success: false,
            failing: (0..failing).collect(),
        }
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
    }

    /// The proxies that have a process.
    pub fn running_proxies(&self) -> impl Iterator<Item = usize> {
        (0..self.options.proxies).filter(|&n| self.nodes[n].process.is_some())
    }

    pub fn majority(&self) -> usize {
        self.options.proxies / 2 + 1
    }
}

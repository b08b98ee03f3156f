//! Whether what came back is right, and where the users are.

use std::sync::Arc;

use ahash::{HashMap, RandomState};
use serde::Serialize;

use crate::credentials::Names;
use crate::placements::Sighting;
use crate::plan::Plan;
use crate::team::Team;

/// What went wrong, by kind. Everything here makes a run fail.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Errors {
    /// `user=` is missing or is not the user that was asked for.
    pub wrong_user: u64,
    /// The user was on another backend before.
    pub other_backend: u64,
    /// No `host=`: a login process would not know where to go.
    pub no_host: u64,
    /// A reply to nothing that was asked, or a second one.
    pub unknown_id: u64,
    /// A line that is no reply.
    pub malformed: u64,
    /// The director gave a temporary failure.
    pub temporary_failure: u64,
    /// A login was refused that should have succeeded, or that auth had not refused.
    pub refused: u64,
    /// The director closed a connection, or broke it, with requests on it.
    pub disconnected: u64,
    /// A connection could not be made or finished in the midst of the run.
    pub not_connected: u64,
    /// No reply came before the run ended.
    pub unanswered: u64,
    /// A mail session's login took longer than a client waits.
    pub timed_out: u64,
    /// A login with a wrong password succeeded.
    pub wrong_password_taken: u64,
}

impl Errors {
    /// Name and number of each kind.
    pub fn by_kind(&self) -> [(&'static str, u64); 12] {
        [
            ("wrong user", self.wrong_user),
            ("other backend", self.other_backend),
            ("no host", self.no_host),
            ("unknown id", self.unknown_id),
            ("malformed reply", self.malformed),
            ("temporary failure", self.temporary_failure),
            ("refused", self.refused),
            ("disconnected", self.disconnected),
            ("not connected", self.not_connected),
            ("unanswered", self.unanswered),
            ("timed out", self.timed_out),
            ("wrong password accepted", self.wrong_password_taken),
        ]
    }

    fn add(&mut self, other: &Self) {
        self.wrong_user += other.wrong_user;
        self.other_backend += other.other_backend;
        self.no_host += other.no_host;
        self.unknown_id += other.unknown_id;
        self.malformed += other.malformed;
        self.temporary_failure += other.temporary_failure;
        self.refused += other.refused;
        self.disconnected += other.disconnected;
        self.not_connected += other.not_connected;
        self.unanswered += other.unanswered;
        self.timed_out += other.timed_out;
        self.wrong_password_taken += other.wrong_password_taken;
    }

    /// The sum of all errors.
    pub fn total(&self) -> u64 {
        self.by_kind().iter().map(|(_, count)| count).sum()
    }
}

/// One backend, as seen in replies.
#[derive(Clone, Debug, Serialize)]
pub struct Backend {
    /// The backend's address, as the director gave it.
    pub host: String,
    /// Users whose last reply named it, in the whole run.
    pub users: u64,
    /// Replies that named it, to logins that began in the measured part.
    pub lookups: u64,
}

/// A backend that this thread has seen.
struct SeenBackend {
    number: u16,
    lookups: u64,
}

/// Checks the replies of one thread.
pub(crate) struct Checker {
    pub(crate) errors: Errors,
    /// Logins of the measured part that were refused as the plan wanted.
    pub(crate) refused_as_planned: u64,
    /// Refusals in the whole run that were found to be auth's.
    refusals_excused: u64,
    /// Logins that the stub auth server, or the generator in auth's place, has refused: this many refusals are not the target's.
    pub(crate) refused_by_auth: u64,
    names: Names,
    expect_host: bool,
    any_user: bool,
    /// A change of backend is no error.
    may_move: bool,
    team: Arc<Team>,
    backends: HashMap<Box<[u8]>, SeenBackend>,
    users_seen: u64,
    users_moved: u64,
}

impl Checker {
    pub(crate) fn new(plan: &Plan, team: &Arc<Team>) -> Self {
        Self {
            errors: Errors::default(),
            refused_as_planned: 0,
            refusals_excused: 0,
            refused_by_auth: 0,
            names: Names::new(plan),
            expect_host: plan.expects_host(),
            any_user: plan.any_reply_user,
            may_move: plan.session.recovery.is_some(),
            team: Arc::clone(team),
            backends: HashMap::with_hasher(RandomState::with_seeds(1, 2, 3, 4)),
            users_seen: 0,
            users_moved: 0,
        }
    }

    /// A successful reply to a question for `user`; `counts` if that was asked in the measured part.
    pub(crate) fn found(
        &mut self,
        user: u32,
        name: Option<&[u8]>,
        host: Option<&[u8]>,
        counts: bool,
    ) {
        if name != Some(self.names.of(user)) && !(self.any_user && name.is_some()) {
            self.errors.wrong_user += 1;
            return; // no matter who was answered for, it says nothing about this user's backend
        }
        self.entered(user, host, counts);
    }

    /// A mail session began; `host` is where, if its backend said it.
    pub(crate) fn entered(&mut self, user: u32, host: Option<&[u8]>, counts: bool) {
        match host {
            Some(host) => self.placed(user, host, u64::from(counts)),
            None if self.expect_host => self.errors.no_host += 1,
            None => {}
        }
    }

    /// A login was refused; `wrong` if it had a wrong password.
    pub(crate) fn refused(&mut self, wrong: bool, counts: bool) {
        if !wrong && self.refusals_excused >= self.refused_by_auth {
            self.errors.refused += 1;
            return;
        }
        self.refusals_excused += u64::from(!wrong);
        self.refused_as_planned += u64::from(counts);
    }

    /// The user's name.
    pub(crate) fn name_of(&mut self, user: u32) -> &[u8] {
        self.names.of(user)
    }

    fn placed(&mut self, user: u32, host: &[u8], lookups: u64) {
        let Some(backend) = self.number_of(host, lookups) else {
            self.errors.malformed += 1; // 16,382 backends: these are not addresses
            return;
        };
        match self.team.placements.record(user, backend) {
            Sighting::SameBackend => {}
            Sighting::NewUser => self.users_seen += 1,
            moved => {
                self.users_moved += u64::from(moved == Sighting::FirstMove);
                self.errors.other_backend += u64::from(!self.may_move);
            }
        }
    }

    fn number_of(&mut self, host: &[u8], lookups: u64) -> Option<u16> {
        if let Some(backend) = self.backends.get_mut(host) {
            backend.lookups += lookups;
            return Some(backend.number);
        }
        let number = self.team.placements.number_of(host)?;
        self.backends
            .insert(host.into(), SeenBackend { number, lookups });
        Some(number)
    }

    /// Adds what another thread has found.
    pub(crate) fn add(&mut self, other: &Self) {
        self.errors.add(&other.errors);
        self.refused_as_planned += other.refused_as_planned;
        self.users_seen += other.users_seen;
        self.users_moved += other.users_moved;
        for (host, backend) in &other.backends {
            self.number_of(host, backend.lookups);
        }
    }

    /// Users that were answered with a backend, and those among them that had more than one.
    pub(crate) fn users(&self) -> (u64, u64) {
        (self.users_seen, self.users_moved)
    }

    /// Users whose backend could be compared with an earlier one.
    pub(crate) fn users_seen_twice(&self) -> u64 {
        self.team.placements.users_seen_twice()
    }

    /// Users and lookups by backend, in the order of their addresses.
    pub(crate) fn backends(&self) -> Vec<Backend> {
        let users = self.team.placements.users_by_backend();
        let backends = self.backends.iter().map(|(host, seen)| Backend {
            host: String::from_utf8_lossy(host).into_owned(),
            users: users[usize::from(seen.number)],
            lookups: seen.lookups,
        });
        let mut backends: Vec<_> = backends.collect();
        backends.sort_by_cached_key(|backend| {
            (
                backend.host.parse::<std::net::IpAddr>().ok(),
                backend.host.clone(),
            )
        });
        backends
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_of_wrong_reply_is_told_apart() {
        let plan = Plan {
            prefix: "u".to_owned(),
            users: crate::plan::Users::New { first: 5 },
            ..Plan::new(crate::plan::Target::Login("/a".into()))
        };
        let mut checker = Checker::new(&plan, &Arc::new(Team::new(1)));
        checker.found(5, Some(b"u5"), Some(b"10.0.0.10"), true);
        checker.found(6, Some(b"u6"), Some(b"10.0.0.9"), true);
        checker.found(5, Some(b"u5"), Some(b"10.0.0.10"), true);
        assert_eq!(checker.errors, Errors::default());
        checker.found(5, Some(b"u6"), Some(b"10.0.0.10"), true);
        checker.found(5, None, Some(b"10.0.0.10"), true);
        checker.found(5, Some(b"u5"), None, true);
        checker.found(5, Some(b"u5"), Some(b"10.0.0.9"), true);
        checker.found(5, Some(b"u5"), Some(b"10.0.0.10"), true);
        checker.errors.temporary_failure += 1;
        checker.refused_by_auth = 1;
        checker.refused(false, true);
        assert_eq!((checker.refused_as_planned, checker.errors.refused), (1, 0));
        checker.refused(false, true);
        let errors = Errors {
            wrong_user: 2,
            no_host: 1,
            other_backend: 2,
            temporary_failure: 1,
            refused: 1,
            ..Errors::default()
        };
        assert_eq!(checker.errors, errors);
        assert_eq!(errors.total(), 7);
        assert_eq!((checker.users(), checker.users_seen_twice()), ((2, 1), 1));
        let hosts: Vec<_> = checker.backends();
        let hosts: Vec<_> = hosts
            .iter()
            .map(|b| (b.host.as_str(), b.users, b.lookups))
            .collect();
        assert_eq!(hosts, [("10.0.0.9", 1, 2), ("10.0.0.10", 1, 3)]);
    }
}

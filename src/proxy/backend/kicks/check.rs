//! The thread `doveadm-check`, which logs in at each backend's doveadm port, so that a fault shows before a kick needs
//! the port. Only operators get the results: the backend's users are served all the same.

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Weak};
use std::time::Duration;

use homing_core::Mono;
use homing_core::snapshot::Snapshot;
use homing_dial::backend::{UpstreamError, inquire_all};
use homing_mail::doveadm::{DoveadmError, DoveadmReply, UserList};
use homing_mail::log::shown;
use homing_os::clock::{self, nanos};
use homing_os::sandbox::{self, Files};
use homing_os::threads::{self, Cpus};
use homing_os::wiping_allocator::wipe_freed_memory;
use homing_user_table::UserTable;
use homing_wire::identity::{BackendId, BackendService};

use super::places::Places;
use super::returns::tag_of;
use super::round::RoundError;
use super::{BackendKicks, DoveadmAccess};
use crate::backend::in_service::backends_in_service;
use crate::backend::probed::{PROBE_TIMEOUT, ProbeFailure, Probed};
use crate::registry::Registry;

/// The time between checks of a port that works. Each costs the backend a process.
const INTERVAL: Duration = Duration::from_secs(60);
/// The time between checks of a closed port, which cost nothing. The thread wakes this often.
const CLOSED_INTERVAL: Duration = Duration::from_secs(2);
/// A failure is reported when it has lasted for this long, so a restart of Dovecot is not. A port that responds wrongly
/// is checked this often, since it logs each attempt.
const LASTING: Duration = Duration::from_secs(10);
/// Logins in progress at a time. Each takes a descriptor.
const AT_ONCE: usize = 64;
/// The same for lists of users, which take megabytes at a large backend.
const LISTS_AT_ONCE: usize = 16;
/// Most users of a backend that are reported as unassigned.
const MAX_UNASSIGNED: usize = 100;

const NO_PASSWORD: &str = "there is no password: set doveadm_backend_password_file to a file that Homing can read, and reload";

/// Finds the unassigned users in a backend's list.
type Compare<'a> = &'a dyn Fn(BackendId, &UserList) -> Vec<String>;

impl DoveadmAccess {
    /// Logs in at those of `backends` that have a port. With `compare` it also asks for their users.
    /// Blocks for some seconds.
    ///
    /// # Errors
    /// Out of descriptors or memory: nothing is known of the backends.
    fn probe(
        &self,
        backends: &[BackendId],
        snapshot: &Snapshot,
        compare: Option<Compare<'_>>,
    ) -> io::Result<Vec<Probed>> {
        let at_once = compare.map_or(AT_ONCE, |_| LISTS_AT_ONCE);
        let without_password = backends.iter().filter_map(|&backend| {
            let port = self.port_without_password(tag_of(backend, snapshot)?)?;
            let result = Probed {
                address: BackendService::new(backend, port),
                protocol: "doveadm",
                failure: Some(ProbeFailure::Response(NO_PASSWORD.to_owned())),
                unassigned_users: Vec::new(),
            };
            Some((backend, result))
        });
        let mut probed = BTreeMap::from_iter(without_password);
        // Each backend with its attempt. One returns to the list for each of its few passwords at most.
        let mut waiting = Vec::from_iter(backends.iter().map(|&backend| (backend, 0)));
        while !waiting.is_empty() {
            let batch = waiting.split_off(waiting.len().saturating_sub(at_once));
            let dials = batch.into_iter().filter_map(|(backend, attempt)| {
                let dial = self
                    .dial(backend, tag_of(backend, snapshot)?, snapshot)
                    .ok()?;
                let address = BackendService::new(backend, dial.plan.port);
                let client = match compare {
                    Some(_) => dial.client,
                    None => dial.client.for_commands(),
                };
                Some((address, (client.at_attempt(attempt), dial.plan)))
            });
            let (addresses, inquiries): (Vec<_>, Vec<_>) = dials.unzip();
            let results = inquire_all(inquiries, self.dialer(snapshot), PROBE_TIMEOUT)?;
            for (address, result) in addresses.into_iter().zip(results) {
                let mut unassigned_users = Vec::new();
                let failure = match result {
                    Ok((Ok(reply), _)) => {
                        if let (DoveadmReply::Users(list), Some(compare)) = (reply, compare) {
                            unassigned_users = compare(address.id(), &list);
                        }
                        None
                    }
                    Ok((Err(DoveadmError::NextPassword(attempt)), _)) => {
                        waiting.push((address.id(), attempt));
                        continue;
                    }
                    Ok((Err(error), _)) => Some(ProbeFailure::Response(error.to_string())),
                    Err(UpstreamError::Closed) if compare.is_some() => {
                        Some(ProbeFailure::Response(RoundError::Closed.to_string()))
                    }
                    Err(error) => Some(error.into()),
                };
                let result = Probed {
                    address,
                    protocol: "doveadm",
                    failure,
                    unassigned_users,
                };
                probed.insert(address.id(), result);
            }
        }
        Ok(probed.into_values().collect())
    }
}

impl BackendKicks {
    /// Logs in at the doveadm ports of all backends in service now. With a `registry` it also compares their users
    /// with the user table. Blocks for some seconds.
    ///
    /// # Errors
    /// Out of descriptors or memory: nothing is known of the backends.
    pub fn probe(
        &self,
        user_table: &UserTable,
        registry: Option<&Registry>,
    ) -> io::Result<Vec<Probed>> {
        let snapshot = user_table.snapshot();
        let backends = backends_in_service(user_table, &snapshot);
        let Some(access) = self.access() else {
            return Ok(Vec::new());
        };
        let Some(registry) = registry else {
            return access.probe(&backends, &snapshot, None);
        };
        let compare = |backend, list: &UserList| {
            let places = Places {
                registry,
                user_table,
                snapshot: user_table.snapshot(),
                backend,
                tag: tag_of(backend, &snapshot).unwrap_or_default(),
            };
            let unassigned = list.names().filter(|name| places.is_unassigned(name));
            unassigned.take(MAX_UNASSIGNED).map(shown).collect()
        };
        access.probe(&backends, &snapshot, Some(&compare))
    }

    /// The doveadm ports whose checks have been failing for some time.
    pub fn failing_ports(&self) -> Arc<Vec<Probed>> {
        self.failing_ports.load_full()
    }
}

/// Starts the thread, which lasts as long as the process.
///
/// # Errors
/// Out of threads.
pub(super) fn start(kicks: &Arc<BackendKicks>, user_table: &Arc<UserTable>) -> io::Result<()> {
    let (kicks, user_table) = (Arc::downgrade(kicks), Arc::clone(user_table));
    let work = move || {
        wipe_freed_memory();
        sandbox::confine(Files::None, None);
        let mut checks = PortChecks::default();
        while let Some(kicks) = kicks.upgrade() {
            std::thread::sleep(CLOSED_INTERVAL);
            checks.run(kicks.access().as_ref(), &user_table);
            kicks.failing_ports.store(Arc::new(checks.lasting()));
        }
    };
    threads::spawn("doveadm-check", Cpus::All, work).map(drop)
}

/// The last check of one port.
struct LastCheck {
    probed: Probed,
    at: Mono,
    /// When the first of the checks began that have all passed, or all failed.
    since: Mono,
}

impl LastCheck {
    fn next(before: Option<&LastCheck>, probed: Probed, at: Mono) -> LastCheck {
        let is_same =
            |before: &&LastCheck| before.probed.failure.is_some() == probed.failure.is_some();
        let since = before.filter(is_same).map_or(at, |before| before.since);
        LastCheck { probed, at, since }
    }

    fn is_due(&self, now: Mono) -> bool {
        let interval = match self.probed.failure {
            None => INTERVAL,
            Some(ProbeFailure::Connect(_)) => CLOSED_INTERVAL,
            Some(ProbeFailure::Response(_) | ProbeFailure::Untrusted(_)) => LASTING,
        };
        now.since(self.at) >= nanos(interval)
    }

    fn lasting_failure(&self) -> Option<&ProbeFailure> {
        let is_lasting = self.at.since(self.since) >= nanos(LASTING);
        self.probed.failure.as_ref().filter(|_| is_lasting)
    }
}

#[derive(Default)]
struct PortChecks {
    last: BTreeMap<BackendId, LastCheck>,
    /// The settings of the last checks. After a reload all ports are due.
    access: Weak<DoveadmAccess>,
}

impl PortChecks {
    fn run(&mut self, access: Option<&Arc<DoveadmAccess>>, user_table: &UserTable) {
        let Some(access) = access else {
            return self.last.clear();
        };
        let before = std::mem::replace(&mut self.access, Arc::downgrade(access));
        let is_reloaded = !before.ptr_eq(&self.access);
        let (snapshot, now) = (user_table.snapshot(), clock::mono());
        let mut earlier = std::mem::take(&mut self.last);
        let mut due = Vec::new();
        for backend in backends_in_service(user_table, &snapshot) {
            let is_current = |last: &LastCheck| !is_reloaded && !last.is_due(now);
            match earlier.get(&backend).is_some_and(is_current) {
                true => self.last.extend(earlier.remove_entry(&backend)),
                false => due.push(backend),
            }
        }
        // A lack of descriptors says nothing about a backend.
        for probed in access.probe(&due, &snapshot, None).unwrap_or_default() {
            let address = probed.address;
            let before = earlier.get(&address.id());
            let check = LastCheck::next(before, probed, now);
            match (
                before.and_then(LastCheck::lasting_failure),
                check.lasting_failure(),
            ) {
                (None, Some(why)) => {
                    tracing::warn!("the check of doveadm at {address} fails: {why}")
                }
                (Some(_), None) => tracing::info!("the check of doveadm at {address} passes again"),
                _ => {}
            }
            self.last.insert(address.id(), check);
        }
    }

    fn lasting(&self) -> Vec<Probed> {
        let lasting = self
            .last
            .values()
            .filter(|last| last.lasting_failure().is_some());
        lasting.map(|last| last.probed.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a failure is reported after checks at these seconds, with these results.
    fn is_reported(checks: &[(u64, bool)]) -> bool {
        let last = checks.iter().fold(None, |before, &(second, has_passed)| {
            let probed = Probed {
                address: BackendService::new(BackendId::new([192, 0, 2, 1].into()), 24245),
                protocol: "doveadm",
                failure: (!has_passed).then(|| ProbeFailure::Connect("refused".to_owned())),
                unassigned_users: Vec::new(),
            };
            Some(LastCheck::next(
                before.as_ref(),
                probed,
                Mono(second * Mono::SECOND),
            ))
        });
        last.is_some_and(|last| last.lasting_failure().is_some())
    }

    #[test]
    fn only_a_failure_that_lasts_is_reported() {
        assert!(is_reported(&[(0, true), (60, false), (70, false)]));
        assert!(!is_reported(&[(0, true), (60, false), (68, false)]));
        assert!(!is_reported(&[(0, false), (8, true), (68, false)]));
        assert!(!is_reported(&[(0, false), (10, false), (12, true)]));
    }
}

//! The locators that this proxy uses, and the backends whose logins wait while one changes.
//!
//! When a record gives a backend another address, each proxy closes the backend and ends its sessions there. It opens
//! the backend when a roll call shows that all others have done so too. The user table is not touched.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use super::record::LocatorRecord;
use crate::Mono;
use crate::locators::{LocatorState, Locators};
use crate::records::RecordKind;
use crate::registry::EndSessions;
use crate::ring::driver::{Event, LocalProxy, LocatorEvent, Table};
use crate::ring::leases::{Barrier, BarrierStart, LOOK, Renewal, RollOutcome, Rule, Situation};
use crate::ring::mesh::Mesh;
use crate::ring::tier::questions::OpenQuestions;
use crate::ring::timers::Timer;
use crate::snapshot_builder::SnapshotBuilder;
use homing_wire::identity::BackendId;

/// A backend whose logins wait at this proxy.
#[derive(Debug)]
struct Closure {
    barrier: Barrier,
    /// False: this proxy has only joined the ring, and its locator is the ring's.
    has_changed: bool,
    /// Sessions at this proxy must still be told to end.
    has_sessions: bool,
    /// The address at which Dovecot's login processes must still be told to end theirs.
    former: Option<IpAddr>,
}

/// What DNS says of the addresses from before this process.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Verification {
    /// DNS gives this backend's address, here or at another proxy.
    Confirmed(BackendId),
    /// DNS here does not give this backend's address.
    Contradicted(BackendId),
    /// DNS seems to be down, so all addresses are used that it has not contradicted.
    TimedOut,
}

/// The addresses of named backends, and the backends that are closed for a change.
#[derive(Debug, Default)]
pub(crate) struct LocatorChanges {
    /// The address of each named backend that has one.
    pub(super) addresses: BTreeMap<BackendId, IpAddr>,
    closed: BTreeMap<BackendId, Closure>,
    /// Backends whose address is from before this process, and may belong to another server by now. True: DNS here
    /// does not give it.
    pub(super) unverified: BTreeMap<BackendId, bool>,
    /// When each backend's address has last changed in this process.
    pub(super) changed: BTreeMap<BackendId, Mono>,
    /// The version of the records that `addresses` follows.
    version: u64,
}

/// The address of each backend by the records. Where two have one address, the later record counts. An address that is
/// itself a backend of the list belongs to no name.
fn addresses(builder: &SnapshotBuilder) -> BTreeMap<BackendId, IpAddr> {
    let mut owners = BTreeMap::new();
    for (backend, record) in LocatorRecord::all(builder.records()) {
        let is_free =
            |address: &IpAddr| builder.backends().find(BackendId::new(*address)).is_none();
        if let Some(address) = record.address.filter(is_free) {
            let claim = (record.stamp, backend);
            let owner = owners.entry(address).or_insert(claim);
            *owner = claim.max(*owner);
        }
    }
    let owners = owners.into_iter();
    owners.map(|(address, claim)| (claim.1, address)).collect()
}

impl LocatorChanges {
    /// Begins with the records of the state file. None of their addresses is used before it is verified.
    pub fn new(start: BarrierStart, builder: &mut SnapshotBuilder) -> LocatorChanges {
        let addresses = addresses(builder);
        let mut changes = LocatorChanges {
            unverified: addresses.keys().map(|backend| (*backend, false)).collect(),
            addresses,
            ..LocatorChanges::default()
        };
        changes.close_all(start);
        builder.set_locators(changes.shown());
        changes
    }

    /// Goes on where the process before an upgrade was, whose records are here already.
    pub fn restore(&mut self, states: &BTreeMap<BackendId, LocatorState>, start: BarrierStart) {
        *self = LocatorChanges::default();
        for (&backend, &state) in states {
            let address = match state {
                LocatorState::Confirmed(address) => Some(address),
                LocatorState::Unchecked(address) => {
                    self.unverified.insert(backend, false);
                    self.check(backend, start);
                    Some(address)
                }
                LocatorState::Changing(address) => {
                    self.close(backend, true, start);
                    address
                }
            };
            self.addresses
                .extend(address.map(|address| (backend, address)));
        }
    }

    pub(super) fn has_closed(&self) -> bool {
        !self.closed.is_empty()
    }

    pub fn awaits_roll_call(&self) -> bool {
        let mut closed = self.closed.values();
        closed.any(|closure| !closure.barrier.is_clear())
    }

    /// Whether proxies that join must keep their named backends closed.
    pub fn is_under_way(&self) -> bool {
        let mut closed = self.closed.values();
        closed.any(|closure| closure.barrier.is_switching())
    }

    /// Whether sessions are left that were not told to end yet.
    pub fn has_sessions(&self) -> bool {
        self.closed.values().any(|closure| closure.has_sessions)
    }

    /// Closes all backends that have a locator. A proxy that starts or rejoins may have missed the beginning of a change.
    pub fn close_all(&mut self, start: BarrierStart) {
        let backends = self.addresses.keys().chain(self.closed.keys());
        for backend in BTreeSet::from_iter(backends.copied()) {
            self.check(backend, start);
        }
    }

    fn check(&mut self, backend: BackendId, start: BarrierStart) {
        let closure = self.closed.entry(backend).or_insert(Closure {
            barrier: Barrier::new(Rule::Join, start, None),
            has_changed: false,
            has_sessions: false,
            former: None,
        });
        closure.barrier = Barrier::new(closure.barrier.rule(), start, None);
    }

    /// The backend is about to get another entry in `addresses`.
    fn close(&mut self, backend: BackendId, is_known: bool, start: BarrierStart) {
        let before = self.closed.remove(&backend);
        let rule = match &before {
            _ if is_known => Rule::Switch,
            Some(closure) => closure.barrier.rule(),
            None => Rule::Join,
        };
        // Nobody was sent to an address that was still being confirmed.
        let untold = before.and_then(|closure| closure.former);
        let closure = Closure {
            barrier: Barrier::new(rule, start, None),
            has_changed: true,
            has_sessions: true,
            former: untold.or(self.addresses.get(&backend).copied()),
        };
        self.closed.insert(backend, closure);
    }

    /// Whether the records have changed since [`LocatorChanges::begin`].
    pub fn is_outdated(&self, builder: &SnapshotBuilder) -> bool {
        self.version != builder.records().version_of(RecordKind::Locator)
    }

    /// Closes the backends whose addresses the records or the list have changed.
    pub fn begin(&mut self, start: BarrierStart, builder: &SnapshotBuilder, mesh: &mut Mesh) {
        self.version = builder.records().version_of(RecordKind::Locator);
        // One that joins cannot tell a new change from one that was confirmed long ago, and asks.
        let is_known = mesh.standing().is_handshaked();
        let after = addresses(builder);
        for backend in BTreeSet::from_iter(self.addresses.keys().chain(after.keys()).copied()) {
            let from = self.addresses.get(&backend).copied();
            let to = after.get(&backend).copied();
            if from == to {
                continue;
            }
            self.close(backend, is_known, start);
            self.changed.insert(backend, start.at);
            if is_known {
                self.unverified.remove(&backend);
            } else if from.is_none() || self.unverified.contains_key(&backend) {
                self.unverified.insert(backend, false);
            }
            mesh.log(Event::Locator(LocatorEvent::Changed { backend, from, to }));
        }
        self.addresses = after;
        self.unverified
            .retain(|backend, _| self.addresses.contains_key(backend));
        self.changed
            .retain(|backend, _| builder.backends().find(*backend).is_some());
    }

    /// Notes which proxies have confirmed each change. `is_ending`: this proxy is still ending sessions.
    pub fn roll_call_is_home(
        &mut self,
        outcome: &RollOutcome,
        renewal: Renewal,
        is_ending: bool,
        mesh: &Mesh,
    ) {
        for closure in self.closed.values_mut() {
            closure.barrier.adopt_switch(outcome);
            let has_joined = mesh.standing().is_handshaked() && !(closure.has_changed && is_ending);
            if closure.barrier.rule() == Rule::Switch || has_joined {
                closure.barrier.roll_call_is_home(outcome, renewal, mesh);
            }
        }
    }

    /// Has the mail proxy end its sessions at the closed backends. Returns the former addresses, at which Dovecot's
    /// login processes must end theirs.
    pub fn end_sessions<T: Table>(&mut self, table: &mut T) -> Vec<(BackendId, IpAddr)> {
        let mut former = Vec::new();
        for (&backend, closure) in &mut self.closed {
            if !closure.has_sessions {
                continue;
            }
            // The process before an upgrade may list more sessions. So this is read first.
            closure.has_sessions = !table.proxy().knows_all_tasks();
            table.proxy().end_sessions(EndSessions::Relocated(backend));
            former.extend(closure.former.take().map(|address| (backend, address)));
        }
        former
    }

    /// Opens the backends whose change is over, and plans the next look at the others. Returns whether any was opened.
    pub fn open(
        &mut self,
        situation: &Situation,
        questions: &mut OpenQuestions,
        mesh: &mut Mesh,
    ) -> bool {
        let now = mesh.now().mono;
        let mut opened: Vec<BackendId> = Vec::new();
        for (&backend, closure) in &mut self.closed {
            let barrier = &mut closure.barrier;
            if barrier.advance(situation) {
                questions.urge_roll_call();
            }
            if barrier.is_clear() && !closure.has_sessions {
                opened.push(backend);
            } else if situation.has_nobody_to_ask || closure.has_sessions {
                mesh.timers_mut().advance(Timer::Locators, now + LOOK);
            } else if let Some(until) = barrier.deadline() {
                mesh.timers_mut().advance(Timer::Locators, until);
            }
        }
        for &backend in &opened {
            let closure = self.closed.remove(&backend);
            let is_news = closure.is_some_and(|closure| closure.has_changed);
            if let Some(&address) = self.addresses.get(&backend).filter(|_| is_news) {
                let event = LocatorEvent::Confirmed { backend, address };
                mesh.log(Event::Locator(event));
            }
        }
        !opened.is_empty()
    }

    /// Ends or hardens the doubt about stored addresses. A contradiction is logged once.
    pub fn verify(&mut self, verification: Verification, mesh: &mut Mesh) {
        match verification {
            Verification::Confirmed(backend) => {
                self.unverified.remove(&backend);
            }
            Verification::Contradicted(backend) => {
                if let Some(&address) = self.addresses.get(&backend)
                    && let Some(is_contradicted) = self.unverified.get_mut(&backend)
                    && !std::mem::replace(is_contradicted, true)
                {
                    mesh.log(Event::Locator(LocatorEvent::Unverified {
                        backend,
                        address,
                    }));
                }
            }
            Verification::TimedOut => self
                .unverified
                .retain(|_, is_contradicted| *is_contradicted),
        }
    }

    /// What a snapshot shows.
    pub fn shown(&self) -> Locators {
        let state = |backend: BackendId| {
            let address = self.addresses.get(&backend).copied();
            let closure = self.closed.get(&backend);
            let is_contradicted = self.unverified.get(&backend).copied();
            match is_contradicted {
                Some(true) => None,
                _ if closure.is_some_and(|closure| closure.has_changed) => {
                    Some(LocatorState::Changing(address))
                }
                None if closure.is_none() => address.map(LocatorState::Confirmed),
                _ => address.map(LocatorState::Unchecked),
            }
        };
        let backends = self.addresses.keys().chain(self.closed.keys());
        backends
            .filter_map(|&backend| Some((backend, state(backend)?)))
            .collect()
    }
}

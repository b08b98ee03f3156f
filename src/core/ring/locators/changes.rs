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
use crate::ring::driver::{Event, LocatorEvent};
use crate::ring::leases::{Barrier, BarrierStart, Renewal, RollOutcome, Rule};
use crate::ring::mesh::Mesh;
use crate::snapshot_builder::SnapshotBuilder;
use homing_wire::identity::BackendId;

/// A backend whose logins wait at this proxy.
#[derive(Debug)]
pub(super) struct Closure {
    pub barrier: Barrier,
    /// False: this proxy has only joined the ring, and its locator is the ring's.
    pub has_changed: bool,
    /// Sessions at this proxy must still be told to end.
    pub has_sessions: bool,
    /// The address at which Dovecot's login processes must still be told to end theirs.
    pub former: Option<IpAddr>,
}

/// See the module's page.
#[derive(Debug, Default)]
pub(crate) struct LocatorChanges {
    /// The address of each named backend that has one.
    pub(super) addresses: BTreeMap<BackendId, IpAddr>,
    pub(super) closed: BTreeMap<BackendId, Closure>,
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
    pub(super) fn restore(
        &mut self,
        states: &BTreeMap<BackendId, LocatorState>,
        start: BarrierStart,
    ) {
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

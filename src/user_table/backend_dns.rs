//! What the thread that looks up named backends exchanges with the threads that connect to them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use parking_lot::Mutex;

use homing_wire::identity::BackendId;

/// Holds only named backends, so a tier of addresses takes no lock here.
#[derive(Debug, Default)]
pub struct BackendDns {
    failed: Mutex<BTreeSet<BackendId>>,
    missing: Mutex<BTreeSet<BackendId>>,
    candidates: Mutex<BTreeMap<BackendId, Option<IpAddr>>>,
}

impl BackendDns {
    /// A connection to this backend has failed. If it is a named one, its name is looked up again soon.
    pub fn connection_failed(&self, backend: BackendId) {
        if backend.is_named() {
            self.failed.lock().insert(backend);
        }
    }

    /// The backends to which a connection has failed since the last call.
    pub fn take_failed(&self) -> BTreeSet<BackendId> {
        std::mem::take(&mut self.failed.lock())
    }

    /// Notes the result of a lookup of a configured backend that waits to join the ring.
    pub fn locate_candidate(&self, backend: BackendId, address: Option<IpAddr>) {
        self.candidates.lock().insert(backend, address);
    }

    /// The last result of [`BackendDns::locate_candidate`]. `None`: no lookup has ended yet.
    pub fn candidate_address(&self, backend: BackendId) -> Option<Option<IpAddr>> {
        self.candidates.lock().get(&backend).copied()
    }

    /// Replaces the backends that are missing from DNS.
    pub fn set_missing(&self, backends: BTreeSet<BackendId>) {
        *self.missing.lock() = backends;
    }

    /// Whether this proxy's last answers from DNS lack the backend.
    pub fn is_missing(&self, backend: BackendId) -> bool {
        backend.is_named() && self.missing.lock().contains(&backend)
    }
}

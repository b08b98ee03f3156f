//! Limits the idle sessions that probes may cost.
//!
//! An idle session outlasts a network outage, but one with unacknowledged data does not: with fencing it ends within
//! seconds. So each probe is charged until the backend's host has acknowledged it, also if its session has ended. A hung
//! process costs nothing, because its kernel still acknowledges.

use std::collections::{BTreeMap, BTreeSet};

use homing_wire::identity::BackendId;

/// The sessions that one proxy may lose at one backend. With two, a single broken connection does not stop the probes.
const SESSIONS: usize = 2;

/// The numbers of the sessions with an unacknowledged probe, at each backend.
#[derive(Debug, Default)]
pub struct ProbeBudget(BTreeMap<BackendId, BTreeSet<u64>>);

impl ProbeBudget {
    /// Charges a probe of this session. `false`: the budget is spent, and nothing may be sent.
    pub fn charge(&mut self, backend: BackendId, session: u64) -> bool {
        let charged = self.0.entry(backend).or_default();
        if charged.len() < SESSIONS {
            charged.insert(session);
        }
        charged.contains(&session)
    }

    /// Whether the probe of this session is not known to have arrived.
    pub fn is_charged(&self, backend: BackendId, session: u64) -> bool {
        self.0
            .get(&backend)
            .is_some_and(|charged| charged.contains(&session))
    }

    /// The backend's host has acknowledged the probe of this session.
    pub fn refund(&mut self, backend: BackendId, session: u64) {
        if let Some(charged) = self.0.get_mut(&backend) {
            charged.remove(&session);
        }
    }

    /// The backend has answered a probe, or accepts connections again.
    pub fn reset(&mut self, backend: BackendId) {
        self.0.remove(&backend);
    }
}

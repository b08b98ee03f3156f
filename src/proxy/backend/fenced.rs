//! The backends at which the fence command has succeeded, and when.
//!
//! Such a host closes no connection and responds to no kick, and its old processes can write no more. So moves need not
//! wait for either. The host may be on again, so this holds only for connections that are older than the command.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};

use homing_core::Mono;
use homing_wire::identity::BackendId;
use parking_lot::Mutex;

/// Most remembered backends. The moves of one that is forgotten only wait as they do without a fence command.
const MAX_BACKENDS: usize = 1024;

/// When the last successful fence command of each backend began.
#[derive(Default)]
pub struct FencedBackends {
    began: Mutex<BTreeMap<BackendId, Mono>>,
    /// The latest of these times, so that newer connections take no lock.
    latest: AtomicU64,
}

impl FencedBackends {
    /// Notes the success of a command that has not run before `began`, or an operator's word that the backend is off.
    pub fn record(&self, backend: BackendId, began: Mono) {
        let mut times = self.began.lock();
        if times.len() >= MAX_BACKENDS {
            times.pop_first();
        }
        let time = times.entry(backend).or_default();
        *time = began.max(*time);
        self.latest.fetch_max(began.0, Ordering::Relaxed);
    }

    /// Whether a command has stopped the process behind a connection that was established at `connected`.
    #[inline]
    pub(crate) fn has_stopped(&self, backend: BackendId, connected: Mono) -> bool {
        connected.0 < self.latest.load(Ordering::Relaxed)
            && self
                .began
                .lock()
                .get(&backend)
                .is_some_and(|began| connected < *began)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_stops_only_the_older_connections_of_its_backend() {
        let [first, second, third] = [1, 2, 3].map(|host| BackendId::from([192, 0, 2, host]));
        let fenced = FencedBackends::default();
        fenced.record(first, Mono(10));
        fenced.record(first, Mono(0));
        fenced.record(second, Mono(20));
        assert!(fenced.has_stopped(first, Mono(9)));
        assert!(!fenced.has_stopped(first, Mono(10)));
        assert!(!fenced.has_stopped(third, Mono(9)));
    }
}

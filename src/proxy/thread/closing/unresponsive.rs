//! Backends that let one connection after the other time out, as a frozen machine does.

use std::collections::BTreeMap;
use std::time::Duration;

use homing_core::Mono;
use homing_os::clock::nanos;
use homing_wire::identity::BackendId;

/// This many timeouts in a row are no longer the trouble of one process or one user.
const TIMEOUTS_IN_A_ROW: u32 = 3;
/// A timeout counts for this long. The backend may have been repaired since.
const MEMORY: Duration = Duration::from_secs(30);

#[derive(Debug)]
struct Timeouts {
    count: u32,
    last: Mono,
}

impl Timeouts {
    fn are_recent(&self, now: Mono) -> bool {
        now.since(self.last) < nanos(MEMORY)
    }
}

/// The backends whose last connections were not closed in time.
#[derive(Debug, Default)]
pub(super) struct UnresponsiveBackends(BTreeMap<BackendId, Timeouts>);

impl UnresponsiveBackends {
    pub fn contains(&self, backend: BackendId, now: Mono) -> bool {
        let timeouts = self.0.get(&backend);
        timeouts
            .is_some_and(|timeouts| timeouts.count >= TIMEOUTS_IN_A_ROW && timeouts.are_recent(now))
    }

    pub fn note_timeout(&mut self, backend: BackendId, now: Mono) {
        self.0.retain(|_, timeouts| timeouts.are_recent(now));
        let before = self.0.get(&backend).map_or(0, |timeouts| timeouts.count);
        let count = before.saturating_add(1);
        self.0.insert(backend, Timeouts { count, last: now });
    }

    pub fn note_close(&mut self, backend: BackendId) {
        self.0.remove(&backend);
    }
}

#[test]
fn only_recent_timeouts_in_a_row_make_a_backend_unresponsive() {
    let at = |seconds| Mono(seconds * Mono::SECOND);
    let frozen = BackendId::from([192, 0, 2, 1]);
    let mut backends = UnresponsiveBackends::default();
    for second in [1, 2, 3] {
        assert!(!backends.contains(frozen, at(second)));
        backends.note_timeout(frozen, at(second));
    }
    assert!(backends.contains(frozen, at(4)));
    assert!(!backends.contains([192, 0, 2, 2].into(), at(4)));
    assert!(!backends.contains(frozen, at(33)));
    backends.note_close(frozen);
    backends.note_timeout(frozen, at(5));
    assert!(!backends.contains(frozen, at(5)));
}

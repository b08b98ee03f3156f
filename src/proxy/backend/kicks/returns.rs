//! A backend that was out of service may still have the processes of users who have moved since.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;

use homing_core::Mono;
use homing_core::pairs::PairRole;
use homing_core::snapshot::{BackendState, BackendView, Snapshot};
use homing_os::clock::{self, nanos};
use homing_wire::identity::BackendId;

use super::report::RISK;
use super::{BackendKicks, KickRequest};

/// How long a backend stays out of service for its kicks. They go on after its return.
const RETURN_DELAY_LIMIT: Duration = Duration::from_secs(10);

/// Keeps a [`ReturnCheck`] pending until it is dropped.
pub(super) type ReturnGuard = Arc<()>;

/// The kicks at a backend that is about to return.
#[derive(Debug)]
pub struct ReturnCheck {
    guard: Weak<()>,
    until: Mono,
}

impl ReturnCheck {
    /// Whether the backend may return: the old processes are gone, its doveadm has failed, or the time is over.
    pub fn is_over(&self, now: Mono) -> bool {
        self.guard.strong_count() == 0 || now >= self.until
    }
}

impl BackendKicks {
    /// Begins to kick the users of a backend who live elsewhere, while it is still down. Without a doveadm port the
    /// check is over at once.
    pub fn kick_before_return(&self, backend: BackendId, snapshot: &Snapshot) -> ReturnCheck {
        let guard = ReturnGuard::default();
        let check = ReturnCheck {
            guard: Arc::downgrade(&guard),
            until: clock::mono().after(nanos(RETURN_DELAY_LIMIT)),
        };
        let tag = tag_of(backend, snapshot);
        if let Some(requests) = tag.and_then(|tag| self.requests_for(tag)) {
            requests.send(KickRequest::Return(backend, Some(guard)));
        }
        check
    }

    /// Kicks the users who live elsewhere at each backend that has returned between two snapshots.
    ///
    /// Every proxy does so, since the one that gave the command may fail or have no doveadm port.
    pub(crate) fn kick_after_returns(&self, previous: &Snapshot, current: &Snapshot) {
        // A joining proxy only learns how things have been.
        if !previous.handshaked || Arc::ptr_eq(&previous.backends, &current.backends) {
            return;
        }
        for backend in returned(previous, current) {
            let tag = tag_of(backend, current).unwrap_or_default();
            match self.requests_for(tag) {
                Some(requests) => requests.send(KickRequest::Return(backend, None)),
                None => tracing::warn!(
                    "backend {backend} returns unchecked, and old processes there {RISK}: \
                     set doveadm_backend_port and doveadm_backend_password_file, so that Homing kicks them"
                ),
            }
        }
    }
}

/// The name of a backend's tag. `None`: the backend is not in the list.
pub fn tag_of(backend: BackendId, snapshot: &Snapshot) -> Option<&[u8]> {
    let mut backends = snapshot.backends.iter().flatten();
    let id = backends.find(|view| view.id == backend)?.shown.tag;
    let named = snapshot.tags.iter().find(|tag| *tag.1 == id);
    Some(named.map_or(&[], |tag| tag.0))
}

/// The backends that are up again, were added again, or serve again after a failover.
fn returned(previous: &Snapshot, current: &Snapshot) -> Vec<BackendId> {
    let earlier: BTreeMap<BackendId, BackendState> = (previous.backends.iter().flatten())
        .map(|view| (view.id, view.shown))
        .collect();
    let has_returned = |view: &&BackendView| match earlier.get(&view.id) {
        _ if view.shown.down => false,
        Some(before) => before.down || is_failback(before.role, view.shown.role),
        None => previous.gone.iter().any(|removed| removed.0 == view.id),
    };
    let backends = current.backends.iter().flatten();
    backends.filter(has_returned).map(|view| view.id).collect()
}

fn is_failback(before: Option<PairRole>, now: Option<PairRole>) -> bool {
    !PairRole::serves(before) && now == Some(PairRole::Primary)
}

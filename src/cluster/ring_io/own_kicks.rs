//! Lets the `sessions` thread kick at Homing's own proxy, which the code for Dovecot does not know.

use std::sync::{Arc, Weak};

use homing_dovecot::sessions::{KickedSessions, OwnKicks};
use homing_proxy::registry::{LiveSession, Registry};

/// What a kick has found, and has not seen gone yet.
struct UnfinishedKick {
    registry: Arc<Registry>,
    left: Vec<Weak<LiveSession>>,
}

impl KickedSessions for UnfinishedKick {
    fn are_gone(&mut self) -> bool {
        self.left.retain(|live| live.strong_count() > 0);
        self.left.is_empty()
    }

    fn end_now(&self) {
        let left = Vec::from_iter(self.left.iter().filter_map(Weak::upgrade));
        self.registry.end(&left);
    }
}

pub(super) fn at(registry: Arc<Registry>) -> OwnKicks {
    Box::new(move |kick| {
        let left = registry.kick(kick);
        if left.is_empty() {
            return None;
        }
        let registry = Arc::clone(&registry);
        Some(Box::new(UnfinishedKick { registry, left }))
    })
}

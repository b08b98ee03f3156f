//! What a proxy remembers of its backends from before a restart, and which of that still counts.

use crate::Wall;
use crate::backends::{Backends, GONE_SECS};
use crate::state::SavedBackend;
use homing_wire::identity::BackendId;
use homing_wire::ring::Stamps;

/// Whether users that were saved are taken in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Recall {
    /// Wait: a complete ring may still be found.
    NotYet,
    /// Take the saved users in: no proxy knows better.
    Now,
    /// A complete ring was found: what it does not know was forgotten for a reason.
    Never,
}

/// Backends from the state file that the ring does not know yet.
#[derive(Debug)]
pub(super) struct SavedBackends {
    pub backends: Vec<SavedBackend>,
    /// Backends that had been removed, and when; 0: nobody knows.
    pub gone: Vec<(BackendId, Wall)>,
    /// A complete ring was found, so only commands that it has missed count.
    pub has_met_ring: bool,
    /// The clock may have been wrong when they were saved, even if it is right now.
    pub has_doubtful_times: bool,
    /// A clock differs or has differed from that of a complete ring, so the stamps cannot tell which commands that ring
    /// has missed.
    pub is_void: bool,
}

impl SavedBackends {
    /// Keeps only what was commanded later than what the ring has.
    pub fn keep_later(&mut self, list: &Backends, now: Wall) {
        let has_met_ring = self.has_met_ring;
        self.backends
            .retain(|saved| is_later(list, saved, has_met_ring, now));
        self.gone.retain(|&(backend, when)| {
            let known = list.find(backend);
            known.is_some_and(|known| {
                known.ordered < when || (known.ordered == when && !has_met_ring)
            })
        });
    }
}

/// The backends as the state file would have them.
pub(super) fn as_saved(backends: &Backends) -> Vec<SavedBackend> {
    let saved = backends.iter().map(|backend| SavedBackend {
        id: backend.id,
        name: backend.name.clone(),
        tag: backends.tag_name(backend.tag).to_vec(),
        weight: backend.weight,
        down: backend.down,
        mark: None,
        last_updown_change: backend.last_updown_change,
        stamps: Stamps {
            ordered: backend.ordered.0,
            emptied: backend.emptied.0,
        },
    });
    saved.collect()
}

/// Whether a backend was ordered to be otherwise than the ring has it, and that is the last command. Of two that
/// say no time the saved one counts, but not against a complete ring.
fn is_later(list: &Backends, saved: &SavedBackend, has_met_ring: bool, now: Wall) -> bool {
    let ordered = Wall(saved.stamps.ordered);
    if list.is_as_told(&saved.as_line()) {
        return false;
    }
    match (list.find(saved.id), list.gone_since(saved.id)) {
        (Some(known), _) => known.ordered < ordered || (known.ordered == ordered && !has_met_ring),
        (None, Some(gone)) => gone < ordered,
        // A complete ring that does not remember its removal has never known it, or not for long.
        (None, None) => !has_met_ring || ordered.0 + GONE_SECS > now.0,
    }
}

//! What a first pass leaves for the last one. Without it the last pass is slower and stricter, but still correct.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use homing_wire::identity::BackendId;
use parking_lot::Mutex;

/// Most users between their two passes. Those who were refused there are forgotten by this limit.
const MAX_KEPT: usize = 1024;

/// One target after the first pass.
#[derive(Default)]
pub(super) struct TargetState {
    /// While the target still has this digest, no foreign mail has arrived there.
    pub digest: String,
    /// Patterns of the folders outside the namespace of the source's INBOX. Where the target lacks such a namespace, a
    /// mirror of the whole account would delete them again.
    pub apart: Vec<String>,
    /// The GUIDs of the source's folders that never had mail. By these their copies differ from the target's own.
    pub unused: BTreeSet<String>,
    /// The messages at the target.
    pub messages: u64,
    /// The first pass has compared their sizes. A size that differs later belongs to a message that was just copied.
    pub has_compared: bool,
}

/// The target, and its standby.
pub(super) type TargetStates = BTreeMap<BackendId, TargetState>;

/// The states by the id of their step, the oldest first.
#[derive(Default)]
pub(super) struct FirstPasses(Mutex<VecDeque<(String, TargetStates)>>);

impl FirstPasses {
    pub fn keep(&self, id: &str, states: TargetStates) {
        let mut kept = self.0.lock();
        if kept.len() == MAX_KEPT {
            kept.pop_front();
        }
        kept.push_back((id.to_owned(), states));
    }

    pub fn take(&self, id: &str) -> Option<TargetStates> {
        let mut kept = self.0.lock();
        let position = kept.iter().position(|(known, _)| known == id)?;
        kept.remove(position).map(|(_, states)| states)
    }
}

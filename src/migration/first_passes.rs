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

/// One user's first pass.
pub(super) struct FirstPass {
    /// The id of its step.
    pub id: String,
    /// Homing's name for the user.
    pub mailbox: String,
    /// The name that the backends got.
    pub account: String,
    pub states: TargetStates,
}

/// The first passes, the oldest first.
#[derive(Default)]
pub(super) struct FirstPasses(Mutex<VecDeque<FirstPass>>);

impl FirstPasses {
    pub fn keep(&self, pass: FirstPass) {
        let mut kept = self.0.lock();
        if kept.len() == MAX_KEPT {
            kept.pop_front();
        }
        kept.push_back(pass);
    }

    /// The account of a pass. `None`: the pass is forgotten, is another user's, or has copied no mail.
    pub fn account_with_mail(&self, id: &str, mailbox: &str) -> Option<String> {
        let kept = self.0.lock();
        let pass = kept
            .iter()
            .find(|pass| pass.id == id && pass.mailbox == mailbox)?;
        let has_mail = pass.states.values().any(|state| state.messages > 0);
        has_mail.then(|| pass.account.clone())
    }

    pub fn take(&self, id: &str) -> Option<TargetStates> {
        let mut kept = self.0.lock();
        let position = kept.iter().position(|pass| pass.id == id)?;
        kept.remove(position).map(|pass| pass.states)
    }
}

//! Which tags have a backend for new users.

use std::collections::BTreeSet;

use homing_wire::admin::{Host, PairRole};

/// Whether a backend gets new users.
pub fn takes_users(backend: &Host) -> bool {
    !backend.down && backend.weight > 0 && PairRole::serves(backend.role)
}

/// The tags of which a backend takes new users. The empty one stands for backends without a tag.
pub fn tags_in_service(backends: &[Host]) -> BTreeSet<Vec<u8>> {
    let serving = backends.iter().filter(|backend| takes_users(backend));
    serving.map(|backend| backend.tag.clone()).collect()
}

/// The tags that a change has left without such a backend.
pub fn left_without(before: &BTreeSet<Vec<u8>>, after: &[Host]) -> Vec<Vec<u8>> {
    let after = tags_in_service(after);
    before.difference(&after).cloned().collect()
}

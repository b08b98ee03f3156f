//! Other proxies reject this one or have removed it, or it has no vote or no majority.

use super::Ring;
use crate::findings::{self, Statement};

/// The objections about a split. They come first, since they are the cause of a lost lease and of a ring that is not
/// joined.
pub(super) fn objections(ring: &Ring) -> impl Iterator<Item = Statement> {
    let split = &ring.split;
    let cause = match split.removed_by {
        Some(by) => Some(findings::proxy_removed(by)),
        None if split.is_excluded => Some(findings::proxy_excluded()),
        None if ring.is_fenced() => split.way_to_majority().map(findings::no_majority),
        None => None,
    };
    cause
        .into_iter()
        .chain(split.mutual_removal.map(findings::mutual_removal))
        .chain(ring.vote_obstacle.map(findings::no_lease_possible))
        .chain(split.rejection_texts().map(findings::proxy_rejected))
}

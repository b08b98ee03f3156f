//! Other proxies reject this one, or it has no vote.

use super::Ring;
use crate::findings::{self, Statement};

/// The objections about a split. They come first, since they are the cause of a lost lease and of a ring that is not
/// joined.
pub(super) fn objections(ring: &Ring) -> impl Iterator<Item = Statement> {
    let excluded = ring.split.is_excluded.then(findings::proxy_excluded);
    excluded
        .into_iter()
        .chain(ring.vote_obstacle.map(findings::no_lease_possible))
        .chain(ring.split.rejection_texts().map(findings::proxy_rejected))
}

//! Proxies that serve without a lease in a ring with fencing.

use crate::findings::{self, Statement};
use crate::ring::FencingStatus;

/// A warning: everybody can log in, but a partition may put a user on two backends.
pub(super) fn objection(status: &FencingStatus) -> Option<Statement> {
    let names = Vec::from_iter(status.unfenced.iter().map(ToString::to_string));
    (!names.is_empty()).then(|| findings::fencing_void(names.join(", ")))
}

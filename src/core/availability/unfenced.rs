//! Proxies that serve without a lease in a ring with fencing.

use super::{CanLogIn, Objection, ObjectionKind, RING};
use crate::ring::FencingStatus;

/// A warning: everybody can log in, but a partition may put a user on two backends.
pub(super) fn objection(status: &FencingStatus) -> Option<Objection> {
    let names = Vec::from_iter(status.unfenced.iter().map(ToString::to_string));
    (!names.is_empty()).then(|| Objection { kind: ObjectionKind::Hazard,
        everybody: CanLogIn::Yes,
        text: format!(
            "the promise of fencing is void: unfenced at {}. Upgrade that proxy and set director_fencing = true, or remove it",
            names.join(", ")
        ),
        look: RING,
    })
}

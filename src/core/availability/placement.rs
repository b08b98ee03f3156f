//! Proxies whose placement rules differ.

use super::{CanLogIn, Objection, ObjectionKind};
use crate::placement_rules::RulesEvent;
use crate::ring::RulesStatus;

/// Why this proxy waits, or a warning: everybody can log in, but a user may be on two backends.
pub(super) fn objection(status: &RulesStatus) -> Option<Objection> {
    let (everybody, event) = match status.obstacle.clone() {
        Some(obstacle) => (CanLogIn::No, RulesEvent::Waits(obstacle)),
        None => {
            let difference = status.differences.first()?.clone();
            (CanLogIn::Yes, RulesEvent::Differs(difference))
        }
    };
    Some(Objection {
        kind: ObjectionKind::Hazard,
        everybody,
        text: event.to_string(),
        look: "homing config show",
    })
}

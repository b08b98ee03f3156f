//! Proxies whose placement rules differ.

use crate::findings::{self, Statement};
use crate::placement_rules::RulesEvent;
use crate::ring::RulesStatus;

/// Why this proxy waits, or a warning: everybody can log in, but a user may be on two backends.
pub(super) fn objection(status: &RulesStatus) -> Option<Statement> {
    if let Some(obstacle) = status.obstacle.clone() {
        return Some(findings::rules_block_proxy(RulesEvent::Waits(obstacle)));
    }
    let difference = status.differences.first()?.clone();
    Some(findings::rules_differ(RulesEvent::Differs(difference)))
}

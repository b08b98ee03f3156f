//! Names what keeps health from a failover or a return, and the remedy.
//!
//! What users suffer meanwhile has its own finding, so these page nobody.

use std::collections::BTreeMap;

use super::evidence::TierEvidence;
use super::symptom::{Place, Symptom};
use homing_core::findings;
use homing_wire::health::RecoveryException;
use homing_wire::identity::BackendId;

/// One symptom for each backend. Where the proxies differ, the exception that is declared first counts.
pub(super) fn symptoms(tier: &TierEvidence) -> impl Iterator<Item = Symptom<'_>> {
    let mut exceptions = BTreeMap::new();
    for backend in tier.members().flat_map(|(_, evidence)| &evidence.backends) {
        if let Some(exception) = backend.exception {
            let first = exceptions.entry(backend.id).or_insert(exception);
            *first = exception.min(*first);
        }
    }
    exceptions
        .into_iter()
        .filter_map(|(id, exception)| symptom(id, exception))
}

fn symptom<'a>(id: BackendId, exception: RecoveryException) -> Option<Symptom<'a>> {
    let statement = match exception {
        RecoveryException::HeldUp => findings::backend_held_up(id),
        RecoveryException::HeldDown => findings::backend_held_down(id),
        RecoveryException::NoSubstitute => findings::no_substitute(),
        RecoveryException::Pair => findings::pair_does_not_switch(),
        RecoveryException::Floor => findings::health_floor(),
        RecoveryException::SplitVote => findings::split_vote(),
        RecoveryException::SharedFailure => findings::shared_failure(),
        RecoveryException::NoQuorum => findings::too_few_votes(),
        RecoveryException::Passive => findings::checks_passive(),
        RecoveryException::AlertOnly => findings::checks_alert_only(),
        RecoveryException::RejectedCheck => findings::check_rejected(),
        RecoveryException::Unknown => return None,
    };
    Some(Symptom::new(Place::Backend(id), statement))
}

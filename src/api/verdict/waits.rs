//! To a login, the wait for a `promote_command` or for a move is a wait for the ring. Only the whole tier shows which
//! it is.

use super::document::Cause;
use super::evidence::TierEvidence;
use super::symptom::{Place, Symptom};
use homing_core::findings;

/// Gives the users who wait for the ring to the finding of what they really wait for.
pub(super) fn blame(symptoms: &mut [Symptom<'_>], tier: &TierEvidence) {
    let promotion = symptoms
        .iter()
        .find(|symptom| symptom.cause == Cause::PromotePending)
        .cloned();
    let is_ring_whole = !symptoms.iter().any(|symptom| match symptom.cause {
        Cause::RingStalled => symptom.failing.is_empty(),
        cause => matches!(cause, Cause::ProxySilent | Cause::ProxyFenced),
    });
    let waits_for_moves = |place: Place<'_>| {
        let mut proxies = tier.proxies.iter();
        proxies.any(|(name, proxy)| proxy.waits_for_moves && place == Place::Proxy(name))
    };
    for symptom in symptoms {
        if symptom.cause != Cause::RingStalled || symptom.failing.is_empty() {
            continue;
        }
        let blamed = if let Some(promotion) = &promotion {
            promotion.clone()
        } else if is_ring_whole && waits_for_moves(symptom.place) {
            Symptom {
                protocol: symptom.protocol,
                ..Symptom::new(symptom.place, findings::moves_stalled())
            }
        } else {
            continue;
        };
        *symptom = Symptom {
            place: symptom.place,
            answer: symptom.answer,
            failing: std::mem::take(&mut symptom.failing),
            since: symptom.since,
            ..blamed
        };
    }
}

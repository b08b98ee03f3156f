//! Tells users who wait for their moves from users who wait for the ring. Both have one fault in the evidence.

use super::document::Cause;
use super::evidence::TierEvidence;
use super::symptom::{BACKENDS, Place, Symptom};

/// While the ring is whole, a move waits for the old backend to close its connections, or for a flush script.
pub(super) fn blame_backends(symptoms: &mut [Symptom<'_>], tier: &TierEvidence) {
    let is_of_ring = |symptom: &Symptom<'_>| match symptom.cause {
        Cause::RingStalled => symptom.failing.is_empty(),
        cause => matches!(cause, Cause::ProxySilent | Cause::ProxyFenced),
    };
    if symptoms.iter().any(is_of_ring) {
        return;
    }
    for (name, _) in tier
        .proxies
        .iter()
        .filter(|(_, proxy)| proxy.waits_for_moves)
    {
        for symptom in &mut *symptoms {
            if symptom.cause == Cause::RingStalled && symptom.place == Place::Proxy(name) {
                symptom.template = "users who are being moved wait at {}";
                "their old sessions or a flush script have not ended"
                    .clone_into(&mut symptom.detail);
                BACKENDS.clone_into(&mut symptom.next_command);
            }
        }
    }
}

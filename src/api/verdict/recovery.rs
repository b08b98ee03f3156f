//! Names what keeps health from a failover or a return, and the remedy.
//!
//! What users suffer meanwhile has its own finding, so these page nobody.

use std::collections::BTreeMap;

use super::document::{Answer, Cause};
use super::evidence::TierEvidence;
use super::symptom::{HEALTH, PROXIES, Place, Symptom};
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
    let note = |cause, template, command: &str| {
        Some(Symptom::new(
            Place::Backend(id),
            Answer::Yes,
            cause,
            template,
            command,
        ))
    };
    match exception {
        RecoveryException::HeldUp => note(
            Cause::ManualOverride,
            "a manual override keeps {} in service, even if it fails",
            &format!("homing backend health release {id}"),
        ),
        RecoveryException::HeldDown => note(
            Cause::ManualOverride,
            "a manual override keeps {} out of service",
            &format!("homing backend enable {id}"),
        ),
        RecoveryException::NoSubstitute => note(
            Cause::NoFailover,
            "no other backend of the tag can replace {}: repair it, or add or enable another",
            HEALTH,
        ),
        RecoveryException::Pair => note(
            Cause::NoFailover,
            "the other side of the pair does not replace {} by itself: repair it. Before `homing failover` or `homing \
             failback`, make sure that the other copy has all mail",
            HEALTH,
        ),
        RecoveryException::Floor => note(
            Cause::NoFailover,
            "health_floor keeps {} in service: repair a backend, or run `homing backend disable` for one that \
             cannot write any more",
            HEALTH,
        ),
        RecoveryException::SplitVote => note(
            Cause::NoFailover,
            "the proxies disagree on {}, and no quorum sees a failure: check the routes and firewalls of those \
             whose checks fail",
            HEALTH,
        ),
        RecoveryException::SharedFailure => note(
            Cause::NoFailover,
            "a shared failure keeps {} in service: check storage and authentication, or run `homing backend \
             disable` for those that are dead",
            HEALTH,
        ),
        RecoveryException::NoQuorum => note(
            Cause::NoFailover,
            "too few proxies vote to change the state of {}: start the missing ones, each with a health listener, or \
             run `homing backend disable` or `enable`",
            PROXIES,
        ),
        RecoveryException::Passive => note(
            Cause::NoFailover,
            "health_act is off, or no check votes on {}: run `homing backend disable` or `enable`",
            HEALTH,
        ),
        RecoveryException::AlertOnly => note(
            Cause::NoFailover,
            "only checks with failover = false fail at {}: repair that service, or run `homing backend disable`",
            HEALTH,
        ),
        // A standby has no other finding, and its pair would not fail over.
        RecoveryException::RejectedCheck => Some(Symptom::new(
            Place::Backend(id),
            Answer::AtRisk,
            Cause::NoFailover,
            "a check that another backend has passed is rejected at {}, which will neither return to service nor take \
             over a pair by itself: repair its passdb or certificate",
            HEALTH,
        )),
        RecoveryException::Unknown => None,
    }
}

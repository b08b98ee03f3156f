//! The weights of a slow start.
//!
//! A slow start is a row of weights in the ring, because all proxies must place a new user on the same backend. A mark
//! that all Homing proxies have keeps the operator's weight meanwhile (docs/guides/failover.md, slow start).

use crate::ring::TierCommand;
use homing_wire::health::STEPS;
use homing_wire::identity::BackendId;

/// The weight at a step of the slow start. Anyone who has one gets users from the first step on.
pub(super) fn share(weight: u32, step: u8) -> u32 {
    if weight == 0 || step >= STEPS - 1 {
        return weight;
    }
    let part = u64::from(weight) * u64::from(step + 1) / u64::from(STEPS);
    u32::try_from(part).unwrap_or(weight).max(1)
}

/// Whether a backend of the weight `full` has `weight` at some step. Any other number is an operator's.
pub fn is_step(full: u32, weight: u32) -> bool {
    (0..STEPS).any(|step| share(full, step) == weight)
}

pub(super) fn update(backend: BackendId, weight: u32) -> TierCommand {
    TierCommand::UpdateBackend {
        backend,
        tag: None,
        weight: Some(weight),
    }
}

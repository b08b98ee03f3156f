//! Failed backends that wait for the fence command, and proxies that lack the command.

use std::collections::BTreeMap;

use super::{CanLogIn, HEALTH, Objection, ObjectionKind, names};
use crate::health::{Decision, FenceStatus, Row};
use homing_wire::identity::BackendId;
use homing_wire::ring::MemberId;

/// What an operator must know about `health_fence_command`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FenceCommandFacts {
    unfenced: BTreeMap<BackendId, FenceStatus>,
    proxies_without: Vec<MemberId>,
}

impl FenceCommandFacts {
    /// `proxies_without` lack the command, although others have it.
    pub fn of(checks: &[Row], proxies_without: Vec<MemberId>) -> FenceCommandFacts {
        let unfenced = checks.iter().filter_map(|row| match &row.decision {
            Decision::Unfenced(status) => Some((row.backend, status.clone())),
            _ => None,
        });
        FenceCommandFacts {
            unfenced: unfenced.collect(),
            proxies_without,
        }
    }

    pub(super) fn objections(&self) -> impl Iterator<Item = Objection> {
        let backends = self.unfenced.iter();
        let backends = backends.map(|(backend, status)| of_backend(*backend, status));
        backends.chain(of_proxies(&self.proxies_without))
    }
}

fn of_backend(id: BackendId, status: &FenceStatus) -> Objection {
    let overrule = format!("`homing backend health overrule {id}`");
    let remedy = if status.is_failure() {
        format!(". Stop the backend by hand, then run {overrule}")
    } else if status.is_lasting() {
        format!(". If you know that it is off, run {overrule}")
    } else {
        String::new()
    };
    Objection {
        kind: ObjectionKind::Hazard,
        everybody: CanLogIn::Partly,
        text: format!(
            "the users of backend {id} fail temporarily until it is fenced: {status}{remedy}"
        ),
        look: HEALTH,
    }
}

fn of_proxies(proxies: &[MemberId]) -> Option<Objection> {
    let all: Vec<String> = proxies.iter().map(MemberId::to_string).collect();
    (!all.is_empty()).then(|| Objection {
        kind: ObjectionKind::Hazard,
        everybody: CanLogIn::Yes,
        text: format!(
            "health_fence_command is missing at {}: set it at all proxies",
            names(&all)
        ),
        look: HEALTH,
    })
}

//! Failed backends that wait for the fence command, and proxies that lack the command.

use std::collections::BTreeMap;

use super::names;
use crate::findings::{self, Statement};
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

    pub(super) fn objections(&self) -> impl Iterator<Item = Statement> {
        let backends = self.unfenced.iter();
        let backends = backends.map(|(backend, status)| of_backend(*backend, status));
        backends.chain(of_proxies(&self.proxies_without))
    }
}

fn of_backend(id: BackendId, status: &FenceStatus) -> Statement {
    let overrule = format!("`homing backend health overrule {id}`");
    let remedy = if status.is_failure() {
        format!(". Stop the backend by hand, then run {overrule}")
    } else if status.is_lasting() {
        format!(". If you know that it is off, run {overrule}")
    } else {
        String::new()
    };
    findings::backend_unfenced(id, format!("{status}{remedy}"))
}

fn of_proxies(proxies: &[MemberId]) -> Option<Statement> {
    let all: Vec<String> = proxies.iter().map(MemberId::to_string).collect();
    (!all.is_empty()).then(|| findings::fence_command_missing(names(&all)))
}

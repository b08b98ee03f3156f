//! Health's `up` waits until doveadm has kicked the backend's former users (docs/guides/failover.md).

use std::collections::BTreeMap;

use homing_core::Mono;
use homing_core::health::{Health, Kind, Step};
use homing_core::ring::{Request, TierCommand};
use homing_proxy::ReturnCheck;
use homing_wire::identity::BackendId;

use super::Setup;

/// The backends that health wants up, and whose old processes are being kicked.
#[derive(Default)]
pub(super) struct PendingReturns(BTreeMap<BackendId, ReturnCheck>);

impl PendingReturns {
    /// The steps that are due now: `steps` without their `up`s, and each `up` whose check is over. Without a doveadm
    /// port that is at once.
    pub fn delay(
        &mut self,
        mut steps: Vec<Step>,
        health: &Health,
        setup: &Setup,
        now: Mono,
    ) -> Vec<Step> {
        steps.retain(|step| {
            let Step::Ask(Request::Command(TierCommand::Up(backend))) = *step else {
                return true;
            };
            let snapshot = setup.user_table.snapshot();
            let check = setup
                .mail
                .backend_kicks
                .kick_before_return(backend, &snapshot);
            self.0.insert(backend, check);
            false
        });
        for (backend, _) in self.0.extract_if(.., |_, check| check.is_over(now)) {
            // Meanwhile it may have failed again, or an operator may hold it.
            if matches!(health.marks().get(backend).kind, Kind::Rising(_)) {
                steps.push(Step::Ask(Request::Command(TierCommand::Up(backend))));
            }
        }
        steps
    }
}

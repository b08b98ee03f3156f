//! The return of a backend waits until it is trusted, and until doveadm has kicked its former users
//! (docs/guides/failover.md).

use std::collections::BTreeMap;

use homing_core::Mono;
use homing_core::health::{Health, Kind, Step};
use homing_core::ring::{Request, TierCommand};
use homing_proxy::{ReturnCheck, Server};
use homing_wire::identity::BackendId;

use super::{Setup, Worker};

impl Worker {
    /// Tries the TLS of the backends that are down and pass their checks, and tells health the results.
    pub(super) fn probe_trust_of_returns(&mut self) {
        let snapshot = self.setup.user_table.snapshot();
        let servers = self.health.returning_backends().filter_map(|id| {
            let tag = &self.health.view()?.backends.get(&id)?.tag;
            Some(Server {
                id,
                address: snapshot.locators.of(id)?,
                host_name: snapshot.host_name(id),
                tag: (!tag.is_empty()).then(|| String::from_utf8_lossy(tag).into_owned()),
            })
        });
        let trust = &mut self.trust_of_returns;
        trust.update(servers.collect(), &self.setup, self.now);
        self.health.set_distrust(trust.distrust());
    }
}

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

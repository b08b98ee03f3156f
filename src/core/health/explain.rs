//! Tells operators what state a backend is in, and why it does not leave it. No transition depends on this.

use super::observation::{BackendState, Observation};
use super::{Backend, Decision, FailureKind, Health, Obstacle, Probe, State, Verdict, View};
use homing_wire::health::{RecoveryException, STEPS};
use homing_wire::identity::BackendId;

impl Health {
    pub(super) fn explain(&self, observed: &Observation<'_>) -> Decision {
        match (&observed.state, observed.vote) {
            (BackendState::InService, _) | (BackendState::Full { .. }, Verdict::Failed) => {
                self.explain_in_service(observed)
            }
            (BackendState::Full { .. }, _) if self.fails_left_out(observed.id).is_some() => {
                self.explain_in_service(observed)
            }
            // A drain keeps the mark beyond the overload.
            (BackendState::Full { .. }, Verdict::Good) => Decision::InService,
            (BackendState::Full { .. }, _) => Decision::NotAccepting {
                gets_new_users: observed.is_last_resort && observed.backend.weight > 0,
            },
            (BackendState::Fencing(status), _) => Decision::Unfenced(status.clone()),
            (BackendState::GoingDown, _) if !observed.backend.down => Decision::GoingDown,
            (BackendState::GoingDown | BackendState::Down, _) => self.explain_down(observed),
            (BackendState::SlowStart { .. }, _)
                if observed.floor.is_some()
                    || !observed.backend.down
                        && self.shared_failure(observed.id, observed.backend).is_some() =>
            {
                self.explain_in_service(observed)
            }
            (BackendState::SlowStart { step, .. }, _) => {
                Decision::SlowStart((u32::from(*step) + 1) * 100 / u32::from(STEPS))
            }
            (BackendState::Reverted | BackendState::Enabled, _) => Decision::Down,
            // Right after a start only the state file has the mark.
            (BackendState::Disabled, _) if self.known_mark(observed.id).is_down_by_health() => {
                Decision::Down
            }
            (BackendState::Disabled, _) => Decision::Disabled,
            (BackendState::ManualOverride, _) => Decision::ManualOverride,
        }
    }

    /// Why no proxy can change anything, as far as this one knows.
    pub(super) fn tier_obstacle(&self) -> Option<Obstacle> {
        self.obstacle
            .clone()
            .filter(|obstacle| !matches!(obstacle, Obstacle::Other(_)))
    }

    fn explain_in_service(&self, observed: &Observation<'_>) -> Decision {
        let Observation {
            id, backend, vote, ..
        } = *observed;
        let obstacle = self.tier_obstacle();
        let counts_alone = obstacle.is_some() && vote == Verdict::Unknown;
        if vote == Verdict::NotAccepting
            || counts_alone && self.condition(id).vote() == Verdict::NotAccepting
        {
            return Decision::NotAccepting {
                gets_new_users: backend.weight > 0,
            };
        }
        if vote != Verdict::Failed
            && matches!(obstacle, None | Some(Obstacle::OnlyReports))
            && let Some(shared) = self.shared_failure(id, backend)
        {
            return shared;
        }
        match (obstacle, observed.floor) {
            (Some(obstacle), _) if self.looks_bad(id, vote) => Decision::FailoverBlocked(obstacle),
            _ if vote != Verdict::Failed => Decision::InService,
            (_, Some(capacity)) => Decision::Floor(capacity),
            (_, None) => self
                .obstacle
                .clone()
                .map_or(Decision::GoingDown, Decision::FailoverBlocked),
        }
    }

    fn explain_down(&self, observed: &Observation<'_>) -> Decision {
        if let Some(why) = self.proven_distrust(observed.id)
            && observed.vote != Verdict::Good
        {
            return Decision::DownAndUntrusted(why.to_owned());
        }
        let dispute = observed.backend.standby_dispute.map(Obstacle::Standby);
        match dispute.or_else(|| self.tier_obstacle()) {
            _ if !observed.is_checked => Decision::ReturnBlocked(Obstacle::Unchecked),
            _ if observed.vote != Verdict::Good && self.is_rejecting(observed.id) => {
                Decision::DownAndRejecting
            }
            _ if observed.vote != Verdict::Good => self
                .fenced_for(observed.id)
                .map_or(Decision::Down, Decision::Fenced),
            _ if observed.is_stale_standby => Decision::StaleStandby,
            Some(obstacle) => Decision::ReturnBlocked(obstacle),
            None if observed.hold_down > 0 => Decision::HoldDown(observed.hold_down),
            None => Decision::Down,
        }
    }

    /// The exception to recovery that holds at a backend. A full backend, the fence command and a pair have warnings of
    /// their own.
    pub(super) fn exception(
        &self,
        id: BackendId,
        backend: &Backend,
        view: &View,
    ) -> Option<RecoveryException> {
        let tally = self.tally(id, self.now);
        let against = tally.failed + tally.not_accepting;
        let is_disputed = tally.good > 0 && (1..self.quorum(view)).contains(&against);
        let mut watches = self.watches.range(Probe::all_of(id));
        // A rejected check is no reason to disable the backend.
        let only_alerts = watches.any(|(probe, watch)| {
            !self.policy.checks[probe.check].failover
                && watch.state == State::Down
                && watch.last_failure != FailureKind::Rejected
        });
        let is_drained_and_up = backend.is_drained && !backend.down;
        Some(match self.decisions.get(&id)? {
            Decision::ManualOverride if !backend.down => RecoveryException::HeldUp,
            // This proxy may only lack the mark by which health has taken the backend down.
            Decision::Disabled if self.lacking_quorum(self.now).is_some() => return None,
            Decision::ManualOverride | Decision::Disabled => RecoveryException::HeldDown,
            // The primary runs no mail server until its failback.
            Decision::ReturnBlocked(_) if backend.is_dormant => return None,
            Decision::Down | Decision::Fenced(_)
                if self.lacking_quorum(self.now).is_some()
                    && self.condition(id).vote() == Verdict::Good =>
            {
                RecoveryException::NoQuorum
            }
            Decision::FailoverBlocked(obstacle) | Decision::ReturnBlocked(obstacle) => {
                match obstacle {
                    Obstacle::OnlyReports | Obstacle::Unchecked => RecoveryException::Passive,
                    Obstacle::Half(_) | Obstacle::Mixed(_) | Obstacle::NoQuorum(..) => {
                        RecoveryException::NoQuorum
                    }
                    Obstacle::NotJoined | Obstacle::Other(_) | Obstacle::Standby(_) => return None,
                }
            }
            Decision::Floor(capacity) if capacity.serving + capacity.taken_out <= 1 => {
                if backend.role.is_some() {
                    RecoveryException::Pair
                } else {
                    RecoveryException::NoSubstitute
                }
            }
            Decision::Floor(_) => RecoveryException::Floor,
            Decision::DownAndUntrusted(_) => RecoveryException::RejectedCheck,
            Decision::SharedFailure { .. } => RecoveryException::SharedFailure,
            _ if !is_drained_and_up && self.is_rejecting(id) => RecoveryException::RejectedCheck,
            _ if is_disputed => RecoveryException::SplitVote,
            Decision::InService if only_alerts && !self.fails_here(id) => {
                RecoveryException::AlertOnly
            }
            _ => return None,
        })
    }
}

//! The state machine of one backend. [`Observation::next_action`] is one table (docs/protocol/health.md, states).

use super::observation::{BackendState, Observation};
use super::weights::{is_step, share, update};
use super::{Kind, Mark, Verdict};
use crate::pairs::PairRole;
use crate::ring::TierCommand;
use homing_wire::health::STEPS;

const LAST_STEP: u8 = STEPS - 1;

/// What the leader does next for a backend.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Wait,
    /// Changes the state. Any command follows when the other proxies have the mark.
    Mark(Mark),
    /// Changes the ring's list of backends.
    Command(TierCommand),
    /// Moves the backend's users.
    Flush,
    /// Leaves the backend at a weight that health has not given.
    AdoptWeight,
    /// Begins a manual override for a command that another tool has given.
    AdoptState,
}

impl Observation<'_> {
    /// The leader's next action. The first rule that matches applies.
    pub(super) fn next_action(&self) -> Action {
        use BackendState::{
            Disabled, Down, Enabled, Fencing, Full, GoingDown, InService, ManualOverride, Reverted,
            SlowStart,
        };
        use Verdict::{Failed, Good, NotAccepting};

        let is_down = self.backend.down;
        match (&self.state, self.vote) {
            (InService | Full { .. } | SlowStart { .. }, Failed) if self.floor.is_some() => {
                Action::Wait
            }

            (InService, Failed) => self.enter(Kind::Falling),
            (InService, NotAccepting) if self.may_lose_weight() => self.enter_full(),
            (InService, _) => Action::Wait,

            (Full { weight }, Failed) => self.fail_over_full(*weight),
            (Full { weight }, _) if self.has_foreign_weight(*weight) => Action::AdoptWeight,
            (Full { weight }, vote) if vote == Good || !self.is_checked => self.leave_full(*weight),
            (Full { weight }, _) if self.is_last_resort => self.keep_weight(*weight),
            (Full { .. }, NotAccepting) => self.keep_weight(0),
            (Full { .. }, _) => Action::Wait,

            // A command that runs may still switch the backend off.
            (Fencing(_), vote) if vote == Failed || self.is_fence_running => Action::Wait,
            (Fencing(_), _) if !is_down => self.cancel_failover(),
            (Fencing(_), Good) => self.enter_down(),
            (Fencing(_), _) => Action::Wait,

            (GoingDown, _) if is_down => self.enter_down(),
            (GoingDown, vote) if vote == Failed || self.is_committed => {
                Action::Command(TierCommand::Down(self.id))
            }
            (GoingDown, _) => self.cancel_failover(),

            (Down, Good) if self.hold_down == 0 && !self.must_stay_down() => {
                self.enter_slow_start()
            }
            (Down, _) if self.is_flush_due => Action::Flush,
            (Down, _) => self.restore_weight(),

            (SlowStart { .. }, _) if self.must_stay_down() => self.enter(self.kind_when_down),
            (SlowStart { .. }, Failed | NotAccepting) if is_down => self.enter(self.kind_when_down),
            (SlowStart { .. }, Failed) => self.enter(Kind::Falling),
            (SlowStart { .. }, NotAccepting) if self.may_lose_weight() => self.enter_full(),
            (SlowStart { weight, .. }, _) if self.has_foreign_weight(*weight) => {
                Action::AdoptWeight
            }
            (SlowStart { weight, step }, _) => self.advance_slow_start(*weight, *step),

            (Reverted, _) if is_down => self.enter(self.kind_when_down),
            (Reverted, _) => self.enter(Kind::Falling),
            (Enabled, _) if self.is_propagated => Action::AdoptState,
            (Enabled | Disabled, _) => Action::Wait,
            (ManualOverride, _) => self.restore_weight(),
        }
    }

    /// The caretaker's next action: the operator's weight comes back, and the backend stays up or down.
    pub(super) fn next_cleanup(&self) -> Action {
        match self.state {
            BackendState::Full { weight } if self.backend.weight == 0 => self.set_weight(weight),
            BackendState::SlowStart { .. } if self.backend.down => self.enter(Kind::Down),
            BackendState::SlowStart { .. } if self.mark.weight.is_none() => self.enter_service(),
            _ => self.restore_weight(),
        }
    }

    /// Whether a rule of pairs keeps the backend down, even if it is good.
    fn must_stay_down(&self) -> bool {
        self.is_stale_standby || self.backend.down && self.backend.standby_dispute.is_some()
    }

    fn enter(&self, kind: Kind) -> Action {
        Action::Mark(Mark { kind, ..self.mark })
    }

    fn enter_service(&self) -> Action {
        Action::Mark(Mark {
            at: self.backend.changed.0,
            ..Mark::AUTO
        })
    }

    fn enter_down(&self) -> Action {
        Action::Mark(Mark {
            kind: Kind::Down,
            at: self.backend.changed.0,
            ..self.mark
        })
    }

    /// A leader that is not heard may have given the command already. The time makes that a `Reverted`, and no operator's.
    fn cancel_failover(&self) -> Action {
        match self.mark.weight {
            Some(_) => self.enter(Kind::Rising(0)),
            None => Action::Mark(Mark {
                at: self.wall.0,
                ..Mark::AUTO
            }),
        }
    }

    /// A standby keeps its weight: it could not take over without.
    fn may_lose_weight(&self) -> bool {
        self.backend.weight > 0 && PairRole::serves(self.backend.role) && self.floor.is_none()
    }

    fn enter_full(&self) -> Action {
        Action::Mark(Mark {
            kind: Kind::Auto,
            weight: self.mark.weight.or(Some(self.backend.weight)),
            ..self.mark
        })
    }

    /// The weight comes back first, since every other state takes 0 for a drain.
    fn fail_over_full(&self, weight: u32) -> Action {
        if self.backend.weight == 0 && !self.backend.is_drained {
            return self.set_weight(weight);
        }
        self.enter_from_full(Kind::Falling)
    }

    fn leave_full(&self, weight: u32) -> Action {
        match (0..STEPS).rfind(|step| share(weight, *step) == self.backend.weight) {
            Some(step) => self.enter_from_full(Kind::Rising(step)),
            None => self.set_weight(share(weight, self.first_step)),
        }
    }

    /// Waits while health's own weight 0 may still arrive.
    fn enter_from_full(&self, kind: Kind) -> Action {
        if self.backend.weight > 0 && self.pending == Some(update(self.id, 0)) {
            return Action::Wait;
        }
        self.enter(kind)
    }

    fn enter_slow_start(&self) -> Action {
        let weight = self.mark.weight.unwrap_or(self.backend.weight);
        if weight <= 1 || self.first_step == LAST_STEP {
            return self.enter(Kind::Rising(LAST_STEP));
        }
        self.enter_step(weight, self.first_step)
    }

    fn enter_step(&self, weight: u32, step: u8) -> Action {
        Action::Mark(Mark {
            kind: Kind::Rising(step),
            weight: Some(weight),
            ..self.mark
        })
    }

    fn advance_slow_start(&self, weight: u32, step: u8) -> Action {
        let wanted = share(weight, step);
        let is_drained = self.backend.weight == 0 && wanted > 0;
        let only_grows = !self.backend.down && self.backend.weight < wanted;
        if only_grows && self.is_step_deferred {
            Action::Wait
        } else if self.backend.weight != wanted && !is_drained {
            self.set_weight(wanted)
        } else if self.backend.down {
            Action::Command(TierCommand::Up(self.id))
        } else if is_drained {
            Action::Wait
        } else if step >= LAST_STEP {
            self.enter_service()
        } else if self.is_step_over {
            self.enter_step(weight, step + 1)
        } else {
            Action::Wait
        }
    }

    /// Whether the backend has a weight that health would never give to one of the operator's `weight`.
    fn has_foreign_weight(&self, weight: u32) -> bool {
        self.backend.weight > 0 && !is_step(weight, self.backend.weight)
    }

    /// A slow start that was broken off has left the weight of one of its steps behind.
    fn restore_weight(&self) -> Action {
        let present = self.backend.weight;
        match self.mark.weight {
            None => Action::Wait,
            // A drain that is cancelled brings the step's weight back.
            Some(weight) if weight > 0 && present == 0 => Action::Wait,
            Some(weight) if weight != present && is_step(weight, present) => {
                self.set_weight(weight)
            }
            Some(_) => Action::Mark(Mark {
                weight: None,
                ..self.mark
            }),
        }
    }

    fn keep_weight(&self, weight: u32) -> Action {
        if self.backend.weight == weight {
            return Action::Wait;
        }
        self.set_weight(weight)
    }

    /// A weight would end an operator's drain. An operator's new weight arrives before the mark that says whose it is.
    fn set_weight(&self, weight: u32) -> Action {
        if self.backend.is_drained && self.backend.weight == 0 || self.is_weight_new {
            return Action::Wait;
        }
        Action::Command(update(self.id, weight))
    }
}

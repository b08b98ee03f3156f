//! Which proxies have confirmed that the sessions of a move or kick are gone (docs/protocol/admin.md,
//! HOMING-CONFIRMED).

use std::time::Duration;

use super::barrier::{Barrier, LOOK, Rule};
use super::lease::Renewal;
use super::outcome::RollOutcome;
use super::terms::can_call_roll;
use crate::ring::driver::{Answer, Output, RequestError, Table, Ticket};
use crate::ring::mesh::Mesh;
use crate::ring::moves::UserMoves;
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;

/// Most operators that wait for confirmations. Each has a connection of its own.
const MAX_RECEIPTS: usize = 1024;
/// The longest wait. Operators' tools wait 70 s for a reply, and `move_timeout` may be an hour.
const LONGEST: Duration = Duration::from_mins(1);

/// Each [`crate::ring::Request::Confirmations`] that is not answered.
#[derive(Debug, Default)]
pub(crate) struct Receipts(Vec<(Ticket, Barrier)>);

impl Receipts {
    pub fn is_awaited(&self) -> bool {
        !self.0.is_empty()
    }

    /// An operator asks which proxies have not confirmed the commands before.
    pub fn add(&mut self, ticket: Ticket, tier: &mut TierState) -> Result<(), RequestError> {
        if self.0.len() == MAX_RECEIPTS {
            return Err(RequestError::Busy);
        }
        tier.questions.urge_roll_call();
        let deadline = tier.now().mono + tier.limits().move_limit.min(LONGEST);
        let barrier = Barrier::new(Rule::Receipt, tier.barrier_start(), Some(deadline));
        self.0.push((ticket, barrier));
        Ok(())
    }

    pub fn roll_call_is_home(&mut self, outcome: &RollOutcome, renewal: Renewal, mesh: &Mesh) {
        for (_, barrier) in &mut self.0 {
            barrier.roll_call_is_home(outcome, renewal, mesh);
        }
    }

    /// Answers the operators whose wait is over.
    pub fn answer<T: Table>(&mut self, moves: &UserMoves, tier: &mut TierState, table: &mut T) {
        if self.0.is_empty() {
            return;
        }
        let now = tier.now().mono;
        let is_alone = !tier.mesh.has_neighbour();
        let needs_no_roll_call = match is_alone {
            true => moves.ending_sessions(tier, table).is_empty(),
            false => tier.mesh.right().is_some() && !can_call_roll(&tier.mesh),
        };
        let mesh = &mut tier.mesh;
        mesh.timers_mut().stop(Timer::Receipts);
        self.0.retain_mut(|(ticket, barrier)| {
            if needs_no_roll_call {
                barrier.presume_confirmed(mesh);
            }
            if barrier.is_clear() || barrier.is_overdue(now) {
                let answer = Answer::Unconfirmed(barrier.unconfirmed(mesh));
                mesh.emit(Output::Answer(*ticket, answer));
                return false;
            }
            let looks = [barrier.deadline(), is_alone.then(|| now + LOOK)];
            for look in looks.into_iter().flatten() {
                mesh.timers_mut().advance(Timer::Receipts, look);
            }
            true
        });
    }
}

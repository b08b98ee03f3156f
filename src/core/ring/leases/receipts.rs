//! Which proxies have confirmed that the sessions of a move or kick are gone (docs/protocol/admin.md,
//! HOMING-CONFIRMED).

use std::collections::BTreeSet;
use std::time::Duration;

use super::outcome::RollOutcome;
use super::terms::{can_call_roll, fingerprint};
use crate::Mono;
use crate::ring::driver::{Answer, Output, RequestError, Table, Ticket};
use crate::ring::mesh::Mesh;
use crate::ring::moves::UserMoves;
use crate::ring::tier::TierState;
use crate::ring::timers::Timer;
use homing_wire::ring::{Attendance, Fingerprint, MemberId};

/// Most operators that wait for confirmations. Each has a connection of its own.
const MAX_RECEIPTS: usize = 1024;
/// The longest wait. Operators' tools wait 70 s for a reply, and `move_timeout` may be an hour.
const LONGEST: Duration = Duration::from_mins(1);
/// How often a proxy without a ring looks whether its own sessions have ended.
const LOOK: Duration = Duration::from_millis(50);

/// A [`crate::ring::Request::Confirmations`] that is not answered.
#[derive(Debug)]
struct Receipt {
    ticket: Ticket,
    /// Serial of the first roll call that was sent behind the command.
    since: u64,
    until: Mono,
    confirmed: BTreeSet<Fingerprint>,
    /// No proxy that can be reached is waited for any more.
    is_final: bool,
}

/// The operators who wait for confirmations.
#[derive(Debug, Default)]
pub(crate) struct Receipts(Vec<Receipt>);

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
        self.0.push(Receipt {
            ticket,
            since: tier.questions.roll_calls.next_serial(),
            until: tier.now().mono + tier.limits().move_limit.min(LONGEST),
            confirmed: BTreeSet::new(),
            is_final: false,
        });
        Ok(())
    }

    pub fn roll_call_is_home(&mut self, outcome: &RollOutcome, mesh: &Mesh) {
        if outcome.call.flags.cut_short || outcome.listed(Attendance::Older).next().is_some() {
            return self.presume(mesh);
        }
        for receipt in self
            .0
            .iter_mut()
            .filter(|receipt| receipt.since <= outcome.serial)
        {
            receipt
                .confirmed
                .extend(outcome.listed(Attendance::Present));
            receipt.is_final = outcome.present().is_subset(&receipt.confirmed);
        }
    }

    /// Older proxies cannot be asked. Only those that are known to be outside of the ring are named then.
    fn presume(&mut self, mesh: &Mesh) {
        let skipped = mesh.skipped();
        let in_ring = mesh
            .members()
            .iter()
            .filter(|member| !skipped.contains(&member.id));
        let in_ring: BTreeSet<Fingerprint> = in_ring.map(|member| fingerprint(member.id)).collect();
        for receipt in &mut self.0 {
            receipt.confirmed.extend(&in_ring);
            receipt.is_final = true;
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
        if needs_no_roll_call {
            self.presume(mesh);
        }
        for receipt in self
            .0
            .extract_if(.., |receipt| receipt.is_final || receipt.until <= now)
        {
            let is_missing = |id: &MemberId| !receipt.confirmed.contains(&fingerprint(*id));
            let answer = Answer::Unconfirmed(mesh.listed().filter(is_missing).collect());
            mesh.emit(Output::Answer(receipt.ticket, answer));
        }
        let first = self.0.iter().map(|receipt| receipt.until).min();
        let next = first.map(|until| {
            if is_alone {
                until.min(now + LOOK)
            } else {
                until
            }
        });
        mesh.timers_mut().set(Timer::Receipts, next);
    }
}

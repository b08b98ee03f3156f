//! Which directors have confirmed that the sessions of a move or kick are gone (docs/protocol/admin.md,
//! HOMING-CONFIRMED).

use std::collections::BTreeSet;

use super::roll_call::{Outcome, fingerprint};
use super::{Answer, Output, RequestError, Ring, Table, Ticket};
use crate::Mono;
use homing_wire::ring::{Attendance, Fingerprint, MemberId};

/// Most operators that wait for confirmations. Each has a connection of its own.
const MAX_RECEIPTS: usize = 1024;
/// Operators' tools wait 70 s for a reply, and `move_timeout` may be an hour.
const LONGEST: u64 = 60 * Mono::SECOND;
/// How often a director without a ring looks whether its own sessions have ended.
const LOOK: u64 = Mono::SECOND / 20;

/// A [`super::Request::Confirmations`] that is not answered.
#[derive(Debug)]
pub(super) struct Receipt {
    ticket: Ticket,
    /// Serial of the first roll call that was sent behind the command.
    since: u64,
    until: Mono,
    confirmed: BTreeSet<Fingerprint>,
    /// No director that can be reached is waited for any more.
    is_final: bool,
}

impl Ring {
    pub(super) fn await_receipt(&mut self, ticket: Ticket) {
        if self.receipts.len() == MAX_RECEIPTS {
            return self.answer(ticket, Err(RequestError::Busy));
        }
        self.rolls.is_urgent = true;
        self.receipts.push(Receipt {
            ticket,
            since: self.rolls.next,
            until: self.now.mono.after(self.limits.move_limit.min(LONGEST)),
            confirmed: BTreeSet::new(),
            is_final: false,
        });
    }

    /// A roll call of ours is home.
    pub(super) fn note_receipts(&mut self, outcome: &Outcome) {
        if outcome.call.flags.cut_short || outcome.listed(Attendance::Older).next().is_some() {
            return self.presume_receipts();
        }
        let is_behind = |it: &&mut Receipt| it.since <= outcome.serial;
        for receipt in self.receipts.iter_mut().filter(is_behind) {
            receipt
                .confirmed
                .extend(outcome.listed(Attendance::Present));
            receipt.is_final = outcome.present().is_subset(&receipt.confirmed);
        }
    }

    /// Older directors cannot be asked. Only those that are known to be outside of the ring are named then.
    fn presume_receipts(&mut self) {
        let skipped = self.skipped();
        let in_ring = self.members.iter().filter(|it| !skipped.contains(&it.id));
        let in_ring: BTreeSet<Fingerprint> = in_ring.map(|it| fingerprint(it.id)).collect();
        for receipt in &mut self.receipts {
            receipt.confirmed.extend(&in_ring);
            receipt.is_final = true;
        }
    }

    /// The end of every input.
    pub(super) fn answer_receipts<T: Table>(&mut self, table: &mut T) {
        self.timers.receipts = None;
        if self.receipts.is_empty() {
            return;
        }
        let (now, is_alone) = (self.now.mono, self.left.is_none() && self.right.is_none());
        if is_alone {
            let (users, has_others) = self.sessions_being_ended(table);
            if users.is_empty() && !has_others {
                self.presume_receipts();
            }
        } else if self.right.is_some() && !self.can_call_roll() {
            self.presume_receipts();
        }
        let is_over = |it: &mut Receipt| it.is_final || it.until <= now;
        let over: Vec<Receipt> = self.receipts.extract_if(.., is_over).collect();
        for receipt in over {
            let listed = self.members.iter().filter(|it| !it.removed).map(|it| it.id);
            let is_missing = |id: &MemberId| !receipt.confirmed.contains(&fingerprint(*id));
            let answer = Answer::Unconfirmed(listed.filter(is_missing).collect());
            self.outputs.push(Output::Answer(receipt.ticket, answer));
        }
        let first = self.receipts.iter().map(|it| it.until).min();
        self.timers.receipts = first.map(|until| match is_alone {
            true => until.min(now.after(LOOK)),
            false => until,
        });
    }
}

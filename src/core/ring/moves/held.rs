//! Moves that end only after a roll call (docs/protocol/ring-extensions.md, fencing).
//!
//! USER-KILLED passes only the proxies that are in the ring, and `move_timeout` ends a move whatever is missing. With
//! fencing that is not enough, so every move is held. Without it, only moves that a gap in the ring would cut short are,
//! and those that a proxy learns of by MOVED while they run.
//!
//! A held move may be unknown to the majority. So a proxy without a lease either tells the majority of it, or
//! declares it void. It must never pass such a move on as a finished one.

use std::time::Duration;

use super::UserMoves;
use crate::ring::driver::Table;
use crate::ring::leases::{
    Barrier, BarrierStart, LEASE, Renewal, RollOutcome, Rule, can_call_roll,
};
use crate::ring::tier::TierState;
use crate::{Mono, UserKey};

impl UserMoves {
    /// How many moves are held.
    pub fn held(&self) -> usize {
        self.held.len()
    }

    /// How many moves have been held for more than `time`.
    pub fn held_longer_than(&self, time: Duration, now: Mono) -> usize {
        self.held
            .values()
            .filter(|hold| now.duration_since(hold.begun()) > time)
            .count()
    }

    /// When a step of a move is due, or a hold ends by itself.
    pub fn next_deadline(&self) -> Option<Mono> {
        self.first_hold_deadline
            .into_iter()
            .chain(self.running.next_deadline())
            .chain(self.departures.next_deadline())
            .chain(self.gates.next_deadline())
            .min()
    }

    /// A move waits for a roll call that is sent from now on. Without fencing the user waits for `move_timeout` at
    /// most, counted from the first of the moves that have joined.
    pub(super) fn hold(&mut self, key: UserKey, tier: &TierState) {
        let now = tier.now().mono;
        let end = || {
            let held_until = self.held.get(&key).and_then(Barrier::deadline);
            let since = self.running.since(key).unwrap_or(now);
            held_until.unwrap_or(since + tier.limits().move_limit)
        };
        let deadline = (!tier.has_fencing()).then(end);
        let hold = Barrier::new(Rule::Move(key.hash), tier.barrier_start(), deadline);
        self.held.insert(key, hold);
        self.first_hold_deadline = self.first_hold_deadline.into_iter().chain(deadline).min();
    }

    /// With fencing: forgets the held moves that began at `latest` or before. If the majority knows one, it tells this
    /// proxy again before the next lease.
    pub fn void_held<T: Table>(&mut self, latest: Mono, tier: &mut TierState, table: &mut T) {
        for (&key, _) in self.held.iter().filter(|(_, hold)| hold.begun() <= latest) {
            self.log.remove(key);
        }
        self.release_where(|hold| hold.begun() <= latest, tier, table);
    }

    /// With fencing, while no proxy with a lease informs this one. The issuer of an old move may be fenced by now,
    /// and the move must not undo what the majority decides in a long partition.
    pub fn void_old<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        let now = tier.now().mono;
        if now >= Mono(0) + LEASE {
            self.void_held(now - LEASE, tier, table);
        }
    }

    /// Without fencing: holds all moves while there is a left or an informant, and no right. Such a proxy cannot send
    /// USER-KILLED, and would end its moves unconfirmed.
    pub fn hold_at_gap<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        if tier.has_fencing() {
            return;
        }
        let has_others = || tier.mesh.left_can_carry() || tier.mesh.informant().is_some();
        if tier.mesh.right().is_none() && has_others() {
            self.hold_running(tier);
        } else if !can_call_roll(&tier.mesh) {
            self.release_all(tier, table);
        }
        let now = tier.now().mono;
        if self.first_hold_deadline.is_some_and(|first| first <= now) {
            self.release_where(|hold| hold.is_overdue(now), tier, table);
        }
    }

    fn hold_running(&mut self, tier: &TierState) {
        if std::mem::replace(&mut self.are_all_held, true) {
            return;
        }
        for moving in self.running.iter() {
            let start = BarrierStart {
                at: moving.since,
                ..tier.barrier_start()
            };
            let deadline = moving.since + tier.limits().move_limit;
            let hold = Barrier::new(Rule::Move(moving.key.hash), start, Some(deadline));
            self.held.entry(moving.key).or_insert(hold);
        }
        self.find_first_hold_deadline();
    }

    fn find_first_hold_deadline(&mut self) {
        self.first_hold_deadline = self.held.values().filter_map(Barrier::deadline).min();
    }

    /// Releases the moves whose old sessions are over, by a roll call of ours.
    pub fn roll_call_is_home<T: Table>(
        &mut self,
        outcome: &RollOutcome,
        renewal: Renewal,
        tier: &mut TierState,
        table: &mut T,
    ) {
        for hold in self.held.values_mut() {
            hold.roll_call_is_home(outcome, renewal, &tier.mesh);
        }
        self.release_where(Barrier::is_clear, tier, table);
    }

    pub fn release_all<T: Table>(&mut self, tier: &mut TierState, table: &mut T) {
        self.release_where(|_| true, tier, table);
    }

    fn release_where<T: Table>(
        &mut self,
        is_over: impl Fn(&Barrier) -> bool,
        tier: &mut TierState,
        table: &mut T,
    ) {
        for (key, _) in Vec::from_iter(self.held.extract_if(.., |_, hold| is_over(hold))) {
            self.are_all_held &= self.running.state(key).is_none();
            self.let_in_unless_held(key, tier, table);
        }
        self.find_first_hold_deadline();
    }
}

//! Moves that end only after a roll call (docs/protocol/ring.md, fencing).
//!
//! USER-KILLED passes only the directors that are in the ring, and `move_timeout` ends a move whatever is missing. With
//! fencing that is not enough, so every move is held. Without it, only moves that a gap in the ring would cut short are.
//!
//! A held move may be unknown to the majority. So a director without a lease either tells the majority of it, or
//! declares it void. It must never pass such a move on as a finished one.

use std::time::Duration;

use super::old_writers::Countdown;
use super::roll_call::{LEASE, Outcome};
use super::{Ring, Table};
use crate::{Mono, UserKey};

/// What a held move waits for. The user's logins wait with it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hold {
    /// Serial of the first roll call that was sent behind the move.
    since: u64,
    /// When this director learnt of the move.
    begun: Mono,
    /// The move ends then in any case; `None`: with fencing, never.
    pub until: Option<Mono>,
    countdown: Countdown,
}

impl Ring {
    /// With fencing: a move begins, or gets another backend.
    pub(super) fn hold_move(&mut self, key: UserKey) {
        let hold = Hold {
            since: self.rolls.next,
            begun: self.now.mono,
            until: None,
            countdown: Countdown::default(),
        };
        self.held.insert(key, hold);
    }

    /// With fencing: forgets the held moves that began at `latest` or before. If the majority knows one, it tells this
    /// director again before the next lease.
    pub(super) fn void_held_moves<T: Table>(&mut self, latest: Mono, table: &mut T) {
        let is_void = |_: &UserKey, hold: &Hold| hold.begun <= latest;
        for (&key, _) in self.held.iter().filter(|(key, hold)| is_void(key, hold)) {
            self.move_log.remove(key);
        }
        self.release_where(|key, hold| is_void(key, hold), table);
    }

    /// With fencing, while no director with a lease informs this one. The issuer of an old move may be fenced by now,
    /// and the move must not undo what the majority decides in a long partition.
    pub(super) fn void_old_moves<T: Table>(&mut self, table: &mut T) {
        if let Some(latest) = self.now.mono.0.checked_sub(LEASE) {
            self.void_held_moves(Mono(latest), table);
        }
    }

    /// The end of every input, without fencing. A director without a right cannot send USER-KILLED, and would end its moves
    /// unconfirmed although its left is still there.
    pub(super) fn hold_moves_at_gap<T: Table>(&mut self, table: &mut T) {
        if self.lease.is_some() {
            return;
        }
        if self.right.is_none() && self.left.is_some_and(|left| self.can_carry(left)) {
            for moving in self.moves.iter() {
                self.held.entry(moving.key).or_insert(Hold {
                    since: self.rolls.next,
                    begun: moving.since,
                    until: Some(moving.since.after(self.limits.move_limit)),
                    countdown: Countdown::default(),
                });
            }
        } else if !self.can_call_roll() {
            self.release_all_moves(table);
        }
        let now = self.now.mono;
        self.release_where(
            |_, hold| hold.until.is_some_and(|until| until <= now),
            table,
        );
    }

    /// How many moves have been held for more than `time`.
    pub(super) fn moves_held_longer_than(&self, time: Duration) -> usize {
        let age = |hold: &Hold| Duration::from_nanos(self.now.mono.since(hold.begun));
        self.held.values().filter(|hold| age(hold) > time).count()
    }

    /// When the first hold ends by itself.
    pub(super) fn hold_deadline(&self) -> Option<Mono> {
        let holds = self.lease.is_none().then(|| self.held.values());
        holds?.filter_map(|hold| hold.until).min()
    }

    /// A roll call of ours is home.
    pub(super) fn release_moves<T: Table>(
        &mut self,
        outcome: &Outcome,
        is_majority: bool,
        table: &mut T,
    ) {
        let (call, flags) = (&outcome.call, outcome.call.flags);
        if self.lease.is_none() && flags.cut_short {
            return self.release_all_moves(table);
        }
        // A director that does not know the new backend has ignored the move.
        let is_fenced = is_majority && outcome.is_complete() && !flags.backends_differ;
        let is_clear = !flags.ending_others && (self.lease.is_none() || is_fenced);
        let writers = outcome.writers;
        let is_ending = |key: &UserKey| call.ending.iter().any(|it| it.get() == key.hash.0);
        let is_over = |key: &UserKey, hold: &mut Hold| {
            if outcome.serial < hold.since {
                return false;
            }
            let writers = writers.map(|writers| writers.while_ending(is_ending(key)));
            let is_silent = writers.is_some_and(|writers| hold.countdown.is_over(writers));
            is_silent || is_clear && !is_ending(key)
        };
        self.release_where(is_over, table);
    }

    pub(super) fn release_all_moves<T: Table>(&mut self, table: &mut T) {
        self.release_where(|_, _| true, table);
    }

    fn release_where<T: Table>(
        &mut self,
        is_over: impl Fn(&UserKey, &mut Hold) -> bool,
        table: &mut T,
    ) {
        let over = self.held.extract_if(.., is_over);
        let over: Vec<UserKey> = over.map(|(key, _)| key).collect();
        for key in over {
            if self.moves.state(key).is_none() {
                self.let_user_in(key, table);
            }
        }
    }
}

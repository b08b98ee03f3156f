//! How flushes and drains move a user: at once, after its tasks, or when it is quiet.

use std::time::Duration;

use super::grace::GracePeriod;
use super::pace::{MAX_PACED_MOVES, TierPace};
use super::quiet::QuietQuestions;
use super::task_waits::{TaskWaits, longest_wait};
use crate::evidence::MoveRules;
use crate::ring::driver::Table;
use crate::ring::evidence::{self, Evidence};
use crate::ring::moves::UserMoves;
use crate::ring::moves::leaving::{MoveStart, next_backend};
use crate::ring::records::RecordKeeper;
use crate::ring::tier::TierState;
use crate::ring::tier::questions::{Plan, QuietPurpose};
use crate::{Mono, UserKey};
use homing_wire::identity::BackendId;

/// Shards that are looked through in one turn. At ten million users that is some 160,000 entries, and a few milliseconds
/// in which the ring has to wait.
pub(crate) const SHARDS_PER_TURN: usize = 16;

/// A drain leaves a user whose task has outlasted the wait alone for this many times as long, so that its mail is
/// delivered.
const REST: u32 = 2;

/// How soon a command looks again when too many users are moving. A move takes `director_user_kick_delay` at least,
/// which is seconds as a rule.
pub(crate) const ROOM_PAUSE: Duration = Duration::from_millis(10);

/// How many users a command may have moving, those of other commands and proxies included.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum MoveLimit {
    /// `director_max_parallel_moves`, or the command's own number. Exempt moves do not count.
    Parallel(usize),
    /// [`MAX_PACED_MOVES`]. The moves are exempt, and begin in waves.
    Paced,
}

impl MoveLimit {
    pub fn most(self) -> usize {
        match self {
            MoveLimit::Parallel(most) => most,
            MoveLimit::Paced => MAX_PACED_MOVES,
        }
    }
}

/// The parts that a turn of a flush or a drain works with.
pub(crate) struct Mover<'a, T> {
    pub tier: &'a mut TierState,
    pub moves: &'a mut UserMoves,
    pub task_waits: &'a mut TaskWaits,
    pub quiet: &'a mut QuietQuestions,
    pub pace: &'a mut TierPace,
    pub evidence: &'a Evidence,
    pub records: &'a mut RecordKeeper,
    pub table: &'a mut T,
}

impl<T: Table> Mover<'_, T> {
    /// The limit of a command that may have `most` users moving, unless it `is_paced` and the tier allows that.
    pub fn limit(&self, is_paced: bool, most: usize) -> MoveLimit {
        if is_paced && self.pace.lifts_limit(self.tier.now().mono) {
            MoveLimit::Paced
        } else {
            MoveLimit::Parallel(most)
        }
    }

    /// Whether one more user may move.
    pub fn has_room(&self, limit: MoveLimit) -> bool {
        let exempt = self.moves.exempt();
        let counted = match limit {
            MoveLimit::Paced => self.moves.count(),
            // Only its issuer knows that a move is exempt.
            _ if self.pace.has_exempt_moves(self.tier.now().mono) => {
                self.moves.count_ours().saturating_sub(exempt)
            }
            MoveLimit::Parallel(_) => self.moves.count() - exempt,
        };
        counted < limit.most()
    }

    /// Whether further users must wait for the next wave. Those who are being asked for still belong to the last one.
    pub fn awaits_wave(&self, limit: MoveLimit) -> bool {
        limit == MoveLimit::Paced && !self.pace.is_wave_open(self.tier.now().mono)
    }

    /// Whether planned moves wait for the upgrade of some proxy.
    pub fn is_paused(&self) -> bool {
        self.pace.is_paused(self.tier.now().mono)
    }

    /// Whether a record of given-up connections keeps a user at a backend.
    pub fn is_kept(&mut self, key: UserKey, backend: BackendId, rules: MoveRules) -> bool {
        let departures = self.moves.departures_mut();
        rules == MoveRules::Homing
            && !self.evidence.given_up().is_empty()
            && evidence::is_required(backend, self.tier)
            && departures.is_kept(key, backend, self.evidence, self.tier, self.table.proxy())
    }

    /// Whether a command that tries again and again is to leave a user alone for now.
    pub fn is_held(&mut self, key: UserKey, backend: BackendId) -> bool {
        let now = self.tier.now().mono;
        self.moves.departures_mut().is_resting(key, backend, now)
            || self.is_kept(key, backend, MoveRules::Homing)
    }

    /// Begins the move of a command. Where evidence is required, the hash ring chooses again when that is there.
    pub fn start(
        &mut self,
        key: UserKey,
        from: BackendId,
        to: BackendId,
        limit: MoveLimit,
        rules: MoveRules,
    ) {
        if evidence::is_required_by(rules, from, self.tier) {
            let departures = self.moves.departures_mut();
            departures.begin(key, from, None, rules, self.tier);
        } else {
            self.moves.start(key, to, self.tier, self.table);
        }
        if limit == MoveLimit::Paced {
            self.moves.exempt_from_limit(key);
            self.pace.move_begun(self.tier);
        }
    }

    /// Whether users wait for their tasks before they leave this backend.
    pub fn waits_for_tasks(&self, backend: BackendId) -> bool {
        self.task_waits.applies_to(backend, self.tier)
    }

    /// Until when a user is waited for who begins to wait now.
    pub fn end_of_wait(&self) -> Mono {
        self.tier.now().mono + longest_wait(self.tier.limits())
    }

    /// Moves a user to where the hash ring says, if that is another backend.
    pub fn leave(
        &mut self,
        from: BackendId,
        key: UserKey,
        limit: MoveLimit,
        rules: MoveRules,
    ) -> MoveStart {
        match next_backend(from, key, self.tier, self.table) {
            Ok(_) if self.moves.contains(key) => MoveStart::Passed,
            Ok(_) if self.is_kept(key, from, rules) => MoveStart::Held,
            Ok(to) => {
                self.start(key, from, to, limit, rules);
                MoveStart::Moves
            }
            Err(why_not) => why_not,
        }
    }

    /// Has a user of a drain wait for its tasks. Without `until` it is asked for once.
    pub fn ask_to_leave(
        &mut self,
        from: BackendId,
        key: UserKey,
        until: Option<Mono>,
        limit: MoveLimit,
    ) -> MoveStart {
        if let Err(why_not) = next_backend(from, key, self.tier, self.table) {
            return why_not;
        }
        let limits = self.tier.limits();
        let list = self.task_waits.list(Plan::Drain(from));
        list.release_staying(REST * longest_wait(limits), self.tier.now().mono);
        if list.is_full(limit.most()) {
            MoveStart::Full
        } else if list.add(key, until) {
            MoveStart::Asked
        } else {
            MoveStart::Passed
        }
    }

    /// Has the other proxies asked whether a user is quiet, if it is quiet here.
    pub fn propose(
        &mut self,
        key: UserKey,
        purpose: QuietPurpose,
        grace: &GracePeriod,
    ) -> MoveStart {
        self.quiet
            .propose(key, purpose, grace, self.tier, self.table)
    }
}

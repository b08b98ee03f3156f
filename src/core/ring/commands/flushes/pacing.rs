//! How fast a flush moves the users of backends that are up: its limit, its rate, and the end of its time.

use std::num::NonZeroU32;
use std::time::Duration;

use super::{BackendFlush, Flushes, QUIET_PAUSE};
use crate::Mono;
use crate::ring::commands::grace::GracePeriod;
use crate::ring::commands::mover::{MoveLimit, Mover, ROOM_PAUSE};
use crate::ring::driver::{Table, Ticket};
use crate::ring::tier::TierState;

/// A paced flush shares [`QUIET_PAUSE`] among at most this many backends. The rest lets the last answers about a backend
/// come home, and keeps the search from taking the whole thread.
const MAX_SHARING: usize = 10;

impl Flushes {
    /// Whether a flush runs that is no evacuation.
    pub fn has_planned(&self, tier: &TierState) -> bool {
        self.active.iter().any(|flush| !flush.is_evacuation(tier))
    }

    pub fn has_paced(&self) -> bool {
        self.active.iter().any(BackendFlush::is_paced)
    }

    /// The limit of the flush of this ticket. One that is over may move nobody.
    pub fn limit<T: Table>(&self, ticket: Ticket, mover: &Mover<'_, T>) -> MoveLimit {
        self.find(ticket)
            .map_or(MoveLimit::Parallel(0), |flush| flush.limit(mover))
    }
}

impl BackendFlush {
    fn is_paced(&self) -> bool {
        self.rate.is_some() && !self.has_own_limit
    }

    pub(super) fn limit<T: Table>(&self, mover: &Mover<'_, T>) -> MoveLimit {
        mover.limit(self.is_paced(), self.max_moves)
    }

    /// When the next user may leave by `rate` and by the waves. `None`: now.
    pub(super) fn next_turn<T: Table>(
        &mut self,
        rate: Option<NonZeroU32>,
        limit: MoveLimit,
        mover: &Mover<'_, T>,
    ) -> Option<Mono> {
        let now = mover.tier.now().mono;
        let by_rate = rate.map(|_| self.spread.next_user(true, now));
        let by_wave = mover.awaits_wave(limit).then(|| now + ROOM_PAUSE);
        by_rate.max(by_wave).filter(|&turn| turn > now)
    }

    /// The pause after a pass that has asked for users.
    pub(super) fn pause_between_passes(&self) -> Duration {
        let sharing = self
            .rate
            .map_or(1, |_| self.backends.len().clamp(1, MAX_SHARING));
        QUIET_PAUSE / sharing as u32
    }

    /// The time of a graceful flush. It is nearly over when the users who are left on all its backends just fit in.
    pub(super) fn grace(&self, limit: MoveLimit, kick_delay: Duration) -> Option<GracePeriod> {
        let backends = self.backends.len().max(1);
        let moves = match limit {
            // The users of several backends move at a time.
            MoveLimit::Paced => self.backlog.time(limit.most() / backends, kick_delay),
            MoveLimit::Parallel(most) => self
                .backlog
                .time(most, kick_delay)
                .saturating_mul(backends as u32),
        };
        let lead = moves.saturating_add(self.pause_between_passes() * backends as u32);
        Some(GracePeriod::new(self.begun, self.until?).with_lead(lead))
    }
}

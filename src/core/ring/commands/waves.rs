//! When the moves may begin that `director_max_parallel_moves` does not limit
//! (docs/protocol/ring-extensions.md, evacuations).
//!
//! With fencing they begin in waves. A roll call lists at most [`homing_wire::ring::MAX_ROLL_USERS`] users whose
//! sessions are ending, and with more it releases no move and no new user. A steady stream of moves would make every
//! roll call overflow. So after each wave every proxy gets the time for one that does not. The waves only delay moves:
//! S1 does not rest on them.

use std::time::Duration;

use crate::Mono;
use crate::ring::leases::{HOLD_PAUSE, RollOutcome};
use crate::ring::tier::TierState;

/// Most moves that begin in one [`BATCH_INTERVAL`]. Their lines fit into the smallest output buffer.
const BATCH_SIZE: usize = 250;
const BATCH_INTERVAL: Duration = Duration::from_millis(10);
/// A wave takes the users who arrive within this time, so that the first one has those of distant proxies too.
const WAVE_LENGTH: Duration = Duration::from_millis(200);
/// The next wave begins after this time even if no roll call has been complete.
const WAVE_TIMEOUT: Duration = Duration::from_secs(10);

/// The present batch and wave.
#[derive(Debug, Default)]
pub(super) struct Waves {
    batch_size: usize,
    next_batch: Mono,
    /// Users who have arrived by then belong to the present wave.
    wave_closes: Mono,
    /// Serial of the first roll call behind the wave's last move.
    first_roll_call: u64,
    next_wave: Mono,
}

impl Waves {
    /// The earliest time for the move of a user who waits `since` then.
    pub fn earliest_start(&self, since: Mono) -> Mono {
        let batch = (self.batch_size >= BATCH_SIZE).then_some(self.next_batch);
        let wave = (since > self.wave_closes).then_some(self.next_wave);
        batch.max(wave).unwrap_or(since)
    }

    pub fn move_begun(&mut self, tier: &TierState) {
        let now = tier.now().mono;
        if now >= self.next_batch {
            self.batch_size = 0;
            self.next_batch = now + BATCH_INTERVAL;
        }
        self.batch_size += 1;
        if !tier.has_fencing() {
            return;
        }
        if now >= self.next_wave {
            self.wave_closes = now + WAVE_LENGTH;
        }
        self.first_roll_call = tier.barrier_start().first_roll_call;
        self.next_wave = now + WAVE_TIMEOUT;
    }

    /// Plans the next wave once a roll call of ours lists all ending sessions. Each other proxy sends its own within
    /// [`HOLD_PAUSE`], and that takes as long as ours has.
    pub fn roll_call_is_home(&mut self, outcome: &RollOutcome) {
        if outcome.serial >= self.first_roll_call && !outcome.call.flags.has_lasting_sessions {
            let round_trip = outcome.home.duration_since(outcome.sent);
            self.next_wave = self.next_wave.min(outcome.home + HOLD_PAUSE + round_trip);
        }
    }
}

//! Lets sessions use the CPU during work on all certificates.
//!
//! A mail thread that wakes may wait a whole tick of the scheduler for each busy thread on its CPU, and an upgrade has
//! up to three. A lower priority would starve the upgrade on a busy host, and only root can raise it again.

use homing_core::Mono;
use homing_os::clock;

/// Work between two offers of the CPU.
const TURN: u64 = Mono::SECOND / 2000;
/// Most time that one job leaves to others. The new process of an upgrade must be ready within a minute.
const MAX_DELAY: u64 = 10 * Mono::SECOND;

/// Divides one long job into short turns.
pub(crate) struct Pace {
    turn_began: Mono,
    delay: u64,
}

impl Pace {
    pub fn begin() -> Pace {
        Pace {
            turn_began: clock::mono(),
            delay: 0,
        }
    }

    /// Lets waiting threads run if the turn is over. Call it after each step, and hold no lock that they need.
    pub fn give_way(&mut self) {
        let now = clock::mono();
        if now.since(self.turn_began) >= TURN && self.delay < MAX_DELAY {
            std::thread::yield_now();
            self.turn_began = clock::mono();
            self.delay += self.turn_began.since(now);
        }
    }
}

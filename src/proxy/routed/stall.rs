//! Finds a client that has stopped reading. Its backend is not read meanwhile, so its user could never move.

use homing_core::Mono;

/// After this time without progress a client counts as lost, as in Dovecot's doveadm server.
pub(super) const STALL_SECONDS: u64 = 60;
/// How often a stalled peer's progress is checked.
const CHECK_INTERVAL: u64 = 5 * Mono::SECOND;

/// A client for which too much waits.
pub(super) struct Stall {
    /// The bytes that it had not taken at the last check.
    untaken: usize,
    /// When the peer last took some bytes.
    since: Mono,
    /// The next check.
    pub due: Mono,
}

impl Stall {
    pub fn new(now: Mono) -> Stall {
        Stall {
            untaken: usize::MAX,
            since: now,
            due: now.after(CHECK_INTERVAL),
        }
    }

    /// Checks for progress. True: the time is over.
    pub fn is_over(&mut self, untaken: usize, now: Mono) -> bool {
        if untaken < std::mem::replace(&mut self.untaken, untaken) {
            self.since = now;
        }
        self.due = now.after(CHECK_INTERVAL);
        now.since(self.since) >= STALL_SECONDS * Mono::SECOND
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slow_client_stays_and_one_that_takes_nothing_is_lost() {
        let mut stall = Stall::new(Mono(0));
        assert!((0..100).all(|taken| !stall.is_over(1000 - taken, stall.due)));
        let last_progress = stall.since;
        assert!((0..100).any(|_| stall.is_over(901, stall.due)));
        let waited = stall.due.since(last_progress) - CHECK_INTERVAL;
        assert_eq!(waited, STALL_SECONDS * Mono::SECOND);
    }
}

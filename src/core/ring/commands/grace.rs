//! The time of a graceful command, and how much patience is left in it (docs/operate/sessions.md, graceful commands).

use std::time::Duration;

use crate::Mono;
use homing_wire::ring::QuietTest;

/// The time is nearly over in its last quarter, but for no longer than this: logins or commands wait meanwhile.
const LONGEST_END: Duration = Duration::from_secs(10);
/// Open commands get at least this long to finish while new ones are held.
const SHORTEST_END: Duration = Duration::from_secs(1);
/// After a last call, short visits such as a request of webmail get this long before commands are held.
const LAST_VISIT: Duration = Duration::from_secs(3);
/// A client that logs in again and again never falls silent. After this time a gap between two of its sessions will do,
/// although its next login then waits for the move.
const GAPS_AFTER: Duration = Duration::from_secs(10);
/// How long a user who is never silent takes up a place among the parallel moves, apart from the kick delay.
const ACTIVE_USER: Duration = LAST_VISIT.saturating_add(Duration::from_secs(1));

/// The time in which sessions may end by themselves, or fall silent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GracePeriod {
    since: Mono,
    nearly_over: Mono,
    until: Mono,
}

impl GracePeriod {
    /// A period that begins at `since`. At `until` all sessions end.
    pub fn new(since: Mono, until: Mono) -> GracePeriod {
        let end = (until.duration_since(since) / 4).clamp(SHORTEST_END, LONGEST_END);
        GracePeriod {
            since,
            nearly_over: until - end,
            until,
        }
    }

    /// The period for the sessions of a user whose command has had its [`QuietTest::LastCall`].
    pub fn after_last_call(now: Mono, until: Mono) -> GracePeriod {
        GracePeriod {
            since: now,
            nearly_over: now + LAST_VISIT.min(until.duration_since(now) / 2),
            until,
        }
    }

    /// When all sessions end.
    pub fn until(&self) -> Mono {
        self.until
    }

    /// Whether that time has come.
    pub fn is_over(&self, now: Mono) -> bool {
        now >= self.until
    }

    /// Whether there is no more time to wait for silence.
    pub fn is_nearly_over(&self, now: Mono) -> bool {
        now >= self.nearly_over
    }

    /// When [`GracePeriod::is_nearly_over`] becomes true, if that is still to come.
    pub(crate) fn next_change(&self, now: Mono) -> Option<Mono> {
        (now < self.nearly_over).then_some(self.nearly_over)
    }

    /// Returns a period that is nearly over earlier by `lead`. Its first half always waits for silence.
    pub(crate) fn with_lead(self, lead: Duration) -> GracePeriod {
        let earlier = self.nearly_over - lead;
        GracePeriod {
            nearly_over: earlier.max(self.half()).min(self.nearly_over),
            ..self
        }
    }

    /// What a user must pass now in order to be moved or kicked.
    pub(crate) fn test(&self, now: Mono) -> QuietTest {
        if !self.is_nearly_over(now) {
            return QuietTest::Silence;
        }
        let seconds = self.until.since(now).div_ceil(Mono::SECOND);
        let seconds = u32::try_from(seconds).unwrap_or(u32::MAX);
        QuietTest::LastCall { seconds }
    }

    /// Whether [`QuietTest::NoSession`] will do for a user who is not silent.
    pub(crate) fn accepts_gaps(&self, now: Mono) -> bool {
        now >= (self.since + GAPS_AFTER).min(self.half())
    }

    fn half(&self) -> Mono {
        self.since + self.until.duration_since(self.since) / 2
    }
}

/// Counts the users whom a drain or a flush has left on a backend. They must all fit into the end of its time.
#[derive(Debug, Default)]
pub(crate) struct Backlog {
    /// Users that the current pass through the user table has found.
    found: u64,
    /// How many users the command had moved before that pass.
    moved_before: u64,
    /// Users that the last complete pass has left.
    left: u64,
}

impl Backlog {
    pub fn found(&mut self, users: usize) {
        self.found += users as u64;
    }

    /// A pass is complete, and the command has moved this many users in all.
    pub fn passed(&mut self, moved: u64) {
        let gone = moved.saturating_sub(self.moved_before);
        self.left = std::mem::take(&mut self.found).saturating_sub(gone);
        self.moved_before = moved;
    }

    /// How much longer than for a single user it takes to move those who are left.
    pub fn time(&self, parallel_moves: usize, kick_delay: Duration) -> Duration {
        let rounds = self.left / parallel_moves.max(1) as u64;
        (ACTIVE_USER + kick_delay).saturating_mul(u32::try_from(rounds).unwrap_or(u32::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Mono {
        Mono(seconds * Mono::SECOND)
    }

    /// The first whole second at which the period is nearly over.
    fn hurries_at(grace: GracePeriod) -> Option<u64> {
        (0..=3600).find(|&second| grace.is_nearly_over(at(second)))
    }

    #[test]
    fn only_the_end_of_the_time_is_without_patience() {
        for (seconds, expected) in [(0, 0), (1, 0), (3, 2), (20, 15), (60, 50), (3600, 3590)] {
            let grace = GracePeriod::new(at(0), at(seconds));
            assert_eq!(hurries_at(grace), Some(expected), "{seconds} s");
        }
    }

    #[test]
    fn a_backlog_takes_at_most_the_second_half() {
        let grace = GracePeriod::new(at(0), at(600));
        for (lead, expected) in [(0, 590), (100, 490), (1000, 300)] {
            assert_eq!(
                hurries_at(grace.with_lead(Duration::from_secs(lead))),
                Some(expected)
            );
        }
    }
}

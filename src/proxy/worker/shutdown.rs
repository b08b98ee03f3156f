//! How sessions end with their process: each when its user's action is complete, and all within `shutdown_timeout`.

use std::collections::BTreeSet;
use std::ops::Range;

use homing_core::Mono;
use homing_core::ring::GracePeriod;

use crate::messages::Retirement;
use crate::relay::GracefulStep;

/// A kicked session that ends when its user's action is complete.
pub(crate) struct GracefulKick {
    /// The session's key in the thread's table.
    pub key: usize,
    /// The session's number in the registry, since the key may be another connection's by now.
    pub number: u64,
    pub grace: GracePeriod,
}

/// A thread that ends with its last session.
#[derive(Debug)]
pub(crate) struct Retiring {
    how: Retirement,
    /// Sessions at the beginning, and how many of them were ended.
    had: usize,
    ended: usize,
    /// The keys of the connections that the current pass has still to visit.
    pass: Range<usize>,
    is_under_way: bool,
    /// Sessions whose commands are held, or for which the ring is asked. They count as ended, and each tick visits them,
    /// however slow the pass is.
    held: BTreeSet<usize>,
    /// The held sessions that this tick has still to visit.
    due: Vec<usize>,
}

impl Retiring {
    pub fn new(how: Retirement, had: usize) -> Retiring {
        Retiring {
            how,
            had,
            ended: 0,
            pass: 0..0,
            is_under_way: false,
            held: BTreeSet::new(),
            due: Vec::new(),
        }
    }

    /// Once a tick: the pass goes on, or a new one begins over a table with this many keys.
    pub fn resume(&mut self, keys: usize) {
        if self.pass.is_empty() {
            self.pass = 0..keys;
        }
        if self.due.is_empty() {
            self.due.extend(&self.held);
        }
        self.is_under_way = true;
    }

    /// The thread has this many sessions now. Those that came later, as from the process before, get their share of the
    /// time too.
    pub fn count_arrivals(&mut self, sessions: usize) {
        self.had = self.had.max(self.ended + sessions);
    }

    pub fn is_under_way(&self) -> bool {
        self.is_under_way
    }

    /// The next connection to visit. `None`: the pass is complete, or no more sessions may end in this tick.
    pub fn next_key(&mut self, now: Mono) -> Option<usize> {
        if let Some(key) = self.due.pop() {
            return Some(key);
        }
        self.is_under_way &= !self.pass.is_empty() && (self.is_over(now) || self.may_end(now) > 0);
        self.is_under_way.then(|| self.pass.next())?
    }

    /// The time in which its sessions end.
    pub fn grace(&self) -> GracePeriod {
        GracePeriod::new(self.how.since, self.how.until)
    }

    pub fn is_over(&self, now: Mono) -> bool {
        now >= self.how.until
    }

    /// How many more may be ended now. All clients at once would be a storm of logins for the process that has taken over:
    /// they are spread over the first half of the time.
    fn may_end(&self, now: Mono) -> usize {
        if !self.how.can_reconnect {
            return usize::MAX;
        }
        let half = (self.how.until.since(self.how.since) / 2).max(1);
        let share = u128::from(now.since(self.how.since).min(half));
        let due = (self.had as u128 * share).div_ceil(u128::from(half));
        usize::try_from(due)
            .unwrap_or(usize::MAX)
            .saturating_sub(self.ended)
    }

    /// Call it for each key of [`Retiring::next_key`], with the step that its session has taken.
    pub fn visited(&mut self, key: usize, step: GracefulStep) {
        let ends = step == GracefulStep::End;
        let is_held = matches!(step, GracefulStep::Hold | GracefulStep::AwaitRing);
        let was_held = self.held.remove(&key);
        if is_held {
            self.held.insert(key);
        }
        self.ended = self.ended + usize::from(ends || is_held) - usize::from(was_held);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clients_who_can_come_back_at_once_are_spread_over_half_the_time() {
        let how = Retirement {
            since: Mono(0),
            until: Mono(30 * Mono::SECOND),
            can_reconnect: true,
        };
        let mut retiring = Retiring::new(how, 1500);
        assert_eq!(retiring.may_end(Mono(Mono::SECOND)), 100);
        (0..99).for_each(|key| retiring.visited(100 + key, GracefulStep::End));
        retiring.visited(7, GracefulStep::Hold);
        retiring.resume(1500);
        let visits = [(); 2].map(|()| retiring.next_key(Mono(Mono::SECOND)));
        assert_eq!(visits, [Some(7), None], "only the one that is held");
        retiring.visited(7, GracefulStep::End);
        assert_eq!(retiring.may_end(Mono(Mono::SECOND)), 0);
        assert_eq!(retiring.may_end(Mono(3 * Mono::SECOND)), 200);
        assert_eq!(retiring.may_end(Mono(20 * Mono::SECOND)), 1400);
        assert!(!retiring.is_over(Mono(29 * Mono::SECOND)));
        assert!(retiring.is_over(how.until));
        let how = Retirement {
            until: Mono(Mono::SECOND),
            can_reconnect: false,
            ..how
        };
        let retiring = Retiring::new(how, 1500);
        assert_eq!(retiring.may_end(Mono(0)), usize::MAX);
    }
}

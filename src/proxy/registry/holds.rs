//! Holds the new commands of a user whom the ring finds busy, so that its next question finds a quiet moment.

use std::collections::BTreeMap;

use homing_core::{Mono, UserHash};

use super::Registry;
use crate::link::ThreadCommand;

/// How long new commands wait for a quiet moment, unless their session is sure to end. The ring asks every second.
pub(crate) const HOLD: u64 = 3 * Mono::SECOND;
/// A user's commands are held at most once in this time, so that one long command does not stall the other sessions.
const HOLD_INTERVAL: u64 = 10 * Mono::SECOND;

/// Until when the commands of some users are not held again.
#[derive(Default)]
pub(super) struct RecentHolds {
    until: BTreeMap<UserHash, Mono>,
    next_purge: Mono,
}

impl RecentHolds {
    /// False: the last hold of this user was too recent.
    fn begin(&mut self, user: UserHash, now: Mono) -> bool {
        if now >= self.next_purge {
            self.next_purge = now.after(HOLD_INTERVAL);
            self.until.retain(|_, until| now < *until);
        }
        let until = self.until.entry(user).or_default();
        let may_begin = now >= *until;
        if may_begin {
            *until = now.after(HOLD_INTERVAL);
        }
        may_begin
    }
}

impl Registry {
    /// Holds all sessions of a user, unless that is in vain: a hold ends no task, and shortens no silence.
    pub(super) fn hold_commands(&self, user: UserHash, now: Mono) {
        let mut sessions = self.sessions.of_hash(user);
        let helps = sessions
            .iter()
            .all(|it| it.is_quiet(now, true) || it.is_busy());
        sessions.retain(|it| !it.about.protocol.is_task());
        if let Some(threads) = self.threads.get()
            && helps
            && self.held.lock().begin(user, now)
        {
            for live in sessions {
                let (thread, key) = live.owner();
                threads[thread].send(ThreadCommand::Hold(key as usize, live.position.number));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_held_once_in_an_interval() {
        let mut holds = RecentHolds::default();
        let mut begin = |user, at| holds.begin(UserHash(user), Mono(at));
        assert!(begin(1, 0) && begin(2, HOLD));
        assert!(!begin(1, HOLD_INTERVAL - 1));
        assert!(begin(1, HOLD_INTERVAL) && !begin(2, HOLD_INTERVAL));
    }
}

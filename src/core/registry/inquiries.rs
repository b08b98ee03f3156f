//! Whether a user is silent at the other proxies. Mail threads ask that before they end a silent session on their own, as
//! for `leave`, a suspension or a stop. The ring's thread carries the question round the ring.

use std::collections::VecDeque;

use super::expiring::ExpiringByUser;
use crate::{Mono, UserHash};

/// Users who wait for the ring's thread: about as many as a ring answers for within [`ANSWER_TIMEOUT`]. Others ask again.
const MAX_QUEUED: usize = 4096;
/// How long an answer counts. A user who was active is asked for again after it.
const ANSWER_LIFETIME: u64 = Mono::SECOND;
/// Without an answer in this time the ring is broken, and this proxy goes by its own sessions.
const ANSWER_TIMEOUT: u64 = 3 * Mono::SECOND;

#[derive(Clone, Copy, Debug)]
enum Inquiry {
    AskedAt(Mono),
    Answered { is_silent: bool },
}

/// The questions of the mail threads, and the ring's answers.
#[derive(Debug, Default)]
pub struct QuietInquiries {
    queued: VecDeque<UserHash>,
    by_user: ExpiringByUser<Inquiry>,
}

impl QuietInquiries {
    /// Whether the user is known to be silent at all other proxies. If nothing is known, the ring is asked.
    /// `wake_ring` is called for the first question in the queue.
    pub fn is_silent_elsewhere(
        &mut self,
        user: UserHash,
        now: Mono,
        wake_ring: impl FnOnce(),
    ) -> bool {
        match self.by_user.get(user, now) {
            Some(Inquiry::Answered { is_silent }) => return is_silent,
            Some(Inquiry::AskedAt(asked)) => return now.since(asked) >= ANSWER_TIMEOUT,
            None if self.queued.len() == MAX_QUEUED => return false,
            None => {}
        }
        let lifetime = ANSWER_TIMEOUT + ANSWER_LIFETIME;
        self.by_user
            .insert(user, Inquiry::AskedAt(now), now, lifetime);
        self.queued.push_back(user);
        if self.queued.len() == 1 {
            wake_ring();
        }
        false
    }

    /// The oldest questions. If these are `most`, there may be more, and no call of `wake_ring` announces them.
    pub fn take(&mut self, most: usize) -> Vec<UserHash> {
        let queued = &mut self.queued;
        queued.drain(..most.min(queued.len())).collect()
    }

    /// The other proxies have answered for this user.
    pub fn answer(&mut self, user: UserHash, is_silent: bool, now: Mono) {
        let answer = Inquiry::Answered { is_silent };
        self.by_user.insert(user, answer, now, ANSWER_LIFETIME);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: UserHash = UserHash(7);

    #[test]
    fn an_active_user_is_asked_for_again() {
        let mut inquiries = QuietInquiries::default();
        for (now, is_silent) in [(Mono(0), false), (Mono(ANSWER_LIFETIME), true)] {
            assert!(!inquiries.is_silent_elsewhere(ANN, now, || {}));
            assert!(!inquiries.is_silent_elsewhere(ANN, now, || {}));
            assert_eq!(inquiries.take(10), [ANN]);
            inquiries.answer(ANN, is_silent, now);
            assert_eq!(inquiries.is_silent_elsewhere(ANN, now, || {}), is_silent);
        }
    }

    #[test]
    fn a_ring_that_does_not_answer_holds_up_no_session() {
        let mut inquiries = QuietInquiries::default();
        assert!(!inquiries.is_silent_elsewhere(ANN, Mono(0), || {}));
        assert!(!inquiries.is_silent_elsewhere(ANN, Mono(ANSWER_TIMEOUT - 1), || {}));
        assert!(inquiries.is_silent_elsewhere(ANN, Mono(ANSWER_TIMEOUT), || {}));
    }
}

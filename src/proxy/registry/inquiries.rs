//! Whether a user is silent at the other proxies. Mail threads ask that before they end a silent session on their own, as
//! for `leave`, a suspension or a stop. The ring's thread carries the question round the ring.

use std::collections::VecDeque;
use std::sync::OnceLock;

use homing_core::{Mono, UserHash};
use homing_user_table::homes::Wake;
use parking_lot::Mutex;

use super::expiring::ExpiringByUser;

/// Users who wait for the ring's thread: about as many as a ring answers for within [`ANSWER_TIMEOUT`]. Others ask again.
const MAX_QUEUED: usize = 4096;
/// How long an answer counts. A user who was active is asked for again after it.
const ANSWER_LIFETIME: u64 = Mono::SECOND;
/// Without an answer in this time the ring is broken, and this proxy goes by its own sessions.
const ANSWER_TIMEOUT: u64 = 3 * Mono::SECOND;

#[derive(Clone, Copy)]
enum Inquiry {
    AskedAt(Mono),
    Answered { is_silent: bool },
}

#[derive(Default)]
struct State {
    queued: VecDeque<UserHash>,
    by_user: ExpiringByUser<Inquiry>,
}

/// The questions of the mail threads, and the ring's answers.
#[derive(Default)]
pub struct QuietInquiries {
    state: Mutex<State>,
    wake_ring: OnceLock<Wake>,
}

impl QuietInquiries {
    /// `wake` is called when there are questions. Only the first call counts.
    pub fn attach_ring(&self, wake: Wake) {
        let _ = self.wake_ring.set(wake);
    }

    /// Whether the user is known to be silent at all other proxies. If nothing is known, the ring is asked.
    pub(crate) fn is_silent_elsewhere(&self, user: UserHash, now: Mono) -> bool {
        let Some(wake_ring) = self.wake_ring.get() else {
            return true;
        };
        let mut state = self.state.lock();
        match state.by_user.get(user, now) {
            Some(Inquiry::Answered { is_silent }) => return is_silent,
            Some(Inquiry::AskedAt(asked)) => return now.since(asked) >= ANSWER_TIMEOUT,
            None if state.queued.len() == MAX_QUEUED => return false,
            None => {}
        }
        let lifetime = ANSWER_TIMEOUT + ANSWER_LIFETIME;
        state
            .by_user
            .insert(user, Inquiry::AskedAt(now), now, lifetime);
        state.queued.push_back(user);
        if state.queued.len() == 1 {
            drop(state);
            wake_ring();
        }
        false
    }

    /// The oldest questions. If these are `most`, there may be more, and no call of `wake` announces them.
    pub fn take(&self, most: usize) -> Vec<UserHash> {
        let queued = &mut self.state.lock().queued;
        queued.drain(..most.min(queued.len())).collect()
    }

    /// The other proxies have answered for this user.
    pub fn answer(&self, user: UserHash, is_silent: bool, now: Mono) {
        let answer = Inquiry::Answered { is_silent };
        let by_user = &mut self.state.lock().by_user;
        by_user.insert(user, answer, now, ANSWER_LIFETIME);
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;

    const ANN: UserHash = UserHash(7);

    fn in_ring() -> QuietInquiries {
        let inquiries = QuietInquiries::default();
        inquiries.attach_ring(Arc::new(|| {}));
        inquiries
    }

    #[test]
    fn an_active_user_is_asked_for_again() {
        let inquiries = in_ring();
        for (now, is_silent) in [(Mono(0), false), (Mono(ANSWER_LIFETIME), true)] {
            assert!(!inquiries.is_silent_elsewhere(ANN, now));
            assert!(!inquiries.is_silent_elsewhere(ANN, now));
            assert_eq!(inquiries.take(10), [ANN]);
            inquiries.answer(ANN, is_silent, now);
            assert_eq!(inquiries.is_silent_elsewhere(ANN, now), is_silent);
        }
    }

    #[test]
    fn a_ring_that_does_not_answer_holds_up_no_session() {
        let inquiries = in_ring();
        assert!(!inquiries.is_silent_elsewhere(ANN, Mono(0)));
        assert!(!inquiries.is_silent_elsewhere(ANN, Mono(ANSWER_TIMEOUT - 1)));
        assert!(inquiries.is_silent_elsewhere(ANN, Mono(ANSWER_TIMEOUT)));
    }
}

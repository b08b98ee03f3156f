//! Whether a user is quiet: this proxy's answers to the ring, and its own questions.

use homing_core::registry::UserActivity;
use homing_core::ring::GracePeriod;
use homing_core::{Mono, UserHash};
use homing_os::clock;
use homing_user_table::homes::Wake;
use homing_wire::ring::QuietTest;

use super::Registry;

impl Registry {
    /// Whether a user passes the ring's test at this proxy.
    pub fn is_quiet(&self, user: UserHash, test: QuietTest) -> bool {
        self.activity(user).passes(test)
    }

    /// As [`Registry::is_quiet`], for a test that a move or kick follows. If the user passes, that kick is graceful.
    pub fn mark_if_quiet(&self, user: UserHash, test: QuietTest) -> bool {
        let activity = self.activity(user);
        let mut quiet = self.quiet.lock();
        quiet.mark_if_quiet(user, activity, test, clock::mono())
    }

    fn activity(&self, user: UserHash) -> UserActivity {
        // Logins first: a login that succeeds enters its session before it gives up its turn.
        let has_login = self.login_turns.has_login(user);
        self.sessions.activity(user, has_login, clock::mono())
    }

    /// The time for a session of this user whose graceful kick arrives now.
    pub(crate) fn kick_grace(&self, user: UserHash, now: Mono) -> GracePeriod {
        self.quiet.lock().kick_grace(user, now)
    }

    /// Says how the ring thread is woken for [`Registry::take_quiet_inquiries`]. Only the first call counts.
    pub fn attach_ring(&self, wake: Wake) {
        let _ = self.wake_ring.set(wake);
    }

    /// Whether the user is known to be silent at all other proxies. If nothing is known, the ring is asked.
    pub(crate) fn is_silent_elsewhere(&self, user: UserHash, now: Mono) -> bool {
        let Some(wake_ring) = self.wake_ring.get() else {
            return true;
        };
        let mut must_wake = false;
        let mut quiet = self.quiet.lock();
        let is_silent = quiet
            .inquiries
            .is_silent_elsewhere(user, now, || must_wake = true);
        drop(quiet);
        if must_wake {
            wake_ring();
        }
        is_silent
    }

    /// Up to `most` users for whom the ring is to ask the other proxies.
    pub fn take_quiet_inquiries(&self, most: usize) -> Vec<UserHash> {
        self.quiet.lock().inquiries.take(most)
    }

    /// Records what the other proxies have answered for a user.
    pub fn quiet_inquiry_answered(&self, user: UserHash, is_silent: bool) {
        let mut quiet = self.quiet.lock();
        quiet.inquiries.answer(user, is_silent, clock::mono());
    }
}

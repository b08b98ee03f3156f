//! This proxy's answer to the ring's question whether a user is quiet, and what that means for the kick that follows.

use homing_core::ring::GracePeriod;
use homing_core::{Mono, UserHash};
use homing_os::clock;
use homing_wire::ring::QuietTest;

use super::expiring::ExpiringByUser;
use super::{LiveSession, Registry};

/// After a user has passed the ring's test, the next kick is graceful for this long: an action may have begun since.
const MARK_LIFETIME: u64 = 5 * Mono::SECOND;
/// How long a session may go on after a graceful kick. The user's logins wait meanwhile. A move that ends sooner ends the
/// session too.
const KICK_GRACE: u64 = 20 * Mono::SECOND;

/// The users who have passed the ring's test a moment ago.
#[derive(Default)]
pub(super) struct QuietMarks {
    /// Those whose kick is still to come, with the test.
    awaiting_kick: ExpiringByUser<QuietTest>,
    /// The rest of the time of those whose test was a last call.
    last_calls: ExpiringByUser<GracePeriod>,
}

impl Registry {
    /// Whether a user passes the ring's test at this proxy.
    pub fn is_quiet(&self, user: UserHash, test: QuietTest) -> bool {
        let now = clock::mono();
        let is_task = |live: &LiveSession| live.about.protocol.is_task();
        let has_any = |which: &dyn Fn(&LiveSession) -> bool| self.sessions.count(user, which) > 0;
        // Logins first: a login that succeeds enters its session before it gives up its turn.
        let has_login = || self.login_turns.has_login(user);
        let has_long_task = || has_any(&|live| is_task(live) && !live.is_quiet(now, true));
        match test {
            QuietTest::Inquiry => self.sessions.is_silent(user, now),
            _ if has_long_task() => false,
            QuietTest::Silence => !has_login() && self.sessions.is_silent(user, now),
            QuietTest::NoSession => !has_login() && !has_any(&|live| !is_task(live)),
            // A kick would cut a long command before the time is over.
            QuietTest::LastCall { seconds } => {
                u64::from(seconds) * Mono::SECOND <= KICK_GRACE || !has_any(&LiveSession::is_busy)
            }
        }
    }

    /// As [`Registry::is_quiet`], for a test that a move or kick follows. If the user passes, that kick is graceful.
    pub fn mark_if_quiet(&self, user: UserHash, test: QuietTest) -> bool {
        let is_quiet = self.is_quiet(user, test);
        let now = clock::mono();
        let mut marks = self.quiet_marks.lock();
        // A user who is active now holds up the command that an earlier mark was for.
        marks.awaiting_kick.remove(user);
        marks.last_calls.remove(user);
        if !is_quiet {
            return false;
        }
        marks.awaiting_kick.insert(user, test, now, MARK_LIFETIME);
        if let QuietTest::LastCall { seconds } = test {
            let left = KICK_GRACE.min(u64::from(seconds) * Mono::SECOND);
            let grace = GracePeriod::after_last_call(now, now.after(left));
            marks.last_calls.insert(user, grace, now, MARK_LIFETIME);
        }
        true
    }

    /// Whether the user's next kick is graceful.
    pub(super) fn is_marked_quiet(&self, user: UserHash) -> bool {
        let marks = self.quiet_marks.lock();
        marks.awaiting_kick.get(user, clock::mono()).is_some()
    }

    /// The user's kick has come. A mark is for one kick: the next one ends active sessions too.
    pub(super) fn use_mark(&self, user: UserHash) {
        let now = clock::mono();
        let mut marks = self.quiet_marks.lock();
        let test = marks.awaiting_kick.get(user, now);
        marks.awaiting_kick.remove(user);
        if test == Some(QuietTest::Silence) {
            // The kick shows that the user has passed at all proxies.
            self.inquiries.answer(user, true, now);
        }
    }

    /// The time for a session of this user whose graceful kick arrives now.
    pub(crate) fn kick_grace(&self, user: UserHash, now: Mono) -> GracePeriod {
        let last_call = self.quiet_marks.lock().last_calls.get(user, now);
        last_call.unwrap_or_else(|| GracePeriod::new(now, now.after(KICK_GRACE)))
    }
}

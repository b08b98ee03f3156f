//! This proxy's answer to the ring's question whether a user is quiet, and what that means for the kick that follows.

use homing_wire::ring::QuietTest;

use super::{ExpiringByUser, QuietInquiries};
use crate::ring::GracePeriod;
use crate::{Mono, UserHash};

/// After a user has passed the ring's test, the next kick is graceful for this long: an action may have begun since.
const MARK_LIFETIME: u64 = 5 * Mono::SECOND;
/// How long a session may go on after a graceful kick. The user's logins wait meanwhile. A move that ends sooner ends the
/// session too.
const KICK_GRACE: u64 = 20 * Mono::SECOND;

/// What a user is doing at one proxy.
#[derive(Clone, Copy, Debug, Default)]
pub struct UserActivity {
    /// A client is logging in.
    pub has_login: bool,
    /// A client is logged in.
    pub has_session: bool,
    /// A client's command is under way.
    pub has_open_command: bool,
    /// A session outside of IDLE was active in the last seconds, even if it has ended since.
    pub is_acting: bool,
    /// A task has run for so long that a move must not hold up new ones until it ends.
    pub has_long_task: bool,
}

impl UserActivity {
    /// Whether the user counts as quiet by this test of the ring.
    pub fn passes(self, test: QuietTest) -> bool {
        match test {
            QuietTest::Inquiry => !self.is_acting,
            _ if self.has_long_task => false,
            QuietTest::Silence => !self.has_login && !self.is_acting,
            QuietTest::NoSession => !self.has_login && !self.has_session,
            // A kick would cut a long command before the time is over.
            QuietTest::LastCall { seconds } => {
                u64::from(seconds) * Mono::SECOND <= KICK_GRACE || !self.has_open_command
            }
        }
    }
}

/// The users who have passed the ring's test a moment ago, here or at the other proxies.
#[derive(Debug, Default)]
pub struct QuietUsers {
    /// What is known, or being asked, of the other proxies.
    pub inquiries: QuietInquiries,
    /// The users whose kick is still to come, with their test.
    awaiting_kick: ExpiringByUser<QuietTest>,
    /// The time that is left for users whose test was a last call.
    last_calls: ExpiringByUser<GracePeriod>,
}

impl QuietUsers {
    /// Applies a test that a move or kick follows. If the user passes, that kick is graceful.
    pub fn mark_if_quiet(
        &mut self,
        user: UserHash,
        activity: UserActivity,
        test: QuietTest,
        now: Mono,
    ) -> bool {
        // A user who is active now holds up the command that an earlier mark was for.
        self.awaiting_kick.remove(user);
        self.last_calls.remove(user);
        if !activity.passes(test) {
            return false;
        }
        self.awaiting_kick.insert(user, test, now, MARK_LIFETIME);
        if let QuietTest::LastCall { seconds } = test {
            let left = KICK_GRACE.min(u64::from(seconds) * Mono::SECOND);
            let grace = GracePeriod::after_last_call(now, now.after(left));
            self.last_calls.insert(user, grace, now, MARK_LIFETIME);
        }
        true
    }

    /// Whether the user's next kick is graceful.
    pub fn is_marked(&self, user: UserHash, now: Mono) -> bool {
        self.awaiting_kick.get(user, now).is_some()
    }

    /// The kick of a login name has come, and has found sessions of `users`. The ring has tested the hash of the
    /// `name`, which differs from theirs if an auth service has named the mailbox. They take over its mark, so that
    /// their open commands finish.
    pub fn pass_mark(&mut self, name: UserHash, users: &[UserHash], now: Mono) {
        if users.is_empty() || !self.is_marked(name, now) {
            return;
        }
        for &user in users.iter().filter(|user| **user != name) {
            // Not `Silence`: nobody has tested these users at the other proxies.
            self.awaiting_kick
                .insert(user, QuietTest::NoSession, now, MARK_LIFETIME);
        }
        if !users.contains(&name) {
            self.use_mark(name, now);
        }
    }

    /// The user's kick has come. A mark is for one kick: the next one ends active sessions too.
    pub(super) fn use_mark(&mut self, user: UserHash, now: Mono) {
        if self.awaiting_kick.get(user, now) == Some(QuietTest::Silence) {
            // The kick shows that the user has passed at all proxies.
            self.inquiries.answer(user, true, now);
        }
        self.awaiting_kick.remove(user);
    }

    /// The time for a session of this user whose graceful kick arrives now.
    pub fn kick_grace(&self, user: UserHash, now: Mono) -> GracePeriod {
        let last_call = self.last_calls.get(user, now);
        last_call.unwrap_or_else(|| GracePeriod::new(now, now.after(KICK_GRACE)))
    }
}

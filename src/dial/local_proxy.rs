//! What the proxy's threads ask of the mail proxy in their process. A process without mail listeners has one too,
//! which has no sessions.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use homing_core::records::Records;
use homing_core::ring::{Kick, LocalTask};
use homing_core::snapshot::Snapshot;
use homing_core::{Mono, UserHash};
use homing_user_table::homes::{UserMap, Wake};
use homing_wire::audit::AuditEntry;
use homing_wire::identity::BackendId;
use homing_wire::ring::{LoginNews, MemberId, QuietTest};

/// Ends the proxy's sessions for the ring.
pub trait SessionKicks: Send + Sync {
    /// Ends the sessions that `kick` means, without waiting for that. `None`: there is none.
    fn begin_kick(self: Arc<Self>, kick: &Kick) -> Option<Box<dyn KickedSessions>>;
}

/// The sessions of one kick, which is complete when they are gone.
pub trait KickedSessions: Send {
    /// Whether all their connections to backends are closed.
    fn are_gone(&mut self) -> bool;

    /// Ends those that are left, also in the middle of a command.
    fn end_now(&self);
}

/// The mail proxy, as the ring, the health checks and the user map see it. No method waits for a mail thread.
pub trait LocalProxy: SessionKicks {
    /// Says how the ring thread is woken for [`LocalProxy::take_login_news`] and for
    /// [`LocalProxy::take_quiet_inquiries`]. Only the first call counts.
    fn attach_ring(&self, on_login_news: Wake, on_quiet_inquiry: Wake);

    /// Puts the bans of these records in force.
    fn follow_bans(&self, records: &Records);

    /// Call it when the user table has published `current` in place of `previous`.
    fn snapshot_published(&self, previous: &Snapshot, current: &Snapshot);

    /// Records an operator's command, so that the log can name it as the cause of the sessions that end.
    fn note_operator_command(
        &self,
        entry: &AuditEntry,
        elsewhere: Option<MemberId>,
        snapshot: &Snapshot,
    );

    /// Whether a user passes the ring's test at this proxy. `kick_follows`: if so, the user's next kick is graceful.
    fn passes_quiet_test(&self, user: UserHash, test: QuietTest, kick_follows: bool) -> bool;

    /// Up to `most` users of whom the proxy must know whether they are silent at the other proxies.
    fn take_quiet_inquiries(&self, most: usize) -> Vec<UserHash>;

    /// Gives the ring's answer for a user of [`LocalProxy::take_quiet_inquiries`].
    fn answer_quiet_inquiry(&self, user: UserHash, is_silent: bool);

    /// Whether the proxy may have deliveries or commands, for which a planned move waits.
    fn serves_tasks(&self) -> bool;

    /// Whether [`LocalProxy::stop_new_tasks`] sees every task. During an upgrade the other process may have some.
    fn knows_all_tasks(&self) -> bool;

    /// Lets no task of a user begin for some seconds. Returns the oldest one that is under way.
    fn stop_new_tasks(&self, user: UserHash) -> Option<LocalTask>;

    /// Ends the effect of [`LocalProxy::stop_new_tasks`], since the move is in the user table.
    fn allow_new_tasks(&self, user: UserHash);

    /// The user of each session that was kicked and is still there.
    fn ending_users(&self) -> Vec<UserHash>;

    /// Ends the sessions of a user, or of all, that are not where the user table says.
    fn end_misplaced(&self, user: Option<UserHash>);

    /// Ends every session.
    fn end_all_sessions(&self);

    /// Ends the sessions that the ring has placed at a backend. `spares_tasks`: deliveries and commands go on. Returns
    /// whether any did.
    fn end_sessions_at(&self, backend: BackendId, spares_tasks: bool) -> bool;

    /// A backend's locator has changed. Ends the sessions, logins and other connections there.
    fn leave_address(&self, backend: BackendId);

    /// Counts the sessions of exactly this mailbox, but for those under `keep_tag`. `ends`: they end gracefully.
    fn sessions_of(&self, mailbox: &[u8], keep_tag: Option<&[u8]>, ends: bool) -> usize;

    /// Ends the sessions whose tag `old` has given and `new` does not. It walks all sessions.
    fn user_map_changed(&self, old: Option<&dyn UserMap>, new: Option<&dyn UserMap>);

    /// What the other proxies are to learn of wrong passwords.
    fn take_login_news(&self) -> Vec<LoginNews>;

    /// Applies what the proxy `origin` has learnt of wrong passwords.
    fn apply_login_news(&self, origin: MemberId, news: &LoginNews);

    /// Has a few sessions at a backend find out whether it still completes commands.
    fn probe_sessions(&self, backend: BackendId);

    /// The backends that have passed [`LocalProxy::probe_sessions`] since the last call, and when.
    fn take_passed_session_probes(&self) -> BTreeMap<BackendId, Mono>;

    /// Begins to kick the users of a backend who live elsewhere, while it is still down. Without a doveadm port the
    /// check is over at once.
    fn check_before_return(&self, backend: BackendId, snapshot: &Snapshot) -> ReturnCheck;
}

/// The kicks at a backend that is about to return.
#[derive(Debug)]
pub struct ReturnCheck {
    guard: Weak<()>,
    until: Mono,
}

impl ReturnCheck {
    /// A check that lasts until `guard` is dropped, and until `until` at most.
    pub fn new(guard: &Arc<()>, until: Mono) -> ReturnCheck {
        ReturnCheck {
            guard: Arc::downgrade(guard),
            until,
        }
    }

    /// Whether the backend may return: the old processes are gone, its doveadm has failed, or the time is over.
    pub fn is_over(&self, now: Mono) -> bool {
        self.guard.strong_count() == 0 || now >= self.until
    }
}

//! The seam between the ring and the proxy in its process.

use homing_wire::ring::{Hash, HomeQuestion, LoginNews, MemberId, QuietTest, Task};

use super::BackendConnections;
use crate::UserHash;
use crate::homes::{HomeVerdict, LocalHomes};
use crate::registry::EndSessions;

/// What this process knows of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalTask {
    /// The user's name.
    pub user: Vec<u8>,
    /// The protocol and the command.
    pub activity: String,
    /// For how long the task has run.
    pub seconds: u32,
}

impl LocalTask {
    /// The task as a line names it.
    pub(crate) fn to_task(&self, hash: Hash, proxy: MemberId) -> Task {
        Task {
            proxy,
            hash,
            seconds: self.seconds,
            activity: Task::text(self.activity.as_bytes()),
            user: Task::text(&self.user),
        }
    }
}

/// The sessions and logins of this process, as the ring sees them. No method waits for a mail thread.
///
/// No method has a default, so the simulator must answer every question that production answers.
pub trait LocalProxy: BackendConnections {
    /// Begins to end sessions. Returns how many of them are spared.
    fn end_sessions(&mut self, request: EndSessions<'_>) -> usize;

    /// Counts the sessions that `request` means, and ends none. Sessions that an upgrade has not listed count as one.
    fn count_sessions(&self, request: EndSessions<'_>) -> usize;

    /// The user of each session that was told to end, while its sockets are still open.
    fn ending_users(&self) -> Vec<UserHash>;

    /// Whether a user passes `test` here. `kick_follows`: if so, the user's next kick is graceful.
    fn is_quiet(&mut self, user: UserHash, test: QuietTest, kick_follows: bool) -> bool;

    /// Up to `most` users of whom this process wants to know whether they are silent at the other proxies.
    fn take_quiet_inquiries(&mut self, most: usize) -> Vec<UserHash>;

    /// Gives the answer for a user of [`LocalProxy::take_quiet_inquiries`]. A question that is lost gets none.
    fn quiet_inquiry_answered(&mut self, user: UserHash, is_silent: bool);

    /// Whether a client is connected, with or without a login. It is exact only while no client is accepted.
    fn has_clients(&self) -> bool;

    /// Whether this process serves tasks: deliveries, commands or quota checks.
    fn serves_tasks(&self) -> bool;

    /// Whether every session and task is known here. During an upgrade the other process may have more.
    fn knows_all_tasks(&self) -> bool;

    /// Lets no task of a user begin for 5 s, or until the user's move. Returns a task that is under way.
    fn stop_new_tasks(&mut self, user: UserHash) -> Option<LocalTask>;

    /// The user's move has begun: from now on its entry decides whether tasks wait. Not every move has a kick.
    fn allow_new_tasks(&mut self, user: UserHash);

    /// The digest of this proxy's user map, and what else the others compare. Read at [`crate::ring::Input::Homes`].
    fn local_homes(&self) -> LocalHomes;

    /// Counts the changes of this proxy's map and of its rules for names.
    fn homes_generation(&self) -> u64 {
        0
    }

    /// The checksum of each group of names in this proxy's map file. Empty without one.
    fn map_sums(&self) -> Vec<u64>;

    /// The new questions of logins. Each gets one [`LocalProxy::home_decided`] with its number.
    fn take_home_questions(&mut self) -> Vec<(u64, HomeQuestion)>;

    /// Gives the answer to a question of [`LocalProxy::take_home_questions`].
    fn home_decided(&mut self, number: u64, verdict: HomeVerdict);

    /// Whether this proxy's map gives the user another home. If not, no login begins at another tag from now on.
    fn disputes_home(&mut self, question: &HomeQuestion) -> bool;

    /// Whether the aliases on which the ring last agreed give the question's name another mailbox.
    fn has_changed_mailbox(&self, _question: &HomeQuestion) -> bool {
        false
    }

    /// What the other proxies are to learn of wrong passwords.
    fn take_login_news(&mut self) -> Vec<LoginNews>;

    /// Applies what the proxy `origin` has learnt of wrong passwords.
    fn login_news(&mut self, origin: MemberId, news: &LoginNews);
}

//! What the machine needs of the user table.

use std::sync::Arc;

use crate::homes::{HomeVerdict, LocalHomes};
use crate::snapshot::Snapshot;
use crate::users::Shard;
use crate::{Refusal, UserHash, UserKey};
use homing_wire::identity::BackendId;
use homing_wire::ring::{HomeQuestion, LoginNews, MemberId, QuietTest};

/// What this process knows of a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LocalTask {
    /// The user's name.
    pub user: Vec<u8>,
    /// The protocol and the command.
    pub activity: String,
    /// For how long it has run.
    pub seconds: u32,
}

/// The user table, as the machine sees it.
pub trait Table {
    /// Makes this the snapshot that lookups read from now on.
    fn publish(&mut self, snapshot: &Arc<Snapshot>);

    /// Does something to one shard, which nobody else touches meanwhile.
    fn with<R>(&mut self, shard: usize, action: impl FnOnce(&mut Shard) -> R) -> R;

    /// These users are looked at next: a table that is larger than the caches can begin to fetch them.
    fn fetch(&self, _users: impl Iterator<Item = UserKey> + Clone) {}

    /// Whether the machine has been told about all notes that lookups left before they saw the snapshot that
    /// was published last. Until then no SYNC goes on: it must come behind the users that were placed by
    /// other backends than those that it is about.
    fn is_caught_up(&self) -> bool {
        true
    }

    /// Whether the sessions that this process relays for a user pass `test`. `ends`: they are about to end, and an action
    /// that is in progress by then may finish first.
    fn is_quiet(&mut self, _user: UserHash, _test: QuietTest, _ends: bool) -> bool {
        true
    }

    /// Up to `most` users of whom this process wants to know whether they are silent at the other proxies.
    fn take_quiet_inquiries(&mut self, _most: usize) -> Vec<UserHash> {
        Vec::new()
    }

    /// The answer for one of those users. A question that is lost gets none.
    fn quiet_inquiry_answered(&mut self, _user: UserHash, _is_silent: bool) {}

    /// Whether this process serves tasks: deliveries, commands or quota checks.
    fn serves_tasks(&self) -> bool {
        false
    }

    /// A user is to move: no new task of it begins here for 5 s, or until the move. Returns one that is under way.
    fn stop_new_tasks(&mut self, _user: UserHash) -> Option<LocalTask> {
        None
    }

    /// The user's move has begun: from now on its entry decides whether tasks wait. Not every move has a kick.
    fn allow_new_tasks(&mut self, _user: UserHash) {}

    /// False: the process before or after this one may have tasks that are not known here.
    fn knows_all_tasks(&self) -> bool {
        true
    }

    /// The users of sessions that this process relays and was told to end, while their sockets are still open.
    fn ending(&mut self) -> Vec<UserHash> {
        Vec::new()
    }

    /// Ends every session that this process relays.
    fn end_all_sessions(&mut self) {}

    /// Ends the sessions that this process has placed at a backend. `spares_tasks`: deliveries and commands go on. Returns
    /// whether any did.
    fn end_sessions_at(&mut self, _backend: BackendId, _spares_tasks: bool) -> bool {
        false
    }

    /// A backend's locator has changed. Ends this process's sessions, logins and other connections there.
    fn leave_address(&mut self, _backend: BackendId) {}

    /// The table has forgotten or relocated a user, and no kick follows. `None`: any number of users. Sessions that this
    /// process relays may be at another backend than their users now.
    fn displaced(&mut self, _user: Option<UserHash>) {}

    /// The digest of this proxy's user map, and what else the others compare. It is read at [`crate::ring::Input::Homes`].
    fn local_homes(&self) -> LocalHomes {
        LocalHomes::default()
    }

    /// The checksum of each group of names in this proxy's map file. Empty without one.
    fn map_sums(&self) -> Vec<u64> {
        Vec::new()
    }

    /// The new questions of logins. Each gets one [`Table::home_decided`] with its number.
    fn take_home_questions(&mut self) -> Vec<(u64, HomeQuestion)> {
        Vec::new()
    }

    /// The answer to a question.
    fn home_decided(&mut self, _number: u64, _verdict: HomeVerdict) {}

    /// Whether this proxy's map gives the user another home. If not, no login begins at another tag from now on.
    fn disputes_home(&mut self, _question: &HomeQuestion) -> bool {
        false
    }

    /// Counts the sessions that this process relays for a mailbox, but for those at `keep_tag`. `ends`: they end
    /// gracefully.
    fn sessions_of(&mut self, _mailbox: &[u8], _keep_tag: Option<&[u8]>, _ends: bool) -> usize {
        0
    }

    /// What this proxy's proxy has to tell the others against brute force.
    fn take_login_news(&mut self) -> Vec<LoginNews> {
        Vec::new()
    }

    /// Another proxy has told this.
    fn login_news(&mut self, _origin: MemberId, _news: &LoginNews) {}

    /// Whether a user that others tell of may be taken in.
    ///
    /// # Errors
    /// There is no room.
    fn room(&self) -> Result<(), Refusal>;
}

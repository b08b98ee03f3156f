//! What the mail threads share with operators and the ring: the live sessions, and the way to end them.
//!
//! [`homing_core::registry`] has the rules. This module has the lists and the locks, and uses no part of the proxy
//! above it.
//!
//! | module | what it does |
//! |---|---|
//! | `session`, `owner` | one session, and who ends it |
//! | `index`, `census` | the sessions by user, name and backend; who has the most |
//! | `naming`, `mailbox_id` | from a name to its user hash, and to its mailbox |
//! | `guard`, `tasks` | how a session enters and leaves; how a task does |
//! | `logins`, `login_turns` | logins that have a backend; how many of one user may wait for it |
//! | `places` | the user table, for the second look |
//! | `predecessor` | sessions that the old process of an upgrade has still to send |
//! | `quiet` | whether a user is quiet |
//! | `ending`, `command` | finds the sessions that must end, and tells their threads |
//! | `rehomed` | sessions that a new user map has displaced |

mod census;
mod command;
mod ending;
mod guard;
mod index;
pub(crate) mod login_turns;
mod logins;
mod mailbox_id;
mod naming;
mod owner;
mod places;
mod predecessor;
mod quiet;
mod rehomed;
mod session;
mod tasks;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use homing_core::Mono;
use homing_core::kick_cause::RecentCommands;
use homing_core::registry::{QuietUsers, TaskGates};
use homing_core::snapshot::Snapshot;
use homing_mail::name::Rules;
use homing_os::clock;
use homing_user_table::UserTable;
use homing_user_table::homes::Wake;
use homing_wire::audit::AuditEntry;
use homing_wire::identity::{BackendId, MemberId};
use parking_lot::Mutex;

pub(crate) use command::{CommandSender, KickCommand, SessionCommand};
pub use ending::EndedSessions;
pub use guard::SessionGuard;
pub use index::SessionIndex;
use login_turns::LoginTurns;
pub(crate) use logins::LoginGuard;
use logins::PendingLogins;
pub(crate) use mailbox_id::MailboxId;
pub(crate) use owner::SessionOwner;
pub use places::UserPlaces;
pub use predecessor::Predecessor;
pub(crate) use session::PENDING_LOGIN;
pub use session::{Extras, ListPosition, LiveSession, SessionInfo, SessionProtocol};

/// The sessions and logins of all mail threads. The registry exists, and is empty, where no mail is served.
#[derive(Default)]
pub struct Registry {
    /// The clients that are logged in.
    pub sessions: SessionIndex,
    /// The clients that are logging in at a backend.
    pub(crate) logins: Arc<PendingLogins>,
    /// The process before this one.
    pub predecessor: Predecessor,
    next_number: AtomicU64,
    /// The mailbox of each thread.
    threads: OnceLock<Vec<CommandSender>>,
    user_table: OnceLock<Arc<UserTable>>,
    /// Logins in progress, by user.
    pub(crate) login_turns: Arc<LoginTurns>,
    quiet: Mutex<QuietUsers>,
    /// Tells the ring thread of inquiries.
    wake_ring: OnceLock<Wake>,
    gates: Mutex<TaskGates>,
    /// The other process of an upgrade may have tasks that are not known here.
    misses_tasks: AtomicBool,
    has_had_task: AtomicBool,
    /// Sessions that were kicked. Some have ended.
    ending: Mutex<Vec<Weak<LiveSession>>>,
    /// Sessions that a new map has displaced. They end in portions.
    rehomed: Mutex<Vec<Weak<LiveSession>>>,
    /// Backends whose locator has changed in this process.
    relocated: Mutex<BTreeSet<BackendId>>,
    /// What operators have asked for, for the log of the sessions that end.
    pub(crate) commands: Mutex<RecentCommands>,
    /// A process before this one still has sessions, of users that are not known here.
    are_logins_held: AtomicBool,
}

impl std::fmt::Debug for Registry {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Registry({} sessions)", self.sessions.len())
    }
}

impl Registry {
    /// Names the threads' queues, in their order. Only the first call counts: a process has one mail proxy.
    pub(crate) fn attach(&self, threads: Vec<CommandSender>) {
        let _ = self.threads.set(threads);
    }

    /// The thread of inherited sessions. Its number is the count of mail threads.
    pub(crate) fn last_thread(&self) -> usize {
        self.threads.get().map_or(0, |all| all.len() - 1)
    }

    /// Leaves a command for a thread.
    pub(crate) fn command(&self, thread: usize, command: SessionCommand) {
        if let Some(send) = self.threads.get().and_then(|all| all.get(thread)) {
            send(command);
        }
    }

    /// Whether logins must wait before a backend is chosen for them.
    pub fn hold_logins(&self, are_held: bool) {
        self.are_logins_held.store(are_held, Ordering::Relaxed);
    }

    /// See [`Registry::hold_logins`].
    pub fn are_logins_held(&self) -> bool {
        self.are_logins_held.load(Ordering::Relaxed)
    }

    /// A login has been given a backend. Its owner confirms the place before it connects, and leaves the backend when
    /// it is kicked.
    pub(crate) fn enter_login(
        &self,
        owner: SessionOwner,
        about: SessionInfo,
        id: &str,
        since: Mono,
    ) -> LoginGuard {
        let number = self.next_number.fetch_add(1, Ordering::Relaxed);
        self.logins
            .enter(LiveSession::new(owner, about, id, number, since))
    }

    /// Which names are one mailbox. `None`: no mail is served.
    pub fn names(&self) -> Option<Rules> {
        (self.last_thread() > 0).then(|| self.sessions.naming().rules.clone())
    }

    /// See [`RecentCommands::note`].
    pub fn note_command(
        &self,
        entry: &AuditEntry,
        elsewhere: Option<MemberId>,
        snapshot: &Snapshot,
    ) {
        let naming = self.sessions.naming();
        let mut commands = self.commands.lock();
        commands.note(
            entry,
            elsewhere,
            |name| naming.hash(name),
            snapshot,
            clock::mono(),
        );
    }

    /// Gives the registry the user table. Only the first call counts.
    pub(crate) fn attach_user_table(&self, user_table: &Arc<UserTable>) {
        let _ = self.user_table.set(Arc::clone(user_table));
    }

    /// The table by which the sessions are placed. `None`: the mail threads have not started yet.
    pub(crate) fn user_table(&self) -> Option<&Arc<UserTable>> {
        self.user_table.get()
    }
}

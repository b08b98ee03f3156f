//! What the mail threads share with operators and the ring: the live sessions, and the way to end them.

mod census;
mod command;
mod expiring;
mod guard;
mod index;
mod inquiries;
pub(crate) mod login_turns;
mod logins;
pub(crate) mod moved;
mod named;
mod owner;
mod predecessor;
mod quiet;
mod relocated;
mod session;
mod tasks;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use homing_core::kick_cause::RecentCommands;
use homing_core::ring::Kick;
use homing_core::snapshot::Snapshot;
use homing_core::{Mono, UserHash, UserKey};
use homing_mail::name::Rules;
use homing_os::clock;
use homing_user_table::UserTable;
use homing_wire::audit::AuditEntry;
use homing_wire::identity::BackendId;
use homing_wire::identity::MemberId;
use parking_lot::Mutex;

use crate::test_builds::keeps_moved_sessions;
pub(crate) use command::{CommandSender, KickCommand, SessionCommand};
pub(crate) use guard::SessionGuard;
pub use index::SessionIndex;
pub use inquiries::QuietInquiries;
use login_turns::LoginTurns;
pub(crate) use logins::LoginGuard;
use logins::PendingLogins;
pub(crate) use owner::SessionOwner;
pub use predecessor::Predecessor;
use quiet::QuietMarks;
use session::GracefulEnd;
pub(crate) use session::{Extras, PENDING_LOGIN};
pub use session::{ListPosition, LiveSession, SessionInfo, SessionProtocol};
use tasks::Gates;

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
    /// By thread.
    threads: OnceLock<Vec<CommandSender>>,
    user_table: OnceLock<Arc<UserTable>>,
    /// Whether users are silent at the other proxies.
    pub inquiries: QuietInquiries,
    /// Logins in progress, by user.
    pub(crate) login_turns: Arc<LoginTurns>,
    quiet_marks: Mutex<QuietMarks>,
    gates: Mutex<Gates>,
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

    /// The user of each session that was kicked and is still there.
    pub fn ending(&self) -> Vec<UserHash> {
        let mut ending = self.ending.lock();
        ending.retain(|live| live.strong_count() > 0);
        let alive = ending.iter().filter_map(Weak::upgrade);
        alive.map(|live| live.about.hash).collect()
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

    /// Kicks the logins of a user, or of all, that the user table has elsewhere or as being moved. Returns them.
    pub(crate) fn kick_misplaced_logins(&self, user: Option<UserHash>) -> Vec<Arc<LiveSession>> {
        let Some(table) = self.user_table.get() else {
            return Vec::new();
        };
        let misplaced = self.logins.misplaced(user, table);
        self.send_kicks(&misplaced, false);
        misplaced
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

    /// Ends the sessions and logins that the ring means, and returns them. The kick is complete when they are gone.
    pub fn kick(&self, kick: &Kick) -> Vec<Weak<LiveSession>> {
        let meant = match kick {
            Kick::Moved(_) | Kick::Hash(..) if keeps_moved_sessions() => Vec::new(),
            Kick::Moved(key) => self.placed(key.hash, |_| Some(key.tag)),
            Kick::Hash(hash, home) => self.placed_beside(*hash, *home),
            // A cut delivery may come twice, and a cut command goes on unseen at its backend.
            Kick::User(name) => {
                if !self.knows_all_tasks() {
                    self.command(
                        self.last_thread(),
                        SessionCommand::KickUnlisted(name.clone()),
                    );
                }
                let hash = self.sessions.naming().hash(name);
                self.commands.lock().kick_begins(hash, clock::mono());
                let mut all = self.sessions.of_name(name);
                all.retain(|live| !live.about.protocol.is_task());
                Registry::mark_unwanted(&all);
                all
            }
            // No passdb has told anything of them.
            Kick::Alt(..) | Kick::AtDovecot(_) | Kick::AtAddress { .. } => Vec::new(),
        };
        let (graceful, others): (Vec<_>, Vec<_>) = meant.into_iter().partition(|live| {
            !live.about.protocol.is_task() && self.is_marked_quiet(live.about.hash)
        });
        for live in &graceful {
            live.set_graceful_end(GracefulEnd::Command);
        }
        self.unmark(kick, &graceful);
        self.send_kicks(&others, false);
        self.send_kicks(&graceful, true);
        let logins = match kick {
            Kick::Moved(UserKey { hash, .. }) | Kick::Hash(hash, _) => {
                self.kick_misplaced_logins(Some(*hash))
            }
            Kick::User(_) | Kick::Alt(..) | Kick::AtDovecot(_) | Kick::AtAddress { .. } => {
                Vec::new()
            }
        };
        let kicked = graceful.iter().chain(&others).chain(&logins);
        kicked.map(Arc::downgrade).collect()
    }

    /// Uses up the marks of the users whom a kick means. A move also ends the sessions that began behind it.
    fn unmark(&self, kick: &Kick, graceful: &[Arc<LiveSession>]) {
        if let Kick::Moved(UserKey { hash, .. }) | Kick::Hash(hash, _) = kick {
            self.use_mark(*hash);
            self.open_gate(*hash);
        }
        for live in graceful {
            self.use_mark(live.about.hash);
        }
    }

    /// Has the threads check the sessions of a user, or of all, against the user table. Those elsewhere end.
    pub fn check_places(&self, user: Option<UserHash>) {
        self.kick_misplaced_logins(user);
        // Inherited sessions are checked every second.
        let Some(user) = user else {
            let own = 0..self.last_thread();
            return own.for_each(|thread| self.command(thread, SessionCommand::CheckPlace(None)));
        };
        for live in self.sessions.of_hash(user) {
            if let SessionOwner::Thread { thread, client } = live.owner() {
                self.command(thread, SessionCommand::CheckPlace(Some(client)));
            }
        }
    }

    /// An operator kicks these sessions: they get no wake-up line when they end.
    pub(crate) fn mark_unwanted(sessions: &[Arc<LiveSession>]) {
        for live in sessions {
            live.is_unwanted.store(true, Ordering::Relaxed);
        }
    }

    /// Ends these sessions. They are gone a moment later.
    pub fn end(&self, sessions: &[Arc<LiveSession>]) {
        self.send_kicks(sessions, false);
    }

    /// Ends the sessions that the ring has placed at a backend. `spares_tasks`: deliveries and commands go on. Returns
    /// whether any did.
    pub fn end_at_backend(&self, backend: BackendId, spares_tasks: bool) -> bool {
        let mut placed = self.sessions.at_backend(Some(backend));
        placed.retain(|live| live.about.tag.is_some() && !live.is_kicked.load(Ordering::SeqCst));
        let is_spared = |live: &Arc<LiveSession>| spares_tasks && live.about.protocol.is_task();
        let (spared, others): (Vec<_>, Vec<_>) = placed.into_iter().partition(is_spared);
        self.end(&others);
        !spared.is_empty()
    }

    pub(crate) fn send_kicks(&self, sessions: &[Arc<LiveSession>], is_graceful: bool) {
        let mut ending = self.ending.lock();
        if ending.len() + sessions.len() > ending.capacity() {
            ending.retain(|live| live.strong_count() > 0);
        }
        ending.extend(sessions.iter().map(Arc::downgrade));
        drop(ending);
        for live in sessions {
            // In this order: see `LiveSession::move_to`.
            live.is_kicked.store(true, Ordering::SeqCst);
            match live.owner() {
                SessionOwner::Thread { thread, client } => {
                    let kick = KickCommand {
                        client,
                        number: live.position.number,
                        is_graceful,
                    };
                    self.command(thread, SessionCommand::Kick(kick));
                }
                // Its thread looks at the flag.
                SessionOwner::Copy => {}
                SessionOwner::Predecessor { number } => {
                    let kick = SessionCommand::KickInherited {
                        number,
                        is_graceful,
                    };
                    self.command(self.last_thread(), kick);
                }
            }
        }
    }
}

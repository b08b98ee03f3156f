//! Finds the sessions and logins that must end, and tells their threads.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};

use homing_core::UserHash;
use homing_core::registry::{EndSessions, LoginScope, Manner, SessionScope};
use homing_core::ring::Kick;
use homing_os::clock;
use homing_wire::identity::BackendId;

use super::session::{DEPARTING, UNWANTED};
use super::{KickCommand, LiveSession, Registry, SessionCommand, SessionOwner};
use crate::test_builds::keeps_moved_sessions;

/// What has come of an [`EndSessions`].
#[derive(Debug, Default)]
pub struct EndedSessions {
    /// The sessions and logins that were told to end. Each is dropped when its backend's connection is closed.
    pub kicked: Vec<Weak<LiveSession>>,
    /// How many sessions were meant, and go on.
    pub spared: usize,
}

fn is_placed_at(live: &LiveSession, backend: BackendId) -> bool {
    live.about.backend == backend && live.about.tag.is_some()
}

impl Registry {
    /// Ends the sessions and logins that the ring means, and returns them. The kick is complete when they are gone.
    pub fn kick(&self, kick: &Kick) -> Vec<Weak<LiveSession>> {
        EndSessions::of_kick(kick)
            .map_or_else(Vec::new, |request| self.end_sessions(request).kicked)
    }

    /// Begins to end sessions and logins, without waiting for their threads.
    pub fn end_sessions(&self, request: EndSessions<'_>) -> EndedSessions {
        self.prepare_end(request);
        let logins = request.logins().map(|scope| self.kick_logins(scope));
        let meant = match request {
            // Each thread walks its own sessions. Inherited ones are checked every second.
            EndSessions::Displaced(None) => {
                self.command_all(|| SessionCommand::CheckPlace(None));
                Vec::new()
            }
            _ if request.moved_user().is_some() && keeps_moved_sessions() => Vec::new(),
            _ => self.meant_by(request),
        };
        if let EndSessions::Kicked(_) = request {
            Registry::mark_unwanted(&meant);
        }
        if request.moved_user().is_some() {
            let is_unannounced = matches!(request, EndSessions::Leaving { .. });
            for live in &meant {
                live.set_mark(DEPARTING, is_unannounced);
            }
        }
        let manners = self.decide_manners(request, &meant);
        if let Some(user) = request.moved_user() {
            self.allow_new_tasks(user);
        }
        let mut ended = self.tell_owners(meant.into_iter().zip(manners));
        if let EndSessions::Relocated(backend) = request {
            // Connections without a user, such as that of `doveadm who`, are in no list.
            self.command_all(|| SessionCommand::LeaveAddress(backend));
        }
        ended
            .kicked
            .extend(logins.iter().flatten().map(Arc::downgrade));
        ended
    }

    /// The sessions and tasks that `request` means.
    pub fn meant_by(&self, request: EndSessions<'_>) -> Vec<Arc<LiveSession>> {
        let mut found = match request.scope() {
            SessionScope::All => self.sessions.all(),
            SessionScope::User(user) => self.sessions.of_hash(user),
            SessionScope::LoginName(name) => self.sessions.of_name(name),
            SessionScope::Mailbox(mailbox) => self.sessions.of_mailbox(mailbox),
            SessionScope::Account(name) => self.sessions.of_account(name),
            SessionScope::Backend(backend) => self.sessions.at_backend(Some(backend)),
        };
        let mapped = self
            .user_table()
            .filter(|table| table.homes.map().is_some());
        let snapshot = mapped.map(|table| table.snapshot());
        found.retain(|live| request.includes(live.registered(), snapshot.as_deref()));
        found
    }

    /// Whether a user whom the ring has placed has a login, session or task at a backend.
    pub(crate) fn has_connection(&self, user: UserHash, backend: BackendId) -> bool {
        let is_there = |live: &LiveSession| is_placed_at(live, backend);
        // A login has its session before it leaves their list.
        let has_login = self.logins.of(Some(user)).iter().any(|it| is_there(it));
        !keeps_moved_sessions() && (has_login || self.sessions.has(user, is_there))
    }

    /// Whether [`Registry::has_connection`] holds for any user.
    pub(crate) fn has_connections_at(&self, backend: BackendId) -> bool {
        let logins = self.logins.of(None);
        let sessions = self.sessions.at_backend(Some(backend));
        let mut all = logins.iter().chain(&sessions);
        !keeps_moved_sessions() && all.any(|live| is_placed_at(live, backend))
    }

    /// Counts [`Registry::meant_by`]. Sessions that the other process of an upgrade has not listed yet count as one.
    pub fn count_sessions(&self, request: EndSessions<'_>) -> usize {
        // Read first: the list may become whole behind the search.
        let unlisted = usize::from(!self.knows_all_tasks());
        unlisted + self.meant_by(request).len()
    }

    /// Records what the log, and the old process of an upgrade, must know before any session ends.
    fn prepare_end(&self, request: EndSessions<'_>) {
        match request {
            EndSessions::Kicked(name) => {
                if !self.knows_all_tasks() {
                    let kick = SessionCommand::KickUnlisted(name.to_vec());
                    self.command(self.last_thread(), kick);
                }
                let hash = self.sessions.naming().hash(name);
                self.commands.lock().kick_begins(hash, clock::mono());
            }
            EndSessions::Relocated(backend) => _ = self.relocated.lock().insert(backend),
            _ => {}
        }
    }

    fn decide_manners(&self, request: EndSessions<'_>, meant: &[Arc<LiveSession>]) -> Vec<Manner> {
        // Held throughout: `SessionGuard::may_finish` sees either the user's mark or the session's own flag.
        let mut quiet = self.quiet.lock();
        if let EndSessions::Kicked(name) = request {
            let users = Vec::from_iter(meant.iter().map(|live| live.about.hash));
            quiet.pass_mark(self.sessions.naming().hash(name), &users, clock::mono());
        }
        let registered = meant.iter().map(|live| live.registered());
        let manners = request.manners(registered, &mut quiet, clock::mono());
        for (live, &manner) in meant.iter().zip(&manners) {
            live.set_manner(manner);
        }
        manners
    }

    pub(super) fn tell_owners(
        &self,
        decided: impl Iterator<Item = (Arc<LiveSession>, Manner)>,
    ) -> EndedSessions {
        let mut at_once = Vec::new();
        let mut graceful = Vec::new();
        let mut spared = 0;
        for (live, manner) in decided {
            match manner {
                Manner::Now => at_once.push(live),
                Manner::Gracefully(_) => graceful.push(live),
                Manner::Spared => spared += 1,
                Manner::Disconnect => {
                    if let SessionOwner::Thread { thread, client } = live.owner() {
                        let kick = KickCommand {
                            client,
                            number: live.position.number,
                            is_graceful: false,
                        };
                        self.command(thread, SessionCommand::Kick(kick));
                    }
                }
                Manner::IfMisplaced => {
                    if let SessionOwner::Thread { thread, client } = live.owner() {
                        self.command(thread, SessionCommand::CheckPlace(Some(client)));
                    }
                }
            }
        }
        self.send_kicks(&at_once, false);
        self.send_kicks(&graceful, true);
        let kicked = Vec::from_iter(at_once.iter().chain(&graceful).map(Arc::downgrade));
        EndedSessions { kicked, spared }
    }

    /// Takes logins off their backends, and returns them.
    pub(crate) fn kick_logins(&self, scope: LoginScope) -> Vec<Arc<LiveSession>> {
        let mut logins = self.logins.of(scope.user());
        let Some(table) = self.user_table().filter(|_| !logins.is_empty()) else {
            return Vec::new();
        };
        let snapshot = table.snapshot();
        let peek = |key| table.peek(key, clock::wall(), &snapshot);
        logins.retain(|login| scope.includes(login.registered(), &snapshot, peek));
        self.end(&logins);
        logins
    }

    /// Whether a backend's locator has changed in this process. The old process of an upgrade would dial the former one.
    pub(crate) fn is_relocated(&self, backend: BackendId) -> bool {
        self.relocated.lock().contains(&backend)
    }

    pub(crate) fn command_all(&self, command: impl Fn() -> SessionCommand) {
        for thread in 0..self.last_thread() {
            self.command(thread, command());
        }
    }

    /// The user of each session that was kicked and is still there, unless no move is announced for it yet.
    pub fn ending_users(&self) -> Vec<UserHash> {
        let mut ending = self.ending.lock();
        ending.retain(|live| live.strong_count() > 0);
        let alive = ending.iter().filter_map(Weak::upgrade);
        let awaited = alive.filter(|live| !live.has_mark(DEPARTING));
        awaited.map(|live| live.about.hash).collect()
    }

    /// An operator kicks these sessions: they get no wake-up line when they end.
    pub(crate) fn mark_unwanted(sessions: &[Arc<LiveSession>]) {
        for live in sessions {
            live.set_mark(UNWANTED, true);
        }
    }

    /// Ends these sessions. They are gone a moment later.
    pub fn end(&self, sessions: &[Arc<LiveSession>]) {
        self.send_kicks(sessions, false);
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
                    let kick = SessionCommand::KickAtPredecessor {
                        number,
                        is_graceful,
                    };
                    self.command(self.last_thread(), kick);
                }
            }
        }
    }
}

//! Which sessions end for a reason, and in which way.

use homing_wire::identity::BackendId;

use super::{QuietUsers, Registered, has_left};
use crate::records::Record;
use crate::ring::Kick;
use crate::snapshot::Snapshot;
use crate::suspension::closes_account;
use crate::users::{Entry, awaits_move};
use crate::{Mono, TagId, UserHash, UserKey};

/// In how many shares the clients of a backend that is down are disconnected.
const EVACUATION_SHARES: u32 = 30;

/// A request to end sessions. The reason decides which sessions are meant, and the [`Manner`] in which each one ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EndSessions<'a> {
    /// The user is being moved. All sessions that the ring has placed end.
    Moved(UserKey),
    /// The user is to move when this backend has closed her connections. Her logins wait already.
    Leaving {
        /// The user.
        user: UserHash,
        /// The backend.
        backend: BackendId,
        /// Whether deliveries and commands may finish.
        spares_tasks: bool,
    },
    /// The user lives at this backend. Placed sessions at any other end.
    LivesAt(UserHash, BackendId),
    /// An operator has kicked this login name. Tasks are not meant: a cut delivery may come twice, and a cut command
    /// goes on unseen at its backend.
    Kicked(&'a [u8]),
    /// The user table has forgotten or relocated this user, or with `None` any users, and no kick follows. Sessions end
    /// that are not where the table says.
    Displaced(Option<UserHash>),
    /// Homing has suspended this mailbox. Sessions end gracefully, but for those at a listener's own backends.
    Suspended(&'a [u8]),
    /// An operator has suspended this name. All sessions with it as their mailbox or login name end gracefully.
    AccountSuspended(&'a [u8]),
    /// A user has another home. Sessions that were placed under any other tag end gracefully.
    NewHome {
        /// The full name of the mailbox.
        mailbox: &'a [u8],
        /// The new home.
        tag: &'a [u8],
    },
    /// A backend serves nobody any more: it is on the idle side of a pair, or the disabled last one of its tag. Its
    /// placed sessions end.
    Vacated {
        /// The backend.
        backend: BackendId,
        /// Whether deliveries and commands may finish.
        spares_tasks: bool,
    },
    /// The users of a backend that is down may move. The clients of one share of them are disconnected, so that they
    /// log in again. A move still waits for the connections to the backend, but no roll call lists them.
    Evacuated {
        /// The backend.
        backend: BackendId,
        /// Counts up each second. [`EVACUATION_SHARES`] in a row have all users.
        share: u32,
    },
    /// This backend's locator has changed. All connections to it end; the snapshot must hold up new ones already.
    Relocated(BackendId),
    /// This proxy has lost its lease, or a majority refuses it. Every session ends.
    Fenced,
}

/// Where a registry searches for the sessions of an [`EndSessions`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionScope<'a> {
    /// Among all sessions.
    All,
    /// Under a user hash.
    User(UserHash),
    /// Under a login name, however it was typed.
    LoginName(&'a [u8]),
    /// Under the full name of a mailbox. The user hash will not do: it collides, and a domain may share it.
    Mailbox(&'a [u8]),
    /// Under a name, both as that of a mailbox and as a login name.
    Account(&'a [u8]),
    /// At a backend.
    Backend(BackendId),
}

/// The logins in progress that must leave their backend.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LoginScope {
    /// The logins of a user, or of all, whom the user table has elsewhere, as being moved, or at a backend that is
    /// being evacuated.
    Misplaced(Option<UserHash>),
    /// The logins at a backend that are not kicked yet.
    Backend(BackendId),
}

/// How one session ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Manner {
    /// At once, also in the middle of a command.
    Now,
    /// When its user's action is complete, or the time for that is over.
    Gracefully(GracefulEnd),
    /// At once, but it is no kick that anybody waits for.
    Disconnect,
    /// Only if its owner finds the user at another backend.
    IfMisplaced,
    /// By itself, or by an earlier kick.
    Spared,
}

/// Why a session may finish its command before it ends. The later cause is the one for the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GracefulEnd {
    /// A graceful command of the ring.
    Command = 1,
    /// The user has another home.
    NewHome,
    /// The user is suspended.
    Suspension,
}

impl<'a> EndSessions<'a> {
    /// What a kick means for Homing's own proxy. `None`: only Dovecot's login processes have such sessions.
    pub fn of_kick(kick: &'a Kick) -> Option<EndSessions<'a>> {
        match kick {
            Kick::Moved(key) => Some(Self::Moved(*key)),
            Kick::Hash(user, home) => Some(Self::LivesAt(*user, *home)),
            Kick::User(name) => Some(Self::Kicked(name)),
            Kick::Departing(_) | Kick::Alt(..) | Kick::AtDovecot(_) | Kick::AtAddress { .. } => {
                None
            }
        }
    }

    /// What the suspension of a name means. See [`closes_account`].
    pub fn of_suspension(name: &'a [u8], record: &Record) -> EndSessions<'a> {
        if closes_account(record) {
            Self::AccountSuspended(name)
        } else {
            Self::Suspended(name)
        }
    }

    /// The user whose entry holds up logins by now, so that the gate for tasks opens.
    pub fn moved_user(self) -> Option<UserHash> {
        match self {
            Self::Moved(UserKey { hash, .. })
            | Self::LivesAt(hash, _)
            | Self::Leaving { user: hash, .. } => Some(hash),
            _ => None,
        }
    }

    /// The logins to kick. Search them before the sessions: a login has its session before it leaves their list.
    pub fn logins(self) -> Option<LoginScope> {
        match self {
            Self::Moved(_) | Self::LivesAt(..) | Self::Leaving { .. } => {
                Some(LoginScope::Misplaced(self.moved_user()))
            }
            Self::Displaced(user) => Some(LoginScope::Misplaced(user)),
            Self::Relocated(backend) => Some(LoginScope::Backend(backend)),
            _ => None,
        }
    }

    /// Where the sessions are, among which [`EndSessions::includes`] chooses.
    pub fn scope(self) -> SessionScope<'a> {
        match self {
            Self::Moved(key) => SessionScope::User(key.hash),
            Self::LivesAt(user, _) | Self::Leaving { user, .. } | Self::Displaced(Some(user)) => {
                SessionScope::User(user)
            }
            Self::Kicked(name) => SessionScope::LoginName(name),
            Self::AccountSuspended(name) => SessionScope::Account(name),
            Self::Suspended(mailbox) | Self::NewHome { mailbox, .. } => {
                SessionScope::Mailbox(mailbox)
            }
            Self::Vacated { backend, .. }
            | Self::Evacuated { backend, .. }
            | Self::Relocated(backend) => SessionScope::Backend(backend),
            Self::Displaced(None) | Self::Fenced => SessionScope::All,
        }
    }

    /// Whether a session in the scope is meant. `mapped`: the snapshot, if this proxy has a `user_map`.
    ///
    /// With a map a move means only sessions under its own tag. The others belong to another name, or to a user who has
    /// been migrated, and whose entry at the old home has not expired yet.
    pub fn includes(self, session: Registered<'_>, mapped: Option<&Snapshot>) -> bool {
        let is_placed_under = |tag: Option<TagId>| match (session.tag, mapped, tag) {
            (Some(own), Some(snapshot), Some(_)) => snapshot.tag(own) == tag,
            (own, ..) => own.is_some(),
        };
        match self {
            Self::Moved(key) => is_placed_under(Some(key.tag)),
            Self::LivesAt(_, home) => {
                let tag = mapped.and_then(|snapshot| tag_of(home, snapshot));
                session.backend != home && is_placed_under(tag)
            }
            Self::Leaving { backend, .. } => {
                session.backend == backend && session.tag.is_some() && !session.is_kicked
            }
            Self::Kicked(_) => !session.is_task,
            Self::Suspended(_) => !session.is_relayed,
            Self::NewHome { tag, .. } => session.tag.is_some_and(|own| own != tag),
            Self::Vacated { .. } => session.tag.is_some() && !session.is_kicked,
            Self::Evacuated { share, .. } => {
                let is_in_share = session.user.0 % EVACUATION_SHARES == share % EVACUATION_SHARES;
                is_in_share && session.tag.is_some() && !session.is_task && !session.is_kicked
            }
            Self::Relocated(_) => !session.is_kicked,
            Self::AccountSuspended(_) | Self::Displaced(_) | Self::Fenced => true,
        }
    }

    /// Decides how each of the `meant` sessions ends, and uses up the marks of their users.
    pub fn manners<'s>(
        self,
        meant: impl Iterator<Item = Registered<'s>>,
        quiet: &mut QuietUsers,
        now: Mono,
    ) -> Vec<Manner> {
        // A move uses the mark even without a session: the next kick is for sessions that have begun since.
        let mut marked = Vec::from_iter(self.moved_user());
        let manners = Vec::from_iter(meant.map(|session| match self {
            Self::Leaving { spares_tasks, .. } if spares_tasks && session.is_task => Manner::Spared,
            Self::Moved(_) | Self::LivesAt(..) | Self::Leaving { .. } | Self::Kicked(_) => {
                if session.is_task || !quiet.is_marked(session.user, now) {
                    return Manner::Now;
                }
                marked.push(session.user);
                Manner::Gracefully(GracefulEnd::Command)
            }
            Self::Displaced(_) => Manner::IfMisplaced,
            Self::Evacuated { .. } => Manner::Disconnect,
            Self::Suspended(_) | Self::AccountSuspended(_) => {
                GracefulEnd::Suspension.manner(session)
            }
            Self::NewHome { .. } => GracefulEnd::NewHome.manner(session),
            Self::Vacated { spares_tasks, .. } if spares_tasks && session.is_task => Manner::Spared,
            Self::Vacated { .. } | Self::Relocated(_) | Self::Fenced => Manner::Now,
        }));
        for user in marked {
            quiet.use_mark(user, now);
        }
        manners
    }
}

impl GracefulEnd {
    /// How a session ends for this cause. A task finishes by itself, and no session is kicked twice.
    pub fn manner(self, session: Registered<'_>) -> Manner {
        match session.is_task || session.is_kicked {
            true => Manner::Spared,
            false => Manner::Gracefully(self),
        }
    }
}

impl LoginScope {
    /// The user to whom the search is limited.
    pub fn user(self) -> Option<UserHash> {
        match self {
            LoginScope::Misplaced(user) => user,
            LoginScope::Backend(_) => None,
        }
    }

    /// Whether a login that the search has found is meant. `peek` reads a user's live entry.
    pub fn includes(
        self,
        login: Registered<'_>,
        snapshot: &Snapshot,
        peek: impl FnOnce(UserKey) -> Option<Entry>,
    ) -> bool {
        if let LoginScope::Backend(backend) = self {
            return login.backend == backend && !login.is_kicked;
        }
        let Some(tag) = login.tag.and_then(|tag| snapshot.tag(tag)) else {
            return false;
        };
        let hash = login.user;
        let key = UserKey { tag, hash };
        let known = peek(key);
        has_left(known, key, login.backend, snapshot)
            || known.is_some_and(|entry| awaits_move(&entry, snapshot))
    }
}

fn tag_of(backend: BackendId, snapshot: &Snapshot) -> Option<TagId> {
    let mut backends = snapshot.backends.iter().flatten();
    Some(backends.find(|view| view.id == backend)?.shown.tag)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The simulator's clients meet only moves, kicks and fences.
    #[test]
    fn changes_of_homes_and_locators_end_the_right_sessions() {
        let backend = BackendId::from([10, 0, 0, 1]);
        let placed = Registered {
            user: UserHash(7),
            tag: Some(b"old"),
            backend,
            is_task: false,
            is_relayed: false,
            is_kicked: false,
        };
        let task = Registered {
            is_task: true,
            ..placed
        };
        let kicked = Registered {
            is_kicked: true,
            ..placed
        };
        let relayed = Registered {
            tag: None,
            is_relayed: true,
            ..placed
        };
        let now = Some(Manner::Now);
        let spared = Some(Manner::Spared);
        let graceful = |cause| Some(Manner::Gracefully(cause));
        let suspended = graceful(GracefulEnd::Suspension);
        let vacated = |spares_tasks| EndSessions::Vacated {
            backend,
            spares_tasks,
        };
        let new_home = |tag| EndSessions::NewHome {
            mailbox: b"ann",
            tag,
        };
        let evacuated = |share| EndSessions::Evacuated { backend, share };
        for (request, expected) in [
            (evacuated(37), [Some(Manner::Disconnect), None, None, None]),
            (evacuated(8), [None; 4]),
            (vacated(true), [now, spared, None, None]),
            (vacated(false), [now, now, None, None]),
            (EndSessions::Relocated(backend), [now, now, None, now]),
            (
                EndSessions::Suspended(b"ann"),
                [suspended, spared, spared, None],
            ),
            (
                EndSessions::AccountSuspended(b"ann"),
                [suspended, spared, spared, suspended],
            ),
            (
                new_home(b"new"),
                [graceful(GracefulEnd::NewHome), spared, spared, None],
            ),
            (new_home(b"old"), [None; 4]),
        ] {
            let manners = [placed, task, kicked, relayed].map(|session| {
                let meant = request.includes(session, None).then_some(session);
                request
                    .manners(meant.into_iter(), &mut QuietUsers::default(), Mono(0))
                    .pop()
            });
            assert_eq!(manners, expected, "{request:?}");
        }
    }
}

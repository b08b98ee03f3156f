//! Why the ring ends a session, for the log (docs/reference/log.md).
//!
//! A move on the ring does not carry its cause. Every proxy hears the commands of all operators, though, and knows
//! the state of the backends. The cause follows from these two.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use crate::snapshot::{BackendView, Snapshot};
use crate::{Mono, UserHash, Wall};
use homing_wire::admin::{Command, User};
use homing_wire::audit::{AdminClient, AuditEntry};
use homing_wire::identity::{BackendId, MemberId};

/// A move or a kick has ended its sessions by then. A graceful one has its own time on top.
const USER_COMMAND_LIFETIME: u64 = 60 * Mono::SECOND;
/// A flush of a large backend may take so long.
const BACKEND_COMMAND_LIFETIME: u64 = 3600 * Mono::SECOND;
/// Most commands that are remembered. A script that moves users has far fewer under way.
const MAX_COMMANDS: usize = 4096;

/// What a command does, and to whom.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    Move(UserHash, BackendId),
    Kick(UserHash),
    Flush(BackendId),
    Drain(BackendId),
    Down(BackendId),
    Remove(BackendId),
}

/// Who has given a command. All sessions that the command ends share one value.
#[derive(Debug, PartialEq, Eq)]
struct Operator {
    client: AdminClient,
    /// The proxy that has received the command, unless it is this one.
    elsewhere: Option<MemberId>,
}

#[derive(Clone, Debug)]
struct Remembered {
    operator: Option<Arc<Operator>>,
    until: Mono,
    /// When the backend of a flush last changed. After another change, users leave for another reason.
    backend_changed: Wall,
}

/// The recent commands that end sessions, of the operators of all proxies.
#[derive(Debug, Default)]
pub struct RecentCommands(BTreeMap<Subject, Remembered>);

/// A session that the ring ends.
#[derive(Clone, Copy, Debug)]
pub struct KickedSession {
    /// The hash of its user.
    pub user: UserHash,
    /// The hash of its login name, which a kick names.
    pub name: UserHash,
    /// The session's backend. `None`: the ring has not chosen it.
    pub backend: Option<BackendId>,
    /// Where the user table has its user.
    pub home: Option<BackendId>,
    /// Where the hash ring places the user.
    pub hashed: Option<BackendId>,
    /// A move of its user is under way.
    pub is_moving: bool,
}

/// Why a session ends: `drain by pid 7 uid 0 (root), new backend 10.0.0.2`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KickCause {
    what: &'static str,
    operator: Option<Arc<Operator>>,
    new_backend: Option<BackendId>,
}

impl KickCause {
    /// A cause that is no command about backends, such as a suspension.
    pub fn named(what: &'static str) -> KickCause {
        KickCause {
            what,
            operator: None,
            new_backend: None,
        }
    }
}

impl fmt::Display for KickCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.what)?;
        if let Some(operator) = &self.operator {
            write!(f, " by {}", operator.client)?;
            if let Some(proxy) = operator.elsewhere {
                write!(f, " at proxy {proxy}")?;
            }
        }
        match self.new_backend {
            Some(backend) => write!(f, ", new backend {backend}"),
            None => Ok(()),
        }
    }
}

impl RecentCommands {
    /// Remembers a command that may end sessions. `elsewhere` is the proxy that has received it, unless that is this
    /// one. `hash_of` hashes a login name.
    pub fn note(
        &mut self,
        entry: &AuditEntry,
        elsewhere: Option<MemberId>,
        hash_of: impl Fn(&[u8]) -> UserHash,
        snapshot: &Snapshot,
        now: Mono,
    ) {
        let Some(action) = entry.command.action() else {
            return;
        };
        let client = entry.client.clone();
        let operator = Arc::new(Operator { client, elsewhere });
        let mut remember = |subject, until, backend_changed| {
            let remembered = Remembered {
                operator: Some(Arc::clone(&operator)),
                until,
                backend_changed,
            };
            self.insert(subject, remembered);
        };
        let latest = now.after(u64::from(entry.command.within().unwrap_or(0)) * Mono::SECOND);
        let soon = latest.after(USER_COMMAND_LIFETIME);
        let late = latest.after(BACKEND_COMMAND_LIFETIME);
        let never = Mono(u64::MAX);
        match *action {
            Command::UserMove { ref user, backend } => {
                let hash = match user {
                    User::Hash(hash) => UserHash(*hash),
                    User::Name(name) => hash_of(name),
                };
                remember(Subject::Move(hash, backend), soon, Wall(0));
            }
            Command::UserKick { ref user, .. } => {
                remember(Subject::Kick(hash_of(user)), soon, Wall(0))
            }
            Command::HostResetUsers { .. } | Command::HostFlush(_) => {
                let all = snapshot.backends.iter().flatten();
                for backend in all.filter(|backend| action.flushes(backend.id)) {
                    remember(Subject::Flush(backend.id), late, backend.shown.ordered);
                }
            }
            Command::HostRemove(backend) => {
                remember(Subject::Remove(backend), late, Wall(0));
                self.0.remove(&Subject::Down(backend));
            }
            Command::DrainBegin { backend, .. } => {
                remember(Subject::Drain(backend), never, Wall(0))
            }
            Command::HostDown(backend) => remember(Subject::Down(backend), never, Wall(0)),
            Command::HostUp(backend) | Command::HealthRelease(backend) => {
                self.0.remove(&Subject::Down(backend));
            }
            _ => {}
        }
    }

    /// The kick of a login name begins. Its command is unknown if Dovecot's director has taken it.
    pub fn kick_begins(&mut self, name: UserHash, now: Mono) {
        let known = self.get(Subject::Kick(name), now);
        let entry = Remembered {
            operator: known.and_then(|it| it.operator.clone()),
            until: now.after(USER_COMMAND_LIFETIME),
            backend_changed: Wall(0),
        };
        self.insert(Subject::Kick(name), entry);
    }

    /// Where there is no room, the half goes that expires first.
    fn insert(&mut self, subject: Subject, entry: Remembered) {
        if self.0.len() >= MAX_COMMANDS {
            let mut ends: Vec<Mono> = self.0.values().map(|it| it.until).collect();
            let median = *ends.select_nth_unstable(MAX_COMMANDS / 2).1;
            self.0.retain(|_, it| it.until > median);
        }
        self.0.insert(subject, entry);
    }

    fn get(&self, subject: Subject, now: Mono) -> Option<&Remembered> {
        self.0.get(&subject).filter(|it| now < it.until)
    }

    /// Why a session is kicked. `None`: nothing is known that would end the session.
    pub fn cause(
        &self,
        session: KickedSession,
        snapshot: &Snapshot,
        now: Mono,
    ) -> Option<KickCause> {
        let new_backend = session.home.filter(|&home| Some(home) != session.backend);
        // Sessions end before their move is announced.
        let planned = [self.planned_move(session.user, now), session.hashed];
        let mut planned = planned.into_iter().flatten();
        let new_backend = new_backend
            .or_else(|| planned.find(|&to| session.is_moving && Some(to) != session.backend));
        let has_left = new_backend.is_some() || session.is_moving;
        // An evacuation disconnects clients before their users move.
        let mut backends = snapshot.backends.iter().flatten();
        let is_down = backends.any(|known| Some(known.id) == session.backend && known.shown.down);
        let moved = new_backend.and_then(|to| self.get(Subject::Move(session.user, to), now));
        let (what, command) = match (self.get(Subject::Kick(session.name), now), moved) {
            (Some(kick), _) if !has_left => ("kick", Some(kick)),
            (_, Some(moved)) => ("move", Some(moved)),
            _ if !has_left && session.home.is_some() && !is_down => return None,
            _ => self
                .cause_at(session.backend?, snapshot, now)
                .or(new_backend.map(|_| ("move", None)))?,
        };
        Some(KickCause {
            what,
            operator: command.and_then(|it| it.operator.clone()),
            new_backend,
        })
    }

    /// The backend of an operator's latest move of a user.
    fn planned_move(&self, user: UserHash, now: Mono) -> Option<BackendId> {
        let first = Subject::Move(user, BackendId::from([0; 4]));
        let moves = self
            .0
            .range(first..)
            .map_while(|(subject, it)| match *subject {
                Subject::Move(moved, to) if moved == user => Some((it.until, to)),
                _ => None,
            });
        let (until, to) = moves.max()?;
        (now < until).then_some(to)
    }

    /// Why users leave a backend.
    fn cause_at(
        &self,
        backend: BackendId,
        snapshot: &Snapshot,
        now: Mono,
    ) -> Option<(&'static str, Option<&Remembered>)> {
        let mut backends = snapshot.backends.iter().flatten();
        let Some(BackendView { shown, .. }) = backends.find(|it| it.id == backend) else {
            return Some((
                "removal of the backend",
                self.get(Subject::Remove(backend), now),
            ));
        };
        let flush = self.get(Subject::Flush(backend), now);
        let mut drains = snapshot.drains.iter();
        if flush.is_some_and(|it| it.backend_changed == shown.ordered) {
            Some(("flush", flush))
        } else if shown.down && self.get(Subject::Down(backend), now).is_none() {
            Some(("failover: the backend is down", None))
        } else if drains.any(|it| it.backend == backend && it.state != 0) {
            Some(("drain", self.get(Subject::Drain(backend), now)))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_of_kicks_pushes_out_the_oldest() {
        let (mut commands, last) = (RecentCommands::default(), 3 * MAX_COMMANDS as u32);
        for number in 0..=last {
            commands.kick_begins(UserHash(number), Mono(number.into()));
            assert!(commands.0.len() <= MAX_COMMANDS);
        }
        let has = |hash| commands.get(Subject::Kick(UserHash(hash)), Mono(0));
        assert!(has(0).is_none() && has(last - 1000).is_some());
    }
}

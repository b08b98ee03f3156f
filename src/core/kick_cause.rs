//! Why the ring ends a session, for the log (docs/reference/log.md).
//!
//! A move on the ring does not carry its cause. Every proxy hears the commands of all operators, though, and knows
//! the state of the backends. The cause follows from these two.

use std::collections::BTreeMap;
use std::fmt;

use crate::snapshot::{BackendView, Snapshot};
use crate::{Mono, UserHash, Wall};
use homing_wire::identity::BackendId;
use homing_wire::ip_text::ip_text;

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

#[derive(Clone, Debug)]
struct Remembered {
    operator: Option<String>,
    until: Mono,
    /// Of a flush: when its backend last changed. After another change, users leave for another reason.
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
    /// Its backend. `None`: the ring has not chosen it.
    pub backend: Option<BackendId>,
    /// Where the user table has its user.
    pub home: Option<BackendId>,
    /// A move of its user is under way.
    pub is_moving: bool,
}

/// Why a session ends: `drain by pid 7 uid 0 (root), new backend 10.0.0.2`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KickCause {
    what: &'static str,
    operator: Option<String>,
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
            write!(f, " by {operator}")?;
        }
        match self.new_backend {
            Some(backend) => write!(f, ", new backend {}", ip_text(backend)),
            None => Ok(()),
        }
    }
}

impl RecentCommands {
    /// An operator has given a command. `words`: its admin line as the log shows it. `hash_of`: hashes a login name.
    pub fn note(
        &mut self,
        (operator, words): (&str, &str),
        hash_of: impl Fn(&[u8]) -> UserHash,
        snapshot: &Snapshot,
        now: Mono,
    ) {
        let (seconds, words) = match split_word(words) {
            ("HOMING-GENTLY", rest) => split_word(rest),
            _ => ("0", words),
        };
        let latest = now.after(u64::from(seconds.parse::<u32>().unwrap_or(0)) * Mono::SECOND);
        let mut remember = |subject, lifetime: Option<u64>, backend_changed| {
            let entry = Remembered {
                operator: Some(operator.to_owned()),
                until: lifetime.map_or(Mono(u64::MAX), |it| latest.after(it)),
                backend_changed,
            };
            self.insert(subject, entry);
        };
        let (short, long) = (Some(USER_COMMAND_LIFETIME), Some(BACKEND_COMMAND_LIFETIME));
        let (command, arguments) = split_word(words);
        match (command, split_word(arguments).0.parse::<BackendId>().ok()) {
            ("USER-MOVE", _) => {
                if let Some((user, to)) = arguments.rsplit_once(' ')
                    && let Ok(to) = to.parse()
                {
                    let hash = user.parse().map(UserHash);
                    let hash = hash.unwrap_or_else(|_| hash_of(&unescape(user)));
                    remember(Subject::Move(hash, to), short, Wall(0));
                }
            }
            ("USER-KICK", _) => {
                let name = arguments.strip_suffix(" nowait").unwrap_or(arguments);
                remember(Subject::Kick(hash_of(&unescape(name))), short, Wall(0));
            }
            ("HOST-RESET-USERS" | "HOST-FLUSH", id) => {
                let all = snapshot.backends.iter().flatten();
                for backend in all.filter(|it| id.is_none_or(|id| id == it.id)) {
                    remember(Subject::Flush(backend.id), long, backend.shown.ordered);
                }
            }
            ("HOST-REMOVE", Some(id)) => {
                remember(Subject::Remove(id), long, Wall(0));
                self.0.remove(&Subject::Down(id));
            }
            ("HOMING-DRAIN", Some(id)) => remember(Subject::Drain(id), None, Wall(0)),
            ("HOST-DOWN", Some(id)) => remember(Subject::Down(id), None, Wall(0)),
            ("HOST-UP" | "HOMING-HEALTH-RELEASE", Some(id)) => {
                self.0.remove(&Subject::Down(id));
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

    /// `None`: nothing is known that would end the session.
    pub fn cause(
        &self,
        session: KickedSession,
        snapshot: &Snapshot,
        now: Mono,
    ) -> Option<KickCause> {
        let new_backend = session.home.filter(|&home| Some(home) != session.backend);
        let has_left = new_backend.is_some() || session.is_moving;
        let moved = new_backend.and_then(|to| self.get(Subject::Move(session.user, to), now));
        let (what, command) = match (self.get(Subject::Kick(session.name), now), moved) {
            (Some(kick), _) if !has_left => ("kick", Some(kick)),
            (_, Some(moved)) => ("move", Some(moved)),
            _ if !has_left && session.home.is_some() => return None,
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

fn split_word(text: &str) -> (&str, &str) {
    text.split_once(' ').unwrap_or((text, ""))
}

/// Reverses `escape_ascii` for the bytes that a login name can have.
pub fn unescape(text: &str) -> Vec<u8> {
    let (mut name, mut rest) = (Vec::new(), text);
    while let Some((plain, escaped)) = rest.split_once('\\') {
        name.extend_from_slice(plain.as_bytes());
        let digits = escaped.strip_prefix('x').and_then(|it| it.get(..2));
        let (byte, length) = match digits.and_then(|it| u8::from_str_radix(it, 16).ok()) {
            Some(byte) => (Some(byte), 3),
            None => (escaped.bytes().next(), 1),
        };
        name.extend(byte);
        rest = escaped.get(length..).unwrap_or_default();
    }
    name.extend_from_slice(rest.as_bytes());
    name
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_comes_back_from_the_words_of_the_log() {
        for name in ["ann", "müller@example.org", "o'neill \"x\" \\x41\\", ""] {
            let logged = name.as_bytes().escape_ascii().to_string();
            assert_eq!(unescape(&logged), name.as_bytes());
        }
        assert_eq!(unescape("a\\"), b"a");
    }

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

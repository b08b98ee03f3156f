//! Sessions that a command is about to end, and which of them are still there afterwards
//! (docs/protocol/admin.md, sessions).

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use crate::Context;
use homing_core::UserHash;
use homing_wire::admin::{self, Misplaced};
use homing_wire::identity::BackendId;
use homing_wire::upgrade_state::{CountedSessions, SessionOwner};

/// Selects the sessions to count.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Whose {
    /// The sessions of users with this hash, but for those at one backend.
    User(UserHash, Option<BackendId>),
    /// The sessions of this login name.
    Name(Vec<u8>),
    /// The sessions at this backend, or at any.
    Backend(Option<BackendId>),
}

/// One session at a login process, as Dovecot lists it.
#[derive(Clone, Copy, Debug)]
pub struct Session<'a> {
    /// The user's hash.
    pub hash: UserHash,
    /// The login name.
    pub name: &'a [u8],
    /// The session's backend.
    pub backend: BackendId,
    /// What tells it from others of its user, as far as Dovecot does.
    pub id: &'a [u8],
    /// The session should not be there: its user is elsewhere, or was kicked.
    pub is_misplaced: bool,
}

/// Why sessions were not counted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Uncounted {
    /// `kick_service = none`.
    Off,
    /// The sessions cannot be listed, for this reason.
    Unknown(String),
    /// Why this process is not let in by the service that lists and ends them.
    Denied(String),
}

impl Whose {
    /// Whether a session is selected.
    pub fn has(&self, session: &Session<'_>) -> bool {
        match self {
            Whose::User(hash, except) => session.hash == *hash && Some(session.backend) != *except,
            Whose::Name(name) => session.name == name,
            Whose::Backend(backend) => backend.is_none_or(|it| session.backend == it),
        }
    }

    /// The selection from the words of a client.
    pub fn of(whose: admin::Whose, context: &Context) -> Whose {
        match whose {
            admin::Whose::User { user, except } => Whose::User(context.hash(&user), except),
            admin::Whose::Name(name) => Whose::Name(name.to_vec()),
            admin::Whose::Backend(backend) => Whose::Backend(backend),
        }
    }
}

/// The sessions of somebody at one time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SessionCount {
    /// How many there are of those that nothing tells from each other, and whether they are misplaced.
    seen: HashMap<u64, (u64, bool)>,
    /// How often sessions could not be ended, since the start and of anybody.
    pub failures: u64,
    /// Why the last attempt to end sessions failed.
    pub why: String,
}

fn key(name: &[u8], backend: BackendId, id: &[u8]) -> u64 {
    let mut hasher = DefaultHasher::new();
    (name, backend, id).hash(&mut hasher);
    hasher.finish()
}

/// Another release of Rust may hash differently.
fn sample_key() -> u64 {
    key(b"name", BackendId::from([192, 0, 2, 1]), b"id")
}

impl SessionCount {
    /// The form in which an upgrade carries a first count over.
    pub fn stored(&self, whose: &Whose) -> CountedSessions {
        let keys = self.seen.iter().map(|(key, (count, _))| (*key, *count));
        CountedSessions {
            owner: match whose {
                Whose::User(hash, except) => SessionOwner::User(hash.0, *except),
                Whose::Name(name) => SessionOwner::Name(name.clone()),
                Whose::Backend(backend) => SessionOwner::Backend(*backend),
            },
            sample_key: sample_key(),
            keys: keys.collect(),
        }
    }

    /// The opposite of [`SessionCount::stored`]. `None`: this program cannot compare its own counts with that one.
    pub fn of_stored(stored: CountedSessions) -> Option<(Whose, SessionCount)> {
        let whose = match stored.owner {
            SessionOwner::User(hash, except) => Whose::User(UserHash(hash), except),
            SessionOwner::Name(name) => Whose::Name(name),
            SessionOwner::Backend(backend) => Whose::Backend(backend),
        };
        // Only a later count says whether a session is misplaced.
        let seen = stored.keys.into_iter();
        let count = SessionCount {
            seen: seen.map(|(key, count)| (key, (count, false))).collect(),
            ..SessionCount::default()
        };
        (stored.sample_key == sample_key()).then_some((whose, count))
    }

    /// Counts one more session.
    pub fn add(&mut self, session: &Session<'_>) {
        let key = key(session.name, session.backend, session.id);
        let (count, is_misplaced) = self.seen.entry(key).or_default();
        *count += 1;
        *is_misplaced = session.is_misplaced;
    }

    /// How many there are.
    pub fn len(&self) -> u64 {
        self.seen.values().map(|(count, _)| count).sum()
    }

    /// Whether there is none.
    pub fn is_empty(&self) -> bool {
        self.seen.is_empty()
    }

    /// How many of the counted sessions are still there later.
    pub fn left(&self, later: &SessionCount) -> u64 {
        self.left_of(later, |_| true)
    }

    /// The sessions that are still there later and should not be, and why they are.
    pub fn misplaced(&self, later: &SessionCount) -> Misplaced {
        let why = match later.failures > self.failures {
            true => later.why.clone(),
            false => String::new(),
        };
        let count = Some(self.left_of(later, |is_misplaced| is_misplaced));
        Misplaced { count, why }
    }

    fn left_of(&self, later: &SessionCount, is_meant: impl Fn(bool) -> bool) -> u64 {
        let left = self.seen.iter().filter_map(|(key, (before, _))| {
            let (after, is_misplaced) = later.seen.get(key)?;
            is_meant(*is_misplaced).then_some(*before.min(after))
        });
        left.sum()
    }
}

#[cfg(test)]
mod tests {
    use std::net::{IpAddr, Ipv4Addr};

    use super::*;

    fn backend(n: u8) -> BackendId {
        BackendId::new(IpAddr::V4(Ipv4Addr::new(10, 0, 0, n)))
    }

    fn session(name: &'static str, on: u8, id: &'static str) -> Session<'static> {
        Session {
            hash: UserHash(name.len() as u32),
            name: name.as_bytes(),
            backend: backend(on),
            id: id.as_bytes(),
            is_misplaced: on != 1,
        }
    }

    fn session_count(all: &[Session<'_>]) -> SessionCount {
        let mut session_count = SessionCount::default();
        all.iter().for_each(|session| session_count.add(session));
        session_count
    }

    #[test]
    fn each_is_meant_or_not() {
        let ann = session("ann", 1, "");
        assert!(Whose::User(UserHash(3), None).has(&ann));
        assert!(Whose::User(UserHash(3), Some(backend(2))).has(&ann));
        assert!(!Whose::User(UserHash(3), Some(backend(1))).has(&ann));
        assert!(!Whose::User(UserHash(4), None).has(&ann));
        assert!(Whose::Name(b"ann".to_vec()).has(&ann));
        assert!(!Whose::Name(b"bob".to_vec()).has(&ann), "of the same hash");
        assert!(Whose::Backend(None).has(&ann) && Whose::Backend(Some(backend(1))).has(&ann));
        assert!(!Whose::Backend(Some(backend(2))).has(&ann));
    }

    #[test]
    fn one_that_has_come_back_is_another_where_sessions_have_names() {
        let before = session_count(&[session("ann", 1, "x"), session("ann", 1, "y")]);
        assert_eq!(before.len(), 2);
        let after = session_count(&[session("ann", 1, "y"), session("ann", 1, "z")]);
        assert_eq!(before.left(&after), 1);
        assert_eq!(before.left(&SessionCount::default()), 0);
    }

    #[test]
    fn those_that_should_have_ended_are_told_with_the_last_reason() {
        let before = session_count(&[session("ann", 1, "x"), session("bob", 2, "y")]);
        let mut after = before.clone();
        let misplaced = |count, why: &str| Misplaced {
            count: Some(count),
            why: why.to_owned(),
        };
        after.why = "of an earlier order".to_owned();
        assert_eq!(before.misplaced(&after), misplaced(1, ""));
        after.failures = 1;
        after.why = "no".to_owned();
        assert_eq!(before.misplaced(&after), misplaced(1, "no"));
        let home = session_count(&[session("ann", 1, "x")]);
        assert_eq!(before.misplaced(&home), misplaced(0, ""));
    }

    #[test]
    fn without_names_they_are_counted() {
        let before = session_count(&[
            session("ann", 1, ""),
            session("ann", 1, ""),
            session("bob", 1, ""),
        ]);
        let after = session_count(&[
            session("ann", 1, ""),
            session("ann", 2, ""),
            session("eve", 1, ""),
        ]);
        assert_eq!((before.len(), before.left(&after)), (3, 1));
        let more = session_count(&[session("bob", 1, ""), session("bob", 1, "")]);
        assert_eq!(before.left(&more), 1, "no more than there were");
    }
}

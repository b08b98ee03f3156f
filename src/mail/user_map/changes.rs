//! What a new map would do to the users of the old one.

use std::fmt;

use super::{EVERYBODY, MapTable, written};
use crate::text::shown;

/// A smaller map is written by hand, and any edit is more than a hundredth of it.
const LARGE_MAP: usize = 100;
/// This many users come and go on an ordinary day, also at a small site.
const FEW_USERS: usize = 10;

/// The lines of one kind.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct LineCounts {
    before: usize,
    dropped: usize,
    changed: usize,
}

impl LineCounts {
    fn exceed(&self, least: usize) -> bool {
        self.dropped + self.changed > least.max(self.before / 100)
    }
}

/// How many lines of the old map a new one drops or changes. New lines do not count: a truncated export has none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MapChanges {
    users: LineCounts,
    domains: LineCounts,
    everybody: LineCounts,
}

impl MapChanges {
    /// Compares all lines. Users for whom `is_intended` holds, such as suspended ones, do not count.
    pub fn between(
        old: &MapTable,
        new: &MapTable,
        is_intended: impl Fn(&[u8]) -> bool,
    ) -> MapChanges {
        let mut changes = MapChanges::default();
        for (name, tag) in old.iter() {
            let counts = match name {
                EVERYBODY => &mut changes.everybody,
                [b'@', ..] => &mut changes.domains,
                _ => &mut changes.users,
            };
            counts.before += 1;
            match new.line_of(name) {
                Some(same) if same == tag => {}
                _ if is_intended(name) => {}
                Some(_) => counts.changed += 1,
                None => counts.dropped += 1,
            }
        }
        changes
    }

    /// Whether a large map loses over 1 % of one kind of line. A domain or `*` stands for any number of users, so
    /// that they cannot be counted among the users.
    pub fn need_confirmation(&self) -> bool {
        let is_large = self.users.before + self.domains.before >= LARGE_MAP;
        is_large
            && (self.users.exceed(FEW_USERS) || self.domains.exceed(0) || self.everybody.exceed(0))
    }
}

impl fmt::Display for MapChanges {
    /// As "drops 3 and changes 1 of 200 users, and drops the line for *".
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut parts = Vec::new();
        for (counts, kind) in [(self.users, "user"), (self.domains, "domain")] {
            let LineCounts {
                before,
                dropped,
                changed,
            } = counts;
            if dropped + changed > 0 {
                let all = homing_wire::words::counted(before, kind);
                parts.push(format!("drops {dropped} and changes {changed} of {all}"));
            }
        }
        parts.extend((self.everybody.dropped > 0).then(|| "drops the line for *".to_owned()));
        parts.extend((self.everybody.changed > 0).then(|| "changes the line for *".to_owned()));
        match parts.is_empty() {
            true => f.write_str("drops and changes nothing"),
            false => f.write_str(&parts.join(", and ")),
        }
    }
}

/// A mailbox, a domain or `*` that has a home in both maps, and not the same.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("it moves {name} from the tag '{from}' to '{to}'")]
pub struct MovedUser {
    name: String,
    from: String,
    to: String,
}

impl MovedUser {
    /// Any one user whose home differs between the maps. A new line counts if a domain or `*` has given its user
    /// another home before.
    pub fn between(old: &MapTable, new: &MapTable) -> Option<MovedUser> {
        MovedUser::all(old, new, |_| true).next()
    }

    /// All whose key `counts`, each once.
    pub fn all<'a>(
        old: &'a MapTable,
        new: &'a MapTable,
        counts: impl Fn(&[u8]) -> bool + 'a,
    ) -> impl Iterator<Item = MovedUser> + 'a {
        let added = new.iter().filter(|(name, _)| old.line_of(name).is_none());
        old.iter().chain(added).filter_map(move |(name, _)| {
            let (from, to) = (old.tag_of(name)?, new.tag_of(name)?);
            (from != to && counts(name)).then(|| MovedUser {
                name: shown(name),
                from: shown(written(from)),
                to: shown(written(to)),
            })
        })
    }
}

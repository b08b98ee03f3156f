//! A value for some users, each for a few seconds.

use std::collections::BTreeMap;

use crate::{Mono, UserHash};

/// Expired values are removed this often, so that no call pays for a walk of its own.
const PURGE_INTERVAL: u64 = Mono::SECOND;

/// Values that expire. The insertions of one lifetime and one second bound their number.
#[derive(Debug)]
pub struct ExpiringByUser<T> {
    values: BTreeMap<UserHash, (T, Mono)>,
    next_purge: Mono,
}

impl<T> Default for ExpiringByUser<T> {
    fn default() -> Self {
        ExpiringByUser {
            values: BTreeMap::new(),
            next_purge: Mono(0),
        }
    }
}

impl<T: Copy> ExpiringByUser<T> {
    /// Gives a user this value for `lifetime` nanoseconds, in place of any other.
    pub fn insert(&mut self, user: UserHash, value: T, now: Mono, lifetime: u64) {
        if now >= self.next_purge {
            self.next_purge = now.after(PURGE_INTERVAL);
            self.values.retain(|_, (_, until)| now < *until);
        }
        self.values.insert(user, (value, now.after(lifetime)));
    }

    /// The user's value, unless it has expired.
    pub fn get(&self, user: UserHash, now: Mono) -> Option<T> {
        let &(value, until) = self.values.get(&user)?;
        (now < until).then_some(value)
    }

    pub(super) fn remove(&mut self, user: UserHash) {
        self.values.remove(&user);
    }
}

//! Processes that a kick has not ended. While one runs, another attempt to move its user would only disconnect her.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use homing_core::{Mono, UserHash};

/// How often the record of a surviving process is renewed, so that it does not expire before the process.
const RENEWAL_INTERVAL: Duration = Duration::from_mins(10);

/// The process ids in a `who`, by user hash and name. Several names may have one hash.
pub(super) struct ListedUsers<'l>(pub BTreeMap<(UserHash, &'l [u8]), &'l [u32]>);

impl<'l> ListedUsers<'l> {
    fn rows(&self, user: UserHash) -> impl Iterator<Item = (&'l [u8], &'l [u32])> {
        let rows = self.0.range((user, &[][..])..);
        rows.map_while(move |(&(hash, name), &pids)| (hash == user).then_some((name, pids)))
    }

    /// A name with this hash. `None`: the user is not listed.
    pub fn name(&self, user: UserHash) -> Option<&'l [u8]> {
        Some(self.rows(user).next()?.0)
    }

    fn processes(&self, user: UserHash) -> BTreeSet<u32> {
        self.rows(user).flat_map(|row| row.1).copied().collect()
    }
}

struct OldProcesses {
    pids: BTreeSet<u32>,
    next_renewal: Mono,
}

/// The processes at one backend that have been listed ever since the kick of their user.
#[derive(Default)]
pub(super) struct Survivors(BTreeMap<UserHash, OldProcesses>);

impl Survivors {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Forgets the processes that have ended.
    pub fn follow(&mut self, listed: &ListedUsers<'_>) {
        self.0.retain(|&user, old| {
            old.pids = &old.pids & &listed.processes(user);
            !old.pids.is_empty()
        });
    }

    /// Notes the processes of a user who is being kicked. She has no session, so all of them are old.
    pub fn add(&mut self, user: UserHash, listed: &ListedUsers<'_>, now: Mono) {
        let pids = listed.processes(user);
        if !pids.is_empty() {
            let next_renewal = now;
            self.0
                .entry(user)
                .or_insert(OldProcesses { pids, next_renewal });
        }
    }

    /// Whether a user has logged in again beside a surviving process.
    pub fn has_new_session(&self, user: UserHash, listed: &ListedUsers<'_>) -> bool {
        let old = self.0.get(&user);
        old.is_some_and(|old| !listed.processes(user).is_subset(&old.pids))
    }

    /// Whether a user has a surviving process whose record is to be renewed now.
    pub fn take_renewal(&mut self, user: UserHash, now: Mono) -> bool {
        let due = self.0.get_mut(&user).filter(|old| old.next_renewal <= now);
        due.map(|old| old.next_renewal = now + RENEWAL_INTERVAL)
            .is_some()
    }
}

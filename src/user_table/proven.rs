//! The names and services that are known to exist. Only their failures may page anybody.

use std::collections::BTreeSet;

use homing_core::UserHash;
use homing_core::outcomes::Attempt;
use homing_core::user_hash::Template;
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{Fault, OutcomeRow, StoredProven, UserOutcome};

/// Most remembered names. The smallest hashes stay, as in the samples of outcomes.
const MAX_NAMES: usize = 16_384;
/// Most remembered services. A passdb can name any number of backends.
const MAX_SERVICES: usize = 16_384;

/// What the user table says about the name of a failed attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TableEntry {
    /// The name has no entry.
    Missing,
    /// The entry is that of this mailbox alone.
    Own,
    /// The name shares this hash with many others, such as all of its domain. An entry would prove nothing.
    Shared(UserHash),
}

impl TableEntry {
    /// Judges a name by the `hash` that the `template` has made of it, and by whether that hash `is_in_table`.
    pub fn new(hash: UserHash, template: &Template, is_in_table: bool) -> TableEntry {
        if !template.hashes_whole_name() {
            TableEntry::Shared(hash)
        } else if is_in_table {
            TableEntry::Own
        } else {
            TableEntry::Missing
        }
    }

    /// Whether the `attempt` is sampled by a shared hash, as lookups are. An odd name then passes for a served one.
    pub(crate) fn hides_name(self, attempt: Attempt) -> bool {
        self == TableEntry::Shared(UserHash(attempt.user))
    }
}

/// Whom this proxy has served, and where. Unlike the user table, this does not expire during an outage.
#[derive(Default)]
pub(crate) struct Proven {
    names: BTreeSet<u32>,
    /// The backends and protocols that have served somebody.
    pub services: BTreeSet<(BackendId, String)>,
}

impl Proven {
    /// Remembers the users and the service of a `row` of successes. Learning from samples costs a login nothing.
    pub fn learn(&mut self, row: &OutcomeRow) {
        if row.outcome != UserOutcome::Served {
            return;
        }
        row.users.ages().for_each(|(user, _)| self.add_name(user));
        if let Some(backend) = row.backend
            && self.services.len() < MAX_SERVICES
        {
            self.services.insert((backend, row.protocol.clone()));
        }
    }

    /// Whether the user of a failed `attempt` exists. A user with its own entry is remembered.
    pub fn confirm(&mut self, attempt: Attempt, fault: Fault, entry: TableEntry) -> bool {
        match entry {
            TableEntry::Own => {
                self.add_name(attempt.user);
                true
            }
            _ if entry.hides_name(attempt) && fault != Fault::Ring => false,
            TableEntry::Shared(_) | TableEntry::Missing => self.names.contains(&attempt.user),
        }
    }

    /// A copy for the next process.
    pub fn stored(&self) -> StoredProven {
        StoredProven {
            names: self.names.iter().copied().collect(),
            services: self.services.iter().cloned().collect(),
        }
    }

    /// Adds what the process before has known.
    pub fn resume(&mut self, stored: StoredProven) {
        stored
            .names
            .into_iter()
            .for_each(|user| self.add_name(user));
        self.services.extend(stored.services);
    }

    fn add_name(&mut self, user: u32) {
        self.names.insert(user);
        if self.names.len() > MAX_NAMES {
            self.names.pop_last();
        }
    }
}

//! The names and services that are known to exist. Only their failures may page anybody.

use std::collections::BTreeSet;

use homing_core::UserHash;
use homing_core::outcomes::Attempt;
use homing_core::user_hash::Template;
use homing_wire::identity::BackendId;
use homing_wire::outcomes::{Fault, OutcomeRow, UserOutcome};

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
        const NAME: &[u8] =
            b"a.name.that.is.longer.than.any.usual.width@mail.department.example.org";
        let hash_by = |template: &Template| template.hash(NAME, &mut Vec::new());
        let whole_name = Template::parse("%u", &|_| None);
        if !whole_name.is_ok_and(|whole| hash_by(&whole) == hash_by(template)) {
            TableEntry::Shared(hash)
        } else if is_in_table {
            TableEntry::Own
        } else {
            TableEntry::Missing
        }
    }
}

/// Whom this process has served, and where. Unlike the user table, this does not expire during an outage.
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
            // Lookups are sampled by the shared hash itself, so an odd name passes for a served one.
            TableEntry::Shared(hash) if hash.0 == attempt.user && fault != Fault::Ring => false,
            TableEntry::Shared(_) | TableEntry::Missing => self.names.contains(&attempt.user),
        }
    }

    fn add_name(&mut self, user: u32) {
        self.names.insert(user);
        if self.names.len() > MAX_NAMES {
            self.names.pop_last();
        }
    }
}

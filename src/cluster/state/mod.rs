//! What the ring keeps in the [store](homing_os::store), for a start after a power cut ([`homing_core::state`]).
//!
//! | file | what |
//! |---|---|
//! | `read` | at the start: read within a time, or not at all |
//! | `write` | one whole file in the place of the one before |
//! | `state_thread` | the thread that writes now and then, and at the end |
//! | `saver` | has that thread write at once, for an operator's change |
//! | `records` | the files of suspensions, bans and failovers |
//! | `homes` | the file of the home records |
//! | `appended` | appends to that file, and to the journal of the records |
//! | `rules` | the file with the placement rules by which the proxy has served |
//! | `disabled` | the file that says who has disabled which backend |
//! | `votes` | the file with a named proxy's vote |
//! | `disk` | whether the files can be written, for the status |

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use homing_core::state::SavedUser;
use homing_wire::identity::BackendId;

mod appended;
mod disabled;
mod disk;
mod homes;
mod read;
mod records;
mod rules;
mod saver;
mod state_thread;
mod votes;
mod write;

pub use disk::StateDisk;
pub use homes::{check_home_records, read_home_records};
pub use read::{LIMIT, Unread, at_start, read};
pub use records::{UnreadRecords, read_records};
pub use rules::read_rules;
pub use saver::{OnSaved, SaveError, StateSaver};
pub use state_thread::{Setup, StateThread};
pub use votes::{VoteFile, VoteKeeper};
pub use write::write_to;

/// What a timeout adds for writing or loading the users: 2 s for a million, many times what a quiet machine needs.
pub fn time_for_users(users: u64) -> Duration {
    Duration::from_micros(users.saturating_mul(2))
}

/// Users that were saved, until it is known whether they are needed.
#[derive(Debug)]
pub struct SavedUsers {
    /// The users, by the id of their backend.
    pub users: Vec<(BackendId, Vec<SavedUser>)>,
    /// How many were taken in.
    pub taken: u64,
    /// Set when they were taken in, or are not needed: what is written before has not got them.
    pub settled: Arc<AtomicBool>,
}

#[cfg(test)]
mod tests;

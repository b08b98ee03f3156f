//! What the machine needs of the user table.

use std::sync::Arc;

use super::LocalProxy;
use crate::snapshot::Snapshot;
use crate::users::Shard;
use crate::{Refusal, UserKey};

/// The user table, as the machine sees it.
pub trait Table {
    /// Makes this the snapshot that lookups read from now on.
    fn publish(&mut self, snapshot: &Arc<Snapshot>);

    /// Does something to one shard, which nobody else touches meanwhile.
    fn with<R>(&mut self, shard: usize, action: impl FnOnce(&mut Shard) -> R) -> R;

    /// Names the users that are looked at next: a table that is larger than the caches can begin to fetch them.
    fn fetch(&self, _users: impl Iterator<Item = UserKey> + Clone) {}

    /// Whether the machine has been told about all notes that lookups left before they saw the snapshot that
    /// was published last. Until then no SYNC goes on: it must come behind the users that were placed by
    /// other backends than those that it is about.
    fn is_caught_up(&self) -> bool {
        true
    }

    /// The proxy whose sessions follow this table.
    fn proxy(&mut self) -> &mut impl LocalProxy;

    /// Whether a user that others tell of may be taken in.
    ///
    /// # Errors
    /// There is no room.
    fn room(&self) -> Result<(), Refusal>;
}

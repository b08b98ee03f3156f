//! Loads the users of a state file, or those of the old process in an upgrade.

use homing_core::snapshot::Snapshot;
use homing_core::state::SavedUser;
use homing_core::users::{SHARDS, shard_of};
use homing_core::{BackendSlot, TagId, UserKey, Wall};

use crate::UserTable;

/// The saved users of one backend.
pub struct BackendUsers {
    tag: TagId,
    slot: BackendSlot,
    /// In the order of their shards.
    users: Vec<SavedUser>,
}

impl BackendUsers {
    /// `users` may be in any order. That of a saved state needs no sorting.
    pub fn new(tag: TagId, slot: BackendSlot, mut users: Vec<SavedUser>) -> BackendUsers {
        users.sort_unstable_by_key(|user| shard_of(user.hash()));
        BackendUsers { tag, slot, users }
    }

    /// How many users the shard has, if those of all later shards are removed.
    fn count_last(&self, shard: usize) -> usize {
        let last = self.users.iter().rev();
        last.take_while(|user| shard_of(user.hash()) == shard)
            .count()
    }
}

impl UserTable {
    /// Adds the saved users who are neither known nor expired, and returns their number. Connected proxies are told
    /// about them later. `user_table_limit` does not apply, since these users may have sessions.
    ///
    /// Logins wait for this in an upgrade. So each shard is filled in one go, while it is in the CPU's cache.
    pub fn recall(&self, mut backends: Vec<BackendUsers>, now: Wall, snapshot: &Snapshot) -> u64 {
        let mut recalled = 0;
        for index in (0..SHARDS).rev() {
            let before = recalled;
            self.with_shard(index, |shard| {
                shard.reserve(
                    backends
                        .iter()
                        .map(|backend| backend.count_last(index))
                        .sum(),
                );
                for backend in &mut backends {
                    let first = backend.users.len() - backend.count_last(index);
                    for user in backend.users.drain(first..) {
                        let key = UserKey {
                            tag: backend.tag,
                            hash: user.hash(),
                        };
                        let is_new =
                            shard.recall(key, backend.slot, user.stamp(), now, snapshot, || Ok(()));
                        recalled += u64::from(is_new);
                    }
                }
            });
            if recalled > before && snapshot.tell {
                self.notes.look_through(index);
            }
        }
        self.notes.wake();
        recalled
    }
}

//! A backend's `who`, by user hash.

use std::collections::BTreeMap;

use homing_core::UserHash;
use homing_core::evidence::UserProcesses;
use homing_wire::ring::Task;

/// The process ids in a `who`, by user hash and name. Several names may have one hash.
pub(super) struct ListedUsers<'l>(pub BTreeMap<(UserHash, &'l [u8]), &'l [u32]>);

impl ListedUsers<'_> {
    /// The processes of all names with this hash. `None`: the user is not listed.
    pub fn processes(&self, user: UserHash) -> Option<UserProcesses> {
        let rows = self.0.range((user, &[][..])..);
        let rows = rows.take_while(|((hash, _), _)| *hash == user);
        let ((_, name), _) = rows.clone().next()?;
        Some(UserProcesses {
            user: Task::text(name),
            pids: rows.flat_map(|(_, pids)| *pids).copied().collect(),
        })
    }
}

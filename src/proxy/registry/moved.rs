//! Whether a user has left a backend. Mail threads ask that, and so does a kick that looks for logins.

use homing_core::UserKey;
use homing_core::snapshot::Snapshot;
use homing_os::clock;
use homing_user_table::UserTable;
use homing_wire::identity::BackendId;

/// Whether a user lives elsewhere than at `backend`, or is being moved. Writes nothing.
pub(crate) fn has_left(
    table: &UserTable,
    snapshot: &Snapshot,
    key: UserKey,
    backend: BackendId,
) -> bool {
    let known = table.peek(key, clock::wall(), snapshot);
    // Not by `Home`, which waits while this proxy joins its ring.
    let slot = known
        .map(|entry| entry.backend())
        .or_else(|| snapshot.choose(key));
    let home = slot.and_then(|slot| snapshot.backend(slot));
    known.is_some_and(|entry| entry.is_killing()) || home.is_some_and(|home| home.id != backend)
}

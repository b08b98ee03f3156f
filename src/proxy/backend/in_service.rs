//! Which backends of the ring are worth a probe.

use std::cell::LazyCell;

use homing_core::snapshot::{BackendView, Snapshot};
use homing_user_table::UserTable;
use homing_wire::identity::BackendId;

/// The backends of the ring that have or get users.
pub(crate) fn backends_in_service(user_table: &UserTable, snapshot: &Snapshot) -> Vec<BackendId> {
    let backends = &snapshot.backends;
    let users = LazyCell::new(|| user_table.counted_per_backend(backends.len()));
    // Users of a backend that is being emptied log in there until they have left.
    let serves = |(slot, backend): &(usize, &BackendView)| {
        !backend.shown.down && (backend.shown.weight > 0 || users[*slot] > 0)
    };
    let slots = backends.iter().enumerate();
    slots
        .filter_map(|(slot, backend)| Some((slot, backend.as_ref()?)))
        .filter(serves)
        .map(|(_, backend)| backend.id)
        .collect()
}

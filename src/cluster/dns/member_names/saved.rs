//! The file of the named proxies, beside the state. It is small, and written at each change.

use std::io;

use homing_os::store::{FileKind, Store};
use homing_wire::named_member::SavedMember;

/// The members that the last process has saved. A file that cannot be used is logged: the ring tells them again.
pub fn read_saved(store: &Store) -> Vec<SavedMember> {
    let file = store.file(FileKind::MEMBERS);
    if !file.path().is_file() {
        return Vec::new();
    }
    let text = std::fs::read_to_string(file.path());
    let members = text.and_then(|text| SavedMember::read_all(&text).map_err(io::Error::other));
    members
        .inspect_err(|error| tracing::error!("state: {file} is not used: {error}"))
        .unwrap_or_default()
}

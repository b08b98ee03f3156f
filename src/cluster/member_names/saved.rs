//! The file of the named proxies, beside the state. It is small, and written at each change.

use std::io;
use std::path::{Path, PathBuf};

use homing_wire::named_member::SavedMember;

pub(super) fn path_of(state_path: &Path) -> PathBuf {
    state_path.with_added_extension("members")
}

/// The members that the last process has saved. A file that cannot be used is logged: the ring tells them again.
pub fn read_saved(state_path: &Path) -> Vec<SavedMember> {
    let path = path_of(state_path);
    if !path.is_file() {
        return Vec::new();
    }
    let text = std::fs::read_to_string(&path);
    let members = text.and_then(|text| SavedMember::read_all(&text).map_err(io::Error::other));
    members
        .inspect_err(|error| tracing::error!("state: {} is not used: {error}", path.display()))
        .unwrap_or_default()
}

//! The file of the named directors, beside the state. It is small, and written at each change.

use std::io;
use std::path::{Path, PathBuf};
use std::thread::JoinHandle;

use homing_net::threads::{self, Cpus};
use homing_shared::files::kept_file;
use homing_wire::named_member::SavedMember;

fn path_of(state_path: &Path) -> PathBuf {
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

/// Writes the file without waiting for the disk.
pub(super) struct SavedFile {
    path: PathBuf,
    /// What was written last, or is being written. `None` after a failure.
    text: Option<String>,
    writing: Option<JoinHandle<io::Result<()>>>,
    /// The last failure was logged.
    has_complained: bool,
}

impl SavedFile {
    pub fn beside(state_path: &Path) -> SavedFile {
        SavedFile {
            path: path_of(state_path),
            text: None,
            writing: None,
            has_complained: false,
        }
    }

    /// Begins a write if the file differs and none is under way. Call it regularly: that repeats a failed one.
    pub fn update(&mut self, text: &str) {
        if let Some(ended) = self.writing.take_if(|thread| thread.is_finished()) {
            match ended.join() {
                Ok(Err(error)) => self.failed(&error),
                _ => self.has_complained = false,
            }
        }
        if self.writing.is_some() || self.text.as_deref() == Some(text) {
            return;
        }
        self.text = Some(text.to_owned());
        let path = self.path.clone();
        let text = text.to_owned();
        let write = move || kept_file::write(&path, text.as_bytes(), 0o600);
        match threads::spawn("members-save", Cpus::All, write) {
            Ok(thread) => self.writing = Some(thread),
            Err(error) => self.failed(&error),
        }
    }

    fn failed(&mut self, error: &io::Error) {
        self.text = None;
        if !std::mem::replace(&mut self.has_complained, true) {
            tracing::error!("state: {} cannot be written: {error}", self.path.display());
        }
    }
}

//! The file of the [`HomeRecords`]. A change is appended to it.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::records::{UnreadRecords, read_file};
use homing_core::home_records::{FileHead, FileUpdate, HomeRecords};
use homing_shared::files::kept_file;

fn path_of(state_path: &Path) -> PathBuf {
    state_path.with_added_extension("homes")
}

/// The home records beside a state file; none if there is no such file.
///
/// # Errors
/// There is one, and it cannot be read.
pub fn read_home_records(state_path: &Path) -> Result<HomeRecords, UnreadRecords> {
    read_file(
        path_of(state_path),
        "the homes of migrated users",
        HomeRecords::from_file,
    )
}

/// Keeps the file equal to the records.
#[derive(Default)]
pub(super) struct HomesFile {
    written: Option<Arc<HomeRecords>>,
}

impl HomesFile {
    /// When this returns, the records survive a power cut. A file that was removed or replaced is rewritten. Returns
    /// whether they have changed since the last call.
    pub fn save(&mut self, state_path: &Path, records: &Arc<HomeRecords>) -> io::Result<bool> {
        if records.digest() == 0 {
            return Ok(false);
        }
        let path = path_of(state_path);
        let file = OpenOptions::new().read(true).write(true).open(&path).ok();
        let found = file.as_ref().and_then(head_of);
        match (records.file_update(found, self.written.as_deref()), file) {
            (Some(FileUpdate::Replace(bytes)), _) => kept_file::write(&path, &bytes, 0o600)?,
            (
                Some(FileUpdate::Append {
                    offset,
                    lines,
                    head,
                }),
                Some(file),
            ) => {
                file.write_all_at(&lines, offset)?;
                file.sync_data()?;
                file.write_all_at(&head, 0)?;
                file.sync_data()?;
            }
            // An earlier attempt may have failed at this last step.
            (None, Some(file)) if records.has_unsaved() => file.sync_data()?,
            _ => {}
        }
        let before = self.written.replace(Arc::clone(records));
        Ok(before.map_or(0, |old| old.version()) != records.version())
    }
}

/// `None`: the file is damaged, or shorter than its head says.
fn head_of(file: &File) -> Option<FileHead> {
    let mut bytes = [0; FileHead::SIZE];
    file.read_exact_at(&mut bytes, 0).ok()?;
    let head = FileHead::parse(&bytes).ok()?;
    (file.metadata().ok()?.len() >= head.file_size()).then_some(head)
}

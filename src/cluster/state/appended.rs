//! Reads the head of an [appended file](homing_core::appended_file), and writes its updates.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;

use homing_core::appended_file::{FileFormat, FileHead, FileUpdate};
use homing_os::store::StoredFile;

/// Reads a file's head. `None`: the file is missing, damaged, or shorter than its head says.
pub(super) fn read_head(file: &StoredFile, format: FileFormat) -> Option<FileHead> {
    let file = File::open(file.path()).ok()?;
    let mut bytes = vec![0; format.head_size()];
    file.read_exact_at(&mut bytes, 0).ok()?;
    let head = format.parse_head(&bytes).ok()?;
    (file.metadata().ok()?.len() >= head.file_size()).then_some(head)
}

/// When this returns, the update survives a power cut.
pub(super) fn write_update(file: &StoredFile, update: &FileUpdate) -> io::Result<()> {
    match update {
        FileUpdate::Replace(bytes) => file.write(bytes),
        FileUpdate::Append {
            offset,
            lines,
            head,
        } => {
            let file = OpenOptions::new().write(true).open(file.path())?;
            file.write_all_at(lines, *offset)?;
            file.sync_data()?;
            file.write_all_at(head, 0)?;
            file.sync_data()
        }
    }
}

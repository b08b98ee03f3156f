//! The file of the ring's [`Records`]. It is apart from the state, which is large and is written only now and then.

use std::io;
use std::path::{Path, PathBuf};

use thiserror::Error;

use homing_core::records::{RecordFileError, Records};
use homing_shared::files::kept_file;

/// Why a start cannot have its records. Without them it might serve a suspended user, an outdated primary, or
/// an old home.
#[derive(Debug, Error)]
#[error(
    "{}: {cause}. It lists {content}. Restore it, or remove it and start this \
     proxy while another one of its ring runs",
    path.display()
)]
pub struct UnreadRecords {
    path: PathBuf,
    content: &'static str,
    cause: Cause,
}

impl UnreadRecords {
    /// Whether the file could be read, and its content is wrong.
    pub fn is_damaged(&self) -> bool {
        matches!(self.cause, Cause::Content(_))
    }
}

#[derive(Debug, Error)]
enum Cause {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Content(#[from] RecordFileError),
}

fn path_of(state_path: &Path) -> PathBuf {
    state_path.with_added_extension("records")
}

/// The records beside a state file; none if there is no such file.
///
/// # Errors
/// There is one, and it cannot be read.
pub fn read_records(state_path: &Path) -> Result<Records, UnreadRecords> {
    let content = "suspended users and tags that have failed over";
    read_file(path_of(state_path), content, Records::from_file)
}

/// A missing file has no records. `content` says what the file lists, for an error.
pub(super) fn read_file<T: Default>(
    path: PathBuf,
    content: &'static str,
    parse: fn(&[u8]) -> Result<T, RecordFileError>,
) -> Result<T, UnreadRecords> {
    if !path.is_file() {
        return Ok(T::default());
    }
    let read = || Ok(parse(&std::fs::read(&path)?)?);
    read().map_err(|cause| UnreadRecords {
        path,
        content,
        cause,
    })
}

/// When this returns, the records survive a power cut.
pub(super) fn write_records(state_path: &Path, records: &Records) -> io::Result<()> {
    kept_file::write(&path_of(state_path), &records.to_file(), 0o600)
}

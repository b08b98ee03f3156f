//! Notices that a file has changed, without reading it.

use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;

/// What changes with a file, or with what a link leads to.
pub type Mark = (PathBuf, Option<(u64, u64, i64, i64, u64)>);

/// Changes with this file.
pub fn mark(file: PathBuf) -> Mark {
    let data = std::fs::metadata(&file).ok();
    let data = data.map(|it| (it.dev(), it.ino(), it.mtime(), it.mtime_nsec(), it.size()));
    (file, data)
}

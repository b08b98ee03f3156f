//! Replaces a file atomically, makes unnamed ones, and notices without reading a file that it has changed, is a copy, or
//! is open to all users.

use std::fs::{self, File, Metadata, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use crate::{clock, container};

/// What [`replace`] does if its [temporary file](temporary_path) exists already.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Leftover {
    /// Writes over it, so a failed attempt needs no cleanup.
    Overwrite,
    /// Fails, so the file has the right mode and is no link. A failed attempt removes the file that it has created.
    Refuse,
}

/// Whether every local user has one of these permissions. A closed directory above the file protects it.
pub fn is_open_to_others(file: &Path, permissions: u32) -> bool {
    let allows = |path: &Path, bits| fs::metadata(path).is_ok_and(|it| it.mode() & bits != 0);
    fs::canonicalize(file).is_ok_and(|real| {
        allows(&real, permissions) && real.ancestors().skip(1).all(|it| allows(it, 0o001))
    })
}

/// Whether every local user can read or change a file of secrets. The mode of one that a container runtime has mounted
/// does not count.
pub fn is_exposed_secret(file: &Path) -> bool {
    file.is_file() && is_open_to_others(file, 0o006) && !container::is_mounted_secret(file)
}

/// Where [`replace`] writes the new content of `path`.
pub fn temporary_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    name.into()
}

/// Replaces a file with what `fill` writes. A reader finds all of the old content or all of the new, also after a
/// power cut. The directory is not synced.
///
/// # Errors
/// `fill` has failed, the disk is full or read-only, or the directory is missing. `path` is unchanged.
pub fn replace<T>(
    path: &Path,
    mode: u32,
    leftover: Leftover,
    fill: impl FnOnce(&mut File) -> io::Result<T>,
) -> io::Result<T> {
    let temporary = temporary_path(path);
    let is_exclusive = leftover == Leftover::Refuse;
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(mode);
    let mut file = options.create_new(is_exclusive).open(&temporary)?;
    let replaced = fill(&mut file).and_then(|value| {
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        Ok(value)
    });
    if replaced.is_err() && is_exclusive {
        // The caller needs the first error.
        let _ = fs::remove_file(&temporary);
    }
    replaced
}

/// What a file keeps when it is written in place, and a copy or a restored backup does not get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FileIdentity {
    /// The file system's number, which may change at a reboot.
    pub device: u64,
    /// Unique within the file system while the file exists. A later file may get it again.
    pub inode: u64,
    /// Nanoseconds since 1970. 0: the file system does not tell.
    pub created: u64,
}

impl From<Metadata> for FileIdentity {
    fn from(metadata: Metadata) -> FileIdentity {
        let created = metadata.created().unwrap_or(UNIX_EPOCH);
        FileIdentity {
            device: metadata.dev(),
            inode: metadata.ino(),
            created: created.duration_since(UNIX_EPOCH).map_or(0, clock::nanos),
        }
    }
}

/// What changes with a file, or with what a link leads to.
pub type Mark = (PathBuf, Option<(u64, u64, i64, i64, u64)>);

/// Changes with this file.
pub fn mark(file: PathBuf) -> Mark {
    let data = fs::metadata(&file).ok();
    let data = data.map(|data| {
        (
            data.dev(),
            data.ino(),
            data.mtime(),
            data.mtime_nsec(),
            data.size(),
        )
    });
    (file, data)
}

/// Makes a file that vanishes when it is closed.
///
/// # Errors
/// `directory` is missing or not writable.
pub fn unnamed_file(directory: &Path) -> io::Result<File> {
    let mut options = OpenOptions::new();
    options.read(true).write(true).mode(0o600);
    match options
        .clone()
        .custom_flags(libc::O_TMPFILE | libc::O_EXCL)
        .open(directory)
    {
        // NFS and some overlays have no O_TMPFILE.
        Err(error) if error.raw_os_error() == Some(libc::EOPNOTSUPP) => {
            let path = directory.join(format!("homing-{:016x}", crate::random::seed()));
            let file = options.create_new(true).open(&path)?;
            fs::remove_file(path).map(|()| file)
        }
        opened => opened,
    }
}

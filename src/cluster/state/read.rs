//! The file is read before anybody is served; a disk that hangs must not prevent that.

use std::fs::{File, OpenOptions};
use std::io::{self, Read};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::Path;
use std::time::Duration;

use nix::unistd::{Gid, getegid, geteuid, getgroups};
use thiserror::Error;

use homing_core::state::{Decoder, Fault, Saved};
use homing_os::store::{FileKind, Store};
use homing_os::threads;

/// How long the start waits for the disk.
pub const LIMIT: Duration = Duration::from_secs(5);

const PIECE: usize = 256 * 1024;

/// Why there is no state.
#[derive(Debug, Error)]
pub enum Unread {
    /// Nothing is there: a first start.
    #[error("there is none yet")]
    Missing,
    /// The file cannot be opened or read.
    #[error("it cannot be read: {0}")]
    Io(io::Error),
    /// A directory, a device, a link.
    #[error("it is not a regular file")]
    NoFile,
    /// Somebody else could have written the file.
    #[error("it belongs to user {0}: chown it to the user of the proxy, or remove it")]
    Foreign(u32),
    /// The file has this mode, which lets others write to it.
    #[error("others may write to it (mode {0:o}): chmod 600")]
    Open(u32),
    /// The file's content is invalid.
    #[error(transparent)]
    Fault(#[from] Fault),
    /// The disk hangs.
    #[error("it could not be read within {} s", LIMIT.as_secs())]
    TooSlow,
}

/// Reads the file, on a thread of its own: waits for [`LIMIT`] at most.
///
/// # Errors
/// There is none, or it cannot be used.
pub fn at_start(store: &Store, max_users: u64) -> Result<Saved, Unread> {
    let stored = store.file(FileKind::STATE);
    let read = threads::run_within("state", LIMIT, move || {
        let file = open(stored.path())?;
        ours(&file)?;
        decode(file, max_users)
    });
    read.map_err(Unread::Io)?.unwrap_or(Err(Unread::TooSlow))
}

/// Reads the file, however long that takes and no matter who may have written it: to be shown.
///
/// # Errors
/// As [`at_start`].
pub fn read(path: &Path) -> Result<Saved, Unread> {
    decode(open(path)?, u64::MAX)
}

fn decode(mut file: File, max_users: u64) -> Result<Saved, Unread> {
    let mut decoder = Decoder::new(max_users);
    let mut piece = vec![0; PIECE];
    loop {
        match file.read(&mut piece) {
            Ok(0) => return Ok(decoder.finish()?),
            Ok(count) => decoder.feed(&piece[..count])?,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(Unread::Io(error)),
        }
    }
}

fn open(path: &Path) -> Result<File, Unread> {
    // A FIFO without a writer would be waited for.
    let flags = libc::O_NOFOLLOW | libc::O_NONBLOCK;
    let opened = OpenOptions::new().read(true).custom_flags(flags).open(path);
    let file = opened.map_err(|error| match error.raw_os_error() {
        Some(libc::ENOENT) => Unread::Missing,
        Some(libc::ELOOP) => Unread::NoFile,
        _ => Unread::Io(error),
    })?;
    let meta = file.metadata().map_err(Unread::Io)?;
    if !meta.is_file() {
        return Err(Unread::NoFile);
    }
    Ok(file)
}

/// Kubernetes gives the pod's `fsGroup` the right to write to each file of a volume, at every start.
fn is_group_of_pod(group: Gid) -> bool {
    let is_ours = || group == getegid() || getgroups().is_ok_and(|all| all.contains(&group));
    homing_os::container::has_no_root() && is_ours()
}

/// Nobody but us, or root, can have written it.
fn ours(file: &File) -> Result<(), Unread> {
    let meta = file.metadata().map_err(Unread::Io)?;
    let owner = meta.uid();
    if owner != 0 && owner != geteuid().as_raw() {
        return Err(Unread::Foreign(owner));
    }
    let is_open_to_group = meta.mode() & 0o020 != 0 && !is_group_of_pod(Gid::from_raw(meta.gid()));
    if is_open_to_group || meta.mode() & 0o002 != 0 {
        return Err(Unread::Open(meta.mode() & 0o7777));
    }
    Ok(())
}

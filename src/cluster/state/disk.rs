//! Whether the state can be saved. The state thread finds that out, so that no status waits for a disk.

use std::io;
use std::path::Path;

use homing_core::availability::StateFault;
use nix::errno::Errno;
use nix::sys::statvfs::{FsFlags, statvfs};
use parking_lot::Mutex;

/// What the state thread has found, for `homing status`.
#[derive(Debug, Default)]
pub struct StateDisk(Mutex<[Option<StateFault>; 4]>);

/// Something that the state thread does with the disk. Each has a result of its own.
#[derive(Clone, Copy)]
pub(super) enum DiskAccess {
    WriteRecords,
    WriteHomes,
    WriteState,
    Check,
}

impl StateDisk {
    /// `None`: the last of each access has succeeded, or there is no `state_path`.
    pub fn fault(&self) -> Option<StateFault> {
        self.0.lock().iter().flatten().next().cloned()
    }

    /// Keeps the result of an access until the next one of its kind. Returns whether the one before had failed.
    pub(super) fn note(&self, access: DiskAccess, path: &Path, error: Option<&io::Error>) -> bool {
        let fault = error.map(|error| StateFault {
            path: path.display().to_string(),
            error: error.to_string(),
        });
        std::mem::replace(&mut self.0.lock()[access as usize], fault).is_some()
    }
}

/// Asks the file system of `state_path` whether it would accept a file. It writes nothing.
///
/// # Errors
/// It is read-only or full, or the directory is missing.
pub(super) fn check(state_path: &Path) -> io::Result<()> {
    let disk = statvfs(state_path.parent().unwrap_or(state_path))?;
    // Some file systems have no fixed number of blocks or inodes, and report 0 of 0.
    let lacks_blocks = disk.blocks() > 0 && disk.blocks_available() == 0;
    let lacks_inodes = disk.files() > 0 && disk.files_available() == 0;
    if disk.flags().contains(FsFlags::ST_RDONLY) {
        Err(Errno::EROFS.into())
    } else if lacks_blocks || lacks_inodes {
        Err(Errno::ENOSPC.into())
    } else {
        Ok(())
    }
}

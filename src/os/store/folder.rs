//! The directory of a store. The process that writes there is not root, and only root can create one below /var/lib.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::sys::statvfs::{FsFlags, statvfs};
use nix::unistd::{AccessFlags, Gid, Uid, faccessat, fchown};

use super::{SERVICE_DIRECTORIES, Store, StoredFile};

/// The directory that dist/homing.service makes.
pub(super) const OF_THE_UNIT: &str = "/var/lib/homing";

impl Store {
    /// Whether the directory exists.
    pub fn has_folder(&self) -> bool {
        self.state_path.parent().is_some_and(Path::is_dir)
    }

    /// Why the current user could not write the state file, as a warning for the operator. `None`: no reason shows.
    pub fn warning(&self) -> Option<io::Error> {
        let path = &self.state_path;
        let parent = path.parent()?;
        match (std::fs::metadata(parent), std::fs::symlink_metadata(path)) {
            (Ok(meta), _) if !meta.is_dir() => Some(io::Error::other(format!(
                "{} is not a directory",
                parent.display()
            ))),
            (_, Ok(meta)) if !meta.is_file() => Some(io::Error::other(format!(
                "{} is not a regular file",
                path.display()
            ))),
            (Err(_), _) if parent.parent().is_some_and(|above| !above.is_dir()) => Some(
                io::Error::other(format!("{} is not there", parent.display())),
            ),
            // Root's, until the first start gives it away.
            _ if parent == Path::new(OF_THE_UNIT) => None,
            (Ok(_), _) => {
                let (at, mode) = (AtFlags::AT_EACCESS, AccessFlags::W_OK | AccessFlags::X_OK);
                let error = faccessat(AT_FDCWD, parent, mode, at).err()?;
                let what = format!("{} cannot be written: {error}", parent.display());
                Some(io::Error::new(io::Error::from(error).kind(), what))
            }
            (Err(_), _) => None,
        }
    }

    /// Asks the file system whether it would accept a file. Writes nothing.
    ///
    /// # Errors
    /// The disk is read-only or full, or the directory is missing.
    pub fn check_disk(&self) -> io::Result<()> {
        let disk = statvfs(self.state_path.parent().unwrap_or(&self.state_path))?;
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
}

impl StoredFile {
    /// Creates the directory if it is missing, before the process drops root's rights. A new directory, or the one of
    /// the service, is given to the user and group of `ids` together with this file.
    ///
    /// # Errors
    /// A step has failed, so the file will probably not be written.
    pub fn prepare(&self, ids: Option<(Uid, Gid)>) -> io::Result<()> {
        let path = &self.path;
        let Some(parent) = path.parent() else {
            return Ok(());
        };
        let made = match DirBuilder::new().mode(0o700).create(parent) {
            Ok(()) => true,
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => false,
            Err(error) => return Err(error),
        };
        let is_handed_over = made || is_the_services(parent) || is_unused(parent);
        let Some((uid, gid)) = ids.filter(|_| is_handed_over) else {
            return Ok(());
        };
        give(parent, libc::O_DIRECTORY, (uid, gid))?;
        match give(path, 0, (uid, gid)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            done => done,
        }
    }
}

/// Whether `directory` is the one of the packages, and still root's and empty.
pub(super) fn is_unused(directory: &Path) -> bool {
    directory == Path::new(OF_THE_UNIT)
        && std::fs::metadata(directory).is_ok_and(|meta| meta.uid() == 0)
        && std::fs::read_dir(directory).is_ok_and(|mut entries| entries.next().is_none())
}

pub(super) fn is_the_services(directory: &Path) -> bool {
    std::env::var_os(SERVICE_DIRECTORIES)
        .is_some_and(|own| std::env::split_paths(&own).any(|own| own == directory))
}

fn give(path: &Path, flags: i32, (uid, gid): (Uid, Gid)) -> io::Result<()> {
    let file: File = OpenOptions::new()
        .read(true)
        .custom_flags(flags | libc::O_NOFOLLOW | libc::O_NONBLOCK)
        .open(path)?;
    let meta = file.metadata()?;
    // A file with other links may belong to another program.
    if meta.is_file() && meta.nlink() > 1 {
        return Err(io::Error::other("the file has hard links"));
    }
    if meta.uid() != uid.as_raw() || meta.gid() != gid.as_raw() {
        fchown(&file, Some(uid), Some(gid))?;
    }
    Ok(())
}

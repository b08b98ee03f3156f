//! The directory of the file. The process that writes it is not root, and a directory below /var/lib is
//! root's to make.

use std::fs::{DirBuilder, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::unistd::{AccessFlags, Gid, Uid, faccessat, fchown};

/// The directory that dist/homing.service makes.
const OF_THE_UNIT: &str = "/var/lib/homing";

/// What is wrong with the place of the file, as far as can be seen from here by the user of this moment; `None`:
/// nothing.
pub fn look(path: &Path) -> Option<String> {
    let parent = path.parent()?;
    match (std::fs::metadata(parent), std::fs::symlink_metadata(path)) {
        (Ok(meta), _) if !meta.is_dir() => Some(format!("{} is not a directory", parent.display())),
        (_, Ok(meta)) if !meta.is_file() => {
            Some(format!("{} is not a regular file", path.display()))
        }
        (Err(_), _) if parent.parent().is_some_and(|above| !above.is_dir()) => {
            Some(format!("{} is not there", parent.display()))
        }
        // Root's, until the first start gives it away.
        _ if parent == Path::new(OF_THE_UNIT) => None,
        (Ok(_), _) => {
            let (at, mode) = (AtFlags::AT_EACCESS, AccessFlags::W_OK | AccessFlags::X_OK);
            let error = faccessat(AT_FDCWD, parent, mode, at).err()?;
            Some(format!("{} cannot be written: {error}", parent.display()))
        }
        (Err(_), _) => None,
    }
}

/// Makes the directory of the file where it is missing. `ids`: whom it will belong to, which only root can say. One
/// that was made for the service (`STATE_DIRECTORY` in dist/homing.service) is given to them as well. Before the
/// process becomes that user.
///
/// # Errors
/// What could not be done. The file will probably not be written.
pub fn prepare(path: &Path, ids: Option<(Uid, Gid)>) -> io::Result<()> {
    let Some(parent) = path.parent() else {
        return Ok(());
    };
    let made = match DirBuilder::new().mode(0o700).create(parent) {
        Ok(()) => true,
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => false,
        Err(error) => return Err(error),
    };
    let Some((uid, gid)) = ids.filter(|_| made || is_the_services(parent)) else {
        return Ok(());
    };
    give(parent, libc::O_DIRECTORY, (uid, gid))?;
    match give(path, 0, (uid, gid)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done,
    }
}

fn is_the_services(directory: &Path) -> bool {
    std::env::var_os("STATE_DIRECTORY")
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

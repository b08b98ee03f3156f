//! A listening socket in the file system. Only a dead socket is replaced, and only the own one removed:
//! whatever else is at the path belongs to somebody.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use crate::error::Error;

/// The name of a socket that listens. It goes with this value.
pub(super) struct Name {
    path: PathBuf,
    /// Device and inode: another file may be there by the end.
    file: Option<(u64, u64)>,
}

impl Drop for Name {
    fn drop(&mut self) {
        if self.file.is_some() && identity(&self.path) == self.file {
            // Somebody else may have been faster; there is nobody to tell.
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn identity(path: &Path) -> Option<(u64, u64)> {
    let found = fs::symlink_metadata(path).ok()?;
    Some((found.dev(), found.ino()))
}

/// Listens at `path`. A socket that a dead server left is replaced; a living one is not, and nothing that is
/// no socket.
pub(super) fn listen(path: &Path) -> Result<(UnixListener, Name), Error> {
    let failed = |source: io::Error| {
        let hint = match source.kind() {
            io::ErrorKind::AddrInUse => {
                "another auth server answers there; stop it or listen elsewhere"
            }
            io::ErrorKind::AlreadyExists => "nothing was changed; choose a path that is free",
            io::ErrorKind::InvalidInput => "a socket's path has at most 107 bytes",
            io::ErrorKind::NotFound => "its directory must exist",
            _ => "the directory must be writable, and the path free",
        };
        Error::Listen {
            path: path.to_owned(),
            source,
            hint,
        }
    };
    match fs::symlink_metadata(path) {
        // A file refuses connections as a dead socket does: its type tells them apart.
        Ok(found) if !found.file_type().is_socket() => {
            let problem = "the path exists and is not a socket";
            return Err(failed(io::Error::new(
                io::ErrorKind::AlreadyExists,
                problem,
            )));
        }
        Ok(_) if is_dead(path) => fs::remove_file(path).map_err(failed)?,
        _ => {}
    }
    let listener = UnixListener::bind(path).map_err(failed)?;
    let name = Name {
        path: path.to_owned(),
        file: identity(path),
    };
    // The director usually runs as another user.
    fs::set_permissions(path, Permissions::from_mode(0o666)).map_err(failed)?;
    listener.set_nonblocking(true).map_err(failed)?;
    Ok((listener, name))
}

fn is_dead(path: &Path) -> bool {
    let answer = UnixStream::connect(path);
    answer.is_err_and(|error| error.kind() == io::ErrorKind::ConnectionRefused)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_dead_socket_is_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("auth");
        let refused = || listen(&path).map(drop).unwrap_err().to_string();

        fs::write(&path, "mailboxes").unwrap();
        let said = refused();
        assert!(
            said.contains("not a socket") && said.contains("nothing was changed"),
            "{said}"
        );
        assert_eq!(fs::read_to_string(&path).unwrap(), "mailboxes");

        // Nor what a link leads to, nor the link.
        let link = directory.path().join("link");
        fs::rename(&path, directory.path().join("file")).unwrap();
        std::os::unix::fs::symlink("file", &link).unwrap();
        assert!(listen(&link).is_err());
        assert_eq!(fs::read_to_string(&link).unwrap(), "mailboxes");

        let living = UnixListener::bind(&path).unwrap();
        let said = refused();
        assert!(said.contains("another auth server"), "{said}");
        drop(living);
        let (_listener, name) = listen(&path).unwrap();
        drop(name);
        assert!(!path.exists());
    }

    #[test]
    fn what_took_the_sockets_place_stays() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("auth");
        let (_listener, name) = listen(&path).unwrap();
        fs::remove_file(&path).unwrap();
        fs::write(&path, "notes").unwrap();
        drop(name);
        assert_eq!(fs::read_to_string(&path).unwrap(), "notes");
    }
}

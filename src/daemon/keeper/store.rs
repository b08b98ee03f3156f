//! systemd's descriptor store: unix sockets that outlive the service's processes. While Homing starts again, login
//! processes connect and wait; those that find no socket would wait much longer.
//!
//! systemd hands all of them to the next main process, which gives them to its keeper. A stored socket has the number of
//! its file in its name. The socket keeps the file's number taken, so that the two show whether a path still leads to it.

use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::Path;

use nix::sys::socket::{Shutdown, UnixAddr, getsockname, shutdown};

use crate::sockets::{Bound, FileId};
use crate::systemd;
use homing_settings::ListenAddress;

/// Descriptors with other names come from socket units.
const PREFIX: &str = "homing-";

/// A descriptor that systemd has kept, and its name.
pub(super) type Stored = (String, OwnedFd);

/// Whether a name in systemd's store is that of a socket which the keeper has stored.
pub fn is_stored(name: &str) -> bool {
    name.starts_with(PREFIX)
}

fn name_of(file: FileId) -> String {
    format!("{PREFIX}{}-{}", file.device, file.inode)
}

fn file_of(name: &str) -> Option<FileId> {
    let (device, inode) = name.strip_prefix(PREFIX)?.split_once('-')?;
    Some(FileId {
        device: device.parse().ok()?,
        inode: inode.parse().ok()?,
    })
}

/// Takes the socket of `place` out of `stored`, if the path still leads to it.
pub(super) fn take(stored: &mut Vec<Stored>, place: &ListenAddress) -> Option<OwnedFd> {
    let path = place.path()?;
    let is_it = |(name, fd): &Stored| {
        systemd::is_at(fd, place) && file_of(name).is_some_and(|file| file.is_at(path))
    };
    let at = stored.iter().position(is_it)?;
    Some(stored.swap_remove(at).1)
}

/// Nobody may wait at a socket that no listener has any more.
pub(super) fn discard((name, fd): Stored) {
    // Also for systemd, which lets go of it a moment later.
    let _ = shutdown(fd.as_raw_fd(), Shutdown::Both);
    systemd::forget(&name);
    let address = getsockname::<UnixAddr>(fd.as_raw_fd()).ok();
    let path = address.as_ref().and_then(UnixAddr::path);
    if let (Some(path), Some(file)) = (path.map(Path::new), file_of(&name))
        && file.is_at(path)
    {
        let _ = std::fs::remove_file(path);
    }
}

/// Gives the socket to systemd; its name there. `None`: it is no unix socket, or systemd does not keep any.
pub(super) fn keep(bound: &Bound) -> Option<String> {
    let is_socket = matches!(bound.place, ListenAddress::Unix(_));
    let name = name_of(bound.file().filter(|_| is_socket)?);
    systemd::store(&name, bound.as_fd()).then_some(name)
}

/// Descriptors in the order of their names.
pub(super) fn names(stored: &[Stored]) -> (String, Vec<BorrowedFd<'_>>) {
    let names: Vec<&str> = stored.iter().map(|(name, _)| name.as_str()).collect();
    (
        names.join(" "),
        stored.iter().map(|(_, fd)| fd.as_fd()).collect(),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_says_which_file_it_is() {
        let file = FileId {
            device: 25,
            inode: 7,
        };
        assert!(is_stored(&name_of(file)) && !is_stored("homing.socket"));
        assert_eq!(file_of(&name_of(file)), Some(file));
        for other in ["homing-", "homing-1", "homing-1-x", "login"] {
            assert_eq!(file_of(other), None, "{other}");
        }
    }
}

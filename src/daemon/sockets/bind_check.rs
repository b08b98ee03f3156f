//! Finds reasons why a listener cannot be made, without making it.

use std::fs;
use std::io;
use std::net::UdpSocket;
use std::os::fd::BorrowedFd;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

use nix::errno::Errno;
use nix::sys::socket::{setsockopt, sockopt::ReusePort};
use nix::unistd::{getegid, geteuid, getgroups};

use super::{BindError, directory_of, node, tcp_socket};
use homing_settings::{ListenAddress, Listener};

/// The fault, if there is one. Whether somebody listens there already is not asked: it may be the proxy that
/// runs.
pub fn bind_obstacle(listener: &Listener) -> Option<BindError> {
    match &listener.place {
        // A datagram socket on a port of the kernel's choice disturbs nobody.
        ListenAddress::Tcp(address) => UdpSocket::bind((address.ip(), 0))
            .err()
            .filter(|error| error.kind() != io::ErrorKind::PermissionDenied)
            .map(|error| BindError::tcp(*address, &error)),
        ListenAddress::Unix(path) => on_path(path, fs::FileType::is_socket, "a socket"),
        ListenAddress::Fifo(path) => on_path(path, fs::FileType::is_fifo, "a FIFO"),
    }
}

/// The fault of a listener whose address this machine does not have, or not yet.
pub(crate) fn missing_address(listener: &Listener) -> Option<BindError> {
    let address = listener.place.tcp()?;
    let error = UdpSocket::bind((address.ip(), 0)).err()?;
    (error.kind() == io::ErrorKind::AddrNotAvailable).then(|| BindError::tcp(address, &error))
}

/// Why `listener` could not be made even if the listeners `leaving`, which have its port or its path, were gone.
pub(crate) fn obstacle_beside(
    listener: &Listener,
    leaving: &[BorrowedFd<'_>],
) -> Option<BindError> {
    let Some(address) = listener.place.tcp() else {
        return access_obstacle(listener);
    };
    // Sockets of one user may share a port while both allow it. The trial never listens, and so gets no client.
    let share = |is_shared: bool| {
        let mut all = leaving.iter();
        all.try_for_each(|fd| setsockopt(fd, ReusePort, &is_shared))
    };
    let trial = tcp_socket(address).and_then(|socket| {
        share(true)?;
        setsockopt(&socket, ReusePort, &true)?;
        socket.bind(&address.into())
    });
    let error = trial.and(share(false).map_err(io::Error::from)).err()?;
    Some(BindError::tcp(address, &error))
}

/// Why this process could not give a file the owner and the group of `listener`.
pub(crate) fn access_obstacle(listener: &Listener) -> Option<BindError> {
    let path = listener.place.path()?;
    let check = || {
        let (owner, group) = (listener.owner.as_deref(), listener.group.as_deref());
        let owner = owner.map(|it| node::user_id(it, path)).transpose()?;
        let group = group.map(|it| node::group_id(it, path)).transpose()?;
        let is_member = |it| it == getegid() || getgroups().is_ok_and(|all| all.contains(&it));
        let are_own = owner.is_none_or(|it| it == geteuid()) && group.is_none_or(is_member);
        if are_own || geteuid().is_root() {
            return Ok(());
        }
        let what = "set the owner and group of";
        Err(BindError::file(what, path, &Errno::EPERM.into()))
    };
    check().err()
}

fn on_path(path: &Path, is_right: fn(&fs::FileType) -> bool, wanted: &str) -> Option<BindError> {
    let directory = directory_of(path);
    if fs::metadata(&directory).is_ok_and(|meta| !meta.is_dir()) {
        let error = io::ErrorKind::NotADirectory.into();
        return Some(BindError::directory(&directory, path, &error));
    }
    let there = fs::symlink_metadata(path).ok()?;
    (!is_right(&there.file_type())).then(|| BindError::not_ours(path, wanted))
}

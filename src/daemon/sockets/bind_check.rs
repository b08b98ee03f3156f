//! Finds reasons why a listener cannot be made, without making it.

use std::fs;
use std::io;
use std::net::UdpSocket;
use std::os::unix::fs::FileTypeExt;
use std::path::Path;

use super::{BindError, directory_of};
use homing_settings::{ListenAddress, Listener};

/// The fault, if there is one. Whether somebody listens there already is not asked: it may be the director that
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

fn on_path(path: &Path, is_right: fn(&fs::FileType) -> bool, wanted: &str) -> Option<BindError> {
    let directory = directory_of(path);
    if fs::metadata(&directory).is_ok_and(|meta| !meta.is_dir()) {
        let error = io::ErrorKind::NotADirectory.into();
        return Some(BindError::directory(&directory, path, &error));
    }
    let there = fs::symlink_metadata(path).ok()?;
    (!is_right(&there.file_type())).then(|| BindError::not_ours(path, wanted))
}

//! A proxy that was started before its unit had systemd keep sockets has a keeper that removes them when the main
//! process ends, also after another program has taken over. Login processes that find none then wait for minutes. So
//! before such a main process is told to end, its sockets are given to systemd, and that keeper is killed. The main process
//! leaves its connections there itself (`crate::upgrade::restart`).

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::signal::{Signal, kill};
use nix::sys::socket::{UnixAddr, getsockname, getsockopt, sockopt};
use nix::unistd::Pid;
use rustix::process::{PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

use super::store::name_of;
use crate::sockets::FileId;
use crate::systemd;

/// How long systemd may take to receive the sockets.
const HEARD: Duration = Duration::from_secs(5);

/// Takes the listening sockets of a main process that does not know that systemd keeps them. Returns how many these
/// were. For root, in the control group of the service.
///
/// # Errors
/// The process is not there, or is somebody else's.
pub fn rescue(main: Pid) -> io::Result<usize> {
    let environ = fs::read(format!("/proc/{main}/environ"))?;
    let begin = format!("{}=", systemd::STORE[0]);
    let mut variables = environ.split(|byte| *byte == 0);
    if !systemd::keeps() || variables.any(|it| it.starts_with(begin.as_bytes())) {
        return Ok(0);
    }
    let process = rustix::process::Pid::from_raw(main.as_raw()).ok_or(Errno::ESRCH)?;
    let process = pidfd_open(process, PidfdFlags::empty())?;
    let (mut stored, mut fifos) = (BTreeSet::new(), Vec::new());
    for entry in fs::read_dir(format!("/proc/{main}/fd"))? {
        let entry = entry?;
        let number = entry.file_name().to_str().and_then(|it| it.parse().ok());
        let link = fs::read_link(entry.path()).unwrap_or_default();
        // Standard output may be an operator's own.
        if number > Some(libc::STDERR_FILENO) {
            fifos.extend(fifo_at(&entry.path(), &link));
        }
        // It may have been closed meanwhile.
        if let Some(number) = number.filter(|_| link.to_string_lossy().starts_with("socket:"))
            && let Ok(fd) = pidfd_getfd(&process, number, PidfdGetfdFlags::empty())
            && let Some(name) = name_of_listener(&fd)
            && !stored.contains(&name)
            && systemd::store(&name, fd.as_fd())
        {
            stored.insert(name);
        }
    }
    if !stored.is_empty() {
        systemd::wait_until_heard(HEARD);
        keepers_beside(main)?.for_each(|keeper| {
            // It may have ended by itself.
            let _ = kill(keeper, Signal::SIGKILL);
        });
        // Each start makes them again, and that keeper would have removed them.
        for fifo in BTreeSet::from_iter(fifos) {
            fs::remove_file(fifo)?;
        }
    }
    Ok(stored.len())
}

/// Where the FIFO is that a process has open as `fd`. It was made under another name, which `link` has.
fn fifo_at(fd: &Path, link: &Path) -> Option<PathBuf> {
    let meta = fs::metadata(fd).ok()?;
    let own = (meta.dev(), meta.ino());
    let mut beside = fs::read_dir(link.parent()?).ok()?.flatten();
    let is_it = |it: &fs::DirEntry| it.metadata().is_ok_and(|it| (it.dev(), it.ino()) == own);
    meta.file_type()
        .is_fifo()
        .then(|| Some(beside.find(is_it)?.path()))?
}

/// The name with systemd of a socket that listens at a path.
fn name_of_listener(fd: &OwnedFd) -> Option<String> {
    let listens = getsockopt(fd, sockopt::AcceptConn).ok()?;
    let address = getsockname::<UnixAddr>(fd.as_raw_fd()).ok()?;
    let file = FileId::of(address.path().filter(|_| listens)?)?;
    Some(name_of(file))
}

/// Keepers of the service that a process belongs to.
fn keepers_beside(main: Pid) -> io::Result<impl Iterator<Item = Pid>> {
    let group = |pid: Pid| fs::read(format!("/proc/{pid}/cgroup"));
    let own = group(main)?;
    let numbers = fs::read_dir("/proc")?.flatten();
    let pids = numbers.filter_map(|it| it.file_name().to_str()?.parse().ok().map(Pid::from_raw));
    Ok(pids.filter(move |&pid| {
        let words = fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let is_keeper = words.split(|byte| *byte == 0).nth(1) == Some(b"keeper");
        is_keeper && group(pid).is_ok_and(|its| its == own)
    }))
}

//! Recognises the mounts of a container. Their modes look open to all users, but other users of the host cannot reach
//! them.

use std::fs;
use std::path::Path;

use nix::sys::statfs::{TMPFS_MAGIC, statfs};
use nix::sys::statvfs::{FsFlags, statvfs};

/// Whether `file` is a secret that a container runtime has mounted read-only: in a volume of Kubernetes, or alone from
/// memory, as with `subPath`. A read-only mount is no proof by itself, since systemd's `ProtectSystem=` makes one of /etc.
pub fn is_mounted_secret(file: &Path) -> bool {
    let Ok(real) = fs::canonicalize(file) else {
        return false;
    };
    let is_in_memory = statfs(&real).is_ok_and(|system| system.filesystem_type() == TMPFS_MAGIC);
    let is_alone = is_in_memory && is_mount_point(&real);
    is_read_only(&real) && (is_alone || real.ancestors().any(is_volume_data))
}

/// Whether no other user can change `directory` whatever its mode says, which Kubernetes sets to 0777: it is read-only,
/// or a volume of a container without root.
pub fn is_private_volume(directory: &Path) -> bool {
    is_read_only(directory) || has_no_root() && is_mount_point(directory)
}

/// Whether the first process is not root's. That holds only in a container, and no process there changes its user.
pub fn has_no_root() -> bool {
    let status = fs::read_to_string("/proc/1/status").unwrap_or_default();
    let users = status.lines().find_map(|line| line.strip_prefix("Uid:"));
    users.is_some_and(|ids| ids.split_whitespace().all(|id| id != "0"))
}

/// Whether this is the directory to which the link `..data` beside it leads. The kubelet swaps that link.
fn is_volume_data(directory: &Path) -> bool {
    let target = fs::read_link(directory.with_file_name("..data"));
    target.is_ok_and(|target| Some(target.as_os_str()) == directory.file_name())
}

fn is_read_only(path: &Path) -> bool {
    statvfs(path).is_ok_and(|mount| mount.flags().contains(FsFlags::ST_RDONLY))
}

fn is_mount_point(path: &Path) -> bool {
    let Ok(real) = fs::canonicalize(path) else {
        return false;
    };
    let written = real.to_string_lossy().replace(' ', r"\040");
    let mounts = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let mut points = mounts.lines().filter_map(|line| line.split(' ').nth(4));
    points.any(|point| point == written)
}

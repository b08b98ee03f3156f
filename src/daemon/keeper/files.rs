//! Files that the main process may ask for: certificates and keys, which the user who runs often may not read. Which
//! ones is said at the start, and later by the configuration file if root alone can change that. So nobody who has
//! become that user can ask for others.

use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;
use std::thread::JoinHandle;

use nix::unistd::geteuid;
use socket2::Type;

use super::is_unix_socket;
use super::messages::Readable;
use homing_certificates::scanner;
use homing_os::threads::{self, Cpus};
use homing_settings as settings;

/// Most scanners at a time. An upgrade needs two, and that of a process that has left ends within seconds.
const MAX_SCANNERS: usize = 16;

/// Which files a scanner reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    /// The files of the main process that serves.
    Current,
    /// The files that the configuration names now, if the keeper trusts it: for a process that takes over.
    Next,
}

/// The certificates and keys that the keeper reads for the main process.
pub(super) struct Files {
    readable: Readable,
    scanners: Vec<JoinHandle<()>>,
}

impl Files {
    pub fn new(readable: Readable) -> Files {
        Files {
            readable,
            scanners: Vec::new(),
        }
    }

    /// Another main process may have other settings.
    pub fn look_up(&mut self) {
        if let Some(named) = self.trusted_settings().and_then(settings::certificates) {
            self.readable.certificate = named;
        }
    }

    /// The configuration file, unless it could give somebody else the rights of root.
    pub fn trusted_settings(&self) -> Option<&Path> {
        let settings = self.readable.settings.as_deref();
        settings.filter(|file| !geteuid().is_root() || is_roots(file))
    }

    /// Starts a scanner that reports to `socket`. A refusal closes the socket.
    pub fn scan(&mut self, scope: Scope, socket: OwnedFd) {
        self.scanners.retain(|scanner| !scanner.is_finished());
        if self.scanners.len() >= MAX_SCANNERS || !is_unix_socket(socket.as_fd(), Type::STREAM) {
            return;
        }
        let file = self.trusted_settings().filter(|_| scope == Scope::Next);
        let pairs = file
            .and_then(settings::certificates)
            .unwrap_or_else(|| self.readable.certificate.clone());
        let scan = move || scanner::run(&pairs, socket.into());
        self.scanners
            .extend(threads::spawn("scanner", Cpus::All, scan));
    }
}

/// Whether root alone can change a file, or put another one in its place.
fn is_roots(file: &Path) -> bool {
    let is_roots = |part: &Path| {
        part.symlink_metadata().is_ok_and(|meta| {
            // There everybody can make files, and nobody can replace root's.
            let is_sticky = meta.is_dir() && meta.mode() & libc::S_ISVTX != 0;
            meta.uid() == 0 && (meta.mode() & 0o022 == 0 || is_sticky)
        })
    };
    // A link may lead elsewhere a moment later.
    let is_direct = file.canonicalize().is_ok_and(|real| real == file);
    is_direct && file.ancestors().all(is_roots)
}

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::{PermissionsExt as _, chown, symlink};

    use super::*;

    #[test]
    fn settings_count_that_root_alone_can_change() {
        // Files of anybody else never count.
        let is_root = geteuid().is_root();
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path().canonicalize().unwrap();
        let (file, link) = (dir.join("homing.toml"), dir.join("link"));
        fs::write(&file, "").unwrap();
        symlink(&file, &link).unwrap();
        let open = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode));
        open(&file, 0o644).unwrap();
        assert_eq!(is_roots(&file), is_root);
        assert!(!is_roots(&link));
        open(&file, 0o664).unwrap();
        assert!(!is_roots(&file), "its group can write");
        open(&file, 0o644).unwrap();
        open(&dir, 0o777).unwrap();
        assert!(!is_roots(&file), "anybody can replace it");
        open(&dir, 0o1777).unwrap();
        assert_eq!(is_roots(&file), is_root);
        if is_root {
            chown(&file, Some(65534), None).unwrap();
        }
        assert!(!is_roots(&file), "it is somebody else's");
    }
}

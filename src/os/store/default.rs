//! The state file of a configuration that has no `state_path`.
//!
//! Two proxies on one host must not share a file. So a link in the directory names the configuration file that has the
//! plain name `state`. The state file of any other is named after its configuration file.

use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::{env, fs, io};

use nix::errno::Errno;
use nix::fcntl::{AT_FDCWD, AtFlags};
use nix::unistd::{AccessFlags, faccessat};

use super::folder::{OF_THE_UNIT, is_the_services, is_unused};
use super::{FileKind, SERVICE_DIRECTORIES, Store};
use crate::privileges::{self, Account};

/// The configuration file of the packages and of the image.
const PACKAGED_CONFIG: &str = "/etc/homing/homing.toml";
/// The name of the first proxy's state file.
const PLAIN_NAME: &str = "state";
/// The link to the first proxy's configuration file. A backup of `state*` leaves it out.
const OWNER_LINK: &str = "config";
/// Most bytes of a configuration file's path in a file name. With the longest extension that stays below 255.
const MAX_NAME: usize = 200;

/// The directory of default state files.
#[derive(Debug)]
pub struct DefaultFolder {
    path: PathBuf,
    /// `STATE_DIRECTORY` names the directory, so it is meant for this process.
    is_named: bool,
}

impl DefaultFolder {
    /// The first directory of `STATE_DIRECTORY`, or else /var/lib/homing. `None`: the variable is empty or relative.
    pub fn of_process() -> Option<DefaultFolder> {
        let named = env::var_os(SERVICE_DIRECTORIES);
        let path = match &named {
            Some(directories) => env::split_paths(directories).next()?,
            None => OF_THE_UNIT.into(),
        };
        let is_named = named.is_some();
        path.is_absolute()
            .then_some(DefaultFolder { path, is_named })
    }

    /// The default `state_path` of a configuration file. Changes nothing.
    pub fn state_path(&self, config_file: &Path) -> PathBuf {
        let config_file = absolute(config_file);
        let (plain, own) = (self.path.join(PLAIN_NAME), self.own_path(&config_file));
        let is_packaged = is_same_file(&config_file, PACKAGED_CONFIG.as_ref());
        let has_plain_name = match fs::read_link(self.path.join(OWNER_LINK)) {
            Ok(owner) if is_same_file(&owner, &config_file) => true,
            _ if own.exists() => false,
            // The state follows a configuration file that was renamed.
            Ok(owner) => is_gone(&owner) && (is_packaged || self.is_named),
            // A file without a link may be the `state_path` of another configuration.
            Err(_) => is_packaged || self.is_named && !plain.exists(),
        };
        if has_plain_name { plain } else { own }
    }

    fn own_path(&self, config_file: &Path) -> PathBuf {
        let path = config_file.as_os_str().as_bytes();
        let end = path[path.len().saturating_sub(MAX_NAME)..].iter();
        let escaped = end.map(|&byte| if byte == b'/' { b'%' } else { byte });
        let name = Vec::from_iter(PLAIN_NAME.bytes().chain(escaped));
        self.path.join(OsStr::from_bytes(&name))
    }

    /// Reserves the plain name for a configuration file if that is its `state_path`, unless another one has it.
    ///
    /// # Errors
    /// The link cannot be made.
    pub fn reserve(&self, state_path: &Path, config_file: &Path) -> io::Result<()> {
        if state_path != self.path.join(PLAIN_NAME) {
            return Ok(());
        }
        let link = self.path.join(OWNER_LINK);
        if fs::read_link(&link).is_ok_and(|owner| is_gone(&owner)) {
            fs::remove_file(&link)?;
        }
        match symlink(absolute(config_file), link) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
            made => made,
        }
    }

    /// Why a process that starts now and becomes `who` could not write `state_path`, which is in this directory.
    ///
    /// `None` also if a state is saved there. To start without that would send users to their former homes.
    pub fn obstacle(&self, state_path: &Path, who: Option<&Account>) -> Option<io::Error> {
        let store = Store::at(state_path);
        let saved = [FileKind::STATE, FileKind::RECORDS, FileKind::HOMES];
        if saved.iter().any(|&kind| store.file(kind).path().exists()) {
            return None;
        }
        let is_first = state_path.ends_with(PLAIN_NAME);
        let is_handed_over = is_first && is_the_services(&self.path) || is_unused(&self.path);
        let access = match who.filter(|_| privileges::is_root() && !is_handed_over) {
            _ if is_gone(&self.path) => may_write(self.path.parent()?),
            Some(who) => who.borrowed(|| may_write(&self.path)).ok()?,
            None => may_write(&self.path),
        };
        access.err().map(io::Error::from)
    }
}

fn may_write(directory: &Path) -> Result<(), Errno> {
    let mode = AccessFlags::W_OK | AccessFlags::X_OK;
    faccessat(AT_FDCWD, directory, mode, AtFlags::AT_EACCESS)
}

/// Does not resolve links: in Kubernetes their target changes with each edit of the file.
fn absolute(file: &Path) -> PathBuf {
    std::path::absolute(file).unwrap_or_else(|_| file.to_owned())
}

fn is_same_file(first: &Path, second: &Path) -> bool {
    let real = |path: &Path| path.canonicalize().ok();
    first == second || real(first).is_some_and(|first| Some(first) == real(second))
}

/// False also if this process may not look.
fn is_gone(path: &Path) -> bool {
    matches!(path.try_exists(), Ok(false))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_configurations_never_get_one_file() {
        let directory = tempfile::tempdir().unwrap();
        let at = |name: &str| directory.path().join(name);
        let folder = DefaultFolder {
            path: directory.path().to_owned(),
            is_named: true,
        };
        let [first, second, renamed] = ["first.toml", "second.toml", "renamed.toml"].map(at);
        for file in [&first, &second] {
            fs::write(file, "").unwrap();
        }
        // Both start at once.
        for file in [&first, &second] {
            folder.reserve(&at("state"), file).unwrap();
        }
        assert_eq!(folder.state_path(&first), at("state"));
        let own = folder.state_path(&second);
        assert!(own.to_str().unwrap().ends_with("%second.toml"), "{own:?}");

        fs::write(&own, "").unwrap();
        fs::write(at("state"), "").unwrap();
        fs::rename(&first, &renamed).unwrap();
        assert_eq!(folder.state_path(&renamed), at("state"));
        assert_eq!(folder.state_path(&second), own);

        fs::remove_file(at(OWNER_LINK)).unwrap();
        assert_ne!(folder.state_path(&renamed), at("state"));
        assert_eq!(folder.state_path(PACKAGED_CONFIG.as_ref()), at("state"));
    }

    #[test]
    fn a_start_by_hand_leaves_the_plain_name_to_the_package() {
        let directory = tempfile::tempdir().unwrap();
        let folder = DefaultFolder {
            path: directory.path().to_owned(),
            is_named: false,
        };
        let name_for = |file: &str| folder.state_path(file.as_ref());
        assert!(name_for("/root/try.toml").ends_with("state%root%try.toml"));
        assert!(name_for(PACKAGED_CONFIG).ends_with("state"));
    }
}

//! The state folder: the name and the mode of each file that a process leaves for the next one, and how it is written.
//! What a file contains is up to the part that saves it.
//!
//! | module | what it does |
//! |---|---|
//! | `folder` | creates the directory, and finds what is wrong with it |
//! | `default` | the state file of a configuration that names none |
//! | `background` | writes a small file for a thread that must not wait for the disk |

mod background;
mod default;
mod folder;

use std::ffi::OsStr;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::{env, fmt};

pub use background::BackgroundWriter;
pub use default::DefaultFolder;

use crate::files::{self, Leftover};

/// The variable in which systemd names the directories that it has made for the service.
const SERVICE_DIRECTORIES: &str = "STATE_DIRECTORY";

/// One of the files of a [`Store`]. Releases read each other's files, so no name may change.
#[derive(Clone, Copy, Debug)]
pub struct FileKind {
    /// Appended to the path of the state file.
    extension: &'static str,
    /// The mode of a new file, before the umask.
    mode: u32,
}

impl FileKind {
    /// Backends and users: the file that `state_path` names.
    pub const STATE: FileKind = FileKind::new("", 0o600);
    /// Suspensions, bans and failovers.
    pub const RECORDS: FileKind = FileKind::new("records", 0o600);
    /// The changes since [`FileKind::RECORDS`] was written.
    pub const RECORDS_JOURNAL: FileKind = FileKind::new("records-journal", 0o600);
    /// The homes of migrated users.
    pub const HOMES: FileKind = FileKind::new("homes", 0o600);
    /// Never replaced, so that its [identity](files::FileIdentity) tells the homes from a backup of them.
    pub const HOMES_STAMP: FileKind = FileKind::new("homes-stamp", 0o600);
    /// The placement rules by which the proxy has last served.
    pub const RULES: FileKind = FileKind::new("rules", 0o600);
    /// Who has disabled which backend.
    pub const DISABLED: FileKind = FileKind::new("disabled", 0o600);
    /// A named proxy's vote, and the process that holds it.
    pub const VOTES: FileKind = FileKind::new("votes", 0o600);
    /// Locked by each process that uses the votes. Never replaced, so that its identity tells them from a copy.
    pub const VOTES_LOCK: FileKind = FileKind::new("votes.lock", 0o600);
    /// The named proxies of the ring, with their last addresses.
    pub const MEMBERS: FileKind = FileKind::new("members", 0o600);
    /// The digest of a user map that a reload has rejected.
    pub const REFUSED_MAP: FileKind = FileKind::new("refused-map", 0o600);
    /// The default domains and the aliases of domains that have been in force.
    pub const DOMAINS: FileKind = FileKind::new("domains", 0o600);
    /// The search domain in which each host name was found.
    pub const SEARCH_DOMAINS: FileKind = FileKind::new("names", 0o600);
    /// The addresses of host names, for a start while DNS is down.
    pub const LAST_ADDRESSES: FileKind = FileKind::new("hosts", 0o600);
    /// The self-signed certificate for mail clients, with its key.
    pub const OWN_CERTIFICATE: FileKind = FileKind::new("pem", 0o600);
    /// The paths of the certificates that clients without SNI have got.
    pub const DEFAULT_CERTIFICATES: FileKind = FileKind::new("default-cert", 0o644);
    /// How many deliveries the end of a process may have duplicated.
    pub const DUPLICATES: FileKind = FileKind::new("duplicates", 0o666);

    const fn new(extension: &'static str, mode: u32) -> FileKind {
        FileKind { extension, mode }
    }
}

/// The state folder of a proxy. A store holds nothing open, so each thread waits only for its own files.
#[derive(Clone, Debug)]
pub struct Store {
    state_path: PathBuf,
}

impl Store {
    /// The store whose state file is `state_path`. The other files lie beside it.
    pub fn at(state_path: impl Into<PathBuf>) -> Store {
        let state_path = state_path.into();
        Store { state_path }
    }

    /// The store in the directory that systemd has made for the service, if there is one.
    pub fn of_service() -> Option<Store> {
        Store::in_first_of(&env::var_os(SERVICE_DIRECTORIES)?)
    }

    /// The store in the first of a colon-separated list of directories. `None`: that is no absolute path.
    pub fn in_first_of(directories: &OsStr) -> Option<Store> {
        let first = env::split_paths(directories).next()?;
        first.is_absolute().then(|| Store::at(first.join("state")))
    }

    /// Names a file, which need not exist. Does not touch the disk.
    pub fn file(&self, kind: FileKind) -> StoredFile {
        StoredFile {
            path: self.state_path.with_added_extension(kind.extension),
            mode: kind.mode,
        }
    }
}

/// Shows the path of the state file.
impl fmt::Display for Store {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.state_path.display().fmt(formatter)
    }
}

/// A file of a [`Store`], shown as its path. Access waits for the disk, and needs a thread outside the sandbox.
#[derive(Clone, Debug)]
pub struct StoredFile {
    path: PathBuf,
    mode: u32,
}

impl StoredFile {
    /// Where the file is read from.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Replaces the file atomically. When this returns, `content` survives a power cut.
    ///
    /// # Errors
    /// The disk is full or read-only, or the directory is missing.
    pub fn write(&self, content: impl AsRef<[u8]>) -> io::Result<()> {
        self.write_with(Leftover::Overwrite, |file| file.write_all(content.as_ref()))
    }

    /// As [`StoredFile::write`], for content that is too large to be held in memory.
    ///
    /// # Errors
    /// As [`files::replace`], or the directory cannot be synced.
    pub fn write_with<T>(
        &self,
        leftover: Leftover,
        fill: impl FnOnce(&mut File) -> io::Result<T>,
    ) -> io::Result<T> {
        let value = files::replace(&self.path, self.mode, leftover, fill)?;
        self.sync_folder()?;
        Ok(value)
    }

    /// Opens the file for a change in place, and creates it if it is missing. Syncing is up to the caller.
    ///
    /// # Errors
    /// The file can neither be opened nor created.
    pub fn open_or_create(&self, options: &mut OpenOptions) -> io::Result<File> {
        options.create(true).mode(self.mode).open(&self.path)
    }

    /// Makes the creation or the replacement of the file survive a power cut.
    ///
    /// # Errors
    /// The directory cannot be opened or synced.
    pub fn sync_folder(&self) -> io::Result<()> {
        let folder = self.path.parent();
        let folder = folder.filter(|folder| !folder.as_os_str().is_empty());
        File::open(folder.unwrap_or(Path::new(".")))?.sync_all()
    }

    /// Removes the file. A power cut may undo that.
    ///
    /// # Errors
    /// The file is missing, or the disk is read-only.
    pub fn remove(&self) -> io::Result<()> {
        fs::remove_file(&self.path)
    }
}

impl fmt::Display for StoredFile {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.path.display().fmt(formatter)
    }
}

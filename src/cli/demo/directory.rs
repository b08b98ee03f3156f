//! The one directory that has all files and sockets of a demo.

use std::env;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde::{Deserialize, Serialize};

use super::error::{DemoError, cannot};
use homing_os::random;

/// The proxies' names, which begin the names of their files.
pub(super) const PROXIES: [&str; 3] = ["proxy1", "proxy2", "proxy3"];
/// Bytes of the directory's path. That of a socket has at most 107, and the longest name here has 12 behind its slash.
const MAX_PATH: usize = 94;
/// Lines of each log that are shown after a failure.
const LOG_LINES: usize = 5;
/// A demo that is interrupted at its start may still add its few files.
const REMOVAL_TRIES: usize = 10;
/// The only variables that proxies and commands inherit. Others, such as `NOTIFY_SOCKET` and `STATE_DIRECTORY`, would
/// lead them to what belongs to a real service.
const INHERITED: [&str; 4] = [
    "TZ",
    "LD_LIBRARY_PATH",
    "RUST_BACKTRACE",
    "HOMING_SANDBOX_REFUSALS",
];

/// The demo's directory, open to its owner alone. The supervisor makes and removes it.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Directory(PathBuf);

impl Directory {
    /// Makes a new one in `XDG_RUNTIME_DIR`, or else in the directory for temporary files.
    pub(super) fn make() -> Result<Directory, DemoError> {
        let make_in = |base: &Path| -> io::Result<Directory> {
            let template = std::path::absolute(base)?.join("homing-demo-XXXXXX");
            if template.as_os_str().len() > MAX_PATH {
                return Err(io::Error::other("the path is too long for UNIX sockets"));
            }
            // A configuration file cannot name other paths.
            let template = template.to_str().ok_or(io::ErrorKind::InvalidFilename)?;
            Ok(Directory(nix::unistd::mkdtemp(template)?))
        };
        let runtime = env::var_os("XDG_RUNTIME_DIR");
        if let Some(Ok(directory)) = runtime.map(|base| make_in(base.as_ref())) {
            return Ok(directory);
        }
        let base = env::temp_dir();
        make_in(&base).map_err(|source| DemoError::NoDirectory {
            base: base.display().to_string(),
            source,
        })
    }

    /// Removes the directory with all that is in it, or says why not.
    pub(super) fn remove(&self) {
        let mut removed = fs::remove_dir_all(&self.0);
        for _ in 1..REMOVAL_TRIES {
            removed = removed.or_else(|_| fs::remove_dir_all(&self.0));
        }
        if let Err(error) = removed {
            eprintln!("homing: cannot remove {}: {error}", self.0.display());
        }
    }

    pub(super) fn path(&self) -> &Path {
        &self.0
    }

    /// The program that proxies and commands run: a link to this one, or a copy of it.
    pub(super) fn program(&self) -> PathBuf {
        self.0.join("homing")
    }

    /// A command line for [`Directory::program`], with an environment that leads to no other Homing.
    pub(super) fn homing(&self) -> Command {
        let mut command = Command::new(self.program());
        command.current_dir(&self.0);
        command.env_clear();
        command.envs(env::vars_os().filter(|(name, _)| INHERITED.iter().any(|kept| name == kept)));
        // Empty: there is no default admin socket, and no default state file.
        command.env("HOMING_ADMIN_SOCKET", "");
        command.env("STATE_DIRECTORY", "");
        command
    }

    pub(super) fn config(&self, proxy: &str) -> PathBuf {
        self.0.join(format!("{proxy}.toml"))
    }

    pub(super) fn log(&self, proxy: &str) -> PathBuf {
        self.0.join(format!("{proxy}.log"))
    }

    pub(super) fn state(&self, proxy: &str) -> PathBuf {
        self.0.join(format!("{proxy}.state"))
    }

    pub(super) fn ring_secret(&self) -> PathBuf {
        self.0.join("ring-secret")
    }

    pub(super) fn admin_socket(&self, proxy: &str) -> PathBuf {
        self.0.join(format!("{proxy}.admin"))
    }

    /// Where a proxy answers the lookups of Dovecot's login processes.
    pub(super) fn login_socket(&self, proxy: &str) -> PathBuf {
        self.0.join(format!("{proxy}.login"))
    }

    /// The last lines of the proxies' logs, each after its proxy's name.
    pub(super) fn last_log_lines(&self) -> Vec<String> {
        let mut found = Vec::new();
        for proxy in PROXIES {
            let log = fs::read_to_string(self.log(proxy)).unwrap_or_default();
            let earlier = log.lines().count().saturating_sub(LOG_LINES);
            let last = log.lines().skip(earlier);
            found.extend(last.map(|line| format!("{proxy}.log: {line}")));
        }
        found
    }
}

/// 32 random characters, for a token or the ring's secret.
pub(super) fn new_secret() -> String {
    format!("{:016x}{:016x}", random::seed(), random::seed())
}

/// Writes a new file that only its owner can read, as Homing demands of a file with secrets.
pub(super) fn write_private(path: &Path, text: &str) -> Result<(), DemoError> {
    let file = File::options()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path);
    file.and_then(|mut file| file.write_all(text.as_bytes()))
        .map_err(cannot(format!("write {}", path.display())))
}

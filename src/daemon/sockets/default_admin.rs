//! The admin socket of a mail proxy whose configuration has no admin listener (docs/reference/commands.md, the default
//! admin socket).
//!
//! It is not among the keeper's listeners. A failure of one of those ends the start. This one may be missing, and
//! Homing serves all the same.
//!
//! A link beside the socket leads to the configuration file of the process that made it. With two Homings on a machine it
//! keeps commands from going to the wrong one.

use std::fs;
use std::os::fd::{AsRawFd, OwnedFd};
use std::os::unix::fs::{MetadataExt, lchown, symlink};
use std::path::{Path, PathBuf};

use nix::sys::socket::{Shutdown, shutdown};
use nix::unistd::{AccessFlags, access};

use super::{BindClass, BindError, Bound, bind, bind_now, directory_of, remove_stale};
use homing_os::privileges::Account;
use homing_settings::mail::serves_mail;
use homing_settings::{Config, ListenAddress, Listener, ListenerKind};

const PATH: &str = "/run/homing/admin";
/// In the environment: another path, or an empty value for no such socket.
const VARIABLE: &str = "HOMING_ADMIN_SOCKET";
/// The socket's mode: for its owner, and so for root.
const MODE: u32 = 0o600;

/// Where the default admin socket is, for daemon and commands alike. `None`: the environment switches it off.
pub fn path() -> Option<PathBuf> {
    let path = std::env::var_os(VARIABLE).unwrap_or_else(|| PATH.into());
    (!path.is_empty()).then(|| path.into())
}

/// Whether a process with this configuration makes the default admin socket.
pub fn is_wanted(settings: &Config) -> bool {
    let is_admin = |listener: &Listener| listener.kind == ListenerKind::Admin;
    serves_mail(settings) && !settings.listeners.iter().any(is_admin)
}

/// Whether the process that made `socket` last had this configuration file.
pub fn belongs_to(socket: &Path, file: &Path) -> bool {
    let real = |path: &Path| path.canonicalize().ok();
    real(file).is_some_and(|file| real(&link(socket)) == Some(file))
}

/// Closes the socket of the process before an upgrade for good, and removes it: the configuration has none any more.
pub(crate) fn give_up(fd: &OwnedFd) {
    let file = PathBuf::new();
    if let Some(path) = path() {
        DefaultAdmin { path, file }.close(fd);
    }
}

fn link(socket: &Path) -> PathBuf {
    socket.with_added_extension("config")
}

/// The default admin socket of one configuration, whether it is made or not.
#[derive(Clone, Debug)]
pub struct DefaultAdmin {
    path: PathBuf,
    /// The configuration file, absolute.
    file: PathBuf,
}

impl DefaultAdmin {
    /// The default admin socket. `None`: this configuration has none.
    pub fn of(settings: &Config, file: &Path) -> Option<DefaultAdmin> {
        Some(DefaultAdmin {
            path: path().filter(|_| is_wanted(settings))?,
            file: std::path::absolute(file).ok()?,
        })
    }

    /// Where the default admin socket is.
    pub fn path(&self) -> &Path {
        &self.path
    }

    fn listener(&self) -> Listener {
        let place = ListenAddress::Unix(self.path.clone());
        Listener::new(ListenerKind::Admin, place, MODE)
    }

    /// Makes it at a start, or logs why not. `who`: whom this process is about to become. That user gets the directory
    /// too, to remove the socket at the end, unless it may have been made for something else.
    pub(crate) fn make(&self, who: Option<&Account>) -> Option<OwnedFd> {
        let directory = directory_of(&self.path);
        let is_foreign = |it: fs::Metadata| it.uid() == 0 || self.path != Path::new(PATH);
        let is_foreign = fs::symlink_metadata(&directory).is_ok_and(is_foreign);
        let listener = Listener {
            owner: who.map(|who| who.uid.to_string()),
            ..self.listener()
        };
        let bound = bind(&listener).map_err(|error| self.explain(error));
        let bound = bound.inspect_err(|error| self.warn(error)).ok()?;
        if let Some(who) = who.filter(|_| !is_foreign) {
            // Without it a stale socket stays at the end, which the next start replaces.
            let _ = lchown(&directory, Some(who.uid.as_raw()), None);
        }
        Some(self.claim(bound))
    }

    /// Makes it for a start that waits, unless another process listens there. Its owner must remove it again.
    pub(crate) fn make_briefly(&self) -> Option<Bound> {
        let bound = bind_now(&self.listener()).ok()?;
        self.write_link();
        Some(bound)
    }

    /// Other listeners wait for Dovecot to make a missing directory. Here it matters why Homing cannot make it.
    fn explain(&self, error: BindError) -> BindError {
        let directory = directory_of(&self.path);
        let above = access(&directory_of(&directory), AccessFlags::W_OK);
        match (error.class, above) {
            (BindClass::Waiting, Err(errno)) => {
                BindError::directory(&directory, &self.path, &errno.into())
            }
            _ => error,
        }
    }

    /// Logs why there is no socket, and the remedies.
    pub(crate) fn warn(&self, error: &BindError) {
        let path = self.path.display();
        match error.class {
            BindClass::InUse => tracing::warn!(
                "no admin socket: {path} belongs to another process. To run two Homings on one machine, give each a \
                 [[listener]] of type \"admin\""
            ),
            _ => tracing::warn!(
                "no admin socket, so commands cannot reach this process: {error}. A [[listener]] of type \"admin\" \
                 can name another path"
            ),
        }
    }

    /// One more try. The place of another configuration is left alone also while it is free: that Homing
    /// may be restarting.
    pub(crate) fn try_again(&self) -> Result<OwnedFd, BindError> {
        let is_unclaimed = matches!(link(&self.path).try_exists(), Ok(false));
        if !is_unclaimed && !belongs_to(&self.path, &self.file) {
            return Err(BindError::in_use(&self.path));
        }
        let bound = bind_now(&self.listener()).map_err(|error| self.explain(error))?;
        Ok(self.claim(bound))
    }

    fn claim(&self, bound: Bound) -> OwnedFd {
        self.write_link();
        bound.fd
    }

    fn write_link(&self) {
        let link = link(&self.path);
        // There may be none.
        let _ = fs::remove_file(&link);
        if let Err(error) = symlink(&self.file, &link) {
            let link = link.display();
            tracing::warn!("cannot make {link}: {error}. Commands need -a instead of -c");
        }
    }

    /// Closes the socket for good, and removes it.
    pub(crate) fn close(&self, fd: &OwnedFd) {
        // An io_uring may hold it for another moment. It fails only if nobody listens anyway.
        let _ = shutdown(fd.as_raw_fd(), Shutdown::Both);
        self.remove_stale();
    }

    /// Removes the socket if nobody listens there.
    pub fn remove_stale(&self) {
        remove_stale(&self.listener());
    }
}

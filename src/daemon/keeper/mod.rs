//! The keeper: a small process that makes the listeners where login processes need them, remakes
//! them after a restart of Dovecot has wiped them, and removes them when the main process ends,
//! however it ends.
//!
//! The main process starts it first, as root if it is root, and drops its own privileges then.
//! Over a pair of sequenced-packet sockets the keeper gets the list of listeners and gives back
//! one descriptor for each that it made, again whenever it had to make it again. It keeps each
//! open too: a login process that opens the proxy-notify FIFO while nobody reads it would hang,
//! so there is always somebody, even right after the main process was killed; then the keeper
//! unlinks everything and leaves. It also reads certificates and their keys, which the user whom the main process has
//! become often may not (`files`). Sockets that systemd keeps for the next start stay where they are (`store`).
//! Both ends are one program at the start. Later the keeper may be of an older
//! version, since a main process that takes over keeps it: messages change only with the version of
//! [`homing_wire::upgrade`].
//!
//! | module | what it is about |
//! |---|---|
//! | `process` | the process: one loop |
//! | `slot` | one listener there |
//! | `change`, `request` | an upgrade changes the listeners: the keeper's side, and that of the new process |
//! | `messages` | what the two processes say to each other |
//! | `watch` | notices what is made or removed near a listener |
//! | `files` | certificates and keys that the main process may ask for |
//! | `store` | sockets that systemd keeps for the next start |
//! | `confine` | gives up the rights that the keeper does not need |

mod change;
mod confine;
mod files;
#[doc(hidden)]
pub mod messages;
mod process;
mod request;
mod slot;
mod store;
mod watch;

use std::ffi::OsStr;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use nix::errno::Errno;
use nix::poll::PollFlags;
use nix::sys::socket::{AddressFamily, Shutdown, SockFlag, SockType, shutdown, socketpair};
use socket2::{Domain, SockRef, Type};

use super::sockets::BindClass;
use super::systemd;
use homing_os::io::wait;
use homing_settings::{Listener, MAX_LISTENERS};

pub use files::Scope;
pub use messages::Readable;
pub use process::run;
pub use request::{ChangeError, PreparedChange, ScanError, scan_certificates};
pub use store::is_stored;

/// Most listeners: as many as settings can have.
pub const LISTENER_LIMIT: usize = MAX_LISTENERS;

/// How long one message of the first round may take. A listener is made within a second, even when another
/// process holds its directory, but a machine that starts everything at once takes many to start the keeper. One
/// that has ended is seen at once.
const FIRST_ROUND_MS: u16 = 60_000;

/// How long the keeper may take to leave once it is told to. It needs some milliseconds; on a machine
/// with ten times more work than CPUs it was seen to take over two seconds, and what it leaves behind
/// then stays until the next start.
const STOP_TRIES: u32 = 500;
const STOP_PAUSE: Duration = Duration::from_millis(20);

/// What the keeper tells the main process.
#[derive(Debug)]
pub enum KeeperEvent {
    /// A listener was made, for the first time or again: use it and drop the one before.
    Made {
        /// Place in the list given to [`Keeper::spawn`].
        index: usize,
        /// The listening socket or FIFO, non-blocking and close-on-exec.
        fd: OwnedFd,
    },
    /// A listener could not be made. The keeper goes on trying; this is said when it changes.
    Problem {
        /// Place in the list given to [`Keeper::spawn`].
        index: usize,
        /// At start: all but `Waiting` are reasons not to run.
        class: BindClass,
        /// What, why and the fix, to be logged.
        text: String,
    },
    /// Every listener was tried once and has been reported.
    FirstRoundDone,
}

/// Why there is no keeper, or no longer one.
#[derive(Debug, thiserror::Error)]
pub enum KeeperError {
    /// Could not be started.
    #[error("cannot start the keeper process: {0}")]
    Start(#[source] io::Error),
    /// The keeper ended: listeners are no longer remade, and the FIFO is held by this process alone.
    #[error("the keeper process ended; restart Homing")]
    Gone,
    /// More than [`LISTENER_LIMIT`], or a path that is no UTF-8.
    #[error("cannot describe the listeners to the keeper process: {0}")]
    Listeners(String),
    /// A bug.
    #[error("unexpected message from the keeper process: {0:?}")]
    Message(String),
}

/// The main process's end.
#[derive(Debug)]
pub struct Keeper {
    socket: Option<OwnedFd>,
    /// `None`: an earlier main process has started the keeper.
    child: Option<Child>,
}

impl Keeper {
    /// Starts `program` as the keeper, with this process's present privileges. `readable`: the files that it
    /// may be asked for. `stored`: what systemd has kept for it, see [`is_stored`].
    ///
    /// # Errors
    /// Too many listeners, or no process or descriptor to be had.
    pub fn spawn(
        program: &OsStr,
        listeners: &[Listener],
        readable: &Readable,
        stored: &[(String, OwnedFd)],
    ) -> Result<Self, KeeperError> {
        let message = messages::encode_listeners(listeners)?;
        let fail = |errno: Errno| KeeperError::Start(errno.into());
        let (ours, theirs) = socket_pair().map_err(fail)?;
        // Before it runs: one that ended at once would be reported as a broken pipe.
        messages::send(ours.as_fd(), message.as_bytes(), &[]).map_err(fail)?;
        for some in stored.chunks(LISTENER_LIMIT) {
            let (names, fds) = store::names(some);
            messages::send(ours.as_fd(), names.as_bytes(), &fds).map_err(fail)?;
        }
        if *readable != Readable::default() {
            let files = messages::encode_readable(readable)?;
            messages::send(ours.as_fd(), files.as_bytes(), &[]).map_err(fail)?;
        }
        let mut command = Command::new(program);
        command.arg("keeper");
        // It reads the configuration file at an upgrade, and needs its variables then.
        match homing_settings::expands_variables() {
            true => command.arg("--expand-env"),
            false => command.env_clear(),
        };
        // Its standard input is the socket: the one descriptor that a child can be given without
        // code between fork and exec.
        let child = command
            .envs(systemd::STORE.map(|name| (name, std::env::var_os(name).unwrap_or_default())))
            .current_dir("/")
            .stdin(Stdio::from(theirs))
            .stdout(Stdio::null())
            .spawn()
            .map_err(KeeperError::Start)?;
        Ok(Self {
            socket: Some(ours),
            child: Some(child),
        })
    }

    /// The keeper of the main process before this one, which has let it go.
    pub fn transferred(socket: OwnedFd) -> Keeper {
        Keeper {
            socket: Some(socket),
            child: None,
        }
    }

    /// Another main process has its socket, and goes on with it.
    pub fn let_go(mut self) {
        // Closed only: what this end says, like that nothing more will come, would count for both.
        self.socket = None;
    }

    /// Number of the keeper process; `None`: it was taken over.
    pub fn pid(&self) -> Option<u32> {
        self.child.as_ref().map(Child::id)
    }

    /// The next event, or `None` when there is none by now. Never blocks.
    ///
    /// # Errors
    /// `Gone`, from then on always.
    pub fn recv(&self) -> Result<Option<KeeperEvent>, KeeperError> {
        next_event(self.as_fd())
    }

    /// All events up to `FirstRoundDone`, which is left out. Blocks, for start-up only: a fraction
    /// of a second as a rule, a second for each listener at most.
    ///
    /// # Errors
    /// `Gone`, also when it says nothing for a minute.
    pub fn first_round(&self) -> Result<Vec<KeeperEvent>, KeeperError> {
        round(self.as_fd(), FIRST_ROUND_MS)
    }

    /// Has a keeper that was taken over look which files the configuration names now.
    pub fn follow_settings(&self) {
        if self.child.is_none() {
            // One that takes nothing now is gone.
            let _ = messages::send(self.as_fd(), messages::SETTINGS.as_bytes(), &[]);
        }
    }

    /// Has everything unlinked that the keeper made and waits for that, at most ten seconds.
    /// Established connections and descriptors already received stay as they are.
    pub fn stop(mut self) {
        self.end();
    }

    fn end(&mut self) {
        let Some(socket) = self.socket.take() else {
            return;
        };
        // Closing would not do while somebody still waits on a duplicate. It can only fail because the
        // keeper is gone already.
        let _ = shutdown(socket.as_raw_fd(), Shutdown::Write);
        for _ in 0..STOP_TRIES {
            let is_done = match messages::receive(socket.as_fd()) {
                Ok((bytes, _)) => bytes.is_empty(),
                Err(errno) => !matches!(errno, Errno::EAGAIN | Errno::EINTR),
            };
            if is_done || self.has_ended() {
                break;
            }
            std::thread::sleep(STOP_PAUSE);
        }
        // Anyone who waits for it otherwise gets it when this process ends.
        self.has_ended();
    }

    fn has_ended(&mut self) -> bool {
        let ended = |child: &mut Child| !matches!(child.try_wait(), Ok(None));
        self.child.as_mut().is_some_and(ended)
    }
}

fn socket_pair() -> Result<(OwnedFd, OwnedFd), Errno> {
    let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
    socketpair(AddressFamily::Unix, SockType::SeqPacket, None, flags)
}

/// Whether it is of the kind that [`socket_pair`] makes. Root writes to nothing else that it is given.
fn is_packet_socket(fd: BorrowedFd<'_>) -> bool {
    is_unix_socket(fd, Type::SEQPACKET)
}

fn is_unix_socket(fd: BorrowedFd<'_>, wanted: Type) -> bool {
    let socket = SockRef::from(&fd);
    socket.domain().is_ok_and(|domain| domain == Domain::UNIX)
        && socket.r#type().is_ok_and(|kind| kind == wanted)
}

fn next_event(socket: BorrowedFd<'_>) -> Result<Option<KeeperEvent>, KeeperError> {
    match messages::receive(socket) {
        Ok((bytes, mut fds)) if !bytes.is_empty() => {
            messages::decode_event(&String::from_utf8_lossy(&bytes), fds.pop()).map(Some)
        }
        Err(Errno::EAGAIN | Errno::EINTR) => Ok(None),
        _ => Err(KeeperError::Gone),
    }
}

/// All events up to `FirstRoundDone`. Each may take `limit` milliseconds.
fn round(socket: BorrowedFd<'_>, limit: u16) -> Result<Vec<KeeperEvent>, KeeperError> {
    let mut events = Vec::new();
    loop {
        match next_event(socket)? {
            Some(KeeperEvent::FirstRoundDone) => return Ok(events),
            Some(event) => events.push(event),
            None => {
                // Else a signal, or something to read.
                if wait(socket, PollFlags::POLLIN, limit) == Ok(false) {
                    return Err(KeeperError::Gone);
                }
            }
        }
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        self.end();
    }
}

/// Readable when [`Keeper::recv`] has something to say.
impl AsFd for Keeper {
    fn as_fd(&self) -> BorrowedFd<'_> {
        match &self.socket {
            Some(socket) => socket.as_fd(),
            None => unreachable!("the socket is taken only when the keeper is dropped"),
        }
    }
}

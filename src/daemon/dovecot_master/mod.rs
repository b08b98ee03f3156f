//! Life as a service process of Dovecot's master, in place of its built-in director: inherited
//! listeners, the status pipe, the death watch, the user to become. The contract, with what
//! differs between 2.3 and 2.4, is docs/protocol/dovecot-service.md.

use std::env;
use std::ops::RangeInclusive;
use std::os::fd::{AsFd, BorrowedFd, FromRawFd, OwnedFd, RawFd};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, FdFlag, OFlag, fcntl};
use nix::unistd::geteuid;
use socket2::SockRef;

use super::sockets::{is_fifo, is_listening};
use homing_os::privileges::{self, Account, PrivilegeError};
use homing_settings::{ListenAddress, ListenerKind, Transport};
use homing_wire::dovecot_service::{LISTENERS_MAX, Plan, WrongVariable, status};

/// Writing end of the status pipe.
const STATUS_FD: RawFd = 5;
/// Writing end of a pipe whose reader is the master.
const DEATH_FD: RawFd = 6;
/// Where listeners may be. The first is at 7, 8 or 9, as the version has it.
const HANDED_OVER: RangeInclusive<RawFd> = DEATH_FD + 1..=DEATH_FD + 64 + LISTENERS_MAX as RawFd;
/// The master wants to learn about changes, not about every connection.
const STATUS_PAUSE: Duration = Duration::from_secs(1);

/// Why a process cannot be a service of Dovecot's master.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ServiceError {
    /// An environment variable of the contract.
    #[error(transparent)]
    Variable(#[from] WrongVariable),
    /// The descriptors do not fit the environment.
    #[error(
        "the {0} listeners that Dovecot announced are not among the descriptors: this version \
             of Dovecot hands them over differently"
    )]
    Descriptors(usize),
    /// A descriptor of the contract.
    #[error("descriptor {0}, which Dovecot's master should have opened, is not open")]
    Closed(RawFd),
}

/// Whom the master wants the process to become. Absent where the service runs as root.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Restrict {
    /// `user`.
    pub uid: Option<u32>,
    /// `group`, or the user's.
    pub gid: Option<u32>,
    /// `extra_groups` and `privileged_group`.
    pub groups: Vec<u32>,
}

impl Restrict {
    /// The account to run as; `None`: the master names none.
    pub fn account(&self) -> Option<Account> {
        Some(Account::of_ids(self.uid?, self.gid?, &self.groups))
    }

    /// Becomes that user for good. `fallback`: user and group of the settings, for a service that
    /// has none (2.4 runs a service without `user` as root).
    ///
    /// # Errors
    /// One sentence with the fix; also when it would have to stay root.
    pub fn apply(&self, fallback: Option<(&str, Option<&str>)>) -> Result<(), PrivilegeError> {
        match (self.uid, self.gid, fallback) {
            (Some(uid), Some(gid), _) => privileges::drop_ids(uid, gid, &self.groups),
            (_, _, Some((user, group))) => privileges::drop(user, group),
            _ if geteuid().is_root() => Err(PrivilegeError::Root),
            _ => Ok(()),
        }
    }
}

/// What the master handed over.
#[derive(Debug)]
pub struct DovecotService {
    /// The listeners in the master's order: unix sockets, FIFOs, TCP.
    pub listeners: Vec<Inherited>,
    /// Most connections at once, from the service's `client_limit`.
    pub client_limit: u32,
    /// `DOVECOT_VERSION`.
    pub version: String,
    /// `SERVICE_NAME`.
    pub service: String,
    /// Working directory at start: `base_dir`.
    pub base_dir: PathBuf,
    /// Whom to become.
    pub restrict: Restrict,
    /// Tells the master how many connections fit.
    pub status: StatusReporter,
    /// For [`ControlSource::new`](super::signals::ControlSource::new).
    pub death_watch: OwnedFd,
}

/// One listener of the master.
#[derive(Debug)]
pub struct Inherited {
    /// Name in Dovecot's configuration: last part of the path, or the inet_listener's name.
    pub name: String,
    /// What the listener speaks, by its name.
    pub kind: ListenerKind,
    /// The listening socket, or the FIFO; non-blocking and close-on-exec.
    pub fd: OwnedFd,
    /// Where the listener is. For a FIFO only the name is known.
    pub place: ListenAddress,
}

impl DovecotService {
    /// What the master handed over; `None` when it did not start this process. Call it once, first
    /// thing in `main`: it takes the descriptors into possession.
    ///
    /// # Errors
    /// The environment or the descriptors break the contract.
    pub fn from_env() -> Result<Option<Self>, ServiceError> {
        let var = |name: &str| env::var(name).ok();
        if var("DOVECOT_CHILD_PROCESS").is_none() {
            return Ok(None);
        }
        let plan = Plan::parse(var)?;
        let numbers =
            find_listeners(&plan.names).ok_or(ServiceError::Descriptors(plan.names.len()))?;
        close_all_on_exec();
        let mut listeners = Vec::with_capacity(plan.names.len());
        for (number, name) in numbers.into_iter().zip(plan.names) {
            listeners.push(inherit(take(number)?, name));
        }
        Ok(Some(Self {
            listeners,
            client_limit: plan.client_limit,
            version: plan.version,
            service: plan.service,
            base_dir: env::current_dir().unwrap_or_else(|_| PathBuf::from("/")),
            restrict: Restrict {
                uid: plan.uid,
                gid: plan.gid,
                groups: plan.groups,
            },
            status: StatusReporter::new(take(STATUS_FD)?, plan.generation, plan.client_limit),
            death_watch: take(DEATH_FD)?,
        }))
    }
}

/// The descriptors of the listeners with these names. They are known by what they are, since each version of
/// Dovecot begins at another number; what is before them is no listener.
fn find_listeners(names: &[String]) -> Option<Vec<RawFd>> {
    if names.is_empty() {
        return Some(Vec::new());
    }
    // SAFETY: only asked about, not kept; a closed number gives an error and no more.
    let borrow = |number| unsafe { BorrowedFd::borrow_raw(number) };
    let is_listener =
        |&number: &RawFd| is_listening(borrow(number)) || is_held_fifo(borrow(number));
    let found: Vec<RawFd> = HANDED_OVER.filter(is_listener).collect();
    let fits = |numbers: &&[RawFd]| {
        let mut pairs = numbers.iter().zip(names);
        pairs.all(|(&number, name)| has_name(borrow(number), name))
    };
    found.windows(names.len()).find(fits).map(<[RawFd]>::to_vec)
}

/// A FIFO as the master opens it, for reading and writing. Its pipes have one direction.
fn is_held_fifo(fd: BorrowedFd<'_>) -> bool {
    let flags = fcntl(fd, FcntlArg::F_GETFL).map(OFlag::from_bits_retain);
    is_fifo(fd) && flags.is_ok_and(|flags| flags & OFlag::O_ACCMODE == OFlag::O_RDWR)
}

/// A unix socket must have the announced name. Others do not show theirs.
fn has_name(fd: BorrowedFd<'_>, name: &str) -> bool {
    unix_path(fd).is_none_or(|path| path.file_name().is_some_and(|last| last == name))
}

fn unix_path(fd: BorrowedFd<'_>) -> Option<PathBuf> {
    let address = SockRef::from(&fd).local_addr().ok()?;
    address.as_pathname().map(Path::to_path_buf)
}

/// Takes an inherited descriptor into possession.
fn take(number: RawFd) -> Result<OwnedFd, ServiceError> {
    // SAFETY: only asked about here.
    let open = fcntl(unsafe { BorrowedFd::borrow_raw(number) }, FcntlArg::F_GETFD).is_ok();
    if !open {
        return Err(ServiceError::Closed(number));
    }
    // SAFETY: the master opened it for this process, `from_env` runs first and once, so nothing
    // else in the process owns it.
    let fd = unsafe { OwnedFd::from_raw_fd(number) };
    let _ = fcntl(&fd, FcntlArg::F_SETFD(FdFlag::FD_CLOEXEC));
    Ok(fd)
}

/// Scripts that Homing starts must not inherit the master's pipes, known or not: a status pipe or
/// listener that lives on in a child would outlast us.
fn close_all_on_exec() {
    // SAFETY: changes a flag of descriptors, closes none. Kernels before 5.11 refuse the flag;
    // `take` sets it for what we know.
    unsafe {
        libc::close_range(
            3,
            libc::c_uint::MAX,
            libc::CLOSE_RANGE_CLOEXEC as libc::c_int,
        )
    };
}

fn inherit(fd: OwnedFd, name: String) -> Inherited {
    let fifo = is_fifo(fd.as_fd());
    let _ = SockRef::from(&fd).set_nonblocking(true);
    let tcp = SockRef::from(&fd)
        .local_addr()
        .ok()
        .and_then(|address| address.as_socket());
    let (transport, place) = match (fifo, tcp) {
        (true, _) => (Transport::Fifo, ListenAddress::Fifo(PathBuf::from(&name))),
        (_, Some(address)) => (Transport::Tcp, ListenAddress::Tcp(address)),
        _ => {
            let path = unix_path(fd.as_fd()).unwrap_or_else(|| PathBuf::from(&name));
            (Transport::Unix, ListenAddress::Unix(path))
        }
    };
    Inherited {
        kind: ListenerKind::in_service(&name, transport, true),
        name,
        fd,
        place,
    }
}

/// Tells the master how many more connections this process takes.
///
/// The first message must come within 30 seconds of the start, or the master kills the process;
/// send it when everything listens to the loop. While the number is 0 the master tells nobody.
#[derive(Debug)]
pub struct StatusReporter {
    pipe: OwnedFd,
    generation: u32,
    limit: u32,
    reported: Option<(u32, Duration)>,
}

impl StatusReporter {
    fn new(pipe: OwnedFd, generation: u32, limit: u32) -> Self {
        Self {
            pipe,
            generation,
            limit,
            reported: None,
        }
    }

    /// Tells that `connections` are open at `now` (monotonic, any origin), unless it is too soon:
    /// at most once a second, but at once when the room becomes or stops being 0. Call it on every
    /// change and again after the returned time; `None`: nothing is left to tell.
    ///
    /// # Errors
    /// The master is gone (EPIPE). A full pipe is no error: it is tried again.
    pub fn update(&mut self, connections: u32, now: Duration) -> Result<Option<Duration>, Errno> {
        let room = self.limit.saturating_sub(connections);
        if let Some((reported, at)) = self.reported {
            let waited = now.saturating_sub(at);
            if reported == room {
                return Ok(None);
            }
            if (reported == 0) == (room == 0) && waited < STATUS_PAUSE {
                return Ok(Some(STATUS_PAUSE - waited));
            }
        }
        match nix::unistd::write(
            &self.pipe,
            &status(std::process::id(), self.generation, room),
        ) {
            Ok(_) => {
                self.reported = Some((room, now));
                Ok(None)
            }
            Err(Errno::EAGAIN | Errno::EINTR) => Ok(Some(STATUS_PAUSE)),
            Err(errno) => Err(errno),
        }
    }
}

#[cfg(test)]
mod tests;

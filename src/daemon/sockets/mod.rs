//! Makes what a [`Listener`] asks for: a listening socket or a FIFO, with its mode and owner set
//! before anybody can use it; and removes it again, but nothing that somebody else made.
//!
//! Two proxies on one path would split the users between them, so a path on which something answers is never taken
//! over. A socket that does not answer is left from a crash, and is replaced.

mod bind_check;
pub mod default_admin;
mod error;
mod node;

use std::fs;
use std::io;
use std::net::SocketAddr;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::fs::{DirBuilderExt, FileTypeExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg, OFlag, open};
use nix::sys::stat::Mode;
use nix::unistd::{getegid, geteuid, mkfifo};
use socket2::{Domain, SockAddr, Socket, Type};

use homing_core::Mono;
use homing_os::io::PATH_LIMIT;
use homing_os::{BACKLOG, clock};
use homing_settings::{ListenAddress, Listener, ListenerKind};

pub use bind_check::bind_obstacle;
pub(crate) use bind_check::{access_obstacle, missing_address, obstacle_beside};
pub use error::{BindClass, BindError};
pub use node::FileId;
use node::Node;

/// How long another process may hold the directory while it binds: its own work takes
/// milliseconds.
const LOCK_TRIES: u32 = 50;
const LOCK_PAUSE: Duration = Duration::from_millis(20);

/// How long a FIFO stays open after its name is gone: a writer that found the name just before
/// is inside `open` for at most a moment, and without a reader it would stay there for ever.
pub const FIFO_GRACE: Duration = Duration::from_millis(200);

/// A made listener: listening, or a FIFO open for reading and writing; non-blocking and
/// close-on-exec.
#[derive(Debug)]
pub struct Bound {
    /// What the listener speaks.
    pub kind: ListenerKind,
    /// The listening socket, or the FIFO.
    pub fd: OwnedFd,
    /// Where the listener is.
    pub place: ListenAddress,
    /// The file in the file system. Held open, so that its inode number is not given to another
    /// file while we still compare against it.
    node: Option<Node>,
}

impl Bound {
    /// The file that we made; TCP has none.
    pub fn file(&self) -> Option<FileId> {
        self.node.as_ref().map(Node::file)
    }

    /// Whether the path still leads to what we made. TCP: always.
    pub fn in_place(&self) -> bool {
        match (&self.node, self.place.path()) {
            (Some(node), Some(path)) => node.file().is_at(path),
            _ => true,
        }
    }

    /// Removes the file if we made it and it is still ours. For a FIFO keep `self` for [`FIFO_GRACE`] afterwards.
    pub fn unlink(&self) {
        if let (Some(node), Some(path)) = (&self.node, self.place.path())
            && node.file().is_at(path)
        {
            // It can only fail because somebody was faster or took our right to: nothing to do.
            let _ = fs::remove_file(path);
        }
    }

    /// Gives the file the mode, owner and group of `new`, as if it were made now. It has those of `old`.
    pub(crate) fn change_access(&self, old: &Listener, new: &Listener) -> Result<(), BindError> {
        let (Some(node), Some(path)) = (&self.node, self.place.path()) else {
            return Ok(());
        };
        let mut new = new.clone();
        let own = |before: &Option<String>, id: u32| before.as_ref().map(|_| id.to_string());
        new.owner = new.owner.or(own(&old.owner, geteuid().as_raw()));
        new.group = new.group.or(own(&old.group, getegid().as_raw()));
        set_access(node, path, &new)
    }

    /// Unlinks, and lets go of the descriptor; blocks for [`FIFO_GRACE`] if it is a FIFO.
    pub fn remove(self) {
        self.unlink();
        if self.place.is_fifo() && self.node.is_some() {
            std::thread::sleep(FIFO_GRACE);
        }
    }
}

impl AsFd for Bound {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }
}

/// The kernel ends the io_uring of a killed process a moment after the process, and with it the process' listeners.
/// So a place that is in use is tried again for so long, in nanoseconds.
const LEFT_BEHIND: u64 = Mono::SECOND;
/// Between two tries, in nanoseconds.
const TRY_PAUSE: u64 = Mono::SECOND / 50;

/// Makes the socket or FIFO of `listener`.
///
/// A missing directory is made (0755) if the directory above it exists. Blocks for at most a
/// second when another process is binding in the same directory, and for another one when the place is in use.
///
/// # Errors
/// One sentence: what could not be made, why, and what to do; with a class to decide by.
pub fn bind(listener: &Listener) -> Result<Bound, BindError> {
    let end = clock::mono().after(LEFT_BEHIND);
    loop {
        match bind_now(listener) {
            Err(error) if error.class == BindClass::InUse && clock::mono() < end => {
                clock::sleep_until(clock::mono().after(TRY_PAUSE));
            }
            done => return done,
        }
    }
}

fn bind_now(listener: &Listener) -> Result<Bound, BindError> {
    let (fd, node) = match &listener.place {
        ListenAddress::Tcp(address) => (bind_tcp(*address)?, None),
        ListenAddress::Unix(path) | ListenAddress::Fifo(path) => {
            let _lock = prepare_directory(path)?;
            let (fd, node) = match listener.place.is_fifo() {
                true => open_fifo(path, listener)?,
                false => bind_unix(path, listener)?,
            };
            (fd, Some(node))
        }
    };
    Ok(Bound {
        kind: listener.kind,
        fd,
        place: listener.place.clone(),
        node,
    })
}

/// As [`bind`] for a socket that is at the listener's path and was made by a process before this one. It gets the
/// mode and owner that the listener has by now.
///
/// # Errors
/// As [`bind`].
pub fn adopt(listener: &Listener, fd: OwnedFd) -> Result<Bound, BindError> {
    let node = match listener.place.path() {
        Some(path) => {
            let fail = |source| BindError::file("listen on", path, &source);
            let node = Node::open(path).map_err(fail)?;
            set_access(&node, path, listener)?;
            Some(node)
        }
        None => None,
    };
    Ok(Bound {
        kind: listener.kind,
        fd,
        place: listener.place.clone(),
        node,
    })
}

/// Removes a socket or FIFO that a killed process left at the listener's path; leaves it alone if
/// anything still uses it or if it is another kind of file. Frees writers that wait in `open`.
pub fn remove_stale(listener: &Listener) {
    match &listener.place {
        ListenAddress::Unix(path) => {
            if matches!(probe_socket(path), Ok(Occupant::Stale)) {
                let _ = fs::remove_file(path);
            }
        }
        ListenAddress::Fifo(path) => {
            if matches!(probe_fifo(path), Ok(Occupant::Stale))
                && let Ok(_reader) = open_read_write(path)
            {
                let _ = fs::remove_file(path);
                std::thread::sleep(FIFO_GRACE);
            }
        }
        ListenAddress::Tcp(_) => {}
    }
}

/// What is at a path.
#[derive(Debug, PartialEq, Eq)]
enum Occupant {
    Nothing,
    /// A file of the right kind, and nobody uses it.
    Stale,
    /// Somebody listens or reads.
    InUse,
    /// A file of another kind.
    Other,
}

/// A socket that is ready to be bound to `address`.
fn tcp_socket(address: SocketAddr) -> io::Result<Socket> {
    let domain = Domain::for_address(address);
    let socket = Socket::new(domain, Type::STREAM.nonblocking(), None)?;
    // Connections of the process before us in TIME_WAIT must not keep us from listening.
    socket.set_reuse_address(true)?;
    if address.is_ipv6() {
        // `[::]` and `0.0.0.0` are two listeners; anyone who wants both names both.
        socket.set_only_v6(true)?;
    }
    Ok(socket)
}

fn bind_tcp(address: SocketAddr) -> Result<OwnedFd, BindError> {
    let make = || -> io::Result<OwnedFd> {
        let socket = tcp_socket(address)?;
        socket.bind(&SockAddr::from(address))?;
        socket.listen(BACKLOG)?;
        Ok(socket.into())
    };
    make().map_err(|source| BindError::tcp(address, &source))
}

fn bind_unix(path: &Path, listener: &Listener) -> Result<(OwnedFd, Node), BindError> {
    let address = unix_address(path)?;
    match probe_socket(path).map_err(|source| BindError::file("listen on", path, &source))? {
        Occupant::Nothing => {}
        Occupant::Stale => fs::remove_file(path)
            .map_err(|source| BindError::file("remove the unused socket", path, &source))?,
        Occupant::InUse => return Err(BindError::in_use(path)),
        Occupant::Other => return Err(BindError::not_ours(path, "a socket")),
    }
    let fail = |source: io::Error| BindError::file("listen on", path, &source);
    let socket = Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None).map_err(fail)?;
    // With the keeper's umask it is open to all. Between bind and listen nobody gets in for that, since
    // every connect is refused; and login processes try again when they are refused, but give up for
    // seconds when they may not connect.
    socket.bind(&address).map_err(fail)?;
    let node = Node::open(path).map_err(fail)?;
    let finish = || {
        set_access(&node, path, listener)?;
        socket.listen(BACKLOG).map_err(fail)
    };
    match finish() {
        Ok(()) => Ok((socket.into(), node)),
        Err(error) => {
            let _ = fs::remove_file(path);
            Err(error)
        }
    }
}

fn open_fifo(path: &Path, listener: &Listener) -> Result<(OwnedFd, Node), BindError> {
    let fail = |source: io::Error| BindError::file("make the FIFO", path, &source);
    match probe_fifo(path).map_err(fail)? {
        Occupant::Nothing => make_fifo(path, listener),
        // Kept, not replaced: a login process may be waiting in `open` on this very FIFO, and
        // only a reader of the same inode lets it go on.
        Occupant::Stale => {
            let node = Node::open(path).map_err(fail)?;
            let opened = open_read_write(path).or_else(|_| {
                // Not for others meanwhile, but only where its owner could not open it either.
                node.set_mode(0o600)?;
                open_read_write(path)
            });
            let fd = opened.map_err(fail)?;
            set_access(&node, path, listener)?;
            Ok((fd, node))
        }
        Occupant::InUse => Err(BindError::in_use(path)),
        Occupant::Other => Err(BindError::not_ours(path, "a FIFO")),
    }
}

/// Makes the FIFO under another name and gives it its own when it is open and has its mode: a login
/// process that may not open it, or finds no reader, drops its keep-alive lines for a minute.
fn make_fifo(path: &Path, listener: &Listener) -> Result<(OwnedFd, Node), BindError> {
    let fail = |source: io::Error| BindError::file("make the FIFO", path, &source);
    let mut beside = path.as_os_str().to_owned();
    beside.push(".new");
    let beside = Path::new(&beside);
    match fs::symlink_metadata(beside) {
        // Of a process that was killed in the middle of this.
        Ok(meta) if meta.file_type().is_fifo() => fs::remove_file(beside).map_err(fail)?,
        Ok(_) => return Err(BindError::not_ours(beside, "a FIFO")),
        Err(_) => {}
    }
    mkfifo(beside, Mode::S_IRUSR | Mode::S_IWUSR).map_err(|errno| fail(errno.into()))?;
    let finish = || {
        let node = Node::open(beside).map_err(fail)?;
        let fd = open_read_write(beside).map_err(fail)?;
        set_access(&node, path, listener)?;
        // Unlike a rename it replaces nothing that appeared there meanwhile.
        fs::hard_link(beside, path).map_err(fail)?;
        Ok((fd, node))
    };
    let made = finish();
    let _ = fs::remove_file(beside);
    made
}

/// Read-write, so that readers never see the end of file when the last writer leaves.
fn open_read_write(path: &Path) -> io::Result<OwnedFd> {
    let flags = OFlag::O_RDWR | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC | OFlag::O_NOFOLLOW;
    Ok(open(path, flags, Mode::empty())?)
}

/// Length and content of a unix socket's path.
fn unix_address(path: &Path) -> Result<SockAddr, BindError> {
    let length = path.as_os_str().len();
    if length > PATH_LIMIT {
        return Err(BindError::path_too_long(path, length));
    }
    SockAddr::unix(path).map_err(|source| BindError::file("listen on", path, &source))
}

/// `None`: there is a file of the right type.
fn probe_type(path: &Path, is_right: fn(&fs::FileType) -> bool) -> io::Result<Option<Occupant>> {
    match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Some(Occupant::Nothing)),
        meta => Ok((!is_right(&meta?.file_type())).then_some(Occupant::Other)),
    }
}

/// Asks a socket by connecting to it. What cannot be asked counts as in use.
fn probe_socket(path: &Path) -> io::Result<Occupant> {
    if let Some(occupant) = probe_type(path, fs::FileType::is_socket)? {
        return Ok(occupant);
    }
    let socket = Socket::new(Domain::UNIX, Type::STREAM.nonblocking(), None)?;
    match socket.connect(&SockAddr::unix(path)?) {
        Err(error) if error.raw_os_error() == Some(Errno::ECONNREFUSED as i32) => {
            Ok(Occupant::Stale)
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Occupant::Nothing),
        // Answered; or a full backlog; or another socket type; or no permission to ask.
        _ => Ok(Occupant::InUse),
    }
}

/// Asks a FIFO by opening it for writing without waiting, which fails when nobody reads it.
fn probe_fifo(path: &Path) -> io::Result<Occupant> {
    if let Some(occupant) = probe_type(path, fs::FileType::is_fifo)? {
        return Ok(occupant);
    }
    let flags = OFlag::O_WRONLY | OFlag::O_NONBLOCK | OFlag::O_CLOEXEC | OFlag::O_NOFOLLOW;
    match open(path, flags, Mode::empty()) {
        Ok(_) => Ok(Occupant::InUse),
        Err(Errno::ENXIO) => Ok(Occupant::Stale),
        Err(errno) => Err(errno.into()),
    }
}

fn set_access(node: &Node, path: &Path, listener: &Listener) -> Result<(), BindError> {
    let owner = listener
        .owner
        .as_deref()
        .map(|name| node::user_id(name, path))
        .transpose()?;
    let group = listener
        .group
        .as_deref()
        .map(|name| node::group_id(name, path))
        .transpose()?;
    if owner.is_some() || group.is_some() {
        node.set_owner(owner, group)
            .map_err(|source| BindError::file("set the owner and group of", path, &source))?;
    }
    // After chown, which clears bits.
    node.set_mode(listener.mode)
        .map_err(|source| BindError::file("set the mode of", path, &source))
}

/// Makes the directory if only it is missing, also in the place of a socket that nobody serves any more, such as that of
/// Dovecot's own director. Keeps other processes from binding in it until the lock is dropped. Two that start together
/// could each take the other's fresh socket, bound but not yet listening, for a stale one.
fn prepare_directory(path: &Path) -> Result<Flock<OwnedFd>, BindError> {
    let directory = directory_of(path);
    let fail = |source: io::Error| BindError::directory(&directory, path, &source);
    if matches!(probe_socket(&directory), Ok(Occupant::Stale)) {
        // Or another process has just put the directory there.
        let _ = fs::remove_file(&directory);
    }
    // Never open to all, not even for a moment.
    match fs::DirBuilder::new().mode(0o755).create(&directory) {
        // Login processes are not of our group and must pass through it; the umask may forbid.
        Ok(()) => {
            fs::set_permissions(&directory, fs::Permissions::from_mode(0o755)).map_err(fail)?
        }
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(fail(error)),
        // There already, or it shows below that it is not.
        Err(_) => {}
    }
    let flags = OFlag::O_RDONLY | OFlag::O_DIRECTORY | OFlag::O_CLOEXEC;
    let mut handle = open(&directory, flags, Mode::empty()).map_err(|errno| fail(errno.into()))?;
    for _ in 0..LOCK_TRIES {
        handle = match Flock::lock(handle, FlockArg::LockExclusiveNonblock) {
            Ok(lock) => return Ok(lock),
            Err((handle, Errno::EWOULDBLOCK)) => handle,
            Err((_, errno)) => return Err(fail(errno.into())),
        };
        std::thread::sleep(LOCK_PAUSE);
    }
    Err(fail(io::Error::other("another process keeps it locked")))
}

fn directory_of(path: &Path) -> PathBuf {
    match path.parent() {
        Some(parent) if !parent.as_os_str().is_empty() => parent.to_path_buf(),
        _ => PathBuf::from("."),
    }
}

/// Whether `fd` is a socket that listens.
pub fn is_listening(fd: BorrowedFd<'_>) -> bool {
    socket2::SockRef::from(&fd).is_listener().unwrap_or(false)
}

/// Whether `fd` is a FIFO.
pub fn is_fifo(fd: BorrowedFd<'_>) -> bool {
    nix::sys::stat::fstat(fd).is_ok_and(|stat| stat.st_mode & libc::S_IFMT == libc::S_IFIFO)
}

#[cfg(test)]
mod tests;

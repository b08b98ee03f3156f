//! What the machine must allow, checked before anything listens. Every failure is one sentence
//! with the fix, and says with which status to exit.

use std::fmt::Display;
use std::fs;
use std::io;
use std::os::unix::fs::FileTypeExt;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

use homing_os::driver::{try_io_uring, use_io_uring};
use homing_os::io::PATH_LIMIT;
use homing_proxy::session_limit::{DESCRIPTORS_PER_CONNECTION, LEAST_RESERVE, ProcessLimits};
use homing_settings::mail::{asks_dovecot, serves_mail, serves_only_mail};
use homing_settings::{Config, IoDriver};

/// Exit status of a process that cannot run, as in sysexits.h.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// The settings are wrong: EX_CONFIG.
    Config = 78,
    /// The machine refuses something: EX_UNAVAILABLE.
    Environment = 69,
}

impl Exit {
    /// The exit status.
    pub fn code(self) -> u8 {
        self as u8
    }
}

/// Why the daemon does not start.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{sentence}")]
pub struct Refused {
    /// How to exit.
    pub exit: Exit,
    /// What is wrong and what to do, on one line.
    pub sentence: String,
}

impl Refused {
    /// The configuration is at fault.
    pub fn config(why: impl ToString) -> Refused {
        let (exit, sentence) = (Exit::Config, why.to_string());
        Refused { exit, sentence }
    }

    /// The machine is at fault.
    pub fn environment(why: impl ToString) -> Refused {
        let (exit, sentence) = (Exit::Environment, why.to_string());
        Refused { exit, sentence }
    }
}

/// Why this process cannot use io_uring. Each message says what would allow it.
#[derive(Debug, thiserror::Error)]
pub enum IoUringError {
    /// The list of CPUs is missing.
    #[error("cannot read {}: {}: in a chroot or container, mount sysfs on /sys (read-only will do)", .0.display(), .1)]
    NoSysfs(PathBuf, io::Error),
    /// The limit of locked memory cannot be read.
    #[error(transparent)]
    UnknownLimit(#[from] Refused),
    /// The limit of locked memory, in bytes, is too low.
    #[error(
        "only {} KiB of memory may be locked and io_uring needs {} KiB: set LimitMEMLOCK=8M in the systemd unit, \
         --ulimit memlock=8388608 in Docker, or ulimit -l 8192",
        .0 / 1024,
        MEMLOCK_FLOOR / 1024
    )]
    LowLimit(u64),
    /// The system call does not exist. Podman's own profile answers so to all that it does not allow.
    #[error(
        "this kernel has no io_uring, or a container's seccomp profile hides it: use Linux 6.1 or newer, built with \
         CONFIG_IO_URING, and allow io_uring_setup, io_uring_enter and io_uring_register by --security-opt \
         seccomp=PROFILE.json; in a sandbox such as gVisor it is not available"
    )]
    Missing,
    /// `kernel.io_uring_disabled` has this value.
    #[error(
        "io_uring is switched off by kernel.io_uring_disabled = {0}: run sysctl -w kernel.io_uring_disabled=0 and set \
         it in /etc/sysctl.d"
    )]
    Disabled(String),
    /// A security policy denies it.
    #[error(
        "io_uring is forbidden by a seccomp filter or security policy: in Docker or containerd allow io_uring_setup, \
         io_uring_enter and io_uring_register by --security-opt seccomp=PROFILE.json; in a systemd unit allow @aio in \
         SystemCallFilter="
    )]
    Forbidden,
    /// A feature is missing. The version says little: distributions give older kernels what newer ones have.
    #[error("io_uring of this kernel lacks what that of Linux 6.1 has")]
    TooOld,
    /// The user's locked memory is used up.
    #[error(
        "no locked memory is left for io_uring, all processes of a user share it: raise LimitMEMLOCK= or run Homing as \
         a user of its own"
    )]
    NoMemory,
    /// The kernel gives another reason.
    #[error("io_uring does not work here: {0}")]
    Other(Errno),
}

/// Locked memory in bytes without which glommio makes no executor.
const MEMLOCK_FLOOR: u64 = 512 * 1024;

/// All checks. Raises the soft limits on the way, so call it before privileges are dropped (a
/// hard limit stays as it is) and before the executors start. Returns warnings of what may be right later, such as a
/// Dovecot that is not up yet.
///
/// # Errors
/// The first check that failed.
pub fn check(settings: &Config) -> Result<Vec<String>, Refused> {
    paths(settings)?;
    // How much there is counts where io_uring is asked for.
    let _ = raise(Resource::RLIMIT_MEMLOCK);
    let needs_all = !serves_only_mail(settings);
    let client_limit = if needs_all { settings.client_limit } else { 0 };
    let reserve = ProcessLimits::own().descriptor_reserve(settings);
    let too_few = match descriptors(client_limit, reserve) {
        Err(failure) if descriptors(client_limit, LEAST_RESERVE).is_err() => return Err(failure),
        // These lack only when nearly all connections are in use.
        result => result.err().map(|failure| failure.sentence),
    };
    cores(settings)?;
    let absent = auth_sockets(settings).filter_map(|(_, path)| auth_socket(path));
    Ok(too_few.into_iter().chain(absent).collect())
}

/// Whether memory and descriptors have room for the mail threads of all serving cores.
///
/// # Errors
/// Says how many cores fit.
pub fn cores(settings: &Config) -> Result<(), Refused> {
    match serves_mail(settings) {
        true => ProcessLimits::own().check_cores(settings),
        false => Ok(()),
    }
    .map_err(Refused::environment)
}

/// The sockets of Dovecot's auth that this configuration uses, each with its setting.
pub(crate) fn auth_sockets(settings: &Config) -> impl Iterator<Item = (&'static str, &PathBuf)> {
    let needs_all = !serves_only_mail(settings);
    let needs_login = needs_all || asks_dovecot(settings);
    let sockets = [
        needs_login.then_some(("auth_login_path", &settings.auth_login_path)),
        needs_all.then_some(("auth_userdb_path", &settings.auth_userdb_path)),
    ];
    sockets.into_iter().flatten()
}

/// Dovecot's master may name a longer `base_dir` than the file did, whose paths were checked when it was read.
fn paths(settings: &Config) -> Result<(), Refused> {
    for path in [&settings.auth_login_path, &settings.auth_userdb_path] {
        let (length, path) = (path.as_os_str().len(), path.display());
        if length > PATH_LIMIT {
            return Err(Refused::config(format!(
                "{path} has {length} bytes; a unix socket's path has at most {PATH_LIMIT}: choose a shorter one"
            )));
        }
    }
    Ok(())
}

/// Decides whether this process has io_uring, and logs why not. Call it after the process has changed its user, since
/// root may where others may not. The first call counts.
///
/// # Errors
/// The setting demands it, and it is denied: says by whom.
pub fn choose_driver(driver: IoDriver) -> Result<(), Refused> {
    let by_epoll = |why: &dyn Display| tracing::info!("serving by epoll, without io_uring: {why}");
    let available = (driver != IoDriver::Epoll).then(io_uring);
    match &available {
        None => by_epoll(&"io_driver = \"epoll\""),
        Some(Err(why)) if driver == IoDriver::IoUring => {
            return Err(Refused::environment(format!(
                "io_driver = \"io_uring\", and {why}"
            )));
        }
        Some(Err(why)) => by_epoll(why),
        Some(Ok(())) => {}
    }
    use_io_uring(matches!(available, Some(Ok(()))));
    Ok(())
}

/// Whether this process may use io_uring, and has what drivers and executors need. It serves without, too.
///
/// # Errors
/// Who denies it, and what would allow it.
pub fn io_uring() -> Result<(), IoUringError> {
    topology(Path::new("/sys/devices/system/cpu/online"))?;
    let limit = raise(Resource::RLIMIT_MEMLOCK)?;
    if limit < MEMLOCK_FLOOR {
        return Err(IoUringError::LowLimit(limit));
    }
    make_ring()
}

/// glommio reads from sysfs which CPUs there are, and panics without it.
fn topology(online: &Path) -> Result<(), IoUringError> {
    let read = fs::read_to_string(online).map(drop);
    read.map_err(|error| IoUringError::NoSysfs(online.to_owned(), error))
}

/// How many of `client_limit` connections there are descriptors for, with a warning if that is not all. For a service of
/// Dovecot's master: Dovecot's own director serves with what there is.
pub fn fitting(client_limit: u32, reserve: u64) -> (u32, Option<String>) {
    let Err(failure) = descriptors(client_limit, reserve) else {
        return (client_limit, None);
    };
    match raise(Resource::RLIMIT_NOFILE).map(|limit| fits(limit, reserve)) {
        Ok(fits) if fits > 0 => {
            let warning = format!("only {fits} connections are served: {}", failure.sentence);
            (fits, Some(warning))
        }
        // The start fails for it.
        _ => (client_limit, None),
    }
}

/// Connections for which this many descriptors are enough.
fn fits(descriptors: u64, reserve: u64) -> u32 {
    let fits = descriptors.saturating_sub(reserve) / DESCRIPTORS_PER_CONNECTION;
    u32::try_from(fits).unwrap_or(u32::MAX)
}

/// Raises the soft limit of descriptors to the hard one; `client_limit` connections must fit beside the `reserve`.
///
/// # Errors
/// Says how to raise it.
pub fn descriptors(client_limit: u32, reserve: u64) -> Result<(), Refused> {
    let limit = raise(Resource::RLIMIT_NOFILE)?;
    let needed = DESCRIPTORS_PER_CONNECTION * u64::from(client_limit) + reserve;
    if limit < needed {
        let fewer = match fits(limit, reserve) {
            0 => String::new(),
            fits => format!(", or client_limit = {fits}"),
        };
        return Err(Refused::environment(format!(
            "client_limit = {client_limit} needs {needed} descriptors and {limit} are allowed: set \
             LimitNOFILE={needed} in the systemd unit (of Dovecot, as its service) or --ulimit \
             nofile={needed} in Docker{fewer}"
        )));
    }
    Ok(())
}

/// Whether the kernel lets any process have this many connections. [`descriptors`] checks the limit of this process.
///
/// # Errors
/// Says how to raise it.
pub fn reachable(client_limit: u32) -> Result<(), Refused> {
    let most = fs::read_to_string("/proc/sys/fs/nr_open").unwrap_or_default();
    let needed = DESCRIPTORS_PER_CONNECTION * u64::from(client_limit) + LEAST_RESERVE;
    match most.trim().parse::<u64>() {
        Ok(most) if most < needed => Err(Refused::environment(format!(
            "client_limit = {client_limit} needs {needed} descriptors and the kernel lets no process have more \
             than {most}: sysctl fs.nr_open={needed}, or a lower client_limit"
        ))),
        _ => Ok(()),
    }
}

/// Lifts the limits of address space and of data that Dovecot's master sets for its services
/// (`vsz_limit`, by default 256 MiB). Threads' stacks and arenas reserve that much before the first
/// login, and it says nothing about memory in use, which `user_table_limit` and `client_limit`
/// bound. Returns a warning where that is not allowed.
pub fn address_space() -> Option<String> {
    let unlimited = libc::RLIM_INFINITY;
    let kept = |resource| {
        let (soft, _) = getrlimit(resource).ok()?;
        let is_lifted = soft == unlimited || setrlimit(resource, unlimited, unlimited).is_ok();
        (!is_lifted).then_some(soft)
    };
    let limits = [Resource::RLIMIT_AS, Resource::RLIMIT_DATA].map(kept);
    let least = limits.into_iter().flatten().min()?;
    // Else each thread's memory would reserve 64 MiB, and there would be none for the last ones.
    #[cfg(target_env = "gnu")]
    // SAFETY: changes how much is reserved from now on, and nothing that is there.
    unsafe {
        libc::mallopt(libc::M_ARENA_MAX, 1)
    };
    Some(format!(
        "only {} MiB of address space are allowed, and this process may not change that: \
         set vsz_limit = 0 (Dovecot 2.4: unlimited) in Dovecot's service director",
        least / (1024 * 1024)
    ))
}

/// Sets the soft limit to the hard one and returns what is in force.
fn raise(resource: Resource) -> Result<u64, Refused> {
    let fail = |errno: Errno| Refused::environment(format!("cannot read {resource:?}: {errno}"));
    let (soft, hard) = getrlimit(resource).map_err(fail)?;
    if soft < hard && setrlimit(resource, hard, hard).is_ok() {
        return Ok(hard);
    }
    Ok(soft)
}

fn make_ring() -> Result<(), IoUringError> {
    let Err(error) = try_io_uring() else {
        return Ok(());
    };
    let errno = Errno::from_raw(error.raw_os_error().unwrap_or(0));
    let disabled = fs::read_to_string("/proc/sys/kernel/io_uring_disabled").unwrap_or_default();
    Err(io_uring_refused(errno, disabled.trim()))
}

/// `disabled`: the value of `kernel.io_uring_disabled`, empty where there is none.
fn io_uring_refused(errno: Errno, disabled: &str) -> IoUringError {
    match (errno, disabled) {
        (Errno::ENOSYS, _) => IoUringError::Missing,
        (Errno::EPERM, "1" | "2") => IoUringError::Disabled(disabled.to_owned()),
        (Errno::EPERM | Errno::EACCES, _) => IoUringError::Forbidden,
        (Errno::EINVAL, _) => IoUringError::TooOld,
        (Errno::ENOMEM, _) => IoUringError::NoMemory,
        (errno, _) => IoUringError::Other(errno),
    }
}

/// A warning unless there is a socket at `path`: Dovecot may come up later.
fn auth_socket(path: &Path) -> Option<String> {
    let shown = path.display();
    match fs::metadata(path) {
        Ok(meta) if meta.file_type().is_socket() => None,
        Ok(_) => Some(format!(
            "{shown} is not a socket; logins fail until Dovecot's auth listens there"
        )),
        Err(error) => Some(format!(
            "{shown}: {error}; logins fail until Dovecot's auth listens there and Homing's user \
             may reach it"
        )),
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use super::*;

    #[test]
    fn refusals_of_io_uring_name_who_refuses() {
        let says = |errno, disabled, text: &str| {
            let why = io_uring_refused(errno, disabled).to_string();
            assert!(why.contains(text), "{why}");
        };
        says(Errno::ENOSYS, "", "no io_uring");
        says(Errno::EPERM, "2", "kernel.io_uring_disabled = 2");
        says(Errno::EPERM, "0", "seccomp");
        says(Errno::EPERM, "", "seccomp");
        says(Errno::ENOMEM, "0", "LimitMEMLOCK");
        says(Errno::EINVAL, "0", "Linux 6.1");
    }

    #[test]
    fn io_uring_works_or_its_refusal_is_explained() {
        let Err(why) = io_uring() else {
            return try_io_uring().unwrap();
        };
        assert!(!matches!(why, IoUringError::Other(_)), "{why}");
        assert!(
            std::env::var_os("HOMING_REQUIRE_IO_URING").is_none(),
            "{why}"
        );
        // The test harness would hide what `eprintln!` writes.
        let note = "the tests run by epoll, and those of io_uring only check its refusal";
        writeln!(std::io::stderr(), "note: {note}: {why}").unwrap();
    }

    #[test]
    fn this_machine_has_descriptors() {
        descriptors(16, LEAST_RESERVE).unwrap();
    }

    #[test]
    fn without_a_limit_of_address_space_there_is_no_warning() {
        assert_eq!(address_space(), None);
    }

    #[test]
    fn a_missing_sysfs_is_named() {
        let why = topology(Path::new("/nowhere/cpu/online")).unwrap_err();
        assert!(why.to_string().contains("mount sysfs"), "{why}");
    }

    #[test]
    fn too_many_clients_are_refused_with_the_number_that_fits() {
        let descriptors = |clients| descriptors(clients, LEAST_RESERVE);
        let fitting = |clients| fitting(clients, LEAST_RESERVE);
        let failure = descriptors(u32::MAX).unwrap_err();
        assert!(
            failure.sentence.contains("LimitNOFILE=8589935102"),
            "{failure}"
        );
        assert!(failure.sentence.contains("client_limit = "), "{failure}");
        let (most, warning) = fitting(u32::MAX);
        let only = format!("only {most} connections are served");
        assert!(warning.is_some_and(|it| it.starts_with(&only)));
        assert!(descriptors(most).is_ok() && descriptors(most + 1).is_err());
        assert_eq!(fitting(1), (1, None));
    }

    #[test]
    fn a_missing_auth_socket_is_a_warning() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("auth-login");
        assert!(auth_socket(&path).unwrap().contains("auth-login"));
        let _socket = std::os::unix::net::UnixListener::bind(&path).unwrap();
        assert_eq!(auth_socket(&path), None);
    }
}

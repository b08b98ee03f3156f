//! seccomp: the system calls that a thread may make, on x86_64 and aarch64.
//!
//! Any other call fails with ENOSYS. On that error libraries try an older call, as glibc does for `clone3`, whose
//! flags a filter cannot read. The kernel (5.11) skips the filter for calls that are allowed with any arguments.

use std::collections::BTreeMap;
use std::os::fd::RawFd;

use libc::c_long;
use seccompiler::{
    BackendError, BpfProgram, SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition,
    SeccompFilter, SeccompRule,
};

use super::{Files, LayerError};

/// The allowed calls. One without a rule is allowed with any arguments.
pub(super) type Rules = BTreeMap<c_long, Vec<SeccompRule>>;

/// Sockets, and descriptors that are open.
const DESCRIPTORS: &[c_long] = &[
    libc::SYS_accept4,
    libc::SYS_bind,
    libc::SYS_close,
    libc::SYS_connect,
    libc::SYS_epoll_create1,
    libc::SYS_epoll_ctl,
    libc::SYS_epoll_pwait,
    libc::SYS_epoll_pwait2,
    libc::SYS_eventfd2,
    libc::SYS_getpeername,
    libc::SYS_getsockname,
    libc::SYS_getsockopt,
    libc::SYS_listen,
    libc::SYS_pipe2,
    libc::SYS_ppoll,
    libc::SYS_read,
    libc::SYS_readv,
    libc::SYS_recvfrom,
    libc::SYS_recvmsg,
    libc::SYS_sendmsg,
    libc::SYS_sendto,
    libc::SYS_setsockopt,
    libc::SYS_shutdown,
    libc::SYS_splice,
    libc::SYS_write,
    libc::SYS_writev,
];

/// Memory, time, threads and signals, as Rust's and C's libraries use them.
const RUNTIME: &[c_long] = &[
    libc::SYS_brk,
    libc::SYS_clock_getres,
    libc::SYS_clock_gettime,
    libc::SYS_clock_nanosleep,
    libc::SYS_exit,
    libc::SYS_exit_group,
    libc::SYS_futex,
    libc::SYS_getegid,
    libc::SYS_geteuid,
    libc::SYS_getgid,
    libc::SYS_getpid,
    libc::SYS_getrandom,
    libc::SYS_gettid,
    libc::SYS_gettimeofday,
    libc::SYS_getuid,
    libc::SYS_madvise,
    libc::SYS_membarrier,
    libc::SYS_mremap,
    libc::SYS_munmap,
    libc::SYS_nanosleep,
    libc::SYS_restart_syscall,
    libc::SYS_rseq,
    libc::SYS_rt_sigaction,
    libc::SYS_rt_sigprocmask,
    libc::SYS_rt_sigreturn,
    libc::SYS_sched_getaffinity,
    libc::SYS_sched_yield,
    libc::SYS_set_robust_list,
    libc::SYS_sigaltstack,
    libc::SYS_uname,
];

/// Whether a file is there, or has changed. These calls open nothing.
const METADATA: &[c_long] = &[
    libc::SYS_faccessat,
    libc::SYS_faccessat2,
    libc::SYS_fstat,
    libc::SYS_newfstatat,
    libc::SYS_statx,
];

/// Older forms of the calls above, which aarch64 never had.
const LEGACY: &[c_long] = &[
    #[cfg(target_arch = "x86_64")]
    libc::SYS_access,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_epoll_wait,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_poll,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_stat,
];

/// With the calls that open a file for reading, which [`with_arguments`] has.
const READING: &[c_long] = &[libc::SYS_getdents64, libc::SYS_lseek];

const SPOOLING: &[c_long] = &[
    #[cfg(target_arch = "x86_64")]
    libc::SYS_open,
    libc::SYS_openat,
    libc::SYS_pread64,
    #[cfg(target_arch = "x86_64")]
    libc::SYS_unlink,
    libc::SYS_unlinkat,
];

pub(super) fn restrict(files: Files<'_>, ring: Option<RawFd>) -> Result<(), LayerError> {
    let rules = rules(files, ring).map_err(LayerError::refused)?;
    #[cfg(debug_assertions)]
    super::watch::trap_other_calls(rules.clone())?;
    apply(rules, SeccompAction::Errno(libc::ENOSYS.cast_unsigned()))
}

/// Adds a filter to the calling thread, which answers all calls outside `rules` with `denied`.
pub(super) fn apply(rules: Rules, denied: SeccompAction) -> Result<(), LayerError> {
    let compile = || -> Result<BpfProgram, BackendError> {
        let architecture = std::env::consts::ARCH.try_into()?;
        SeccompFilter::new(rules, denied, SeccompAction::Allow, architecture)?.try_into()
    };
    let program = compile().map_err(LayerError::refused)?;
    seccompiler::apply_filter(&program).map_err(LayerError::refused)
}

fn rules(files: Files<'_>, ring: Option<RawFd>) -> Result<Rules, BackendError> {
    let of_files = match files {
        Files::None => &[],
        Files::Listings | Files::Read(_) => READING,
        Files::Spool(_) => SPOOLING,
    };
    let always = [DESCRIPTORS, RUNTIME, METADATA, LEGACY, of_files].concat();
    let mut rules = with_arguments(files, ring)?;
    rules.extend(always.into_iter().map(|call| (call, Vec::new())));
    Ok(rules)
}

/// Calls that are allowed only with certain arguments. One rule of a call must hold.
fn with_arguments(files: Files<'_>, ring: Option<RawFd>) -> Result<Rules, BackendError> {
    let rule = |index, length, comparison, value: libc::c_int| {
        let value = value.cast_unsigned().into();
        SeccompCondition::new(index, length, comparison, value)
            .and_then(|condition| SeccompRule::new(vec![condition]))
    };
    let one_of = |index, values: &[libc::c_int]| -> Result<Vec<_>, _> {
        let equal = |&value| rule(index, SeccompCmpArgLen::Dword, SeccompCmpOp::Eq, value);
        values.iter().map(equal).collect()
    };
    let masked = |index, mask: libc::c_int, value| {
        let comparison = SeccompCmpOp::MaskedEq(mask.cast_unsigned().into());
        rule(index, SeccompCmpArgLen::Dword, comparison, value).map(|rule| vec![rule])
    };
    let families = [libc::AF_INET, libc::AF_INET6, libc::AF_UNIX];
    let requests = [libc::FIONBIO, libc::FIONREAD, libc::TIOCOUTQ].map(|it| it as libc::c_int);
    // Not F_SETOWN, which sends signals to any process.
    let commands = [
        libc::F_DUPFD_CLOEXEC,
        libc::F_GETFD,
        libc::F_SETFD,
        libc::F_GETFL,
        libc::F_SETFL,
        libc::F_SETPIPE_SZ,
    ];
    let names = [libc::PR_GET_NAME, libc::PR_SET_NAME];
    let process = std::process::id().cast_signed();
    // The limits may be read: the pointer to new ones is null.
    let no_new_limit = rule(2, SeccompCmpArgLen::Qword, SeccompCmpOp::Eq, 0)?;
    let mut rules = BTreeMap::from([
        // Threads, but no processes.
        (
            libc::SYS_clone,
            masked(0, libc::CLONE_THREAD, libc::CLONE_THREAD)?,
        ),
        (libc::SYS_fcntl, one_of(1, &commands)?),
        (libc::SYS_ioctl, one_of(1, &requests)?),
        (libc::SYS_mmap, masked(2, libc::PROT_EXEC, 0)?),
        (libc::SYS_mprotect, masked(2, libc::PROT_EXEC, 0)?),
        (libc::SYS_prctl, one_of(0, &names)?),
        (libc::SYS_prlimit64, vec![no_new_limit]),
        (libc::SYS_sched_setaffinity, one_of(0, &[0])?),
        (libc::SYS_socket, one_of(0, &families)?),
        // For abort.
        (libc::SYS_tgkill, one_of(0, &[process])?),
    ]);
    // This holds on kernels without Landlock too.
    if matches!(files, Files::Listings | Files::Read(_)) {
        let writing = libc::O_WRONLY | libc::O_RDWR | libc::O_CREAT | libc::O_TRUNC;
        rules.insert(libc::SYS_openat, masked(2, writing, 0)?);
        #[cfg(target_arch = "x86_64")]
        rules.insert(libc::SYS_open, masked(1, writing, 0)?);
    }
    // glommio's rings cannot be restricted, so a thread must not enter them.
    if let Some(ring) = ring {
        rules.insert(libc::SYS_io_uring_enter, one_of(0, &[ring])?);
        rules.insert(libc::SYS_io_uring_register, one_of(0, &[ring])?);
    }
    Ok(rules)
}

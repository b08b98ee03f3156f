//! Turns a refusal by the sandbox into a failed test. Only builds with debug assertions have this.
//!
//! Code may ignore the error of a refused call, so that a test passes while a feature is broken. Here each refusal is
//! written to standard error, and appended to the file that `HOMING_SANDBOX_REFUSALS` names. `tests/watch_sandbox.sh`
//! sets that variable, and fails if the file is not empty. A process without such a file aborts instead.
//!
//! | layer | how a refusal is seen |
//! |---|---|
//! | seccomp | a second filter raises SIGSYS for the calls that the first one refuses. It allows nothing more |
//! | Landlock | that filter also raises SIGSYS for each `open`. The handler repeats the call, and looks at its error |
//! | io_uring | the driver shows each completion to [`check_completion`] |
//!
//! The handler may interrupt `malloc`, so nothing here allocates. The kernel kills a thread's process if SIGSYS is
//! blocked at a refusal, as it is while the C library starts a program.

use std::ffi::{CStr, c_void};
use std::fmt;
use std::fs::File;
use std::io::{Cursor, Write as _};
use std::sync::OnceLock;

use libc::{c_int, c_long};
use nix::errno::Errno;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};
use nix::unistd::{AccessFlags, access};
use seccompiler::{SeccompAction, SeccompCmpArgLen, SeccompCmpOp, SeccompCondition, SeccompRule};

use super::calls::{self, Rules};
use super::{LayerError, test_builds};

/// The sixth argument of an `openat` that the handler repeats. The second filter lets that one pass.
const REPEATED: c_long = 0x486f_6d69_6e67;

/// Files that glibc's `malloc` opens in any thread. It has a default for each.
const OPTIONAL_FILES: [&CStr; 5] = [
    c"/proc/stat",
    c"/proc/sys/vm/overcommit_memory",
    c"/sys/devices/system/cpu",
    c"/sys/devices/system/cpu/online",
    c"/sys/devices/system/cpu/possible",
];

/// Longest line of a report. The rest of a longer one is cut off.
const MAX_LINE: usize = 512;

/// Set while refusals are watched. `None` inside: there is no file for them.
static REFUSALS: OnceLock<Option<File>> = OnceLock::new();

/// Begins to watch the threads that are confined from now on, unless a test provokes refusals on purpose.
pub(super) fn start() {
    if test_builds::expects_refusals() {
        return;
    }
    let path = std::env::var_os("HOMING_SANDBOX_REFUSALS");
    REFUSALS.get_or_init(|| File::options().append(true).open(path?).ok());
    let handler = SigHandler::SigAction(handle_trap);
    let action = SigAction::new(handler, SaFlags::empty(), SigSet::empty());
    // SAFETY: the handler takes no lock and allocates nothing.
    unsafe { sigaction(Signal::SIGSYS, &action) }.expect("SIGSYS can be handled");
}

fn is_watching() -> bool {
    REFUSALS.get().is_some()
}

/// Adds the second filter to the calling thread. Call it before the sandbox's filter, whose rules are `allowed`.
///
/// The kernel applies the stricter verdict of both, so a call that passes here is still up to the sandbox.
pub(super) fn trap_other_calls(mut allowed: Rules) -> Result<(), LayerError> {
    if !is_watching() {
        return Ok(());
    }
    let equals = |index, length, value| {
        SeccompCondition::new(index, length, SeccompCmpOp::Eq, value)
            .and_then(|condition| SeccompRule::new(vec![condition]))
            .map_err(LayerError::refused)
    };
    // glibc tries this before `clone`.
    allowed.insert(libc::SYS_clone3, Vec::new());
    // These two calls add the sandbox's filter.
    let no_new_privs = equals(0, SeccompCmpArgLen::Dword, libc::PR_SET_NO_NEW_PRIVS as u64)?;
    allowed
        .entry(libc::SYS_prctl)
        .or_default()
        .push(no_new_privs);
    allowed.insert(libc::SYS_seccomp, Vec::new());
    let is_repeated = equals(5, SeccompCmpArgLen::Qword, REPEATED.cast_unsigned())?;
    allowed.insert(libc::SYS_openat, vec![is_repeated]);
    #[cfg(target_arch = "x86_64")]
    allowed.remove(&libc::SYS_open);
    calls::apply(allowed, SeccompAction::Trap)
}

/// Reports an operation of io_uring that has ended with EACCES. Not for `connect`, which file modes can deny too.
pub(crate) fn check_completion(result: i32) {
    if result == -libc::EACCES && is_watching() {
        report(format_args!("an operation of io_uring"));
    }
}

/// Gives the interrupted call the result that it has without the second filter.
extern "C" fn handle_trap(_: c_int, info: *mut libc::siginfo_t, context: *mut c_void) {
    let errno_before = Errno::last_raw();
    // SAFETY: the kernel passes the details of a SIGSYS, and the saved registers of this thread.
    let call = c_long::from(unsafe { (*info).si_syscall() });
    // SAFETY: as above. Nothing else refers to them while the handler runs.
    let mut registers = Registers(unsafe { &mut *context.cast() });
    let result = match as_openat(call, registers.arguments()) {
        Some(arguments) => repeat_open(arguments),
        None => {
            report(format_args!("system call {call}"));
            Err(Errno::ENOSYS)
        }
    };
    registers.set_result(result.unwrap_or_else(|errno| -(errno as c_long)));
    Errno::set_raw(errno_before);
}

/// The arguments of `openat` that do the same as this call. `None`: it opens no file.
fn as_openat(call: c_long, arguments: [c_long; 4]) -> Option<[c_long; 4]> {
    match call {
        libc::SYS_openat => Some(arguments),
        #[cfg(target_arch = "x86_64")]
        libc::SYS_open => {
            let [path, flags, mode, _] = arguments;
            Some([libc::AT_FDCWD.into(), path, flags, mode])
        }
        _ => None,
    }
}

/// Calls `openat` so that only the sandbox judges it, and reports a refusal.
fn repeat_open(arguments: [c_long; 4]) -> Result<c_long, Errno> {
    let [directory, path, flags, mode] = arguments;
    let unused: c_long = 0;
    let call = libc::SYS_openat;
    // SAFETY: the interrupted code has made the same call. The kernel ignores the last two arguments.
    let result = unsafe { libc::syscall(call, directory, path, flags, mode, unused, REPEATED) };
    let result = Errno::result(result);
    // SAFETY: the interrupted code has passed a C string.
    let path = unsafe { CStr::from_ptr(path as *const libc::c_char) };
    let is_refused = match result {
        Err(Errno::ENOSYS) => true,
        Err(Errno::EACCES) => modes_allow(path, flags as c_int),
        _ => false,
    };
    if is_refused && !OPTIONAL_FILES.contains(&path) {
        report(format_args!("to open {path:?}"));
    }
    result
}

/// Whether file modes allow this `open`. Landlock does not limit `access`, which tells its EACCES from theirs.
fn modes_allow(path: &CStr, flags: c_int) -> bool {
    let wanted = match flags & libc::O_ACCMODE {
        libc::O_RDONLY => AccessFlags::R_OK,
        _ => AccessFlags::W_OK,
    };
    match access(path, wanted) {
        // A new file needs a directory that can be written.
        Err(Errno::ENOENT) => {
            let mut parts = path.to_bytes().rsplitn(2, |byte| *byte == b'/');
            access(parts.nth(1).unwrap_or(b"."), AccessFlags::W_OK).is_ok()
        }
        other => other.is_ok(),
    }
}

fn report(what: fmt::Arguments<'_>) {
    let mut name = [0_u8; 16];
    // SAFETY: the kernel writes 16 bytes at most.
    unsafe { libc::prctl(libc::PR_GET_NAME, name.as_mut_ptr()) };
    let thread = CStr::from_bytes_until_nul(&name).unwrap_or_default();
    let mut line = Cursor::new([0; MAX_LINE]);
    let _ = writeln!(line, "the sandbox has refused {what} in thread {thread:?}");
    let line = &line.get_ref()[..line.position() as usize];
    // Without the lock of `Stderr`, which the interrupted code may hold.
    let _ = nix::unistd::write(std::io::stderr(), line);
    let file = REFUSALS.get().and_then(Option::as_ref);
    if file.is_none_or(|mut file| file.write_all(line).is_err()) {
        std::process::abort();
    }
}

/// The registers of a thread at a trapped system call.
struct Registers<'a>(&'a mut libc::ucontext_t);

#[cfg(target_arch = "x86_64")]
impl Registers<'_> {
    fn arguments(&self) -> [c_long; 4] {
        [libc::REG_RDI, libc::REG_RSI, libc::REG_RDX, libc::REG_R10]
            .map(|register| self.0.uc_mcontext.gregs[register as usize])
    }

    fn set_result(&mut self, result: c_long) {
        self.0.uc_mcontext.gregs[libc::REG_RAX as usize] = result;
    }
}

#[cfg(target_arch = "aarch64")]
impl Registers<'_> {
    fn arguments(&self) -> [c_long; 4] {
        std::array::from_fn(|register| self.0.uc_mcontext.regs[register].cast_signed())
    }

    fn set_result(&mut self, result: c_long) {
        self.0.uc_mcontext.regs[0] = result.cast_unsigned();
    }
}

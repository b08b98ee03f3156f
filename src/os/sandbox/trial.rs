//! Tries system calls in a child process. A systemd unit without `SystemCallErrorNumber=` kills the whole process for
//! a call that it forbids, and `@system-service` has not always had those of the sandbox.

use nix::errno::Errno;
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{ForkResult, fork};

use super::LayerError;

/// Whether the process may make these calls and live. They may still fail.
pub(super) fn survives(calls: &[libc::c_long]) -> Result<(), LayerError> {
    // SAFETY: this request has no further arguments.
    if unsafe { libc::prctl(libc::PR_GET_SECCOMP) } == 0 {
        return Ok(());
    }
    // SAFETY: the child makes only system calls, and so needs no lock of another thread.
    let child = match unsafe { fork() } {
        Ok(ForkResult::Parent { child }) => child,
        Ok(ForkResult::Child) => make_and_exit(calls),
        // Most filters do not kill, and a sandbox is worth that risk.
        Err(_) => return Ok(()),
    };
    let mut ends = std::iter::repeat_with(|| waitpid(child, None));
    match ends.find(|end| *end != Err(Errno::EINTR)) {
        Some(Ok(WaitStatus::Signaled(..))) => Err(LayerError::Killed),
        _ => Ok(()),
    }
}

fn make_and_exit(calls: &[libc::c_long]) -> ! {
    let invalid: libc::c_long = -1;
    for &call in calls {
        // SAFETY: the kernel refuses these flags and descriptors before it reads any memory.
        unsafe { libc::syscall(call, invalid, invalid, invalid, invalid) };
    }
    // SAFETY: it runs none of the parent's handlers.
    unsafe { libc::_exit(0) }
}

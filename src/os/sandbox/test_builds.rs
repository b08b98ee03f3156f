//! What tests need of the sandbox. Only builds with debug assertions have this.
//!
//! With `HOMING_SANDBOX_PROBE` set, each thread tries what the sandbox forbids, where it would be confined. It logs
//! `sandbox probe: THREAD TRY: RESULT`, with `ok` or the name of the error. With the value `watched` the module `watch` reports
//! these refusals like any other.

use std::fs::File;
use std::io;
use std::os::fd::{FromRawFd as _, OwnedFd};
use std::process::Command;

use io_uring::{IoUring, opcode};
use nix::errno::Errno;

const PROBE: &str = "HOMING_SANDBOX_PROBE";

fn is_wanted() -> bool {
    std::env::var_os(PROBE).is_some()
}

/// Whether the threads try what is forbidden, and that must not fail the test.
pub(super) fn expects_refusals() -> bool {
    std::env::var_os(PROBE).is_some_and(|value| value != "watched")
}

fn report<T>(what: &str, result: io::Result<T>) {
    let errno = |error: io::Error| Errno::from_raw(error.raw_os_error().unwrap_or(0));
    let result = result.map_or_else(|error| format!("{:?}", errno(error)), |_| "ok".to_owned());
    let thread = std::thread::current();
    let name = thread.name().unwrap_or_default();
    tracing::warn!("sandbox probe: {name} {what}: {result}");
}

/// Opens a file to read and one to write, runs a program, and makes an io_uring.
pub(super) fn try_calls() {
    if is_wanted() {
        report("open", File::open("/etc/passwd"));
        report("write", File::options().write(true).open("/dev/null"));
        // The watch would kill the process for this one.
        if expects_refusals() {
            report("run", Command::new("/bin/true").status());
        }
        report("new-ring", IoUring::new(1));
    }
}

/// Makes a socket by a driver's ring, which must be enabled and empty.
pub(crate) fn try_operation(ring: &mut IoUring) {
    if !is_wanted() {
        return;
    }
    let entry = opcode::Socket::new(libc::AF_UNIX, libc::SOCK_STREAM, 0).build();
    // SAFETY: the operation names no memory.
    unsafe { ring.submission().push(&entry) }.expect("the ring is empty");
    ring.submit_and_wait(1).expect("it is this thread's ring");
    let result = ring.completion().next().expect("it has ended").result();
    super::watch::check_completion(result);
    let made = match result {
        // SAFETY: the kernel has just made this descriptor.
        0.. => Ok(unsafe { OwnedFd::from_raw_fd(result) }),
        _ => Err(io::Error::from_raw_os_error(-result)),
    };
    report("operation", made);
}

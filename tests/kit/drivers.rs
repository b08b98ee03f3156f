//! The drivers that this machine allows. A container denies io_uring.

use std::io;
use std::os::fd::BorrowedFd;

use homing_os::driver::{self, Any};

pub type NewDriver = fn(BorrowedFd<'_>) -> io::Result<Any>;

/// For a test of the drivers' contract.
pub fn available() -> Vec<NewDriver> {
    let mut drivers: Vec<NewDriver> = vec![driver::by_epoll];
    if !io_uring_is_refused() {
        drivers.push(driver::by_io_uring);
    }
    drivers
}

/// Whether the kernel refuses io_uring. Then it asserts that the refusal is one that Homing explains, and that the
/// program would take epoll. The test `io_uring_works_or_its_refusal_is_explained` prints the reason, and fails in CI.
pub fn io_uring_is_refused() -> bool {
    // When the kernel frees a ring, it interrupts a system call of the thread that has used it.
    let Err(error) = std::thread::spawn(driver::try_io_uring).join().unwrap() else {
        return false;
    };
    let refusals = [
        libc::EPERM,
        libc::EACCES,
        libc::ENOSYS,
        libc::EINVAL,
        libc::ENOMEM,
    ];
    assert!(
        refusals.map(Some).contains(&error.raw_os_error()),
        "io_uring: {error}"
    );
    assert!(
        !driver::may_use_io_uring(),
        "io_uring fails only at times: {error}"
    );
    true
}

//! A wake-up that any thread can give to one that waits.

use std::io;
use std::os::fd::{AsFd, BorrowedFd};

use nix::sys::eventfd::{EfdFlags, EventFd};

/// Readable from a wake-up on until [`Wake::clear`].
#[derive(Debug)]
pub struct Wake(EventFd);

impl Wake {
    /// Makes a new eventfd.
    ///
    /// # Errors
    /// Out of descriptors.
    pub fn new() -> io::Result<Wake> {
        let event = EventFd::from_flags(EfdFlags::EFD_CLOEXEC | EfdFlags::EFD_NONBLOCK)?;
        Ok(Wake(event))
    }

    /// Wakes the thread that waits.
    pub fn wake(&self) {
        // A full counter means that a wake-up is pending already.
        let _ = self.0.write(1);
    }

    /// Takes back all wake-ups given so far.
    pub fn clear(&self) {
        // Nothing to read means that there was none.
        let _ = self.0.read();
    }
}

impl AsFd for Wake {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.0.as_fd()
    }
}

//! Listening sockets that accept nobody for a while.

use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::Arc;

use crossbeam::channel::Sender;
use nix::sys::socket::{Shutdown, shutdown};
use parking_lot::Mutex;
use socket2::SockRef;

/// Listening sockets that are shut when the last thread has let go of them. A thread that still accepted from them would get
/// an error each time.
pub(crate) struct AcceptPause {
    fds: Vec<OwnedFd>,
    /// Whether the sockets are still meant to be shut.
    is_wanted: Arc<Mutex<bool>>,
    /// Dropped after the sockets are shut, which ends the wait of the operator's command.
    _done: Sender<()>,
}

impl AcceptPause {
    pub fn new(fds: Vec<OwnedFd>, is_wanted: Arc<Mutex<bool>>, done: Sender<()>) -> AcceptPause {
        AcceptPause {
            fds,
            is_wanted,
            _done: done,
        }
    }
}

impl Drop for AcceptPause {
    fn drop(&mut self) {
        let is_wanted = self.is_wanted.lock();
        if *is_wanted {
            self.fds.iter().for_each(shut);
        }
    }
}

/// The kernel refuses connections from now on. The address stays ours, and the socket can listen again.
pub(crate) fn shut(fd: &OwnedFd) {
    // Twice would be for good: all whom it accepts later would seem to have said their last word.
    if SockRef::from(fd).is_listener().unwrap_or(false) {
        let _ = shutdown(fd.as_raw_fd(), Shutdown::Read);
    }
}

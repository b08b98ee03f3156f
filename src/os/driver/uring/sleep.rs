//! Lets an idle thread sleep without showing its CPU as waiting for disks.
//!
//! The kernel counts a wait in io_uring as iowait. From Linux 6.15 on a flag prevents that. On older kernels a thread
//! waits there only for [`LINGER`] after its last event, and then sleeps on an eventfd that the ring signals. A poll of
//! the ring's own descriptor would miss deferred work.

use std::io;
use std::os::fd::{AsFd, AsRawFd};
use std::sync::atomic::{Ordering, fence};
use std::time::Duration;

use io_uring::{EnterFlags, IoUring};
use nix::poll::{PollFd, PollFlags, ppoll};

use super::UringDriver;
use crate::wake::Wake;

/// Longer than a backend takes for a usual command, so that a thread with work makes no further system call.
const LINGER: Duration = Duration::from_millis(4);
/// If this variable is set, a new kernel is used as an older one. So tests and benches can try both ways.
const EVENTFD_VARIABLE: &str = "HOMING_SLEEP_ON_EVENTFD";

/// How a driver sleeps.
pub(super) enum Sleep {
    /// In the ring, with `IORING_ENTER_NO_IOWAIT`.
    InRing,
    /// On an eventfd, once the thread is idle.
    OnEventfd {
        signal: Wake,
        /// The last wait has brought no completion.
        is_idle: bool,
    },
}

impl Sleep {
    /// The best way that the kernel has. Call it before the ring is restricted.
    pub fn new(ring: &mut IoUring) -> io::Result<Sleep> {
        if ring.params().is_feature_no_iowait() && std::env::var_os(EVENTFD_VARIABLE).is_none() {
            return Ok(Sleep::InRing);
        }
        Sleep::on_eventfd(ring)
    }

    pub fn on_eventfd(ring: &mut IoUring) -> io::Result<Sleep> {
        let signal = Wake::new()?;
        ring.submitter()
            .register_eventfd(signal.as_fd().as_raw_fd())?;
        ring.completion().disable_eventfd();
        Ok(Sleep::OnEventfd {
            signal,
            is_idle: false,
        })
    }
}

impl UringDriver {
    /// Submits all entries, and waits for completions, for `longest` at most. It may return earlier without any.
    pub(super) fn submit_and_sleep(&mut self, longest: Duration) -> io::Result<()> {
        let Sleep::OnEventfd { is_idle, .. } = self.sleep else {
            return self.submit_and_wait(longest, self.gathers, EnterFlags::NO_IOWAIT);
        };
        let linger = match is_idle && longest > LINGER {
            true => Duration::ZERO,
            false => longest.min(LINGER),
        };
        if !linger.is_zero() || longest.is_zero() {
            self.submit_and_wait(linger, self.gathers, EnterFlags::empty())?;
        }
        if longest > linger && self.ring.completion().is_empty() {
            self.ring.completion().enable_eventfd();
            let slept = self.sleep_on_eventfd(longest - linger);
            self.ring.completion().disable_eventfd();
            if slept? {
                self.submit_and_wait(Duration::ZERO, 0, EnterFlags::empty())?;
            }
        }
        if let Sleep::OnEventfd { is_idle, .. } = &mut self.sleep {
            *is_idle = self.ring.completion().is_empty();
        }
        Ok(())
    }

    /// Returns whether the kernel has deferred work for this thread. The eventfd must be enabled.
    fn sleep_on_eventfd(&mut self, longest: Duration) -> io::Result<bool> {
        // The kernel signals only the first piece of deferred work. So all must be done that came without a signal.
        fence(Ordering::SeqCst);
        self.submit_and_wait(Duration::ZERO, 0, EnterFlags::empty())?;
        let Sleep::OnEventfd { signal, .. } = &self.sleep else {
            return Ok(false);
        };
        if !self.ring.completion().is_empty() {
            return Ok(false);
        }
        // Within a write to another eventfd, the kernel puts its signal off for an RCU grace period.
        let mut watched =
            [signal.as_fd(), self.wake.as_fd()].map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        // After an interruption the ring may have work too.
        let has_work = ppoll(&mut watched, Some(longest.into()), None) != Ok(0);
        if watched[0].any() == Some(true) {
            signal.clear();
        }
        Ok(has_work)
    }
}

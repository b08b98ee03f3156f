//! Lets an idle thread sleep without showing its CPU as waiting for disks.
//!
//! The kernel counts a wait in io_uring as iowait. From Linux 6.15 on a flag prevents that. On older kernels a thread
//! waits there only for [`LINGER`] after its last event, and then sleeps on an eventfd that the ring signals. A poll of
//! the ring's own descriptor would miss deferred work.
//!
//! Some stable kernels delay that signal by an RCU grace period, and Linux 6.12.117 gives it only once. So it is tested
//! first. Where it fails the thread waits in the ring, and shows iowait.

use std::io::{self, Write};
use std::os::fd::{AsFd, AsRawFd};
use std::os::unix::net::UnixStream;
use std::sync::LazyLock;
use std::sync::atomic::{Ordering, fence};
use std::time::Duration;

use io_uring::types::Fd;
use io_uring::{EnterFlags, IoUring, opcode};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll, ppoll};

use super::UringDriver;
use crate::wake::Wake;

/// Longer than a backend takes for a usual command, so that a thread with work makes no further system call.
const LINGER: Duration = Duration::from_millis(4);

static CAN_SLEEP_ON_EVENTFD: LazyLock<bool> = LazyLock::new(|| {
    let can_sleep = signals_at_once().unwrap_or(false);
    if !can_sleep {
        tracing::info!(
            "this kernel shows the idle time of io_uring as iowait: ignore that, or set io_driver = \"epoll\""
        );
    }
    can_sleep
});

/// Whether a ring signals deferred work on its eventfd before the write that causes it returns, also a second time.
fn signals_at_once() -> io::Result<bool> {
    let mut builder = IoUring::builder();
    let mut ring: IoUring = builder
        .setup_single_issuer()
        .setup_defer_taskrun()
        .build(2)?;
    let signal = Wake::new()?;
    ring.submitter()
        .register_eventfd(signal.as_fd().as_raw_fd())?;
    for _ in 0..2 {
        let (mut writer, reader) = UnixStream::pair()?;
        let entry = opcode::PollAdd::new(Fd(reader.as_raw_fd()), libc::POLLIN as u32).build();
        // SAFETY: a poll points to no memory.
        unsafe { ring.submission().push(&entry) }.map_err(io::Error::other)?;
        ring.submit()?;
        signal.clear();
        writer.write_all(b"x")?;
        let watched = &mut [PollFd::new(signal.as_fd(), PollFlags::POLLIN)];
        if poll(watched, PollTimeout::ZERO)? == 0 {
            return Ok(false);
        }
        ring.submit_and_wait(1)?;
        ring.completion().for_each(drop);
    }
    Ok(true)
}

/// How a driver sleeps.
pub(super) enum Sleep {
    /// In the ring, with `IORING_ENTER_NO_IOWAIT`.
    InRing,
    /// In the ring, as iowait.
    AsIowait,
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
        if ring.params().is_feature_no_iowait() {
            Ok(Sleep::InRing)
        } else if *CAN_SLEEP_ON_EVENTFD {
            Sleep::on_eventfd(ring)
        } else {
            Ok(Sleep::AsIowait)
        }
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
        let wait = |flags| self.submit_and_wait(longest, self.gathers, flags);
        let is_idle = match self.sleep {
            Sleep::InRing => return wait(EnterFlags::NO_IOWAIT),
            Sleep::AsIowait => return wait(EnterFlags::empty()),
            Sleep::OnEventfd { is_idle, .. } => is_idle,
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

//! Lets glommio's executor sleep outside io_uring, where the kernel would count the wait as iowait of its CPU.
//!
//! Each task notes what it waits for. One more task sleeps in `ppoll` until the first of these is due, and then gives
//! the executor a turn. glommio itself still wakes the tasks.

use std::cell::RefCell;
use std::os::fd::{BorrowedFd, RawFd};
use std::time::Duration;

use glommio::timer::Timer;
use nix::poll::{PollFd, PollFlags, ppoll};
use slab::Slab;

use homing_os::clock;
use homing_wire::time::Mono;

/// For so long the executor looks for events after a sleep.
const TURN: Duration = Duration::from_micros(200);
/// The same while work blocks, whose end only the executor notices.
const BLOCKING_TURN: Duration = Duration::from_millis(10);
/// Bounds the delay of a task that waits for something which it has not noted.
const LONGEST_SLEEP: Duration = Duration::from_secs(1);

/// What a task waits for.
#[derive(Clone, Copy)]
pub(super) enum Awaited {
    Time(Mono),
    /// The descriptor must stay open for as long as it is noted.
    Readable(RawFd),
    BlockingWork,
}

thread_local! {
    static AWAITED: RefCell<Slab<Awaited>> = const { RefCell::new(Slab::new()) };
}

/// A wait that is noted, until this is dropped.
pub(super) struct Wait(usize);

impl Wait {
    pub fn note(awaited: Awaited) -> Wait {
        Wait(AWAITED.with_borrow_mut(|all| all.insert(awaited)))
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        AWAITED.with_borrow_mut(|all| all.remove(self.0));
    }
}

/// The task that sleeps for all others. It ends with its executor.
pub(super) async fn sleep_while_idle() {
    loop {
        let turn = AWAITED.with_borrow(sleep_until_due);
        Timer::new(turn).await;
    }
}

/// Returns the length of the executor's next turn. An event stays due until its task has run, so none is slept through.
fn sleep_until_due(all: &Slab<Awaited>) -> Duration {
    debug_assert!(!all.is_empty(), "the main task has not noted its wait");
    let now = clock::mono();
    let mut longest = LONGEST_SLEEP;
    let mut watched = Vec::new();
    for (_, &awaited) in all {
        match awaited {
            Awaited::Time(due) => longest = longest.min(due.duration_since(now)),
            Awaited::Readable(fd) => {
                // SAFETY: a noted descriptor is open, and no task runs during the sleep.
                let fd = unsafe { BorrowedFd::borrow_raw(fd) };
                watched.push(PollFd::new(fd, PollFlags::POLLIN));
            }
            Awaited::BlockingWork => return BLOCKING_TURN,
        }
    }
    // After an interruption the next sleep follows.
    let _ = ppoll(&mut watched, Some(longest.into()), None);
    TURN
}

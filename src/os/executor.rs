//! How the threads of this program are made that have a CPU of their own.
//!
//! Each is a glommio executor with one task, which waits in one place and never makes way for another. Where the kernel
//! or a container denies io_uring, it is a plain thread that runs the same loop. Timers and blocking work, which
//! control needs too, are in `homing_daemon::tasks`.
//!
//! A task that is ready is run again without fail only as long as nobody makes way for others. glommio
//! (0.12, `run_task_queues`) looks at its preemption timer before it runs anything, takes a timer that is over
//! for the end of all work, and goes to sleep with the task in its queue, until something else wakes it.
//!
//! The timer is set a moment before. So a thread falls asleep only if the kernel has stopped it in just that moment, for
//! as long as the timer. On a busy machine that happens after some hours, and nothing else ever wakes a loop that waits
//! by itself. So the timer is one that no thread is stopped for, and the loops never yield: each is the only task of its
//! executor.
//!
//! So a thread's whole life is one poll. When it returns, glommio's `account_vruntime` multiplies its nanoseconds by
//! 4,194, which exceeds 64 bits after 50.9 days. The product only ranks task queues, and each executor has one queue.
//! Cargo.toml therefore lets it wrap, and `tests/process/daemon/uptime.rs` fails in a build that does not.

use std::io;
use std::thread::JoinHandle;
use std::time::Duration;

use glommio::{GlommioError, LocalExecutor, LocalExecutorBuilder, Placement};
use nix::sys::prctl;

use crate::driver::may_use_io_uring;
use crate::threads::{self, Cpus};

/// Longer than anything that a thread is stopped for. A machine that was suspended is no such case: the timer
/// stands still then. The timer may expire during a poll: glommio reads it only between two.
const PREEMPTION: Duration = Duration::from_hours(24 * 365);

/// Entries of each of glommio's three rings. Sockets are the driver's, so these rings hold only some timers of control.
const RING_DEPTH: usize = 32;

/// What glommio's log lines are filed under. It warns of buffers that it could not register, which nothing here uses.
pub const LOG_TARGET: &str = "glommio";

/// Runs `work` on a new thread that is pinned to this CPU.
///
/// # Errors
/// There is no thread to be had.
pub fn spawn<T: Send + 'static>(
    name: &str,
    cpu: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    threads::spawn(name, Cpus::One(cpu), move || match make(cpu) {
        Some(executor) => executor.run(async { work() }),
        None => work(),
    })
}

/// Starts the mail thread of a core.
///
/// # Errors
/// There is no thread to be had.
pub fn spawn_mail(core: usize, work: Box<dyn FnOnce() + Send>) -> io::Result<JoinHandle<()>> {
    spawn(&format!("mail-{core}"), threads::cpu_of_core(core), work)
}

/// An executor for this thread on this CPU; `None`: there is none to be had.
pub fn make(cpu: usize) -> Option<LocalExecutor> {
    with_preemption(cpu, PREEMPTION)
}

fn with_preemption(cpu: usize, preemption: Duration) -> Option<LocalExecutor> {
    if !may_use_io_uring() {
        return None;
    }
    // glommio starts a thread for blocking work, which inherits the name that this one has at that moment.
    let name = prctl::get_name().ok()?;
    let _ = prctl::set_name(c"blocking");
    let placement = match threads::are_pinned() {
        true => Placement::Fixed(cpu),
        false => Placement::Unbound,
    };
    // No registered buffers: they are for files, and are charged to the locked memory.
    let made = LocalExecutorBuilder::new(placement)
        .io_memory(0)
        .ring_depth(RING_DEPTH)
        .preempt_timer(preemption)
        .make();
    let _ = prctl::set_name(&name);
    made.inspect_err(|error| tracing::warn!("a thread runs without io_uring: {}", reason(error)))
        .ok()
}

fn reason(error: &GlommioError<()>) -> String {
    match error {
        // Newer kernels count the rings as locked memory of the user.
        GlommioError::IoError(cause) if cause.raw_os_error() == Some(libc::ENOMEM) => {
            "no locked memory is left for an executor, which takes some 200 KiB: raise LimitMEMLOCK= in the \
             systemd unit, --ulimit memlock= in Docker or ulimit -l"
                .to_owned()
        }
        error => error.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use homing_kit::drivers::io_uring_is_refused;

    use super::*;

    /// Fails within a thousand turns with a timer of some microseconds.
    #[test]
    fn a_task_that_is_ready_is_run_however_often_it_makes_way() {
        if io_uring_is_refused() {
            return assert!(make(threads::cpu_of_ring()).is_none());
        }
        let cpu = threads::cpu_of_ring();
        let (sender, receiver) = mpsc::channel();
        let thread = std::thread::spawn(move || {
            let executor = make(cpu).expect("tests have io_uring");
            executor.run(async {
                for _ in 0..20_000 {
                    glommio::executor().yield_task_queue_now().await;
                }
            });
            sender.send(()).unwrap();
        });
        let ended = receiver.recv_timeout(Duration::from_mins(1));
        assert!(ended.is_ok(), "it sleeps though a task is ready");
        thread.join().unwrap();
    }

    /// The timer is the kernel's, so a process with shifted clocks does not show this.
    #[test]
    fn a_poll_that_outlasts_the_preemption_timer_returns() {
        const TIMER: Duration = Duration::from_secs(2);
        if io_uring_is_refused() {
            return assert!(make(threads::cpu_of_ring()).is_none());
        }
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || {
            let executor =
                with_preemption(threads::cpu_of_ring(), TIMER).expect("tests have io_uring");
            let has_expired = executor.run(async {
                (0..600).any(|_| {
                    std::thread::sleep(TIMER / 20);
                    glommio::executor().need_preempt()
                })
            });
            drop(executor);
            sender.send(has_expired).unwrap();
        });
        assert_eq!(receiver.recv_timeout(Duration::from_mins(2)), Ok(true));
    }

    #[test]
    fn an_executor_without_memory_says_what_to_raise() {
        let refused = |errno| GlommioError::<()>::IoError(io::Error::from_raw_os_error(errno));
        assert!(reason(&refused(libc::ENOMEM)).contains("LimitMEMLOCK"));
        assert!(!reason(&refused(libc::EPERM)).contains("LimitMEMLOCK"));
    }
}

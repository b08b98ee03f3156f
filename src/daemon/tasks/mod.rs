//! What control's tasks wait for: time, descriptors, and work that blocks.
//!
//! They run in one thread, in a glommio executor; where io_uring is denied, in tokio's runtime for one thread, which
//! waits by epoll. A task must wait only by the functions here, which tell [`idle`] what it waits for.

mod idle;

use std::future::Future;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd};
use std::time::Duration;

use glommio::LocalExecutor;
use glommio::io::PollableFd;
use glommio::timer::Timer;
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::task::{LocalSet, spawn_blocking, spawn_local};

use homing_os::threads::{self, Cpus};
use homing_os::{clock, executor};
use idle::{Awaited, Wait};

/// Where tasks run.
pub enum Tasks {
    /// An executor with io_uring.
    Ring(Box<LocalExecutor>),
    /// A runtime without io_uring.
    Plain(Runtime),
}

impl Tasks {
    /// An executor for this thread, which stays on this CPU from now on.
    ///
    /// # Errors
    /// Out of descriptors.
    pub fn new(cpu: usize) -> io::Result<Tasks> {
        threads::run_on(Cpus::One(cpu));
        if let Some(executor) = executor::make(cpu) {
            return Ok(Tasks::Ring(Box::new(executor)));
        }
        Tasks::plain()
    }

    fn plain() -> io::Result<Tasks> {
        let runtime = Builder::new_current_thread().enable_all().build()?;
        Ok(Tasks::Plain(runtime))
    }

    /// Runs `work` to its end. Tasks that it has begun end with it.
    pub fn run<T>(self, work: impl Future<Output = T>) -> T {
        match self {
            Tasks::Ring(executor) => executor.run(async {
                // glommio runs the sleeper at once, before `work` can note a wait.
                let first_turn = Wait::note(Awaited::Time(clock::mono()));
                let _sleeper = glommio::spawn_local(idle::sleep_while_idle());
                drop(first_turn);
                work.await
            }),
            Tasks::Plain(runtime) => {
                let done = LocalSet::new().block_on(&runtime, work);
                // Blocking work that nobody waits for any more must not hold up the end.
                runtime.shutdown_background();
                done
            }
        }
    }
}

fn is_plain() -> bool {
    Handle::try_current().is_ok()
}

/// Begins a task beside this one.
pub fn begin(task: impl Future<Output = ()> + 'static) {
    if is_plain() {
        drop(spawn_local(task));
    } else {
        let first_turn = Wait::note(Awaited::Time(clock::mono()));
        glommio::spawn_local(async move {
            drop(first_turn);
            task.await;
        })
        .detach();
    }
}

/// Waits for `time`.
pub async fn sleep(time: Duration) {
    if is_plain() {
        tokio::time::sleep(time).await;
    } else {
        let timer = Timer::new(time);
        let _wait = Wait::note(Awaited::Time(clock::mono() + time));
        timer.await;
    }
}

/// Waits for the next multiple of `period` on the monotonic clock. So periodic tasks share their wake-ups.
pub async fn next_period(period: Duration) {
    let period = clock::nanos(period);
    sleep(Duration::from_nanos(period - clock::mono().0 % period)).await;
}

/// Has another thread do work that blocks. `None`: it panicked.
pub async fn blocking<T: Send + 'static>(work: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    if is_plain() {
        return spawn_blocking(work).await.ok();
    }
    let _wait = Wait::note(Awaited::BlockingWork);
    Some(glommio::executor().spawn_blocking(work).await)
}

/// Returns when `fd` can be read. Nothing is taken from it.
///
/// # Errors
/// The descriptor cannot be watched.
pub async fn readable(fd: BorrowedFd<'_>) -> io::Result<()> {
    if is_plain() {
        // SAFETY: the borrow lasts for longer than the wait.
        let fd = unsafe { AsyncFd::register_with_interest(fd, Interest::READABLE) };
        let fd = fd.map_err(io::Error::from)?;
        let mut guard = fd.readable().await?;
        guard.retain_ready();
        return Ok(());
    }
    let _wait = Wait::note(Awaited::Readable(fd.as_raw_fd()));
    let fd = PollableFd::new(fd).map_err(io::Error::from)?;
    fd.readable().await.map_err(io::Error::from)
}

#[cfg(test)]
mod tests {
    use std::os::fd::AsFd;
    use std::rc::Rc;

    use nix::sys::epoll::{Epoll, EpollCreateFlags, EpollEvent, EpollFlags};
    use nix::sys::socket::{AddressFamily, MsgFlags, SockFlag, SockType, recv, send, socketpair};

    use super::*;
    use homing_os::wake::Wake;

    /// With io_uring, and without. Each on a thread of its own, which they bind to a CPU.
    fn both(test: fn(Tasks)) {
        let ring = || Tasks::new(threads::cpu_of_ring()).unwrap();
        let plain = || Tasks::plain().unwrap();
        for make in [ring, plain] {
            std::thread::spawn(move || test(make())).join().unwrap();
        }
    }

    #[test]
    fn a_wait_for_a_descriptor_ends_when_it_can_be_read_and_not_before() {
        both(|tasks| {
            tasks.run(async {
                let wake = Rc::new(Wake::new().unwrap());
                let epoll = Epoll::new(EpollCreateFlags::EPOLL_CLOEXEC).unwrap();
                let readable_wake = EpollEvent::new(EpollFlags::EPOLLIN, 0);
                epoll.add(wake.as_fd(), readable_wake).unwrap();
                for fd in [epoll.0.as_fd(), wake.as_fd()] {
                    let later = Rc::clone(&wake);
                    let start = clock::mono();
                    begin(async move {
                        sleep(Duration::from_millis(60)).await;
                        later.wake();
                    });
                    readable(fd).await.unwrap();
                    assert!(clock::mono().since(start) >= 50_000_000, "it did not wait");
                    wake.clear();
                }
            });
        });
    }

    #[test]
    fn a_packet_is_still_there_after_the_wait_for_it() {
        both(|tasks| {
            tasks.run(async {
                let flags = SockFlag::SOCK_CLOEXEC | SockFlag::SOCK_NONBLOCK;
                let (ours, theirs) =
                    socketpair(AddressFamily::Unix, SockType::SeqPacket, None, flags).unwrap();
                for already_there in [true, false] {
                    let sender = theirs.try_clone().unwrap();
                    let send =
                        move || send(sender.as_raw_fd(), b"made 0", MsgFlags::empty()).unwrap();
                    if already_there {
                        send();
                    } else {
                        begin(async move {
                            sleep(Duration::from_millis(20)).await;
                            send();
                        });
                    }
                    readable(ours.as_fd()).await.unwrap();
                    let mut bytes = [0; 16];
                    let length = recv(ours.as_raw_fd(), &mut bytes, MsgFlags::MSG_DONTWAIT);
                    assert_eq!(length, Ok(6), "the packet was taken by the wait");
                }
            });
        });
    }

    #[test]
    fn blocking_work_is_done_elsewhere() {
        both(|tasks| {
            let own = std::thread::current().id();
            let other = tasks.run(blocking(|| std::thread::current().id()));
            assert!(other.is_some_and(|other| other != own));
        });
    }
}

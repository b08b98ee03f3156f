//! Starts every thread of the program, and names its CPUs.
//!
//! A new thread inherits the CPU mask of the thread that starts it, and several of those are pinned. So no thread keeps
//! what it inherits.

use std::io;
use std::sync::LazyLock;
use std::thread::{Builder, JoinHandle};
use std::time::Duration;

use crossbeam::channel::bounded;
use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

/// The CPUs of the process. Read before the first thread is pinned.
static ALLOWED: LazyLock<Vec<usize>> = LazyLock::new(current);

/// How many CPUs a CPU quota of the control group keeps busy: rounded down, and at least 1.
static USABLE: LazyLock<usize> = LazyLock::new(|| {
    let by_quota = std::thread::available_parallelism().map_or(usize::MAX, usize::from);
    by_quota.min(ALLOWED.len())
});

/// Where a thread runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cpus {
    /// Pinned to this CPU, if [`are_pinned`].
    One(usize),
    /// The thread runs on any CPU of [`allowed`].
    All,
}

/// The CPUs that the process was started with (taskset, cpuset, `AllowedCPUs=`), in order. Never empty.
pub fn allowed() -> &'static [usize] {
    &ALLOWED
}

/// How many CPUs the process can keep busy: those of [`allowed`], or fewer under a CPU quota.
pub fn usable() -> usize {
    *USABLE
}

/// Whether threads stay on one CPU. Under a quota they do not: the CPUs are shared then, and all containers of a machine
/// would choose the same ones.
pub fn are_pinned() -> bool {
    usable() == allowed().len()
}

/// The CPU of a serving core. More cores than CPUs share them in turn.
pub fn cpu_of_core(core: usize) -> usize {
    ALLOWED[core % ALLOWED.len()]
}

/// The CPU of ring gossip and expiry: the last one, which has no serving core if any CPU has none.
pub fn cpu_of_ring() -> usize {
    cpu_of_core(ALLOWED.len() - 1)
}

/// The CPUs of the calling thread; CPU 0 if the kernel does not say.
pub fn current() -> Vec<usize> {
    match sched_getaffinity(None) {
        Ok(set) => (0..CpuSet::MAX_CPU).filter(|&it| set.is_set(it)).collect(),
        Err(_) => vec![0],
    }
}

/// Has the calling thread run on these CPUs.
pub fn run_on(cpus: Cpus) {
    let mut set = CpuSet::new();
    match cpus {
        Cpus::One(cpu) if are_pinned() => set.set(cpu),
        Cpus::One(_) | Cpus::All => allowed().iter().for_each(|&cpu| set.set(cpu)),
    }
    // Where that is not allowed the kernel chooses, which is slower and as right.
    let _ = sched_setaffinity(None, &set);
}

/// From now on a wake-up of the calling thread preempts no other thread. Its share of the CPU stays the same.
pub fn stop_preempting() {
    let parameters = libc::sched_param { sched_priority: 0 };
    // SAFETY: the calls only read `parameters`. A policy of the operator stays, and so does any where this is denied.
    unsafe {
        if libc::sched_getscheduler(0) == libc::SCHED_OTHER {
            libc::sched_setscheduler(0, libc::SCHED_BATCH, &raw const parameters);
        }
    }
}

/// Runs `work` on a new thread. The kernel shows the first 15 bytes of `name`.
///
/// # Errors
/// Out of threads or memory.
pub fn spawn<T: Send + 'static>(
    name: &str,
    cpus: Cpus,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    LazyLock::force(&ALLOWED);
    LazyLock::force(&USABLE);
    Builder::new().name(name.to_owned()).spawn(move || {
        run_on(cpus);
        work()
    })
}

/// Runs `work` on a new thread, so that a disk that hangs holds up the caller for `limit` at most. `None`: the time is
/// over, and the thread goes on by itself.
///
/// # Errors
/// Out of threads or memory.
pub fn run_within<T: Send + 'static>(
    name: &str,
    limit: Duration,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<Option<T>> {
    let (sender, result) = bounded(1);
    spawn(name, Cpus::All, move || drop(sender.send(work())))?;
    Ok(result.recv_timeout(limit).ok())
}

#[test]
fn a_thread_does_not_inherit_the_cpu_of_its_parent() {
    let parent = || {
        let child = spawn("child", Cpus::All, current).unwrap();
        (current(), child.join().unwrap())
    };
    let pinned = spawn("parent", Cpus::One(cpu_of_ring()), parent).unwrap();
    let of_parent = match are_pinned() {
        true => vec![cpu_of_ring()],
        false => allowed().to_vec(),
    };
    assert_eq!(pinned.join().unwrap(), (of_parent, allowed().to_vec()));
}

//! The thread `starter`, which is never confined. It starts threads for those that are.

use std::io;
use std::sync::OnceLock;
use std::thread::JoinHandle;

use crossbeam::channel::{Sender, bounded, unbounded};

use crate::threads::{self, Cpus};

/// Each caller waits for its answer, which bounds the queue.
static REQUESTS: OnceLock<Sender<Box<dyn FnOnce() + Send>>> = OnceLock::new();

pub(super) fn start() -> io::Result<()> {
    let (sender, requests) = unbounded::<Box<dyn FnOnce() + Send>>();
    let serve = move || requests.iter().for_each(|spawn| spawn());
    threads::spawn("starter", Cpus::All, serve)?;
    // A second one ends at once.
    let _ = REQUESTS.set(sender);
    Ok(())
}

/// Whether the sandbox is enabled.
pub(super) fn is_running() -> bool {
    REQUESTS.get().is_some()
}

/// As [`threads::spawn`] on any CPU, but the new thread does not inherit the caller's confinement.
///
/// # Errors
/// Out of threads or memory.
pub fn spawn_unconfined<T: Send + 'static>(
    name: &'static str,
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<JoinHandle<T>> {
    let spawn = move || threads::spawn(name, Cpus::All, work);
    let Some(requests) = REQUESTS.get() else {
        return spawn();
    };
    let (sender, spawned) = bounded(1);
    // A request that is lost drops `sender`, which is the error below.
    let _ = requests.send(Box::new(move || drop(sender.send(spawn()))));
    spawned.recv().map_err(io::Error::other)?
}

/// Does `work` outside the sandbox, and waits for it.
///
/// # Errors
/// Out of threads or memory.
pub fn run_unconfined<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    if !is_running() {
        return Ok(work());
    }
    let done = spawn_unconfined("unconfined", work)?.join();
    Ok(done.unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
}

//! Work that blocks, on a thread of its own. Control still hears meanwhile what it is told.

use std::io;
use std::time::Duration;

use crossbeam::channel::{TryRecvError, bounded};

use crate::tasks::sleep;
use homing_os::threads::{self, Cpus};

/// How often control looks whether the work is done.
const PAUSE: Duration = Duration::from_millis(20);

/// Why work on another thread has no result.
#[derive(Debug, thiserror::Error)]
pub(super) enum BlockingError {
    #[error("cannot create a thread: {0}")]
    Spawn(io::Error),
    #[error("a thread panicked")]
    Panicked,
    #[error("this process was told to stop")]
    Cancelled,
}

/// Has a thread of this name do `work`. `is_cancelled` is called again and again meanwhile.
///
/// # Errors
/// The work has no result. What it still brings after a cancellation is dropped.
pub(super) async fn elsewhere<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
    mut is_cancelled: impl FnMut() -> bool,
) -> Result<T, BlockingError> {
    let (sender, receiver) = bounded(1);
    let run = move || {
        // Nobody may wait any more.
        let _ = sender.send(work());
    };
    threads::spawn(name, Cpus::All, run).map_err(BlockingError::Spawn)?;
    loop {
        match receiver.try_recv() {
            Ok(done) => return Ok(done),
            Err(TryRecvError::Empty) if is_cancelled() => return Err(BlockingError::Cancelled),
            Err(TryRecvError::Empty) => {}
            Err(TryRecvError::Disconnected) => return Err(BlockingError::Panicked),
        }
        sleep(PAUSE).await;
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;
    use crate::tasks::Tasks;

    #[test]
    fn nobody_waits_for_work_that_is_not_wanted_any_more() {
        let (end, endless) = channel::<()>();
        let tasks = Tasks::new(threads::cpu_of_ring()).unwrap();
        let ended = tasks.run(async {
            let quick = elsewhere("quick", || 7, || false).await;
            assert_eq!(quick.unwrap(), 7);
            let mut left = 3;
            let is_cancelled = || {
                left -= 1;
                left == 0
            };
            elsewhere("endless", move || endless.recv().is_ok(), is_cancelled).await
        });
        assert!(matches!(ended, Err(BlockingError::Cancelled)));
        drop(end);
    }
}

//! Work that blocks, on a thread of its own. Control still hears meanwhile what it is told.

use std::time::Duration;

use crossbeam::channel::{TryRecvError, bounded};

use crate::tasks::sleep;
use homing_net::threads::{self, Cpus};

/// How often control looks whether the work is done.
const PAUSE: Duration = Duration::from_millis(20);

/// Has a thread of this name do `work`. `heed` is called again and again meanwhile.
///
/// # Errors
/// `heed` gives up, or there is no thread to be had. What the work still brings is dropped.
pub(super) async fn elsewhere<T: Send + 'static>(
    name: &str,
    work: impl FnOnce() -> T + Send + 'static,
    mut heed: impl FnMut() -> Result<(), String>,
) -> Result<T, String> {
    let (sender, receiver) = bounded(1);
    let run = move || {
        // Nobody may wait any more.
        let _ = sender.send(work());
    };
    let cannot = |error| format!("there is no thread to be had: {error}");
    threads::spawn(name, Cpus::All, run).map_err(cannot)?;
    loop {
        match receiver.try_recv() {
            Ok(done) => return Ok(done),
            Err(TryRecvError::Empty) => heed()?,
            Err(TryRecvError::Disconnected) => return Err("a thread panicked".to_owned()),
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
            let quick = elsewhere("quick", || 7, || Ok(())).await;
            assert_eq!(quick, Ok(7));
            let mut left = 3;
            let heed = || {
                left -= 1;
                (left > 0).then_some(()).ok_or("enough".to_owned())
            };
            elsewhere("endless", move || endless.recv().is_ok(), heed).await
        });
        assert_eq!(ended, Err("enough".to_owned()));
        drop(end);
    }
}

//! Has a thread stand still for a while, in the middle of its messages.

use std::time::Duration;

use crossbeam::channel::{Receiver, RecvTimeoutError, Sender, bounded};

/// The message that asks a thread to pause.
pub struct PauseRequest {
    stands: Sender<()>,
    over: Receiver<()>,
}

/// What anyone who asks for it is given.
pub struct PendingPause {
    stands: Receiver<()>,
    paused: Paused,
}

/// A guard that keeps the thread paused until it is dropped.
pub struct Paused(#[expect(dead_code, reason = "its end is the message")] Sender<()>);

/// A message, and its sender's part.
pub fn pause() -> (PauseRequest, PendingPause) {
    let (standing, stands) = bounded(1);
    let (paused, over) = bounded(0);
    let pause = PauseRequest {
        stands: standing,
        over,
    };
    let paused = Paused(paused);
    (pause, PendingPause { stands, paused })
}

impl PauseRequest {
    /// Pauses the calling thread, as requested.
    pub fn take(self) {
        // Anyone who waits may have given up.
        let _ = self.stands.send(());
        // Nothing is ever sent: it waits for the end.
        let _ = self.over.recv();
    }
}

impl PendingPause {
    /// Waits until the thread stands still, or is not there. `None`: it goes on.
    pub fn wait(self, limit: Duration) -> Option<Paused> {
        let waited = self.stands.recv_timeout(limit);
        (waited != Err(RecvTimeoutError::Timeout)).then_some(self.paused)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_stands_still_until_the_guard_is_dropped() {
        let soon = Duration::from_secs(60);
        let (messages, inbox) = bounded::<PauseRequest>(9);
        let (begun, goes_on) = bounded(9);
        let thread = std::thread::spawn(move || {
            for pause in inbox {
                pause.take();
                begun.send(()).expect("somebody listens");
            }
        });
        let (message, asked) = pause();
        messages.send(message).expect("it is there");
        let paused = asked.wait(soon).expect("it stands still");
        assert!(goes_on.try_recv().is_err());
        // It hears nothing now.
        let (message, asked) = pause();
        messages.send(message).expect("it is there");
        assert!(asked.wait(Duration::from_millis(1)).is_none());
        drop(paused);
        // Nobody waited for the second one any more, so that it was no rest.
        assert!(goes_on.recv_timeout(soon).is_ok() && goes_on.recv_timeout(soon).is_ok());
        drop(messages);
        thread.join().expect("no panic");
        // A thread that has ended does nothing either.
        let (message, asked) = pause();
        drop(message);
        assert!(asked.wait(soon).is_some());
    }
}

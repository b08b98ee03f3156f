//! A thread that starts when it is first needed. Most proxies have no HTTP listener, and some no admin socket.

use std::cell::RefCell;
use std::io;
use std::thread::JoinHandle;

type Spawn = Box<dyn FnOnce() -> io::Result<JoinHandle<()>> + Send>;

pub(crate) struct LazyThread {
    /// For the log: the kind of its listeners.
    kind: &'static str,
    spawn: RefCell<Option<Spawn>>,
    /// `None` before the start, and after the end.
    thread: RefCell<Option<io::Result<JoinHandle<()>>>>,
}

impl LazyThread {
    pub(crate) fn new(kind: &'static str, spawn: Spawn) -> LazyThread {
        let (spawn, thread) = (RefCell::new(Some(spawn)), RefCell::default());
        LazyThread {
            kind,
            spawn,
            thread,
        }
    }

    /// Starts the thread at the first call. A failed start has used up its setup, so later calls fail with its cause.
    pub(crate) fn start(&self) -> io::Result<()> {
        if let Some(spawn) = self.spawn.take() {
            self.thread.replace(Some(spawn()));
        }
        let Some(Err(cause)) = &*self.thread.borrow() else {
            return Ok(());
        };
        let text = format!("its thread could not start: {cause}; restart Homing");
        Err(io::Error::new(cause.kind(), text))
    }

    pub(crate) fn is_running(&self) -> bool {
        matches!(*self.thread.borrow(), Some(Ok(_)))
    }

    /// Waits for the end of a thread that was told to end.
    pub(crate) fn join(&self) {
        if let Some(Ok(thread)) = self.thread.take()
            && thread.join().is_err()
        {
            let kind = self.kind;
            tracing::error!("the thread of the {kind} listeners ended with an error");
        }
    }
}

#[test]
fn every_start_after_a_failed_one_names_the_cause() {
    let thread = LazyThread::new("admin", Box::new(|| Err(io::Error::other("no memory"))));
    for _ in 0..2 {
        let error = thread.start().unwrap_err().to_string();
        assert!(error.contains("could not start: no memory"), "{error}");
    }
    assert!(!thread.is_running());
}

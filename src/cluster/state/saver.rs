//! Has the state file written at once, after an operator's change of backends.

use std::io;
use std::sync::OnceLock;

use crossbeam::channel::Sender;
use thiserror::Error;

use super::state_thread::Message;

/// Why the state file was not written.
#[derive(Debug, Error)]
pub enum SaveError {
    /// The file has users that this proxy has not taken in yet.
    #[error("this proxy has not found its ring yet")]
    NotJoined,
    /// The health thread has not said which backends an operator holds.
    #[error("the health thread does not answer")]
    NoMarks,
    /// The disk has failed.
    #[error("{path} cannot be written: {error}")]
    Disk {
        /// The `state_path`.
        path: String,
        /// What the system says.
        error: io::Error,
    },
}

/// Takes the result of a save, on the state thread.
pub type OnSaved = Box<dyn FnOnce(Result<(), SaveError>) + Send>;

/// The way to the state thread, for threads that start before it.
#[derive(Debug, Default)]
pub struct StateSaver(OnceLock<Sender<Message>>);

impl StateSaver {
    pub(super) fn attach(&self, mailbox: Sender<Message>) {
        self.0.get_or_init(|| mailbox);
    }

    /// Whether this proxy keeps its state.
    pub fn is_attached(&self) -> bool {
        self.0.get().is_some()
    }

    /// Asks for a file with all changes up to now. Does not wait. `on_saved` is never called if the disk hangs, or if
    /// no state is kept.
    pub fn save(&self, on_saved: OnSaved) {
        if let Some(mailbox) = self.0.get() {
            // The thread ends only with the process.
            let _ = mailbox.send(Message::Save(on_saved));
        }
    }
}

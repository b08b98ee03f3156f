//! A small file beside the state, which is written at each change.

use std::io;
use std::thread::JoinHandle;

use super::StoredFile;
use crate::threads::{self, Cpus};

/// Writes a small file without waiting for the disk.
pub struct BackgroundWriter {
    file: StoredFile,
    /// What was written last, or is being written. `None` after a failure.
    text: Option<String>,
    writing: Option<JoinHandle<io::Result<()>>>,
    /// The last failure was logged.
    has_complained: bool,
}

impl BackgroundWriter {
    /// Writes nothing before the first update.
    pub fn new(file: StoredFile) -> BackgroundWriter {
        BackgroundWriter {
            file,
            text: None,
            writing: None,
            has_complained: false,
        }
    }

    /// Begins a write if the file differs and none is under way. Call it regularly: that repeats a failed one.
    pub fn update(&mut self, text: &str) {
        if let Some(ended) = self.writing.take_if(|thread| thread.is_finished()) {
            match ended.join() {
                Ok(Err(error)) => self.failed(&error),
                _ => self.has_complained = false,
            }
        }
        if self.writing.is_some() || self.text.as_deref() == Some(text) {
            return;
        }
        self.text = Some(text.to_owned());
        let file = self.file.clone();
        let text = text.to_owned();
        let write = move || file.write(text);
        match threads::spawn("names-save", Cpus::All, write) {
            Ok(thread) => self.writing = Some(thread),
            Err(error) => self.failed(&error),
        }
    }

    fn failed(&mut self, error: &io::Error) {
        self.text = None;
        if !std::mem::replace(&mut self.has_complained, true) {
            tracing::error!("state: {} cannot be written: {error}", self.file);
        }
    }
}

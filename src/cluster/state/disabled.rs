//! The file that says who has disabled which backend. No decision rests on it, so a damaged one is ignored.

use std::sync::Arc;
use std::{fs, io};

use crate::ring_history::RingHistory;
use homing_api::disabled::DisabledBackends;
use homing_os::store::{FileKind, Store, StoredFile};

/// `STATE_PATH.disabled`.
pub(super) struct DisabledFile {
    file: StoredFile,
    history: Arc<RingHistory>,
    /// What the file holds.
    saved: DisabledBackends,
}

impl DisabledFile {
    /// Does not touch the disk.
    pub(super) fn new(store: &Store, history: &Arc<RingHistory>) -> DisabledFile {
        DisabledFile {
            file: store.file(FileKind::DISABLED),
            history: Arc::clone(history),
            saved: DisabledBackends::default(),
        }
    }

    /// Gives the history what the process before has saved.
    pub(super) fn load(&mut self) {
        let file = &self.file;
        if !file.path().is_file() {
            return;
        }
        let damaged = || io::Error::other("it is damaged");
        let text = fs::read_to_string(file.path());
        match text.and_then(|text| DisabledBackends::decode(&text).ok_or_else(damaged)) {
            Ok(saved) => {
                self.history.lock().inherit_disabled(saved.clone());
                self.saved = saved;
            }
            Err(error) => tracing::warn!("state: {file} is ignored: {error}"),
        }
    }

    /// Writes the file if the history has other content.
    pub(super) fn save(&mut self) -> io::Result<()> {
        let current = self.history.lock().disabled().clone();
        if current != self.saved {
            self.file.write(current.encode()?)?;
            self.saved = current;
        }
        Ok(())
    }
}

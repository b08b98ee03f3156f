//! Whether the state can be saved. The state thread finds that out, so that no status waits for a disk.

use std::io;

use homing_core::availability::StateFault;
use homing_os::store::Store;
use parking_lot::Mutex;

/// What the state thread has found, for `homing status`.
#[derive(Debug, Default)]
pub struct StateDisk(Mutex<[Option<StateFault>; 4]>);

/// Something that the state thread does with the disk. Each has a result of its own.
#[derive(Clone, Copy)]
pub(super) enum DiskAccess {
    WriteRecords,
    WriteHomes,
    WriteState,
    Check,
}

impl StateDisk {
    /// The present fault of the disk. `None`: the last of each access has succeeded, or there is no `state_path`.
    pub fn fault(&self) -> Option<StateFault> {
        self.0.lock().iter().flatten().next().cloned()
    }

    /// Keeps the result of an access until the next one of its kind. Returns whether the one before had failed.
    pub(super) fn note(
        &self,
        access: DiskAccess,
        store: &Store,
        error: Option<&io::Error>,
    ) -> bool {
        let fault = error.map(|error| StateFault {
            path: store.to_string(),
            error: error.to_string(),
        });
        std::mem::replace(&mut self.0.lock()[access as usize], fault).is_some()
    }
}

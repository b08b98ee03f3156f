//! Whether the state can be saved. The state thread finds that out, so that no status waits for a disk.

use std::io;
use std::time::Duration;

use homing_core::Mono;
use homing_core::availability::StateFault;
use homing_os::store::Store;
use parking_lot::Mutex;

/// A disk hangs if it has not finished a write after this time. The largest state takes a few seconds.
const OVERDUE: Duration = Duration::from_secs(30);

/// What the state thread has found, for `homing status`.
#[derive(Debug, Default)]
pub struct StateDisk {
    faults: Mutex<[Option<StateFault>; 6]>,
    /// When the access began that is under way, and its `state_path`.
    under_way: Mutex<Option<(Mono, String)>>,
}

/// Something that the state thread does with the disk. Each has a result of its own.
#[derive(Clone, Copy)]
pub(super) enum DiskAccess {
    WriteRecords,
    WriteHomes,
    WriteState,
    WriteRules,
    WriteDisabled,
    Check,
}

impl StateDisk {
    /// The present fault of the disk. `None`: the last of each access has succeeded, or there is no `state_path`.
    pub fn fault(&self, now: Mono) -> Option<StateFault> {
        match &*self.under_way.lock() {
            Some((since, path)) if *since + OVERDUE <= now => Some(StateFault {
                path: path.clone(),
                error: format!("a write has not finished within {} s", OVERDUE.as_secs()),
            }),
            _ => self.faults.lock().iter().flatten().next().cloned(),
        }
    }

    /// Runs an `access` that begins `now`. A disk that hangs returns no error, so only the time shows that fault.
    pub(super) fn watch<T>(&self, store: &Store, now: Mono, access: impl FnOnce() -> T) -> T {
        *self.under_way.lock() = Some((now, store.to_string()));
        let result = access();
        *self.under_way.lock() = None;
        result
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
        std::mem::replace(&mut self.faults.lock()[access as usize], fault).is_some()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_is_a_fault_while_it_is_overdue() {
        let (disk, began) = (StateDisk::default(), Mono(7));
        let after = |seconds| disk.fault(began + Duration::from_secs(seconds));
        disk.watch(&Store::at("/var/lib/homing/state"), began, || {
            assert_eq!(after(29), None);
            assert_eq!(after(30).unwrap().path, "/var/lib/homing/state");
        });
        assert_eq!(after(31), None);
    }
}

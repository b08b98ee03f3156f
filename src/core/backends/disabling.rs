//! A backend that `backend disable` could not empty (docs/protocol/ring-extensions.md, unfinished disables).
//!
//! Its users keep their entries, since their processes may still run. They get no login there: an operator disables a
//! backend to work on its disks, or because it has lost its mount.

use super::Backend;
use crate::records::{RecordChange, RecordKind, Records};
use homing_wire::identity::BackendId;

/// The key of a backend's record of [`RecordKind::Disabling`].
pub(crate) fn key(backend: BackendId) -> Vec<u8> {
    backend.wire_form().to_string().into_bytes()
}

impl Backend {
    /// The record by which this backend, which is down, refuses logins until it is empty or up.
    pub(crate) fn disabling_record(&self) -> RecordChange {
        RecordChange {
            kind: RecordKind::Disabling,
            key: key(self.id),
            text: Some(self.last_updown_change.0.to_string()),
        }
    }

    /// Whether that record counts. It does not if the backend has been up since, by a proxy that has not lifted it.
    pub fn is_being_disabled(&self, records: &Records) -> bool {
        let went_down = || {
            let record = records.get(RecordKind::Disabling, &key(self.id))?;
            record.text.parse::<u64>().ok()
        };
        self.down && went_down().is_some_and(|time| self.last_updown_change.0 <= time)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Wall;
    use crate::backends::{Backends, NewBackend};

    #[test]
    fn a_record_of_release_2_0_counts_until_its_backend_has_been_up() {
        let file = include_bytes!("../../../tests/golden/state/records-1-disabling");
        let records = Records::from_file(file).unwrap();
        let id = BackendId::new([10, 1, 0, 1].into());
        let mut backends = Backends::new();
        let new = NewBackend {
            id,
            name: None,
            tag: b"",
            weight: 100,
        };
        backends.add(new).unwrap();
        let counts = |backends: &Backends| backends.find(id).unwrap().is_being_disabled(&records);
        assert!(!counts(&backends));
        backends.down(id, Wall(1_799_000_000)).unwrap();
        assert!(counts(&backends));
        backends.up(id, Wall(1_799_000_001)).unwrap();
        backends.down(id, Wall(1_799_000_002)).unwrap();
        assert!(!counts(&backends));
    }
}

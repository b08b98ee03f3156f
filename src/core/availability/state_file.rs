//! A `state_path` that cannot be written.

use super::{CanLogIn, Objection, ObjectionKind};

/// Why the files of `state_path` cannot be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateFault {
    /// The file.
    pub path: String,
    /// The system's error, such as that of a full or read-only disk.
    pub error: String,
}

impl StateFault {
    /// The objection for this fault. It is only a warning, because logins do not need the disk.
    pub(super) fn objection(&self) -> Objection {
        let StateFault { path, error } = self;
        Objection {
            kind: ObjectionKind::Hazard,
            everybody: CanLogIn::Yes,
            text: format!(
                "the state cannot be saved in {path}: {error}. Suspensions cannot complete, nor failovers without fencing; \
                 check that disk"
            ),
            look: "",
        }
    }
}

//! A `state_path` that cannot be written.

use crate::findings::{self, Statement};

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
    pub(super) fn objection(&self) -> Statement {
        findings::state_unwritable(&self.path, &self.error)
    }
}

//! A `state_path` that cannot be written.

use super::{CanLogIn, Objection};

/// Begins the text of the objection.
const SUBJECT: &str = "the state cannot be saved";

/// Why the files of `state_path` cannot be written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StateFault {
    /// The file.
    pub path: String,
    /// The system's error, such as that of a full or read-only disk.
    pub error: String,
}

impl StateFault {
    /// Whether the text of an objection is about such a fault.
    pub fn is_subject_of(text: &str) -> bool {
        text.starts_with(SUBJECT)
    }

    /// It is only a warning, because logins do not need the disk.
    pub(super) fn objection(&self) -> Objection {
        let StateFault { path, error } = self;
        Objection {
            everybody: CanLogIn::Yes,
            text: format!(
                "{SUBJECT} in {path}: {error}. Suspensions and failovers cannot complete; check that disk"
            ),
            look: "",
        }
    }
}

//! Why a director does not start.

use crate::preflight::{Exit, Failure};

/// Why the director cannot run: one sentence, and the exit status.
pub struct Refused {
    /// The exit status.
    pub exit: Exit,
    /// The cause and the remedy.
    pub sentence: String,
}

impl Refused {
    /// The configuration is at fault.
    pub fn config(sentence: impl Into<String>) -> Refused {
        Refused {
            exit: Exit::Config,
            sentence: sentence.into(),
        }
    }

    /// The machine is at fault.
    pub fn environment(sentence: impl Into<String>) -> Refused {
        Refused {
            exit: Exit::Environment,
            sentence: sentence.into(),
        }
    }
}

impl From<Failure> for Refused {
    fn from(failure: Failure) -> Refused {
        Refused {
            exit: failure.exit,
            sentence: failure.sentence,
        }
    }
}

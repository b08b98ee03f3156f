//! One proxy's own answer, for `HOMING-LOGINS`, `logins` in JSON, and the summary that other proxies get.
//!
//! Frozen: scripts and older releases read it. People get the verdict, and a new rule belongs there.

use std::fmt;

use super::{CanLogIn, Facts, Objection};
use crate::wording::Wording;

/// Whether everybody can log in, and why not.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Availability {
    /// Whether everybody can log in.
    pub everybody: CanLogIn,
    /// The objections, the worst first.
    pub objections: Vec<Objection>,
}

impl fmt::Display for Availability {
    /// One line: the answer and the worst reason.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self.everybody {
            CanLogIn::Yes => "Yes",
            CanLogIn::Partly => "Partly",
            CanLogIn::No => "No",
        })?;
        let Some(first) = self.objections.first() else {
            return Ok(());
        };
        write!(f, ": {}", first.text)
    }
}

/// Judges whether everybody can log in, in the words of released lines and JSON.
pub fn judge(facts: &Facts) -> Availability {
    judge_in(facts, Wording::Released)
}

/// As [`judge`]. The wording changes only the texts of the objections, not their number or order.
pub fn judge_in(facts: &Facts, wording: Wording) -> Availability {
    let mut objections = facts.objections(wording);
    // Stable: of what is equally bad the cause is named before what comes of it.
    objections.sort_by_key(|it| it.everybody);
    Availability {
        everybody: objections.first().map_or(CanLogIn::Yes, |it| it.everybody),
        objections,
    }
}

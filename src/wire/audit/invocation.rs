//! A command as its operator has typed it.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::escape::escape_controls;

/// The longest command line that is kept, in bytes. A line of the ring has room for this beside the admin line.
const MAX_LINE: usize = 300;

/// One run of `homing`, which may send many admin lines. Displays and serializes as `7 backend disable 10.2.0.11`.
///
/// The client reports this itself. So only events show it, and the log has the admin lines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Invocation {
    id: u64,
    line: String,
}

/// A text does not have the form of an [`Invocation`].
#[derive(Debug, thiserror::Error)]
#[error("a number, a blank and a command line are needed")]
pub struct InvalidInvocation;

impl Invocation {
    /// Replaces the control characters of `line`, and cuts it. `id` is random, and tells two equal commands apart.
    pub fn new(id: u64, line: &str) -> Invocation {
        let mut line = escape_controls(&line.replace(char::is_control, " ")).into_owned();
        if line.len() > MAX_LINE {
            line.truncate(line.floor_char_boundary(MAX_LINE - '…'.len_utf8()));
            line.push('…');
        }
        Invocation { id, line }
    }

    /// The arguments of `homing`, safe for a terminal.
    pub fn line(&self) -> &str {
        &self.line
    }
}

impl fmt::Display for Invocation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.id, self.line)
    }
}

impl From<Invocation> for String {
    fn from(invocation: Invocation) -> String {
        invocation.to_string()
    }
}

impl TryFrom<String> for Invocation {
    type Error = InvalidInvocation;

    fn try_from(text: String) -> Result<Invocation, InvalidInvocation> {
        let (id, line) = text.split_once(' ').ok_or(InvalidInvocation)?;
        Ok(Invocation::new(
            id.parse().map_err(|_| InvalidInvocation)?,
            line,
        ))
    }
}

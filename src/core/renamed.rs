//! Mailboxes whose suspension or home record is under a former name (docs/guides/home-records.md, new names).

use std::fmt;

use crate::words::shell_arguments;

/// A mailbox that fails temporarily, because the rules for names no longer lead to its record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenamedMailbox {
    /// The name by the present rules.
    pub name: String,
    /// The name that the record has.
    pub former_name: String,
    /// What is recorded under that name.
    pub record: FormerRecord,
}

/// What is recorded under a former name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FormerRecord {
    /// A suspension.
    Suspension,
    /// A home at this tag, as a map spells it.
    Home(String),
}

impl RenamedMailbox {
    /// The command after which this record keeps nobody out, quoted for a shell.
    pub fn command(&self) -> String {
        let (verb, arguments) = match &self.record {
            FormerRecord::Suspension => ("resume", shell_arguments(&[&self.former_name])),
            FormerRecord::Home(tag) => ("home", shell_arguments(&[&self.name, tag])),
        };
        format!("homing user {verb} {arguments}")
    }
}

impl fmt::Display for RenamedMailbox {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = match self.record {
            FormerRecord::Suspension => "is suspended",
            FormerRecord::Home(_) => "has a home record",
        };
        write!(
            f,
            "{} {state} under its former name {}",
            self.name, self.former_name
        )
    }
}

/// What the status says of the mailboxes with one kind of record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RenamedSummary {
    /// The first of them.
    pub first: RenamedMailbox,
    /// Whether there are others. They may be millions, and are not counted.
    pub has_more: bool,
}

impl RenamedSummary {
    /// `None`: there is no such mailbox.
    pub fn of(mut mailboxes: impl Iterator<Item = RenamedMailbox>) -> Option<RenamedSummary> {
        Some(RenamedSummary {
            first: mailboxes.next()?,
            has_more: mailboxes.next().is_some(),
        })
    }
}

impl fmt::Display for RenamedSummary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let first = &self.first;
        write!(
            f,
            "{first}, and fails temporarily until you run `{}`",
            first.command()
        )?;
        if self.has_more {
            f.write_str(". `homing check` lists the other renamed mailboxes")?;
        }
        Ok(())
    }
}

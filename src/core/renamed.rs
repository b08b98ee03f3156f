//! Mailboxes whose suspension or home record is under a former name (docs/guides/home-records.md, new names).

use std::fmt;

use crate::words::shell_word;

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
            FormerRecord::Suspension => ("resume", vec![&self.former_name]),
            FormerRecord::Home(tag) => ("home", vec![&self.name, tag]),
        };
        let has_dash = arguments.iter().any(|word| word.starts_with('-'));
        let end_of_options = if has_dash { " --" } else { "" };
        let words = Vec::from_iter(arguments.iter().map(|word| shell_word(word)));
        format!("homing user {verb}{end_of_options} {}", words.join(" "))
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

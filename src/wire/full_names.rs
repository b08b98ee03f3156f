//! The full name by which each host name is looked up, and its stored form for the next process.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::dns_name::DnsName;
use crate::named_member::DamagedLine;
use crate::search_list::Scope;

const HEADING: &str = "homing-names 1";
const NOT_FOUND: &str = "-";
/// Several times the most backends and proxies. A full table forgets the names that this process has not used.
const MAX_NAMES: usize = 65_536;

#[derive(Debug)]
struct Entry {
    /// `None`: the name may be searched, and has not been found yet.
    full_name: Option<DnsName>,
    /// False for a name that only an earlier process has used.
    is_used: bool,
}

/// What one proxy knows of the domains of its host names.
#[derive(Debug, Default)]
pub struct FullNames {
    entries: BTreeMap<DnsName, Entry>,
    changes: u64,
}

impl FullNames {
    /// An empty table.
    pub const fn new() -> FullNames {
        FullNames {
            entries: BTreeMap::new(),
            changes: 0,
        }
    }

    /// Notes how an operator has written a name. A final dot replaces any search domain, and its absence does not.
    pub fn admit(&mut self, name: &DnsName) {
        if name.is_absolute() || !self.entries.contains_key(name) {
            self.set(name, Some(name).filter(|name| name.is_absolute()));
        }
    }

    /// How a name may be looked up. `record` is what the ring has for it, which counts if no operator has written it here.
    pub fn scope<T>(&mut self, name: &DnsName, record: Option<T>) -> Scope<T> {
        if name.is_absolute() {
            self.admit(name);
            return Scope::Full(name.clone());
        }
        let Some(entry) = self.entries.get_mut(name) else {
            return Scope::Confirmed(record);
        };
        entry.is_used = true;
        entry.full_name.clone().map_or(Scope::Any, Scope::Full)
    }

    /// Notes where a name was found. Returns whether that is news. A name that is known to be absolute stays so.
    pub fn found(&mut self, name: &DnsName, full_name: &DnsName) -> bool {
        let known = self
            .entries
            .get(name)
            .and_then(|entry| entry.full_name.as_ref());
        known != Some(name) && self.set(name, Some(full_name))
    }

    fn set(&mut self, name: &DnsName, full_name: Option<&DnsName>) -> bool {
        if self.entries.len() >= MAX_NAMES && !self.entries.contains_key(name) {
            self.entries.retain(|_, entry| entry.is_used);
            if self.entries.len() >= MAX_NAMES {
                return false;
            }
        }
        let entry = Entry {
            full_name: full_name.cloned(),
            is_used: true,
        };
        let before = self.entries.insert(name.clone(), entry);
        let has_changed = before.is_none_or(|before| before.full_name.as_ref() != full_name);
        self.changes += u64::from(has_changed);
        has_changed
    }

    /// Counts up with each change that the stored form must follow.
    pub fn changes(&self) -> u64 {
        self.changes
    }

    /// The stored form: a heading, and a line for each name.
    pub fn to_text(&self) -> String {
        let mut text = format!("{HEADING}\n");
        for (name, entry) in &self.entries {
            let full_name = entry.full_name.as_ref();
            let full_name = full_name.map(|full_name| full_name.to_absolute().written());
            // A string takes everything.
            let _ = writeln!(text, "{name} {}", full_name.as_deref().unwrap_or(NOT_FOUND));
        }
        text
    }

    /// Adds the names of a stored form that are not known yet. Further fields of a line are left to later versions.
    ///
    /// # Errors
    /// The first damaged line. All others are added.
    pub fn recall(&mut self, text: &str) -> Result<(), DamagedLine> {
        let mut lines = text.lines().zip(1..).take(1 + MAX_NAMES);
        if lines.next() != Some((HEADING, 1)) {
            return Err(DamagedLine(1));
        }
        let mut result = Ok(());
        for (line, number) in lines {
            match read_line(line) {
                Some((name, entry)) => drop(self.entries.entry(name).or_insert(entry)),
                None => result = result.and(Err(DamagedLine(number))),
            }
        }
        result
    }
}

fn read_line(line: &str) -> Option<(DnsName, Entry)> {
    let mut fields = line.split_whitespace();
    let name = fields.next()?.parse().ok()?;
    let full_name = match fields.next()? {
        NOT_FOUND => None,
        // A line that is cut off lacks the dot.
        text => Some(text.parse().ok().filter(DnsName::is_absolute)?),
    };
    let entry = Entry {
        full_name,
        is_used: false,
    };
    Some((name, entry))
}

#[cfg(test)]
mod tests {
    use super::*;

    const GOLDEN: &str = include_str!("../../tests/golden/state/state.names");

    fn name(text: &str) -> DnsName {
        text.parse().unwrap()
    }

    #[test]
    fn a_final_dot_wins_over_any_search_domain() {
        let mut names = FullNames::new();
        let short = name("imap.mail");
        assert_eq!(names.scope(&short, Some(1)), Scope::Confirmed(Some(1)));
        names.admit(&short);
        assert_eq!(names.scope(&short, Some(1)), Scope::Any);
        let searched = name("imap.mail.hoster.example");
        assert!(names.found(&short, &searched));
        names.admit(&short);
        assert_eq!(names.scope(&short, Some(1)), Scope::Full(searched.clone()));
        names.admit(&short.to_absolute());
        assert!(!names.found(&short, &searched));
        assert_eq!(names.scope(&short, Some(1)), Scope::Full(short.clone()));
        assert_eq!(names.changes(), 3);
    }

    #[test]
    fn the_stored_form_stays() {
        let mut names = FullNames::new();
        names.recall(GOLDEN).unwrap();
        assert_eq!(names.to_text(), GOLDEN);
        let full_name = name("dovecot-0.dovecot.mail.svc.cluster.local");
        let mut scope = |text| names.scope(&name(text), None::<u8>);
        assert_eq!(scope("dovecot-0.dovecot"), Scope::Full(full_name));
        assert_eq!(scope("dovecot-1.dovecot"), Scope::Any);
        let cut = &GOLDEN[..GOLDEN.len() - 3];
        assert_eq!(FullNames::new().recall(cut), Err(DamagedLine(4)));
    }
}

//! The last addresses of the configuration's host names, for a start while DNS is down.
//!
//! They are saved as a hosts file, with a line `ADDRESS NAME` for each.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

type ByName = BTreeMap<String, BTreeSet<IpAddr>>;

#[derive(Debug, Default)]
pub(super) struct LastAddresses {
    /// The names that this process has needed. Only they are saved again.
    in_use: ByName,
    /// What an earlier process has saved.
    recalled: ByName,
    changes: u64,
}

impl LastAddresses {
    pub const fn new() -> LastAddresses {
        LastAddresses {
            in_use: BTreeMap::new(),
            recalled: BTreeMap::new(),
            changes: 0,
        }
    }

    /// Notes an answer of DNS. An empty one means that the name is gone, and must not come back in an outage.
    pub fn note(&mut self, name: &str, addresses: &[IpAddr]) {
        let addresses = BTreeSet::from_iter(addresses.iter().copied());
        if self.in_use.get(name) != Some(&addresses) {
            self.in_use.insert(name.to_owned(), addresses);
            self.changes += 1;
        }
    }

    /// Empty if none are known. The name is saved again from now on.
    pub fn of(&mut self, name: &str) -> Vec<IpAddr> {
        let known = self.in_use.get(name).or(self.recalled.get(name));
        let addresses = Vec::from_iter(known.into_iter().flatten().copied());
        if !addresses.is_empty() {
            self.note(name, &addresses);
        }
        addresses
    }

    /// Takes a text of [`LastAddresses::changed_text`]. With any damage it is ignored: a name might lack an address.
    pub fn recall(&mut self, text: &str) {
        let mut recalled = ByName::new();
        for line in text.split_inclusive('\n') {
            let fields = line.strip_suffix('\n').and_then(|it| it.split_once(' '));
            let Some((Ok(address), name)) = fields.map(|(address, name)| (address.parse(), name))
            else {
                return;
            };
            recalled.entry(name.to_owned()).or_default().insert(address);
        }
        self.recalled = recalled;
    }

    /// The text of the file, if it has changed since the call that has set `seen`. Begin with 0.
    pub fn changed_text(&self, seen: &mut u64) -> Option<String> {
        let lines = self.in_use.iter().flat_map(|(name, addresses)| {
            let line = move |address| format!("{address} {name}\n");
            addresses.iter().map(line)
        });
        (std::mem::replace(seen, self.changes) != self.changes).then(|| lines.collect())
    }
}

#[test]
fn a_saved_name_counts_until_dns_answers_and_is_kept_only_if_needed() {
    let file = include_str!("../../../tests/golden/state/state.hosts");
    let mut last = LastAddresses::new();
    last.recall(&file[..file.len() - 1]);
    assert!(last.of("mail1.example.org").is_empty(), "it is cut off");
    last.recall(file);
    assert_eq!(last.of("mail1.example.org").len(), 2);
    last.note("gone.example.org", &[]);
    assert!(last.of("gone.example.org").is_empty());
    let saved = "10.2.0.11 mail1.example.org\nfd00::11 mail1.example.org\n";
    let mut seen = 0;
    assert_eq!(last.changed_text(&mut seen).as_deref(), Some(saved));
    assert_eq!(last.changed_text(&mut seen), None);
}

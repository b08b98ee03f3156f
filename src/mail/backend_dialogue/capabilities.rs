//! What a backend has said that it offers.

use crate::sasl::Mechanism;
use crate::text::strip_prefix_ignore_case;

/// Room for the list of a usual backend, so that one allocation is enough.
const USUAL_LIST: usize = 512;

/// The latest list of a backend, in its order and spelling. Names are compared in any letter case.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Capabilities {
    /// `NAME` or `NAME value`, each behind an LF.
    entries: Vec<u8>,
    /// The backend has begun a list, which may be empty.
    pub is_listed: bool,
    /// The backend's greeting, or its answer to ID, names Dovecot.
    pub greets_as_dovecot: bool,
    /// The backend has offered XCLIENT, in its greeting or in any list.
    pub has_offered_xclient: bool,
    /// IMAP: the alerts so far, as whole untagged responses for the client.
    pub alerts: Vec<u8>,
}

impl Capabilities {
    /// Forgets the list. What is known of Dovecot and of XCLIENT stays.
    pub fn clear(&mut self) {
        self.entries.clear();
        self.is_listed = false;
    }

    /// In IMAP and POP3: whether the backend names Dovecot, or has its XCLIENT.
    pub fn seems_dovecot(&self) -> bool {
        self.greets_as_dovecot || self.has_offered_xclient
    }

    /// Adds one capability: its name, and its value behind a blank. No part has an LF.
    pub fn add(&mut self, parts: &[&[u8]]) {
        if self.entries.is_empty() {
            self.entries.reserve(USUAL_LIST);
        }
        self.entries.push(b'\n');
        parts
            .iter()
            .for_each(|part| self.entries.extend_from_slice(part));
        self.is_listed = true;
    }

    /// Replaces the list by names that stand between blanks.
    pub fn replace(&mut self, names: &[u8]) {
        self.clear();
        names
            .split(|&byte| byte == b' ')
            .filter(|name| !name.is_empty())
            .for_each(|name| self.add(&[name]));
    }

    /// Each capability with its value.
    pub fn entries(&self) -> impl Iterator<Item = &[u8]> {
        self.entries.split(|&byte| byte == b'\n').skip(1)
    }

    /// What stands behind a name. `None`: the backend does not offer it.
    pub fn value(&self, name: &str) -> Option<&[u8]> {
        self.entries().find_map(|entry| {
            let rest = strip_prefix_ignore_case(entry, name.as_bytes())?;
            let is_whole_name = rest.first().is_none_or(u8::is_ascii_whitespace);
            is_whole_name.then(|| rest.get(1..).unwrap_or_default())
        })
    }

    pub fn has(&self, name: &str) -> bool {
        self.value(name).is_some()
    }

    /// The names of all SASL mechanisms. `prefixes`: what stands before them in a capability.
    pub fn mechanism_names(&self, prefixes: &[&str]) -> impl Iterator<Item = &[u8]> {
        let values = self.entries().filter_map(move |entry| {
            let mut prefixes = prefixes.iter();
            prefixes.find_map(|it| strip_prefix_ignore_case(entry, it.as_bytes()))
        });
        let names = values.flat_map(|value| value.split(u8::is_ascii_whitespace));
        names.filter(|name| !name.is_empty())
    }

    /// The mechanisms that work through the proxy.
    pub fn mechanisms(&self, prefixes: &[&str]) -> Vec<Mechanism> {
        let (mut known, mut has_binding) = (Vec::new(), false);
        for name in self.mechanism_names(prefixes) {
            has_binding |= name
                .last_chunk::<5>()
                .is_some_and(|it| it.eq_ignore_ascii_case(b"-PLUS"));
            known.extend(Mechanism::of(name).filter(|it| !known.contains(it)));
        }
        // A backend that can bind logins to TLS takes a client that could too, but saw no such offer, for an attacked one.
        known.retain(|it| !(has_binding && it.is_proof()));
        known
    }
}

//! What DNS says of named backends at this proxy.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use super::record::is_dialable;
use crate::Mono;
use crate::records::MAX_RECORDS;
use crate::ring::driver::Resolved;
use homing_wire::identity::BackendId;

/// An answer counts for this long. Names are looked up every few seconds, so an older one means that lookups fail.
const LIFETIME: Duration = Duration::from_secs(30);
/// Most addresses of one name that are kept. A backend has one for each family and interface.
const MAX_ADDRESSES: usize = 32;

/// The last answer for one name.
#[derive(Debug)]
pub(super) struct DnsAnswer {
    /// The name's addresses, the preferred one first.
    pub addresses: Vec<IpAddr>,
    /// Since when the name has had these addresses.
    pub since: Mono,
    at: Mono,
    /// The last locator that an answer has contained while it was the backend's.
    pub agreed: Option<IpAddr>,
}

impl DnsAnswer {
    pub fn has(&self, address: Option<IpAddr>) -> bool {
        address.is_some_and(|address| self.addresses.contains(&address))
    }

    fn counts(&self, now: Mono) -> bool {
        now.duration_since(self.at) < LIFETIME
    }
}

/// The answers for all names.
#[derive(Debug, Default)]
pub(super) struct DnsAnswers(BTreeMap<BackendId, DnsAnswer>);

impl DnsAnswers {
    /// The last DNS answer for a backend. `None`: DNS has not answered lately.
    pub fn of(&self, backend: BackendId, now: Mono) -> Option<&DnsAnswer> {
        self.0.get(&backend).filter(|answer| answer.counts(now))
    }

    pub fn backends(&self) -> impl Iterator<Item = BackendId> {
        self.0.keys().copied()
    }

    /// Takes an answer. Returns false if it is ignored.
    pub fn take(&mut self, resolved: &Resolved, now: Mono) -> bool {
        let before = self.0.remove(&resolved.backend);
        if before.is_none() {
            self.0.retain(|_, answer| answer.counts(now));
        }
        if !resolved.backend.is_named() || self.0.len() >= MAX_RECORDS {
            return false;
        }
        let addresses = resolved.addresses.iter().map(IpAddr::to_canonical);
        let addresses = addresses.filter(|address| is_dialable(*address));
        let addresses: Vec<IpAddr> = addresses.take(MAX_ADDRESSES).collect();
        // Name servers rotate the addresses of a name.
        let is_same = |before: &&DnsAnswer| {
            before.addresses.len() == addresses.len()
                && addresses.iter().all(|new| before.addresses.contains(new))
        };
        let answer = DnsAnswer {
            since: before
                .as_ref()
                .filter(is_same)
                .map_or(now, |same| same.since),
            agreed: before.and_then(|before| before.agreed),
            addresses,
            at: now,
        };
        self.0.insert(resolved.backend, answer);
        true
    }

    /// The answer for this backend contains its locator.
    pub fn agree(&mut self, backend: BackendId, locator: Option<IpAddr>) {
        if let Some(answer) = self.0.get_mut(&backend) {
            answer.agreed = locator;
        }
    }
}

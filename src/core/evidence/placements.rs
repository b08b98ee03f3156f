//! The hash rings by which lost proxies have placed new users.
//!
//! No other proxy may have heard of such a user, so her process is known only by the hash ring of that time. While it may
//! run, unknown users get their backend by that ring, whatever has changed since.
//!
//! A ring has one record for each backend. The key is `NUMBER COUNT BACKEND`: a later ring has a higher number, and a ring
//! counts only with all its records. The text is the weight, with ` open` while the backend may have such processes.

use std::collections::BTreeMap;
use std::net::IpAddr;

use crate::Wall;
use crate::backends::MAX_POINTS;
use crate::records::{RecordChange, RecordKind, Records};
use homing_wire::admin::MAX_WEIGHT;
use homing_wire::identity::BackendId;

const OPEN: &str = " open";

/// One backend of a [`LostRing`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Share {
    /// The weight at the loss.
    pub weight: u32,
    /// Unknown users may have processes at the backend.
    pub is_open: bool,
}

/// The hash ring of a lost proxy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostRing {
    /// Tells it from earlier and later rings.
    pub number: u64,
    /// When the loss was recorded.
    pub since: Wall,
    /// The backends whose records are in force here.
    pub shares: BTreeMap<BackendId, Share>,
    count: usize,
}

impl LostRing {
    /// A ring whose backends are all open.
    pub fn new(
        number: u64,
        since: Wall,
        weights: impl Iterator<Item = (BackendId, u32)>,
    ) -> LostRing {
        let is_open = true;
        let shares = weights.map(|(backend, weight)| (backend, Share { weight, is_open }));
        let shares = BTreeMap::from_iter(shares);
        LostRing {
            number,
            since,
            count: shares.len(),
            shares,
        }
    }

    /// The rings of the records, oldest first. A record that cannot be read is left out.
    pub fn all(records: &Records) -> Vec<LostRing> {
        let mut rings = BTreeMap::new();
        for (key, record) in records.all(RecordKind::LostRing) {
            let Some(((number, count, backend), share)) = of_key(key).zip(of_text(&record.text))
            else {
                continue;
            };
            let ring = rings.entry((number, count)).or_insert_with(|| LostRing {
                number,
                since: record.since,
                shares: BTreeMap::new(),
                count,
            });
            ring.shares.insert(backend, share);
        }
        rings.into_values().collect()
    }

    /// Whether all its records have arrived, and a hash ring can be built of them.
    pub fn is_complete(&self) -> bool {
        let points: u64 = self.weights().map(|(_, weight)| u64::from(weight)).sum();
        self.shares.len() == self.count && points <= MAX_POINTS
    }

    /// The backends with their weights at the loss.
    pub fn weights(&self) -> impl Iterator<Item = (BackendId, u32)> {
        self.shares.iter().map(|(id, share)| (*id, share.weight))
    }

    /// The backends at which unknown users may have processes.
    pub fn open_backends(&self) -> impl Iterator<Item = BackendId> {
        let open = self.shares.iter().filter(|(_, share)| share.is_open);
        open.map(|(id, _)| *id)
    }

    /// Whether unknown users may have processes at a backend.
    pub fn is_open_at(&self, backend: BackendId) -> bool {
        self.shares.get(&backend).is_some_and(|share| share.is_open)
    }

    /// The key of a backend's record.
    pub fn key(&self, backend: BackendId) -> Vec<u8> {
        format!("{} {} {}", self.number, self.count, backend.wire_form()).into_bytes()
    }

    /// Sets a backend's record.
    pub fn change(&self, backend: BackendId, share: Share) -> RecordChange {
        let state = if share.is_open { OPEN } else { "" };
        RecordChange {
            kind: RecordKind::LostRing,
            key: self.key(backend),
            text: Some(format!("{}{state}", share.weight)),
        }
    }
}

fn of_key(key: &[u8]) -> Option<(u64, usize, BackendId)> {
    let mut words = str::from_utf8(key).ok()?.split(' ');
    let (number, count) = (words.next()?.parse().ok()?, words.next()?.parse().ok()?);
    let backend = BackendId::new(words.next()?.parse::<IpAddr>().ok()?);
    Some((number, count, backend))
}

fn of_text(text: &str) -> Option<Share> {
    let open = text.strip_suffix(OPEN);
    let weight = open.unwrap_or(text).parse().ok()?;
    (weight <= MAX_WEIGHT).then_some(Share {
        weight,
        is_open: open.is_some(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn backend(address: &str) -> BackendId {
        BackendId::new(address.parse().unwrap())
    }

    #[test]
    fn the_records_of_release_2_0_are_read() {
        let file = include_bytes!("../../../tests/golden/state/records-1-lost-rings");
        let [older, newer] = &LostRing::all(&Records::from_file(file).unwrap())[..] else {
            panic!("the file has two rings");
        };
        let [first, second] = ["10.1.0.1", "2001:db8::2"].map(backend);
        assert!(older.weights().eq([(first, 100), (second, 50)]));
        assert!(older.open_backends().eq([second]) && older.is_complete());
        assert!(newer.open_backends().eq([first]) && newer.is_complete());
    }

    #[test]
    fn a_ring_counts_only_with_all_its_records() {
        let weights = [(backend("192.0.2.1"), 100), (backend("192.0.2.2"), 1)];
        let ring = LostRing::new(9, Wall(1), weights.into_iter());
        let mut records = Records::default();
        for (&backend, &share) in &ring.shares {
            assert!(!LostRing::all(&records).iter().any(LostRing::is_complete));
            let line = records.line_of(&ring.change(backend, share), Wall(1));
            records.take(&line.unwrap());
        }
        assert!(ring.is_complete());
        assert_eq!(LostRing::all(&records), [ring]);
    }
}

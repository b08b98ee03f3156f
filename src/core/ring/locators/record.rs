//! The record of a named backend: its address, and those that it had before.

use std::net::IpAddr;

use crate::Wall;
use crate::records::{Record, RecordKind, Records};
use homing_wire::identity::BackendId;
use homing_wire::ring::RecordLine;

/// Former addresses that are remembered. A stale DNS answer is seldom more than one restart old.
const MAX_FORMER: usize = 8;
/// Stands in the text for the address of a backend that has none.
const NO_ADDRESS: &str = "-";

/// The record of one backend. The default is that of a backend that has never had an address.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct LocatorRecord {
    pub stamp: u64,
    /// When the backend last got an address.
    pub since: Wall,
    pub address: Option<IpAddr>,
    /// The backend's former addresses, the latest first.
    pub former: Vec<IpAddr>,
}

/// Whether a backend can be at this address. DNS and other proxies may say anything.
pub(super) fn is_dialable(address: IpAddr) -> bool {
    !BackendId::new(address).is_named() && !address.is_unspecified() && !address.is_multicast()
}

pub(super) fn key_of(backend: BackendId) -> Vec<u8> {
    backend.wire_text().into_bytes()
}

impl LocatorRecord {
    /// The record of a backend. A lifted one has only its stamp.
    pub fn of(backend: BackendId, records: &Records) -> LocatorRecord {
        let key = key_of(backend);
        let lifted = || LocatorRecord {
            stamp: records.stamp(RecordKind::Locator, &key),
            ..LocatorRecord::default()
        };
        let record = records.get(RecordKind::Locator, &key);
        record.map_or_else(lifted, LocatorRecord::parse)
    }

    /// All that are in force, but for those whose key is no id of a name.
    pub fn all(records: &Records) -> impl Iterator<Item = (BackendId, LocatorRecord)> {
        records
            .all(RecordKind::Locator)
            .filter_map(|(key, record)| {
                let backend: BackendId = str::from_utf8(key).ok()?.parse().ok()?;
                let is_valid = backend.is_named() && key == key_of(backend);
                is_valid.then(|| (backend, LocatorRecord::parse(record)))
            })
    }

    /// Words that are no addresses are skipped, so a later release may add some.
    fn parse(record: &Record) -> LocatorRecord {
        let parse = |word: &str| word.parse().ok().filter(|address| is_dialable(*address));
        let mut words = record.text.split(' ');
        LocatorRecord {
            stamp: record.stamp,
            since: record.since,
            address: words.next().and_then(parse),
            former: words.filter_map(parse).take(MAX_FORMER).collect(),
        }
    }

    /// The record that follows this one when the backend gets another address, or loses its own. Its stamp is the next
    /// one, so it loses against any change that a majority has made meanwhile.
    pub fn followed_by(&self, address: Option<IpAddr>) -> LocatorRecord {
        let former = self.address.iter().chain(&self.former).copied();
        let former = former.filter(|former| Some(*former) != address);
        LocatorRecord {
            stamp: self.stamp.saturating_add(1),
            since: self.since,
            address,
            former: former.take(MAX_FORMER).collect(),
        }
    }

    pub fn line(&self, backend: BackendId) -> RecordLine {
        let present = self.address.as_ref().map(IpAddr::to_string);
        let mut words = vec![present.unwrap_or_else(|| NO_ADDRESS.to_owned())];
        words.extend(self.former.iter().map(IpAddr::to_string));
        RecordLine {
            kind: RecordKind::Locator as u32,
            key: key_of(backend),
            stamp: self.stamp,
            value: Some((self.since.0, words.join(" "))),
        }
    }

    /// The line that ends this record.
    pub fn lifted(&self, backend: BackendId) -> RecordLine {
        RecordLine {
            value: None,
            ..self.followed_by(None).line(backend)
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_format_of_locators_in_the_file_opens_whole() {
        let file = include_bytes!("../../../../tests/golden/state/records-1-locators");
        let records = Records::from_file(file).unwrap();
        let all = Vec::from_iter(LocatorRecord::all(&records));
        let lines = all.iter().map(|(backend, record)| record.line(*backend));
        assert!(lines.eq(records.lines()));
        assert_eq!(records.to_file(), file);
        let backend = BackendId::of_name(&"imap-0.example.org".parse().unwrap());
        let record = LocatorRecord::of(backend, &records);
        assert_eq!(record.address, Some([10, 1, 0, 7].into()));
        assert_eq!(record.former.len(), 2);
        assert_eq!(all[0].1.address, None);
    }

    #[test]
    fn an_id_of_a_name_is_never_an_address() {
        for text in ["100::5", "0.0.0.0", "imap-0", ""] {
            let record = Record {
                stamp: 1,
                since: Wall(0),
                text: text.into(),
            };
            assert_eq!(LocatorRecord::parse(&record).address, None, "{text}");
        }
    }
}

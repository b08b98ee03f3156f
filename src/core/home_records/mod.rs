//! The homes that Homing has changed (docs/guides/home-records.md). Every proxy keeps all of them.
//!
//! Each name has one state, and the later stamp wins. A removed record leaves its name and stamp behind, so that no
//! outdated file brings it back.
//!
//! Snapshots share the records. They are split into groups, and a change copies only its own group.
//!
//! | module | what it does |
//! |---|---|
//! | `group` | one group in memory |
//! | `file` | the records in bytes |
//! | `stamp` | tells a restored file from the proxy's own |

mod file;
mod group;
mod stamp;
#[cfg(test)]
mod tests;

use std::collections::VecDeque;
use std::hash::Hasher;
use std::sync::Arc;

use siphasher::sip::SipHasher13;
use thiserror::Error;

use crate::Wall;
use crate::stamp::FineStamp;
use group::{Entry, Group};
use homing_wire::home::GROUPS;
use homing_wire::ring::{HomeLine, MAX_HOME_TAG, MAX_RECORD_KEY};
pub use stamp::StampFile;

/// Most names, those of removed records included: 4 GB of memory.
pub const MAX_HOMES: usize = 100_000_000;
/// Most changes that are appended to the file. After more it is rewritten.
const MAX_UNSAVED: usize = 1024;
/// The name of the record that marks the set as initialised. Its group is the last one, so a transfer ends with it.
const MARK: &[u8] = b"";
/// In place of a tag's number: the record is removed.
const REMOVED: u16 = u16::MAX;

/// Sets or removes the records of some users.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HomeChange {
    /// The keys of the mailboxes.
    pub names: Vec<Vec<u8>>,
    /// `None` removes the records.
    pub tag: Option<Vec<u8>>,
    /// See [`HomeRecord::is_copied`].
    pub is_copied: bool,
}

impl HomeChange {
    /// The change that makes [`HomeRecords::is_initialised`] true.
    pub fn initialisation() -> HomeChange {
        HomeChange {
            names: vec![MARK.to_vec()],
            tag: None,
            is_copied: false,
        }
    }
}

/// Why a home is not recorded.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum HomeRecordError {
    /// No line could carry the record.
    #[error(
        "the name has more than {MAX_RECORD_KEY} bytes, the tag has more than {MAX_HOME_TAG}, or one has a NUL byte"
    )]
    BadName,
    /// There is no room.
    #[error("there are {MAX_HOMES} home records already")]
    TooMany,
}

/// A record that is in force.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HomeRecord<'a> {
    /// The user's home.
    pub tag: &'a [u8],
    /// When the record was set.
    pub since: Wall,
    /// The mailbox was mirrored to this home then, so the home before had no other mail. The stamp is odd.
    pub is_copied: bool,
}

/// A change that is not on disk yet.
#[derive(Clone, Debug)]
struct UnsavedChange {
    version: u64,
    name: Arc<[u8]>,
}

/// All home records of one proxy.
#[derive(Clone, Debug, Default)]
pub struct HomeRecords {
    /// Empty until the first record.
    groups: Vec<Arc<Group>>,
    /// The tags' names, by their numbers.
    tags: Arc<Vec<Box<[u8]>>>,
    names: usize,
    in_force: usize,
    digest: u64,
    highest_stamp: u64,
    /// Counts the changes in this process.
    version: u64,
    saved: u64,
    /// The last changes behind `saved`, the oldest first.
    unsaved: VecDeque<UnsavedChange>,
    /// The digest of the file that this process began with.
    loaded_digest: u64,
}

fn group_of(name: &[u8]) -> usize {
    match name {
        MARK => GROUPS - 1,
        _ => crc32fast::hash(name) as usize % (GROUPS - 1),
    }
}

/// Proxies of all versions compare sums of this, so it must not change.
fn hash(name: &[u8], stamp: u64, tag: Option<&[u8]>) -> u64 {
    let mut hasher = SipHasher13::new_with_keys(stamp, tag.map_or(0, |tag| tag.len() as u64 + 1));
    hasher.write(name);
    hasher.write(tag.unwrap_or_default());
    hasher.finish()
}

impl HomeRecords {
    /// The record of a mailbox's key, if it is in force.
    pub fn get(&self, name: &[u8]) -> Option<HomeRecord<'_>> {
        self.record_of(self.entry(name)?)
    }

    /// The stamp of a name's last change, also if that has removed its record. 0: there was none.
    pub fn stamp(&self, name: &[u8]) -> u64 {
        self.entry(name).map_or(0, |entry| entry.stamp)
    }

    /// The names whose records were set or removed since an `earlier` state of these records. It reads only the groups
    /// that have changed.
    pub fn changed_since<'a>(&'a self, earlier: &'a HomeRecords) -> impl Iterator<Item = &'a [u8]> {
        let groups = self.groups.iter().enumerate();
        let changed = groups.filter(|(number, group)| group.sum != earlier.sum(*number));
        changed.flat_map(|(number, group)| {
            // Both are sorted, and no name ever leaves a group.
            let before = earlier.groups.get(number).map(|group| group.behind(None));
            let mut before = before.into_iter().flatten().peekable();
            group.behind(None).filter_map(move |(name, entry)| {
                let known = before.next_if(|(known, _)| *known == name);
                (known != Some((name, entry)) && name != MARK).then_some(name)
            })
        })
    }

    /// How many records are in force.
    pub fn count(&self) -> usize {
        self.in_force
    }

    /// Whether these are the records of a site. Without that a map which requires them serves nobody.
    pub fn is_initialised(&self) -> bool {
        self.entry(MARK).is_some()
    }

    /// Equal for equal records. 0: there never was one.
    pub fn digest(&self) -> u64 {
        self.digest
    }

    /// Counts the changes in this process.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The checksum of a group.
    pub fn sum(&self, group: usize) -> u64 {
        self.groups.get(group).map_or(0, |group| group.sum)
    }

    /// The bytes that the records take.
    pub fn memory(&self) -> usize {
        self.groups.iter().map(|group| group.memory()).sum()
    }

    /// The records of a group that are in force, in the order of their names.
    pub fn of_group(&self, group: usize) -> impl Iterator<Item = (&[u8], HomeRecord<'_>)> {
        let entries = self.groups.get(group).map(|group| group.behind(None));
        let entries = entries.into_iter().flatten();
        entries.filter_map(|(name, entry)| Some((name, self.record_of(entry)?)))
    }

    /// All that another proxy needs to know of a group. With `last`: only the names behind that one.
    pub fn lines(
        &self,
        group: usize,
        last: Option<&[u8]>,
    ) -> impl Iterator<Item = HomeLine> + use<'_> {
        let entries = self.groups.get(group).map(|group| group.behind(last));
        let entries = entries.into_iter().flatten();
        entries.map(|(name, entry)| self.line(name, entry))
    }

    /// The line of a change that is made here and now. Its stamp is even, and later than all that this proxy knows.
    ///
    /// # Errors
    /// See [`HomeRecordError`].
    pub fn line_of(
        &self,
        name: &[u8],
        tag: Option<&[u8]>,
        now: Wall,
    ) -> Result<HomeLine, HomeRecordError> {
        let fits = |text: &[u8], most: usize| text.len() <= most && !text.contains(&0);
        if !fits(name, MAX_RECORD_KEY) || !fits(tag.unwrap_or_default(), MAX_HOME_TAG) {
            return Err(HomeRecordError::BadName);
        }
        let next = FineStamp::after(self.highest_stamp, now);
        let line = HomeLine {
            name: name.to_vec(),
            stamp: next.0.saturating_add(1) & !1,
            tag: tag.map(<[u8]>::to_vec),
            is_change: true,
        };
        match self.is_news(&line) {
            true => Ok(line),
            false => Err(HomeRecordError::TooMany),
        }
    }

    /// Whether [`HomeRecords::take`] would change something.
    pub fn is_news(&self, line: &HomeLine) -> bool {
        let tag = line.tag.as_deref();
        if self.tags.len() == usize::from(REMOVED) && self.number_of(tag).is_none() {
            return false;
        }
        match self.entry(&line.name) {
            // With equal stamps a record in force wins.
            Some(known) => (line.stamp, tag) > (known.stamp, self.tag_of(known)),
            None => self.names < MAX_HOMES,
        }
    }

    /// Takes a line that [`HomeRecords::is_news`].
    pub fn take(&mut self, line: &HomeLine) {
        self.apply(line);
        self.version += 1;
        if self.unsaved.len() == MAX_UNSAVED {
            self.unsaved.pop_front();
        }
        self.unsaved.push_back(UnsavedChange {
            version: self.version,
            name: line.name.as_slice().into(),
        });
    }

    /// Whether a change is not on disk yet.
    pub fn has_unsaved(&self) -> bool {
        self.saved < self.version
    }

    /// Whether the present state of a name is on this proxy's disk.
    pub fn is_saved(&self, name: &[u8]) -> bool {
        self.lists_changes_since(self.saved)
            && self.unsaved.iter().all(|change| *change.name != *name)
    }

    /// Whether [`HomeRecords::is_initialised`] holds on this proxy's disk too.
    pub fn is_initialised_on_disk(&self) -> bool {
        self.is_initialised() && self.is_saved(MARK)
    }

    /// The file has this version now.
    pub fn set_saved(&mut self, version: u64) {
        self.saved = self.saved.max(version.min(self.version));
        let saved = self.saved;
        self.unsaved.retain(|change| change.version > saved);
    }

    fn lists_changes_since(&self, version: u64) -> bool {
        self.version - version <= self.unsaved.len() as u64
    }

    fn apply(&mut self, line: &HomeLine) {
        let (name, tag) = (&line.name[..], line.tag.as_deref());
        let before = self.entry(name);
        let old_hash = before.map_or(0, |old| hash(name, old.stamp, self.tag_of(old)));
        let difference = hash(name, line.stamp, tag).wrapping_sub(old_hash);
        let number = self.number_of(tag).unwrap_or_else(|| {
            Arc::make_mut(&mut self.tags).push(tag.unwrap_or_default().into());
            (self.tags.len() - 1) as u16
        });
        self.groups.resize_with(GROUPS, Arc::default);
        let group = Arc::make_mut(&mut self.groups[group_of(name)]);
        let entry = Entry {
            stamp: line.stamp,
            tag: number,
        };
        group.set(name, entry);
        group.sum = group.sum.wrapping_add(difference);
        self.digest = self.digest.wrapping_add(difference);
        self.highest_stamp = self.highest_stamp.max(line.stamp);
        self.names += usize::from(before.is_none());
        self.in_force += usize::from(tag.is_some());
        self.in_force -= usize::from(before.is_some_and(|old| old.tag != REMOVED));
    }

    fn entry(&self, name: &[u8]) -> Option<Entry> {
        if self.groups.is_empty() {
            return None;
        }
        self.groups[group_of(name)].get(name)
    }

    fn number_of(&self, tag: Option<&[u8]>) -> Option<u16> {
        let Some(tag) = tag else {
            return Some(REMOVED);
        };
        let number = self.tags.iter().position(|known| **known == *tag)?;
        Some(number as u16)
    }

    fn tag_of(&self, entry: Entry) -> Option<&[u8]> {
        self.tags.get(usize::from(entry.tag)).map(|tag| &**tag)
    }

    fn record_of(&self, entry: Entry) -> Option<HomeRecord<'_>> {
        Some(HomeRecord {
            tag: self.tag_of(entry)?,
            since: FineStamp::second_of(entry.stamp),
            is_copied: entry.stamp & 1 == 1,
        })
    }

    fn line(&self, name: &[u8], entry: Entry) -> HomeLine {
        HomeLine {
            name: name.to_vec(),
            stamp: entry.stamp,
            tag: self.tag_of(entry).map(<[u8]>::to_vec),
            is_change: false,
        }
    }
}

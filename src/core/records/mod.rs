//! Decisions that every proxy keeps until they are lifted, also on disk: suspended users, tags that have failed over,
//! bans, the addresses of named backends, removed proxies, connections that were given up, and whether backends check
//! passwords (docs/protocol/ring-extensions.md, records).
//!
//! Each key has one state, and the later stamp wins. So proxies agree in whatever order the changes arrive.
//!
//! | module | what it does |
//! |---|---|
//! | `of_kind` | the records of one kind in memory |
//! | `file` | the records in bytes |

mod file;
mod of_kind;
#[cfg(test)]
mod tests;

use thiserror::Error;

use crate::Wall;
use crate::bans::{self, Bans};
use crate::stamp::FineStamp;
pub use file::{RecordFileError, WholeFile};
use homing_wire::ring::{MAX_RECORD_KEY, RecordLine};
use of_kind::{KeyState, RecordsOfKind};

/// Most records of a kind that an operator can set. Each is in every handshake.
pub const MAX_RECORDS: usize = 10_000;
/// Most records of bans, lifted ones included. The ban that expires first makes room.
pub const MAX_BANS: usize = 20_000;
/// Lifted records of a kind that are remembered, for a proxy that was away and still has them. A migration does not
/// go on while a proxy is away, so few are lifted meanwhile.
const MAX_LIFTED: usize = 4096;

/// What a record is about. The numbers are those of the ring and of the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RecordKind {
    /// A user is suspended. The key is the full name of the mailbox.
    Suspension = 0,
    /// A tag is served by its standby. The key is the tag.
    Failover = 1,
    /// A network is banned, or was. See [`crate::bans`].
    Ban = 2,
    /// A named backend is at an address. The key is its id.
    Locator = 3,
    /// A tag's storage is not promoted at its primary. The key is the tag. See [`crate::promotion`].
    Promotion = 4,
    /// A proxy is removed from the ring, whatever the settings say. The key is its address and port.
    Removal = 5,
    /// A proxy may have connections to backends. The key is its address and port.
    Serving = 6,
    /// Connections to a backend were given up. See [`crate::evidence::GivenUp`].
    GivenUp = 7,
    /// An operator has said that a backend is switched off. The key is its id, and only a new stamp has an effect.
    Overrule = 8,
    /// What a backend has done with a wrong password. The key is its id, with the port if it is a listener's own.
    PasswordTest = 9,
    /// An account has had its one wrong password of such a test. The key is a hash of its mailbox.
    TestedAccount = 10,
    /// A backend's weight in the hash ring of a lost proxy. See [`crate::evidence::LostRing`].
    LostRing = 11,
    /// `backend disable` has left users at a backend. The key is its id, and the text the time when it went down.
    Disabling = 12,
}

impl RecordKind {
    /// All kinds, by their numbers.
    pub const ALL: [RecordKind; 13] = [
        RecordKind::Suspension,
        RecordKind::Failover,
        RecordKind::Ban,
        RecordKind::Locator,
        RecordKind::Promotion,
        RecordKind::Removal,
        RecordKind::Serving,
        RecordKind::GivenUp,
        RecordKind::Overrule,
        RecordKind::PasswordTest,
        RecordKind::TestedAccount,
        RecordKind::LostRing,
        RecordKind::Disabling,
    ];

    /// The kind with this number. `None`: a later release has added it.
    pub fn of(number: u32) -> Option<RecordKind> {
        RecordKind::ALL.get(number as usize).copied()
    }
}

/// A record that is in force.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    /// Tells it from earlier and later records of its key.
    pub stamp: u64,
    /// When the record was set. A new text does not change that, unless it is a ban's.
    pub since: Wall,
    /// Who has set it, and why.
    pub text: Box<str>,
}

/// Sets or lifts a record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RecordChange {
    /// What the record is about.
    pub kind: RecordKind,
    /// The mailbox, the tag or the network.
    pub key: Vec<u8>,
    /// [`Record::text`]; a long one is shortened. `None` lifts the record.
    pub text: Option<String>,
}

/// Why a record is not set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum RecordError {
    /// No line could carry the record.
    #[error("the name has a NUL byte, or more than {MAX_RECORD_KEY} bytes")]
    BadKey,
    /// [`MAX_RECORDS`] are in force.
    #[error("{MAX_RECORDS} of this kind are in force already: lift some first")]
    TooMany,
    /// [`MAX_BANS`] last longer than the new one.
    #[error("{MAX_BANS} longer bans are in force already: end some first")]
    TooManyBans,
}

/// All records of one proxy. A clone costs the same however many they are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Records {
    kinds: [RecordsOfKind; RecordKind::ALL.len()],
    highest_stamp: u64,
    version: u64,
    saved: u64,
}

impl Default for Records {
    fn default() -> Records {
        Records {
            kinds: RecordKind::ALL.map(RecordsOfKind::new),
            highest_stamp: 0,
            version: 0,
            saved: 0,
        }
    }
}

impl Records {
    /// The record of a key, if it is in force.
    pub fn get(&self, kind: RecordKind, key: &[u8]) -> Option<&Record> {
        self.kinds[kind as usize].get(key)?.record.as_ref()
    }

    /// The stamp of a key's last change, also if that has lifted it. 0: none is known.
    pub fn stamp(&self, kind: RecordKind, key: &[u8]) -> u64 {
        let state = self.kinds[kind as usize].get(key);
        state.map_or(0, |state| state.stamp)
    }

    /// The latest stamp of any change that is known here.
    pub fn highest_stamp(&self) -> u64 {
        self.highest_stamp
    }

    /// The records of a kind that are in force, in the order of their keys.
    pub fn all(&self, kind: RecordKind) -> impl Iterator<Item = (&[u8], &Record)> {
        let keys = self.kinds[kind as usize].iter();
        keys.filter_map(|(key, state)| Some((key, state.record.as_ref()?)))
    }

    /// The banned networks, for the search by a client's address.
    pub fn bans(&self) -> &Bans {
        &self.kinds[RecordKind::Ban as usize].bans
    }

    /// How many of a kind are in force.
    pub fn count(&self, kind: RecordKind) -> usize {
        self.kinds[kind as usize].in_force
    }

    /// Whether the present state of a key, in force or not, is on this proxy's disk.
    pub fn is_saved(&self, kind: RecordKind, key: &[u8]) -> bool {
        let state = self.kinds[kind as usize].get(key);
        state.is_none_or(|it| it.version <= self.saved)
    }

    /// Counts the changes in this process.
    pub fn version(&self) -> u64 {
        self.version
    }

    /// The [`Records::version`] that has last changed this kind.
    pub fn version_of(&self, kind: RecordKind) -> u64 {
        self.kinds[kind as usize].version
    }

    /// Whether a change is not on disk yet.
    pub fn has_unsaved(&self) -> bool {
        self.saved < self.version
    }

    /// The changes of a kind that are not on disk yet, lifted records included.
    pub fn unsaved_lines(&self, kind: RecordKind) -> impl Iterator<Item = RecordLine> {
        self.lines_since(kind, self.saved)
    }

    /// The changes of a kind after this [`Records::version`], lifted records included.
    pub fn lines_since(&self, kind: RecordKind, version: u64) -> impl Iterator<Item = RecordLine> {
        self.kinds[kind as usize].lines_since(version)
    }

    /// The file has this version now.
    pub fn set_saved(&mut self, version: u64) {
        self.saved = self.saved.max(version.min(self.version));
    }

    /// How many [`Records::lines`] there are.
    pub fn line_count(&self) -> usize {
        self.kinds.iter().map(RecordsOfKind::len).sum()
    }

    /// All that another proxy, or the next process, needs to know.
    pub fn lines(&self) -> impl Iterator<Item = RecordLine> {
        self.kinds.iter().flat_map(RecordsOfKind::lines)
    }

    /// The line of a change that is made here and now. It is later than all that this proxy knows.
    ///
    /// # Errors
    /// See [`RecordError`].
    pub fn line_of(&self, change: &RecordChange, now: Wall) -> Result<RecordLine, RecordError> {
        let RecordChange { kind, key, text } = change;
        if key.len() > MAX_RECORD_KEY || key.contains(&0) {
            return Err(RecordError::BadKey);
        }
        let is_ban = *kind == RecordKind::Ban;
        let known = self.get(*kind, key).filter(|_| !is_ban);
        if text.is_some() && known.is_none() && !is_ban && self.count(*kind) >= MAX_RECORDS {
            return Err(RecordError::TooMany);
        }
        let since = known.map_or(now, |it| it.since).0;
        let line = RecordLine {
            kind: *kind as u32,
            key: key.clone(),
            stamp: FineStamp::after(self.highest_stamp, now).0,
            value: (text.as_ref()).map(|it| (since, RecordLine::text(key, it.as_bytes()))),
        };
        match is_ban && !self.is_news(&line) {
            true => Err(RecordError::TooManyBans),
            false => Ok(line),
        }
    }

    /// The line that lifts a record as it is known here, and no later one of its key. `None`: it is not in force.
    pub fn line_to_lift(&self, kind: RecordKind, key: &[u8]) -> Option<RecordLine> {
        Some(RecordLine {
            kind: kind as u32,
            key: key.to_vec(),
            stamp: self.get(kind, key)?.stamp.saturating_add(1),
            value: None,
        })
    }

    /// Whether [`Records::take`] would change something. Then the line goes on to the other proxies.
    pub fn is_news(&self, line: &RecordLine) -> bool {
        let Some(kind) = RecordKind::of(line.kind) else {
            return false;
        };
        let (of_kind, record) = (&self.kinds[kind as usize], record_of(line));
        match of_kind.get(&line.key) {
            // A lifted ban has a text too, which says how long it is remembered.
            _ if kind == RecordKind::Ban && record.is_none() => false,
            // With equal stamps a record in force wins, which is the safe side.
            Some(known) => (line.stamp, &record) > (known.stamp, &known.record),
            None if kind == RecordKind::Ban => record.is_some_and(|new| {
                let new = (bans::parts(&new.text).0.0, &*line.key);
                of_kind.next_to_drop(1).is_none_or(|first| first < new)
            }),
            // Twice the limit, for two parts of a ring that meet.
            None if record.is_some() => of_kind.in_force < 2 * MAX_RECORDS,
            // One that would be forgotten at once must not go round for ever.
            None => of_kind.next_to_drop(1).is_none_or(|it| it.0 < line.stamp),
        }
    }

    /// Takes a line that [`Records::is_news`].
    pub fn take(&mut self, line: &RecordLine) {
        let Some(kind) = RecordKind::of(line.kind) else {
            return;
        };
        self.version += 1;
        self.highest_stamp = self.highest_stamp.max(line.stamp);
        let state = KeyState {
            stamp: line.stamp,
            record: record_of(line),
            version: self.version,
        };
        self.kinds[kind as usize].set(&line.key, state);
    }

    /// Whether [`Records::forget_expired`] would change something.
    pub fn has_expired(&self, now: Wall) -> bool {
        self.expired(now).next().is_some()
    }

    /// Removes the records of bans that are of no use any more. Each proxy does that by its own clock.
    pub fn forget_expired(&mut self, now: Wall) {
        self.version += 1;
        let expired = Vec::from_iter(self.expired(now).map(<[u8]>::to_vec));
        let bans = &mut self.kinds[RecordKind::Ban as usize];
        expired.iter().for_each(|key| bans.remove(key));
        bans.version = self.version;
    }

    fn expired(&self, now: Wall) -> impl Iterator<Item = &[u8]> {
        let bans = self.kinds[RecordKind::Ban as usize].iter();
        bans.filter_map(move |(key, state)| (state.ban_times().1 < now).then_some(key))
    }
}

fn record_of(line: &RecordLine) -> Option<Record> {
    line.value.as_ref().map(|(since, text)| Record {
        stamp: line.stamp,
        since: Wall(*since),
        text: text.as_str().into(),
    })
}
